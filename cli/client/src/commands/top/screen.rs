//! A terminal screen that is refreshed until a key is pressed.

use std::io::{self, Read as _, Write as _};
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::commands::run::RawMode;
use crate::error::{CommandError, CommandResult};

/// The time between two refreshes.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);

/// The keys that quit: `q`, Ctrl-C and Ctrl-D, as a terminal in raw mode sends them.
const QUIT_KEYS: [u8; 4] = [b'q', b'Q', 3, 4];

/// Switches to the terminal's alternate screen and back.
const ENTER_ALTERNATE_SCREEN: &str = "\x1b[?1049h\x1b[?25l";
const LEAVE_ALTERNATE_SCREEN: &str = "\x1b[?25h\x1b[?1049l";

/// The terminal. Dropping this restores it.
pub(super) struct Screen {
    keys: mpsc::Receiver<u8>,
    _raw: Option<RawMode>,
}

impl Screen {
    pub(super) fn open() -> Self {
        let (sender, keys) = mpsc::channel(1);
        // Not a blocking task of the runtime, because the runtime would wait for a key when it shuts down.
        std::thread::spawn(move || {
            for key in io::stdin().lock().bytes().map_while(Result::ok) {
                if sender.blocking_send(key).is_err() {
                    break;
                }
            }
        });

        let raw = RawMode::enable();
        // If the terminal cannot be written to, `show` reports that.
        write(ENTER_ALTERNATE_SCREEN).unwrap_or_default();
        Self { keys, _raw: raw }
    }

    /// Shows the lines that fit on the screen.
    pub(super) fn show(&mut self, text: &str) -> CommandResult {
        let rows = rustix::termios::tcgetwinsize(io::stdout()).map_or(24, |size| size.ws_row);
        // Overwrites the previous lines in place, to avoid flicker.
        let lines: String =
            text.lines().take(usize::from(rows.max(2) - 1)).map(|line| format!("{line}\x1b[K\r\n")).collect();
        write(&format!("\x1b[H{lines}\x1b[J")).map_err(|error| CommandError::file("show the statistics", &error))
    }

    /// Waits for the next refresh. Returns true if the user quit instead.
    pub(super) async fn wait_or_quit(&mut self) -> bool {
        let pressed = async {
            loop {
                match self.keys.recv().await {
                    Some(key) if QUIT_KEYS.contains(&key) => return,
                    Some(_) => {}
                    // Without a keyboard, only a signal can end this wait.
                    None => std::future::pending().await,
                }
            }
        };
        let quit = async {
            tokio::select! {
                () = pressed => {}
                _ = tokio::signal::ctrl_c() => {}
            }
        };
        timeout(REFRESH_INTERVAL, quit).await.is_ok()
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        // A destructor cannot return the error.
        write(LEAVE_ALTERNATE_SCREEN).unwrap_or_default();
    }
}

fn write(text: &str) -> io::Result<()> {
    let mut stdout = io::stdout().lock();
    stdout.write_all(text.as_bytes())?;
    stdout.flush()
}
