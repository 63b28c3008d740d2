//! The program of the static runtime.

use std::process::Command;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

const TIMEOUT: Duration = Duration::from_secs(20);

#[tokio::test]
async fn static_server_serves_its_port_and_exits_on_sigterm() {
    let root = tempfile::tempdir().unwrap();
    std::fs::write(root.path().join("index.html"), "home").unwrap();
    let address = testing::reserved_address();
    let mut child = Command::new(crate::shim::shim_program())
        .args(["static", "--root"])
        .arg(root.path())
        .env_clear()
        .env("PM_PORT", address.port().to_string())
        .spawn()
        .unwrap();

    let client = reqwest::Client::builder().no_proxy().build().unwrap();
    let text = tokio::time::timeout(TIMEOUT, async {
        loop {
            if let Ok(response) = client.get(format!("http://{address}/")).send().await {
                break response.text().await.unwrap();
            }
            tokio::task::yield_now().await;
        }
    });
    assert_eq!(text.await.unwrap(), "home");

    kill(Pid::from_raw(child.id().try_into().unwrap()), Signal::SIGTERM).unwrap();

    let waiting = tokio::task::spawn_blocking(move || child.wait().unwrap());
    let status = tokio::time::timeout(TIMEOUT, waiting).await.unwrap().unwrap();
    assert!(status.success());
}
