// The messages in a stream of events.
async function* messagesOf(response) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (let read = await reader.read(); !read.done; read = await reader.read()) {
    const lines = (rest + read.value).split("\n");
    rest = lines.pop();
    for (const line of lines) if (line.startsWith("data:")) yield JSON.parse(line.slice(5));
  }
}

// The body of a form that runs commands: its fields, a line break, and its file.
function commandBody(form, button) {
  const fields = new URLSearchParams();
  let file = "";
  for (const [name, value] of new FormData(form, button)) {
    if (value instanceof File) file = value;
    else fields.append(name, form.elements[name].type === "datetime-local" ? new Date(value).toISOString() : value);
  }
  return new Blob([`${fields}\n`, file]);
}

// Sends such a form. Its outcome is another page, or a part for its end, which the server has rendered.
async function runCommand(form, button) {
  const body = commandBody(form, button);
  const outcome = form.querySelector(".outcome");
  clearResult();
  const hasFile = form.querySelector("[type=file]") !== null;
  const status = element("p", { className: "state busy", role: "status", textContent: hasFile ? "Uploading and reading the file…" : "Working…" });
  for (const old of outcome.querySelectorAll(".trouble, .state")) old.remove();
  outcome.append(status);
  let failure = "The connection was lost. A deployment or restore that has begun continues.";
  try {
    const answer = await post(form, form.getAttribute("action"), body);
    if (answer.headers.get("content-type") === "text/event-stream") {
      for await (const { go, show } of messagesOf(answer)) {
        if (go) return location.assign(go);
        outcome.innerHTML = show;
        failure = null;
      }
    } else {
      failure = refusalIn(await readPage(answer));
    }
  } catch (error) {
    if (!(error instanceof TypeError)) throw error;
  }
  status.remove();
  if (failure !== null) outcome.prepend(refusalMessage(failure));
  release(form);
  outcome.tabIndex = -1;
  outcome.focus({ preventScroll: true });
  outcome.firstElementChild?.scrollIntoView({ block: "nearest" });
}

// Suggests the name of a new application from its file, its repository or its image, until the user types one.
document.addEventListener("input", ({ target }) => {
  const name = target.form?.querySelector("[type=text][name=application]");
  if (!name || !target.matches("[name=file], [name=url], [name=image]") || name.value !== (name.dataset.suggested ?? "")) return;
  const last = (target.files?.[0]?.name ?? target.value).replace(/\/+$/, "").split("/").pop();
  name.value = name.dataset.suggested = last.toLowerCase().replace(/[.:@].*/, "").replace(/[^a-z0-9]+/g, "-").replace(/^-|-$/g, "");
});
