//! Opens pages in the user's browser.

use std::process::{Command, Stdio};

use crate::system::{HAS_DESKTOP, URL_OPENER};

/// True if this machine has a browser that the user can see.
pub fn is_available() -> bool {
    let has = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    let has_screen = HAS_DESKTOP || has("DISPLAY") || has("WAYLAND_DISPLAY");
    has("BROWSER") || (has_screen && !has("SSH_CONNECTION"))
}

/// Opens a page. Failures are ignored, because the user also sees the URL.
pub(crate) fn open(url: &str) {
    let program =
        std::env::var_os("BROWSER").filter(|browser| !browser.is_empty()).unwrap_or_else(|| URL_OPENER.into());
    let mut command = Command::new(program);
    command.arg(url).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    // Do not wait for the browser, which runs until the user closes it.
    command.spawn().ok();
}
