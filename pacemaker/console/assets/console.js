// Keeps open pages up to date. Pages also work without this script, but then they show the state at which they were loaded.
"use strict";

const LINES_KEPT = 5000;

// "3 minutes ago", in English like the sentences around it.
const RELATIVE = new Intl.RelativeTimeFormat("en", { numeric: "auto" });
const STEPS = [["second", 60], ["minute", 60], ["hour", 24], ["day", 30], ["month", 12], ["year", Infinity]];
function tellTimes(within) {
  for (const time of within.querySelectorAll("time[datetime]")) {
    const at = new Date(time.dateTime);
    let value = (at - Date.now()) / 1000;
    for (const [unit, length] of STEPS) {
      if (Math.abs(value) < length) {
        time.textContent = RELATIVE.format(Math.round(value), unit);
        break;
      }
      value /= length;
    }
    time.title = at.toLocaleString();
  }
  for (const counter of within.querySelectorAll("[data-since]")) {
    const seconds = Math.max(0, Math.floor((Date.now() - counter.dataset.since) / 1000));
    counter.textContent = seconds < 60 ? `${seconds}s` : `${Math.floor(seconds / 60)}m ${seconds % 60}s`;
  }
}

const element = (name, properties) => Object.assign(document.createElement(name), properties);

function addCopyButtons(within) {
  for (const text of within.querySelectorAll("[data-copy]:not(:has(+ .copy))")) {
    text.after(element("button", { type: "button", className: "quiet copy", textContent: "Copy" }));
  }
}

// Replaces a button with the secret that it names.
async function reveal(button) {
  const answer = await fetch(button.dataset.reveal, { method: "POST" }).catch(() => null);
  if (!answer?.ok) {
    button.textContent = "Could not read it. Try again";
    return;
  }
  const value = element("code", { textContent: await answer.text() });
  value.dataset.copy = "";
  button.replaceWith(value);
  addCopyButtons(value.parentElement);
  value.nextElementSibling.focus();
}

// Shows a dialog, and applies the updates that have waited for it when it closes.
function showDialog(...content) {
  const dialog = element("dialog");
  dialog.append(...content);
  document.querySelector("main").append(dialog);
  dialog.addEventListener("close", () => {
    dialog.remove();
    setTimeout(catchUp);
  });
  dialog.showModal();
  return dialog;
}

// Shows only the rows that contain the typed text.
function filter() {
  for (const field of document.querySelectorAll("[data-filter]")) {
    const wanted = field.value.trim().toLowerCase();
    for (const row of document.querySelectorAll(`${field.dataset.filter} tr[data-text]`)) {
      row.hidden = !row.dataset.text.toLowerCase().includes(wanted);
    }
  }
}

// Scrolls menus that are wider than the screen to the current page.
function centerTabs(within) {
  for (const link of within.querySelectorAll("nav [aria-current]")) {
    const [own, menu] = [link, link.parentElement].map((one) => one.getBoundingClientRect());
    link.parentElement.scrollLeft += own.left - menu.left - (menu.width - own.width) / 2;
  }
}

// Moves on to the page that this one was waiting for.
function moveOn(within) {
  const link = within.querySelector("a[data-go]");
  if (link) location.replace(link.href);
}

// Hides the box of a failed deployment that was dismissed in this browser.
function hideDismissed(within) {
  for (const button of within.querySelectorAll("[data-dismiss]")) {
    button.hidden = false;
    button.closest("section").hidden = localStorage.getItem(`dismissed ${location.pathname}`) === button.dataset.dismiss;
  }
}

