//! Log drains deliver every line to real receivers, across outages, restarts and the removal of instances.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use common::api::log_drains::LogDrainView;
use integration::{DevOptions, DevProcess, PmOutput, TestApp, eventually};
use serde_json::Value;
use tempfile::TempDir;
use tokio::process::{Child, Command};

use crate::support::{deploy, write_certificate};

/// Prints the path of each request. `/long` becomes a line that needs three syslog messages.
const APPLICATION: &str = "
import http.server, os, signal
def end(*_):
    print('last words', end='', flush=True)
    os._exit(0)
class Echo(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        print('é' * 10000 if self.path == '/long' else self.path, flush=True)
        self.send_response(200)
        self.end_headers()
    def log_message(self, *_):
        pass
signal.signal(signal.SIGTERM, end)
http.server.HTTPServer(('127.0.0.1', int(os.environ['PORT'])), Echo).serve_forever()
";

/// A cluster with the application `shop`, and receivers whose certificate it trusts.
struct Setup {
    dev: DevProcess,
    directory: TempDir,
    receivers: Child,
    syslog_port: u16,
    http_port: u16,
}

fn start_receivers(directory: &Path) -> Result<Child> {
    Ok(Command::new("python3")
        .args(["-c", include_str!("log_drains/receivers.py")])
        .arg(directory)
        .kill_on_drop(true)
        .spawn()?)
}

impl Setup {
    async fn start() -> Result<Self> {
        let directory = tempfile::tempdir()?;
        write_certificate(directory.path())?;
        let receivers = start_receivers(directory.path())?;

        let options = DevOptions {
            trusted: Some(directory.path().join("certificate.pem")),
            watch_window: Some(0),
            ..DevOptions::default()
        };
        let dev = DevProcess::start_with(options).await?;
        let application = TestApp::command("shop", "python3 app.py")?;
        application.file("app.py", APPLICATION)?;
        deploy(&dev, &application).await?;

        let (syslog_port, http_port) = eventually("the receivers listen", || async {
            serde_json::from_slice(&fs::read(directory.path().join("ports")).ok()?).ok()
        })
        .await?;
        Ok(Self { dev, directory, receivers, syslog_port, http_port })
    }

    /// Adds drains, and waits until the heart has them.
    async fn add(&self, urls: &[String]) -> Result<()> {
        for url in urls {
            let add = ["log-drain", "add", "shop"];
            PmOutput::with_input(&self.dev.config_home(), &add, url).await?.success()?;
        }
        self.wait_for_all("are known", |drain| drain.silent_nodes.is_empty()).await.map(drop)
    }

    async fn wait_for_all(&self, what: &str, condition: impl Fn(&LogDrainView) -> bool) -> Result<Vec<LogDrainView>> {
        eventually(&format!("the drains {what}"), || async {
            let list = ["log-drain", "list", "shop", "--format", "json"];
            let drains: Vec<LogDrainView> = self.dev.pm(&list).await.ok()?.json().ok()?;
            drains.iter().all(&condition).then_some(drains)
        })
        .await
    }

    async fn print(&self, path: &str) -> Result<()> {
        let response = self.dev.get(&DevProcess::host("shop"), path).await?;
        ensure!(response.status == 200, "{path}: {}", response.status);
        Ok(())
    }

    fn received(&self, receiver: &str) -> String {
        // A missing file means that the receiver has received nothing yet.
        fs::read_to_string(self.directory.path().join(receiver)).unwrap_or_default()
    }

    async fn wait_for_line(&self, text: &str) -> Result<()> {
        eventually(&format!("both receivers get `{text}`"), || async {
            let both = ["syslog", "http"].map(|receiver| self.received(receiver));
            both.iter().all(|lines| lines.contains(text)).then_some(())
        })
        .await
    }
}

fn check_received(setup: &Setup, data: &str) -> Result<()> {
    let syslog = setup.received("syslog");
    let http = setup.received("http");
    for (text, count) in [("/earlier", 0), ("é", 10_000), ("/first", 1), ("/outage", 1), ("last words", 1)] {
        let counts = [&syslog, &http].map(|lines| lines.matches(text).count());
        ensure!(counts == [count; 2], "{text}: {counts:?}");
    }

    let line = http.lines().find(|line| line.contains("/first")).context("it has arrived")?;
    let line: Value = serde_json::from_str(line)?;
    ensure!(line["application"] == "shop" && line["type"] == "web" && line["version"] == 1, "{line}");
    let time = line["time"].as_str().context("a time")?;
    let instance = &line["instance"];
    let expected = format!("<14>1 {time} shop.default shop web.{instance} - {data} /first\n");
    ensure!(syslog.contains(&expected), "{expected}");
    ensure!(syslog.lines().all(|message| message.len() <= 8_000));
    Ok(())
}

async fn check_secret_is_hidden(dev: &DevProcess) -> Result<()> {
    for arguments in [&["log-drain", "list", "shop"][..], &["audit"]] {
        let output = dev.pm(arguments).await?.success()?.stdout;
        ensure!(output.contains("https://localhost:") && !output.contains("s3cret"), "{output}");
    }

    let grep = Command::new("grep").args(["-rls", "s3cret"]).arg(dev.data()).output().await?;
    ensure!(grep.stdout.is_empty(), "{grep:?}");
    Ok(())
}

#[tokio::test]
async fn a_developer_needs_a_trusted_certificate_and_sees_why_a_drain_fails() -> Result<()> {
    let setup = Setup::start().await?;
    let dev = &setup.dev;
    let syslog = setup.syslog_port;
    let http = setup.http_port;

    let create = ["token", "create", "ci", "--app", "shop", "--format", "json"];
    let created: Value = dev.pm(&create).await?.success()?.json()?;
    let home = tempfile::tempdir()?;
    let token = created["token"].as_str().context("a token")?;
    let login = ["login", dev.api()?, "--token-stdin"];
    PmOutput::with_input(home.path(), &login, token).await?.success()?;

    for (url, advice) in [
        (format!("syslog://localhost:{syslog}"), "Only an operator"),
        (format!("http://localhost:{http}"), "Only an operator"),
        (format!("https://localhost:{http}/s3cret"), "paste it"),
    ] {
        let output = PmOutput::of(home.path(), &["log-drain", "add", "shop", &url]).await?.failure()?.stderr;
        ensure!(output.contains(advice) && !output.contains("s3cret"), "{output}");
    }

    let failing = [
        (format!("syslog+tls://127.0.0.1:{syslog}"), "certificate"),
        (format!("https://127.0.0.1:{http}"), "certificate"),
        (format!("https://localhost:{http}"), "401"),
        (format!("https://localhost:{http}/moved"), "307"),
        (format!("https://localhost:{http}/invalid"), "dropped"),
    ];
    setup.add(&failing.clone().map(|(url, _)| url)).await?;
    setup.print("/line").await?;

    let drains = setup.wait_for_all("fail", |drain| drain.status.failures > 0).await?;
    for (drain, (_, reason)) in drains.iter().zip(failing) {
        let error = drain.status.last_error.as_ref().context("an error")?;
        ensure!(error.message.contains(reason), "{drain:?}");
        ensure!((drain.status.lost_bytes > 0) == (reason == "dropped"), "{drain:?}");
    }

    let remove = ["log-drain", "remove", "shop", "1"];
    PmOutput::of(home.path(), &remove).await?.success()?;
    PmOutput::of(home.path(), &remove).await?.failure()?;
    setup.dev.mark_passed();
    Ok(())
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn lines_arrive_once_across_an_outage_a_restart_and_the_removal_of_their_instance() -> Result<()> {
        let mut setup = Setup::start().await?;
        setup.print("/earlier").await?;
        let data = r#"[token@1 key="s3cret"]"#;
        let syslog = format!("syslog+tls://localhost:{}?structured_data={data}", setup.syslog_port);
        let https = format!("https://shop:s3cret%40@localhost:{}/", setup.http_port);
        setup.add(&[syslog, https]).await?;

        setup.print("/long").await?;
        setup.print("/first").await?;
        setup.wait_for_line("/first").await?;
        setup
            .wait_for_all("have sent it", |drain| drain.status.waiting_bytes == 0 && drain.status.sent_lines >= 2)
            .await?;

        setup.receivers.kill().await?;
        setup.print("/outage").await?;
        for command in [&["restart", "shop"][..], &["version", "deregister", "shop", "1"]] {
            let is_done = || async { setup.dev.pm(command).await.ok()?.success().ok() };
            eventually("the first version makes room", is_done).await?;
        }
        eventually("the first instance is gone", || async {
            let view = setup.dev.application("shop").await.ok()?;
            (!view.gone.is_empty()).then_some(())
        })
        .await?;
        setup.wait_for_all("fail", |drain| drain.status.failures > 0 && drain.status.waiting_bytes > 0).await?;

        setup.dev.kill().await?;
        setup.receivers = start_receivers(setup.directory.path())?;
        setup.dev.spawn()?;
        setup.dev.ready().await?;
        setup.wait_for_line("last words").await?;
        eventually("it serves", || async { setup.print("/second").await.ok() }).await?;
        setup.wait_for_line("/second").await?;

        check_received(&setup, data)?;
        let is_healthy = |drain: &LogDrainView| {
            let status = &drain.status;
            (status.failures, status.waiting_bytes, status.lost_bytes) == (0, 0, 0)
        };
        setup.wait_for_all("have caught up", is_healthy).await?;
        check_secret_is_hidden(&setup.dev).await?;
        setup.dev.mark_passed();
        Ok(())
    }
}
