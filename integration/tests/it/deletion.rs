//! An application is deleted while it answers, and its name is free again.

use anyhow::Result;
use common::api::JobStarted;
use integration::{DevProcess, TestApp, eventually};

use crate::support::{body, deploy};

/// On a request for `/held`, the server creates the file `begun`, and responds once the file `release` exists. Its
/// arguments name both files.
const SERVER: &str = r#"
import os, sys, time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

port, begun, release = sys.argv[1:]

class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path == "/held":
            open(begun, "w").close()
            while not os.path.exists(release):
                time.sleep(0.01)
        self.send_response(200)
        self.send_header("Content-Length", "2")
        self.end_headers()
        self.wfile.write(b"ok")

ThreadingHTTPServer(("127.0.0.1", int(port)), Handler).serve_forever()
"#;

#[tokio::test]
async fn workspace_is_deleted_once_it_is_empty() -> Result<()> {
    let dev = DevProcess::start().await?;
    dev.pm(&["workspace", "create", "trial"]).await?.success()?;
    let site = TestApp::site("hello", "hello")?;
    let in_workspace = ["--workspace", "trial"];
    let pm = async |arguments: &[&str]| dev.pm(&[&in_workspace, arguments].concat()).await;
    pm(&["deploy", site.argument()?]).await?.success()?;

    let refused = dev.pm(&["workspace", "delete", "trial"]).await?.failure()?;
    assert!(refused.stderr.contains("1 application"), "{}", refused.stderr);
    pm(&["delete", "hello", "--yes"]).await?.success()?;
    let unconfirmed = dev.pm(&["workspace", "delete", "trial"]).await?.failure()?;
    assert!(unconfirmed.stderr.contains("no longer be brought back"), "{}", unconfirmed.stderr);
    dev.pm(&["workspace", "delete", "trial", "--yes"]).await?.success()?;

    let listed = dev.pm(&["workspace", "list"]).await?.success()?;
    assert!(!listed.stdout.contains("trial"), "{}", listed.stdout);
    dev.mark_passed();
    Ok(())
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn deleted_application_finishes_in_flight_requests_and_frees_its_name() -> Result<()> {
        let dev = DevProcess::start().await?;
        let begun_file = dev.shared().join("begun");
        let release_file = dev.shared().join("release");
        let command = format!("python3 server.py %(port)d {} {}", begun_file.display(), release_file.display());
        let application = TestApp::command("shop", &command)?;
        application.file("server.py", SERVER)?;
        deploy(&dev, &application).await?;
        deploy(&dev, &TestApp::site("other", "other")?).await?;
        let host = DevProcess::host("shop");

        let unconfirmed = dev.pm(&["delete", "shop"]).await?.failure()?;
        assert!(unconfirmed.stderr.contains("pm app delete shop --yes"), "{}", unconfirmed.stderr);
        assert_eq!(body(&dev, "shop").await?, "ok");

        let pending = dev.get(&host, "/held");
        let deletion = async {
            eventually("the request has reached the application", || async { begun_file.exists().then_some(()) })
                .await?;
            let arguments = ["delete", "shop", "--yes", "--detach", "--format", "json"];
            let started: JobStarted = dev.pm(&arguments).await?.success()?.json()?;
            eventually("its hostname goes nowhere", || async {
                let answer = dev.get(&host, "/").await.ok()?;
                (answer.status == 404).then_some(())
            })
            .await?;

            std::fs::write(&release_file, "")?;
            let job = started.job.to_string();
            dev.pm(&["job", "follow", &job]).await?.success()?;
            anyhow::Ok(())
        };

        let (pending, deleted) = tokio::join!(pending, deletion);
        deleted?;
        let pending = pending?;
        assert_eq!((pending.status, pending.text().as_str()), (200, "ok"));

        let not_found = dev.pm(&["status", "shop"]).await?.failure()?;
        assert!(not_found.stderr.contains("shop"), "{}", not_found.stderr);
        assert_eq!(body(&dev, "other").await?, "other");

        deploy(&dev, &application).await?;
        assert_eq!(body(&dev, "shop").await?, "ok");
        assert_eq!(dev.application("shop").await?.versions.len(), 1);
        dev.mark_passed();
        Ok(())
    }
}
