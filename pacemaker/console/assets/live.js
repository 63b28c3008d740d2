// Replaces the parts of a page that have changed. A part waits while it is in use.

// The newest state that the stream has sent of each part, and the IDs of the parts that wait for it.
const streamed = new Map();
const later = new Set();
// The position in the audit log up to which the page shows all changes, except in the parts that wait.
let seen = document.querySelector("main").dataset.seen;
let isPressed = false;

function isChanged(field) {
  if (field.type === "checkbox") return field.checked !== field.defaultChecked;
  if (!field.options) return field.value !== field.defaultValue;
  const first = [...field.options].findIndex((option) => option.defaultSelected);
  return field.selectedIndex !== Math.max(first, 0);
}

// True if replacing a form would lose its input, its outcome, or its request.
function isEdited(form) {
  return [...form.querySelectorAll("input, select, textarea")].some(isChanged)
    || form.querySelector(".outcome:not(:empty)") !== null
    || form.ariaBusy === "true";
}

function isInUse(part) {
  const active = document.activeElement;
  return isPressed
    // A change of any part could move a menu. A closed dialog counts until its close event, which may still have to
    // submit a form of this part.
    || document.querySelector("dialog, .menu[open]") !== null
    || (part.contains(active) && active.matches("input, select, textarea"))
    || [...part.querySelectorAll("form")].some(isEdited);
}

// The element of `after` that stands for one of `before`: it has the same words, and as many such elements before it.
function counterpart(element, selector, before, after) {
  const words = (one) => one.ariaLabel ?? one.textContent.replace(/\d+/g, "");
  const alike = (part) => [...part.querySelectorAll(selector)].filter((one) => words(one) === words(element));
  return alike(after)[alike(before).indexOf(element)];
}

// Puts a new part in place of the old one, and keeps what the user has opened, typed or focused.
function swap(old, next) {
  for (const summary of old.querySelectorAll("details:not(.menu) > summary")) {
    const details = counterpart(summary, "summary", old, next)?.parentElement;
    if (details) details.open = summary.parentElement.open;
  }
  const active = document.activeElement;
  const focus = old.contains(active) ? counterpart(active, "a, button, summary", old, next) : null;
  prepare(next);
  for (const form of [...old.querySelectorAll("form")].filter(isEdited)) findForm(next, keyOf(form))?.replaceWith(form);

  const isResultShown = result && isOnScreen(result.message);
  old.replaceWith(next);
  centerTabs(next);
  (active.isConnected ? active : focus)?.focus({ preventScroll: true });
  filter();
  placeResult();
  // A part that grows must not push the result off the screen.
  if (isResultShown && !isOnScreen(result.message)) result.message.scrollIntoView({ block: "nearest" });
}

function isOnScreen(inner) {
  const { top, bottom } = inner.getBoundingClientRect();
  return bottom > 0 && top < innerHeight;
}

function prepare(part) {
  tellTimes(part);
  addCopyButtons(part);
  hideDismissed(part);
  moveOn(part);
  for (const form of part.querySelectorAll("form")) form.dataset.seen = seen;
}

function receivePart(markup) {
  const part = element("template", { innerHTML: markup }).content.firstElementChild;
  streamed.set(part.id, part);
}

// Applies the updates that have waited. Forms that are not in use then show all changes.
function catchUp() {
  for (const id of later) {
    const [old, next] = [document.getElementById(id), streamed.get(id)];
    const isOutdated = old && old.dataset.hash !== next.dataset.hash;
    if (isOutdated && isInUse(old)) continue;
    later.delete(id);
    if (isOutdated) swap(old, next.cloneNode(true));
  }
  for (const part of document.querySelectorAll("main > .part")) {
    if (isInUse(part)) continue;
    for (const form of part.querySelectorAll("form")) form.dataset.seen = seen;
  }
}

const partIds = (main) => [...main.querySelectorAll(":scope > .part[id]")].map((part) => part.id).join(" ");

const readPage = async (answer) => new DOMParser().parseFromString(await answer.text(), "text/html").querySelector("main");

// Loads the page's present state. Returns null if the page is gone, or the cluster cannot be reached.
async function loadAgain() {
  const answer = await fetch(location.href).catch(() => null);
  return answer?.ok && !answer.redirected ? readPage(answer) : null;
}

// Shows a state that `loadAgain` has loaded, without waiting for the parts that are in use.
function showState(next) {
  const main = document.querySelector("main");
  seen = next.dataset.seen;
  later.clear();
  if (partIds(main) === partIds(next)) {
    for (const old of main.querySelectorAll(":scope > .part[id]")) {
      const part = next.querySelector(`#${old.id}`);
      if (part.dataset.hash !== old.dataset.hash) swap(old, part);
    }
  } else {
    swap(main, next);
  }
  catchUp();
}

// Handles the end of an update. A page can get other parts, for example when its application becomes protected.
async function finishUpdate(data) {
  const page = JSON.parse(data);
  const main = () => document.querySelector("main");
  // A page with a new secret has replaced this one.
  if (!("live" in main().dataset)) return;
  if (page.parts.join(" ") === partIds(main())) {
    // This update has begun before the page was loaded again.
    if (page.seen < Number(seen)) return;
    seen = page.seen;
    // The stream sends each state once, and an earlier one may have been loaded since.
    for (const id of streamed.keys()) later.add(id);
    catchUp();
  } else if (!isInUse(main())) {
    const next = await loadAgain();
    if (next && "live" in main().dataset && !isInUse(main())) showState(next);
  }
}

addEventListener("pointerdown", () => { isPressed = true; });
for (const end of ["pointerup", "pointercancel"]) {
  // The click event follows the release of the button.
  addEventListener(end, () => setTimeout(() => { isPressed = false; catchUp(); }, 100));
}
document.addEventListener("focusout", () => setTimeout(catchUp));
document.addEventListener("toggle", () => setTimeout(catchUp), true);

for (const form of document.querySelectorAll("main form")) form.dataset.seen = seen;
if (document.querySelector("main[data-live]")) listen(location.pathname + location.search, { part: receivePart, page: finishUpdate });
