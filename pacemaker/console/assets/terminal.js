// The terminal: sends keys, and shows the lines that the pacemaker has rendered.
const KEYS = {
  Enter: "\r", Backspace: "\x7f", Tab: "\t", Escape: "\x1b", Insert: "\x1b[2~", Delete: "\x1b[3~",
  PageUp: "\x1b[5~", PageDown: "\x1b[6~", F1: "\x1bOP", F2: "\x1bOQ", F3: "\x1bOR", F4: "\x1bOS", F10: "\x1b[21~",
};
const CURSOR_KEYS = { ArrowUp: "A", ArrowDown: "B", ArrowRight: "C", ArrowLeft: "D", Home: "H", End: "F" };

// The bytes of a key; none for one that types text, or that the browser should handle.
function bytesOfKey(event, modes) {
  const { key } = event;
  if (event.isComposing || event.metaKey || (event.shiftKey && (key === "Tab" || key === "Insert" || event.ctrlKey))) return null;
  if (key in CURSOR_KEYS) return (modes.application_cursor ? "\x1bO" : "\x1b[") + CURSOR_KEYS[key];
  // Ctrl+V pastes, and Ctrl+Alt is AltGr on Windows.
  if (event.ctrlKey && !event.altKey && /^[a-uw-z[\\\]]$/i.test(key)) return String.fromCharCode(key.charCodeAt(0) & 31);
  return KEYS[key] ?? null;
}

function setUpTerminal(form) {
  const frame = document.querySelector(".terminal");
  const [screen, input] = frame.children;
  const status = form.querySelector("[role=status]");
  let socket = null;
  let modes = {};
  const say = (message) => { if (socket?.readyState === WebSocket.OPEN) socket.send(JSON.stringify(message)); };
  const size = () => {
    const probe = screen.appendChild(Object.assign(document.createElement("div"), { className: "probe", textContent: "0".repeat(10) }));
    const { width, height } = probe.getBoundingClientRect();
    probe.remove();
    const fit = (space, unit) => Math.max(2, Math.floor((space - 32) / unit));
    return { rows: fit(screen.clientHeight, height), columns: fit(screen.clientWidth, width / 10) };
  };
  const show = ({ data }) => {
    const message = JSON.parse(data);
    if ("end" in message) {
      status.textContent = message.end;
      return;
    }
    modes = message;
    while (screen.childElementCount > message.lines.length) screen.lastElementChild.remove();
    message.lines.forEach((markup, row) => {
      const line = screen.children[row] ?? screen.appendChild(document.createElement("div"));
      if (markup !== null) line.innerHTML = markup;
    });
  };
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    event.stopPropagation();
    if (socket) Object.assign(socket, { onclose: null, onmessage: null }).close();
    frame.hidden = false;
    screen.replaceChildren();
    status.textContent = "";
    socket = new WebSocket(location.origin.replace(/^http/, "ws") + form.dataset.terminal);
    socket.onopen = () => say({ open: { ...Object.fromEntries(new FormData(form)), size: size() } });
    socket.onmessage = show;
    socket.onclose = () => { status.textContent ||= "The connection was lost."; };
    input.focus();
  });
  const type = () => {
    say({ keys: input.value });
    input.value = "";
  };
  input.addEventListener("input", (event) => { if (!event.isComposing) type(); });
  input.addEventListener("compositionend", type);
  input.addEventListener("keydown", (event) => {
    const keys = bytesOfKey(event, modes);
    if (keys === null) return;
    event.preventDefault();
    say({ keys });
  });
  input.addEventListener("paste", (event) => {
    event.preventDefault();
    const text = event.clipboardData.getData("text").replace(/\r?\n/g, "\r").replaceAll("\x1b", "");
    say({ keys: modes.bracketed_paste ? `\x1b[200~${text}\x1b[201~` : text });
  });
  screen.addEventListener("click", () => { if (getSelection().isCollapsed) input.focus(); });
  screen.addEventListener("wheel", (event) => {
    event.preventDefault();
    say({ scroll: -3 * Math.sign(event.deltaY) });
  });
  addEventListener("resize", () => { if (socket) say({ size: size() }); });
}

for (const form of document.querySelectorAll("[data-terminal]")) setUpTerminal(form);