// Updates of parts that are in use; they are applied later.
const later = new Map();
let isPressed = false;
addEventListener("pointerdown", () => { isPressed = true; });
for (const end of ["pointerup", "pointercancel"]) {
  // The click event follows the release of the button.
  addEventListener(end, () => setTimeout(() => { isPressed = false; catchUp(); }, 100));
}
function isChanged(field) {
  if (field.type === "checkbox") return field.checked !== field.defaultChecked;
  if (!field.options) return field.value !== field.defaultValue;
  const first = [...field.options].findIndex((option) => option.defaultSelected);
  return field.selectedIndex !== Math.max(first, 0);
}
function isInUse(part) {
  const active = document.activeElement;
  return isPressed
    // A closed dialog counts until its close event, which may still have to submit a form of this part.
    || document.querySelector("dialog") !== null
    || (part.contains(active) && active.matches("input, select, textarea"))
    || part.querySelector(".menu[open]") !== null
    || [...part.querySelectorAll("input, select, textarea")].some(isChanged);
}
function catchUp() {
  const waiting = [...later.values()];
  later.clear();
  waiting.forEach(replace);
}

function replace(markup) {
  const template = document.createElement("template");
  template.innerHTML = markup;
  const next = template.content.firstElementChild;
  const old = next && document.getElementById(next.id);
  if (!old) return;
  later.delete(next.id);
  if (isInUse(old)) {
    later.set(next.id, markup);
    return;
  }
  const active = document.activeElement;
  const opened = [...old.querySelectorAll("details")].map((one) => one.open);
  next.querySelectorAll("details").forEach((one, index) => { one.open = opened[index] ?? one.open; });
  const focus = old.contains(active) ? [...old.querySelectorAll("a, button, summary")].indexOf(active) : -1;
  tellTimes(next);
  addCopyButtons(next);
  hideDismissed(next);
  moveOn(next);
  old.replaceWith(next);
  centerTabs(next);
  if (focus >= 0) next.querySelectorAll("a, button, summary")[focus]?.focus({ preventScroll: true });
  filter();
}

// Receives events. The connection is closed while the page is hidden, and reconnects automatically.
function listen(url, events) {
  const offline = document.getElementById("offline");
  let source = null;
  let last = "";
  const open = () => {
    if (source || document.hidden) return;
    const at = new URL(url, location.href);
    if (last) at.searchParams.set("from", last);
    source = new EventSource(at);
    source.onopen = () => { offline.hidden = true; };
    source.onerror = () => {
      offline.hidden = false;
      // The browser does not retry after an error status, but another pacemaker may answer.
      if (source && source.readyState === EventSource.CLOSED) {
        source = null;
        setTimeout(open, 2000);
      }
    };
    for (const [name, act] of Object.entries(events)) {
      source.addEventListener(name, (event) => {
        if (event.lastEventId) last = event.lastEventId;
        act(event.data, () => { source.close(); source = { readyState: 0, close() {} }; });
      });
    }
    source.addEventListener("reload", () => location.reload());
  };
  document.addEventListener("visibilitychange", () => {
    if (document.hidden && source) { source.close(); source = null; } else { open(); }
  });
  addEventListener("pagehide", () => source?.close());
  open();
}

// "2026-12-22T14:05:30.120" in the browser's time zone.
function localTime(milliseconds) {
  const at = new Date(Number(milliseconds));
  return new Date(at - at.getTimezoneOffset() * 60000).toISOString().slice(0, -1);
}

function tellLineTimes(within) {
  for (const link of within.querySelectorAll("[data-time]")) {
    link.textContent = localTime(link.dataset.time).replace("T", " ");
  }
}

// Shows the newest lines of a log, or the one that the address names.
function showLog(log) {
  tellLineTimes(log);
  const linked = document.getElementById(location.hash.slice(1));
  if (log.contains(linked)) linked.scrollIntoView({ block: "center" });
  else log.scrollTop = log.scrollHeight;
}

// The field shows local time, and the server gets it with a time zone.
function convertUntil(field) {
  if (field.dataset.until) field.value = localTime(field.dataset.until).slice(0, -4);
  field.form.addEventListener("formdata", ({ formData }) => {
    if (field.value) formData.set("until", new Date(field.value).toISOString());
  });
}

