// Sends forms without leaving the page, and keeps the result of the last one next to its button.

// The header with the position in the audit log that a form has shown. The console refuses it after a later change.
const SEEN_HEADER = "pm-seen";

// The last result: its message, and the key and the position of its form. Updates may replace the form, or remove it.
let result = null;

// Identifies a form across updates: its address, the names of its fields, and the hidden values that name its target.
function keyOf(form) {
  const isTarget = (field) => field.type === "hidden" && !/^(ask|initial|was:.*)$/.test(field.name);
  const fields = [...form.querySelectorAll("[name]")].map((field) => isTarget(field) ? [field.name, field.value] : field.name);
  return JSON.stringify([form.getAttribute("action"), fields]);
}

const findForm = (within, key) => [...within.querySelectorAll("form")].find((form) => keyOf(form) === key);

// The indexes that lead from the main element to another.
function positionOf(inner) {
  const parent = inner.parentElement;
  return inner.matches("main") || !parent ? [] : [...positionOf(parent), [...parent.children].indexOf(inner)];
}

// The element at a position, or the nearest that is left.
function elementAt(position) {
  const child = (parent, index) => parent.children[index] ?? parent.lastElementChild ?? parent;
  return position.reduce(child, document.querySelector("main"));
}

// Puts the result next to its form, or where that form was, unless it is on the page.
function placeResult() {
  if (!result || document.contains(result.message)) return;
  const { message, key, position } = result;
  const place = findForm(document, key) ?? elementAt(position);
  const row = place.closest("tr, .entries > li");
  const buttons = place.closest("form")?.querySelector(":scope > .actions");

  result.holder = row ? element(row.localName, { className: "result-row" }) : message;
  if (row?.matches("tr")) result.holder.appendChild(element("td", { colSpan: row.cells.length })).append(message);
  else if (row) result.holder.append(message);

  if (row) row.after(result.holder);
  else if (buttons) buttons.append(message);
  else if (place.matches(".part")) place.append(message);
  else (place.closest(".head") ?? place.closest(".actions, .inline, form, .part > *") ?? place).after(message);
}

function showResult(origin, message) {
  result = { ...origin, message };
  placeResult();
  message.scrollIntoView({ block: "nearest" });
}

function clearResult() {
  result?.holder?.remove();
  result = null;
  for (const old of document.querySelectorAll(".refusal")) old.remove();
}

// The text of a page that explains a refusal.
function refusalIn(main) {
  const texts = [...main?.querySelectorAll("h1, .detail, li") ?? []].map((one) => one.textContent);
  return texts.join("\n") || "The cluster has sent no answer. Check whether the change was made before you try again.";
}

const refusalMessage = (text) => element("p", { className: "trouble refusal", role: "alert", textContent: text });

// Sends the body of a form. After a refusal that names the changes since, the form counts as having shown them.
async function post(form, action, body) {
  const answer = await fetch(action, { method: "POST", body, headers: { [SEEN_HEADER]: form.dataset.seen } });
  form.dataset.seen = answer.headers.get(SEEN_HEADER) ?? form.dataset.seen;
  return answer;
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

// The form of the page that the form in a dialog repeats.
const origins = new WeakMap();

// Sends a form without leaving the page, so that a refusal does not lose the input.
async function send(sent, button) {
  const action = button?.getAttribute("formaction") ?? sent.getAttribute("action");
  const fields = new URLSearchParams(new FormData(sent, button));
  const form = origins.get(sent) ?? sent;
  clearResult();
  const origin = { key: keyOf(form), position: positionOf(form) };
  form.ariaBusy = "true";

  const answer = await post(form, action, fields).catch(() => null);
  const main = answer?.redirected === false ? await readPage(answer).catch(() => null) : null;
  const done = main?.querySelector("[data-result]");
  const state = done ? await loadAgain() : null;
  // Another form has led to a page with a new secret in the meantime, which must stay.
  if (!form.isConnected && "once" in document.querySelector("main").dataset) return;
  if (answer?.redirected) return location.assign(answer.url);
  sent.closest("dialog")?.close();
  release(form);

  if (done) {
    form.reset();
    // A part is not updated while one of its fields has the focus.
    form.querySelector(":is(input, select, textarea):focus")?.blur();
    if (state) showState(state);
    showResult(origin, done);
  } else if (main?.querySelector("[data-review]")) {
    showReview(form, main.querySelector("[data-review]"));
  } else if (main && answer.ok) {
    showSecretPage(main);
  } else if (main?.querySelector("[data-field]")) {
    showFieldError(form, main.querySelector("[data-field]"));
  } else {
    const lost = "Could not reach the cluster. Check whether the change was made before you try again.";
    showResult(origin, refusalMessage(answer ? refusalIn(main) : lost));
    catchUp();
  }
}

function showReview(form, review) {
  origins.set(review.querySelector("form"), form);
  showDialog(...review.children).ariaLabel = "Review";
}

// Shows a page that cannot be loaded again.
function showSecretPage(main) {
  later.clear();
  prepare(main);
  main.dataset.once = "";
  document.querySelector("main").replaceWith(main);
  centerTabs(main);
  scrollTo(0, 0);
}

function showFieldError(form, error) {
  const field = form.elements[error.dataset.field];
  field.closest("label").hidden = false;
  field.closest("label").after(error);
  field.focus();
}

function release(form) {
  form.ariaBusy = null;
  for (const field of form.querySelectorAll("button:disabled, [name=ask]:disabled")) field.disabled = false;
}

document.addEventListener("submit", (event) => {
  const form = event.target;
  if (form.getAttribute("method") !== "post") return;
  form.closest(".menu")?.removeAttribute("open");
  // A download does not leave the page.
  if ("stays" in form.dataset) return;
  if (form.ariaBusy === "true") return event.preventDefault();

  const question = form.querySelector("[name=ask]:enabled");
  if (question) {
    event.preventDefault();
    if (!document.querySelector("dialog[open]")) confirm(form, question);
    return;
  }

  if (form.closest("main") && (!form.closest(".entrance") || "inPlace" in form.dataset)) {
    event.preventDefault();
    ("command" in form.dataset ? runCommand : send)(form, event.submitter);
  }
  form.ariaBusy = "true";
  // This happens later because disabled buttons are not sent.
  setTimeout(() => { for (const button of form.querySelectorAll("button")) button.disabled = form.ariaBusy === "true"; });
});

// A field for one line submits on Enter. Shift and Enter, or a paste, make it a field for several lines.
document.addEventListener("keydown", (event) => {
  const { key, shiftKey, isComposing, target } = event;
  if (key !== "Enter" || shiftKey || isComposing || !target.matches("form textarea[rows='1']")) return;
  if (target.value.includes("\n")) return;
  event.preventDefault();
  target.form.requestSubmit(target.form.querySelector("button:not([type=button])"));
});

addEventListener("pageshow", () => document.querySelectorAll("form").forEach(release));
