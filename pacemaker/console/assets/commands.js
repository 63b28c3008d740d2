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

// Sends such a form, and shows the output below it.
async function runCommand(form, button) {
  const body = commandBody(form, button);
  const element = (name, properties) => Object.assign(document.createElement(name), properties);
  const log = element("pre", { className: "log", tabIndex: 0, role: "log", ariaLabel: "Output" });
  const status = element("p", { className: "state busy", role: "status", textContent: "Working…" });
  const result = element("div", { className: "result" });
  result.append(log, status);
  document.querySelector(".result")?.remove();
  form.after(result);
  result.scrollIntoView({ block: "nearest" });
  let end = { failure: "The connection was lost. A deployment or restore that has begun continues." };
  try {
    const answer = await fetch(form.getAttribute("action"), { method: "POST", body });
    if (answer.headers.get("content-type") === "text/event-stream") {
      for await (const message of messagesOf(answer)) {
        if ("failure" in message) end = message;
        else log.append(message.text);
        log.scrollTop = log.scrollHeight;
      }
    } else {
      const page = new DOMParser().parseFromString(await answer.text(), "text/html");
      end = { failure: [...page.querySelectorAll("main h1, .detail")].map((one) => one.textContent).join(" ") };
    }
  } catch (error) {
    if (!(error instanceof TypeError)) throw error;
  }
  log.hidden = log.textContent === "";
  const hasFailed = end.failure !== null;
  status.className = hasFailed ? "trouble" : "state good";
  status.textContent = hasFailed ? end.failure || "This has failed. Correct the form, and try again." : "Done";
  if (end.link) result.append(element("a", { className: "button", href: end.link[0], textContent: end.link[1] }));
  form.querySelector("[data-after-plan]")?.toggleAttribute("hidden", hasFailed || button?.name !== "plan");
  release(form);
}

// A plan holds only for the input that it was made from.
document.addEventListener("input", ({ target }) => target.form?.querySelector("[data-after-plan]")?.setAttribute("hidden", ""));