function follow(log) {
  const empty = log.parentElement.querySelector(".empty");
  const pause = document.querySelector("[data-pause]");
  // New lines wait here during a pause.
  const waiting = document.createElement("template").content;
  let isPaused = false;
  const showWaiting = () => {
    while (waiting.childElementCount > LINES_KEPT) waiting.firstElementChild.remove();
    if (pause) pause.textContent = isPaused ? `Resume (${waiting.childElementCount} new)` : "Pause";
    if (isPaused || waiting.childElementCount === 0) return;
    const isAtEnd = log.scrollHeight - log.scrollTop - log.clientHeight < 40;
    log.append(waiting);
    while (log.childElementCount > LINES_KEPT) log.firstElementChild.remove();
    empty.hidden = true;
    if (isAtEnd) log.scrollTop = log.scrollHeight;
  };
  if (pause) {
    pause.hidden = false;
    pause.addEventListener("click", () => { isPaused = !isPaused; showWaiting(); });
  }
  listen(log.dataset.follow, {
    lines(markup) {
      const arrived = Object.assign(document.createElement("template"), { innerHTML: markup }).content;
      tellLineTimes(arrived);
      waiting.append(arrived);
      showWaiting();
    },
    end(_, close) {
      close();
      if (log.childElementCount === 0) empty.textContent = "No output.";
    },
  });
}

// Asks for confirmation, and shows the option that was selected in the form.
function confirm(form, question) {
  const chosen = form.querySelector("select")?.selectedOptions[0]?.textContent;
  const button = form.querySelector("button");
  const actions = element("form", { method: "dialog", className: "actions" });
  actions.append(
    element("button", { textContent: "Back", value: "no" }),
    element("button", { textContent: button.ariaLabel ?? button.textContent, value: "yes", className: button.matches(".danger") ? "main danger" : "main" }),
  );
  const dialog = showDialog(element("p", { textContent: chosen ? `${question.value} (${chosen})` : question.value }), actions);
  dialog.addEventListener("close", () => {
    if (dialog.returnValue !== "yes") return;
    // A disabled field is not sent, so the server does not ask again.
    question.disabled = true;
    form.requestSubmit();
  });
}

// Sends a form without leaving the page, so that an error does not lose the input.
async function send(form, button) {
  const action = button?.getAttribute("formaction") ?? form.action;
  const fields = new URLSearchParams(new FormData(form, button));
  const page = new DOMParser();
  let refusal = "Could not reach the cluster. Try again in a moment.";
  let below = null;
  for (const old of document.querySelectorAll(".refusal, .saved")) old.remove();
  try {
    const answer = await fetch(action, { method: "POST", body: fields });
    if (answer.redirected) {
      // A page that updates itself does not need to be loaded again.
      const stays = answer.url === location.href && !form.closest("dialog") && document.querySelector("main[data-live]") !== null;
      if (!stays) {
        location.assign(answer.url);
        return;
      }
      // A form that shows current values keeps the new ones, unless its part is about to be replaced.
      const addsSomething = [...form.elements].some((one) => one.required && one.defaultValue === "");
      if (addsSomething || form.closest(".part[id]")) form.reset();
      release(form);
      const saved = Object.assign(document.createElement("span"), { className: "state good saved", role: "status", textContent: "Saved" });
      form.querySelector(":scope > .actions")?.append(saved);
      // A part is not updated while one of its fields has the focus.
      form.querySelector("input:focus")?.blur();
      catchUp();
      return;
    }
    const main = page.parseFromString(await answer.text(), "text/html").querySelector("main");
    const review = main.querySelector("[data-review]");
    if (review) {
      form.closest("dialog")?.close();
      release(form);
      showDialog(...review.children).ariaLabel = "Review";
      return;
    } else if (answer.ok) {
      // This page cannot be loaded again.
      document.querySelector("main").replaceWith(main);
      tellTimes(main);
      addCopyButtons(main);
      centerTabs(main);
      scrollTo(0, 0);
      return;
    }
    below = main.querySelector("[data-field]");
    refusal = [...main.querySelectorAll("h1, .detail, li")].map((one) => one.textContent).join(" ");
  } catch (error) {
    if (!(error instanceof TypeError)) throw error;
  }
  release(form);
  if (below) {
    const field = form.elements[below.dataset.field];
    field.closest("label").hidden = false;
    field.closest("label").after(below);
    field.focus();
    return;
  }
  const why = Object.assign(document.createElement("p"), { className: "trouble refusal", textContent: refusal });
  why.setAttribute("role", "alert");
  (form.closest(".head, .entries, .rows") ?? form).before(why);
}

