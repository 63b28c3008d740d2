// The small helpers of all pages. `live.js` keeps them up to date, and `forms.js` sends their forms. Pages also work
// without these scripts, but then they show the state at which they were loaded.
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

// Receives events. The connection is closed while the page is hidden, and reconnects automatically.
function listen(url, events) {
  const showOffline = (isOffline) => { document.getElementById("offline").hidden = !isOffline; };
  let source = null;
  let last = "";
  const open = () => {
    if (source || document.hidden) return;
    const at = new URL(url, location.href);
    if (last) at.searchParams.set("from", last);
    source = new EventSource(at);
    source.onopen = () => showOffline(false);
    source.onerror = () => {
      showOffline(true);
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
    // The page is gone. If its own form has deleted it, that form knows where to continue.
    source.addEventListener("reload", () => { if (!document.querySelector("[aria-busy=true]")) location.reload(); });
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

// Names the user whom an invitation is for, also for password managers. Sending the form explains an invalid one.
async function showInvitedUser(field) {
  const body = new URLSearchParams({ invitation: field.value });
  const answer = await fetch("/invitation/user", { method: "POST", body }).catch(() => null);
  if (!answer?.ok) return;
  const name = field.form.querySelector("[autocomplete=username]");
  name.value = await answer.text();
  name.closest("label").hidden = false;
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

addEventListener("resize", () => centerTabs(document));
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
if (invitation?.value) showInvitedUser(invitation);
for (const log of document.querySelectorAll(".log-frame .log")) showLog(log);
for (const field of document.querySelectorAll(".search [name=until]")) convertUntil(field);
for (const log of document.querySelectorAll("[data-follow]")) follow(log);
