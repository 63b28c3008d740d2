//! Chromium, with roots of its own.

use std::fs;

use anyhow::{Result, ensure};
use reqwest::Url;
use tokio::process::Command;

/// The most attempts to load a page while the network keeps changing.
const LOADS_MAX: u32 = 5;

/// Chromium starts without a window, and requests nothing but the page.
const FLAGS: [&str; 9] = [
    "--headless",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--no-proxy-server",
    "--host-resolver-rules=MAP * 127.0.0.1",
];

/// Fails unless a browser that trusts `root` shows a page with these words at once.
pub(super) async fn opens(root: &str, url: Url, words: &str) -> Result<()> {
    let home = tempfile::tempdir()?;
    let trusted = home.path().join(".pki/nssdb");
    fs::create_dir_all(&trusted)?;
    let file = home.path().join("root.pem");
    fs::write(&file, root)?;
    let store = format!("sql:{}", trusted.display());
    let created = Command::new("certutil").args(["-N", "--empty-password", "-d", &store]).output().await?;
    ensure!(created.status.success(), "{created:?}");
    let trusting =
        Command::new("certutil").args(["-A", "-n", "test", "-t", "C,,", "-d", &store, "-i"]).arg(file).output().await?;
    ensure!(trusting.status.success(), "{trusting:?}");

    let mut browser = Command::new("chromium");
    browser.args(FLAGS).env("HOME", home.path());
    if rustix::process::geteuid().is_root() {
        // Chromium does not start as root otherwise.
        browser.arg("--no-sandbox");
    }
    let profile = home.path().join("profile");
    browser.arg(format!("--user-data-dir={}", profile.display()));
    browser.args(["--dump-dom", url.as_str()]).kill_on_drop(true);

    let mut output = browser.output().await?;
    // Chromium gives up if an interface of the machine changes, and other tests create interfaces for their networks.
    for _ in 1..LOADS_MAX {
        if String::from_utf8_lossy(&output.stderr).contains("ERR_NETWORK_CHANGED") {
            output = browser.output().await?;
        }
    }

    let page = String::from_utf8_lossy(&output.stdout);
    ensure!(page.contains(words), "{url} shows {page}; {output:?}");
    Ok(())
}