// Shows a schedule in words while it is typed.
async function preview(output) {
  const { runspec, timezone } = output.form.elements;
  const query = () => `${new URLSearchParams({ runspec: runspec.value, timezone: timezone.value })}`;
  const asked = query();
  const answer = runspec.value ? await fetch(`${output.dataset.preview}?${asked}`).catch(() => null) : null;
  const text = answer?.ok ? await answer.text() : output.defaultValue;
  // An earlier answer may arrive after a later one.
  if (asked === query()) output.value = text;
}

function release(within) {
  for (const field of within.querySelectorAll("button:disabled, [name=ask]:disabled")) field.disabled = false;
}

document.addEventListener("submit", (event) => {
  const form = event.target;
  if (form.method === "dialog") return;
  form.closest(".menu")?.removeAttribute("open");
  const question = form.querySelector("[name=ask]:enabled");
  if (question) {
    event.preventDefault();
    confirm(form, question);
    return;
  }
  // A download does not leave the page.
  if ("stays" in form.dataset) return;
  if (form.method === "post" && form.closest("main") && (!form.closest(".entrance") || "inPlace" in form.dataset)) {
    event.preventDefault();
    ("command" in form.dataset ? runCommand : send)(form, event.submitter);
  }
  // Prevents a second submission. This happens later because disabled buttons are not sent.
  setTimeout(() => { for (const button of form.querySelectorAll("button")) button.disabled = true; });
});
addEventListener("resize", () => centerTabs(document));
addEventListener("pageshow", () => release(document));
document.addEventListener("focusout", () => setTimeout(catchUp));
document.addEventListener("input", (event) => { if (event.target.matches("[data-filter]")) filter(); });
document.addEventListener("input", (event) => {
  const output = event.target.form?.querySelector("[data-preview]");
  if (output && event.target.matches("[name=runspec], [name=timezone]")) preview(output);
});
document.addEventListener("change", (event) => { if (event.target.matches("[data-submit]")) event.target.form.requestSubmit(); });
document.addEventListener("click", async (event) => {
  const job = event.target.dataset.dismiss;
  if (job) {
    localStorage.setItem(`dismissed ${location.pathname}`, job);
    hideDismissed(document);
  }
  const { target } = event;
  for (const menu of document.querySelectorAll(".menu[open]")) menu.open = menu.contains(target);
  if (target.matches("dialog [data-close]")) {
    event.preventDefault();
    target.closest("dialog").close();
  } else if (target.matches("[data-reveal]")) {
    await reveal(target);
  } else if (target.matches(".copy")) {
    await navigator.clipboard.writeText(target.previousElementSibling.textContent);
    target.textContent = "Copied";
    setTimeout(() => { target.textContent = "Copy"; }, 1500);
  }
});
document.addEventListener("keydown", ({ key, target }) => {
  const menu = key === "Escape" && target.closest(".menu[open]");
  if (!menu) return;
  menu.open = false;
  menu.firstElementChild.focus();
});

addCopyButtons(document);
moveOn(document);
centerTabs(document);
hideDismissed(document);
tellTimes(document);
setInterval(() => tellTimes(document), document.querySelector(".steps") ? 1000 : 10000);
const invitation = document.querySelector("[data-from-fragment]");
if (invitation && location.hash.length > 1) {
  // Browsers do not send the fragment; this removes it from the history too.
  invitation.value = decodeURIComponent(location.hash.slice(1));
  invitation.closest("label").hidden = true;
  history.replaceState(null, "", location.pathname);
}
if (document.querySelector("main[data-live]")) {
  listen(location.pathname + location.search, { part: replace });
}
for (const log of document.querySelectorAll(".log-frame .log")) showLog(log);
for (const field of document.querySelectorAll(".search [name=until]")) convertUntil(field);
for (const log of document.querySelectorAll("[data-follow]")) follow(log);
