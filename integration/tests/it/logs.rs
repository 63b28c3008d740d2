//! `pm logs`: times, searches across versions, and requests.

use std::process::Stdio;

use anyhow::{Context as _, Result};
use integration::{DevProcess, TestApp, eventually};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, BufReader};

use crate::support::deploy;

/// Two servers that log the path of each request, and drop the connection for `/crash`. They do not log `/`, which the
/// cluster requests too.
pub(crate) fn logging_app(name: &str) -> Result<TestApp> {
    let mut application = TestApp::command(name, "python3 -u app.py")?;
    let code = "
import http.server, os
class Handler(http.server.BaseHTTPRequestHandler):
    def log_message(*_): pass
    def do_GET(self):
        if self.path != '/':
            print('saw', self.path)
        if self.path != '/crash':
            self.send_response(204)
            self.end_headers()
http.server.HTTPServer(('', int(os.environ['PORT'])), Handler).serve_forever()
";
    application.file("app.py", code)?;
    application.set("/instances/0/quantity", 2.into())?;
    Ok(application)
}

async fn lines(dev: &DevProcess, arguments: &[&str]) -> Result<Vec<Value>> {
    let arguments = [&["logs", "shop", "--format", "json"], arguments].concat();
    let printed = dev.pm(&arguments).await?.success()?.stdout;
    printed.lines().map(|line| Ok(serde_json::from_str(line)?)).collect()
}

fn texts(lines: &[Value]) -> Vec<&str> {
    lines.iter().filter_map(|line| line["line"].as_str()).collect()
}

/// Sends a request, and waits until its line is older than the precision of times.
async fn visit(dev: &DevProcess, path: &str) -> Result<()> {
    dev.get(&DevProcess::host("shop"), path).await?;
    eventually("the line is in the log", || async {
        let matches = lines(dev, &["--grep", path, "--until", "20ms"]).await.ok()?;
        (!matches.is_empty()).then_some(())
    })
    .await
}

#[tokio::test]
async fn the_id_on_an_error_page_finds_the_request_and_the_output() -> Result<()> {
    let dev = DevProcess::start().await?;
    deploy(&dev, &logging_app("shop")?).await?;
    deploy(&dev, &TestApp::site("blog", "text")?).await?;
    dev.get(&DevProcess::host("blog"), "/of-the-blog").await?;

    let mut followers = Vec::new();
    for filter in [&["--requests"][..], &["--grep", "CRASH"]] {
        let mut command = tokio::process::Command::new(integration::pm_program()?);
        command.args(["logs", "shop", "--follow"]).args(filter);
        command.env("XDG_CONFIG_HOME", dev.config_home());
        followers.push(command.stdout(Stdio::piped()).kill_on_drop(true).spawn()?);
    }

    visit(&dev, "/fine?token=hidden").await?;
    // Each worker of the router holds its lines for up to a second, so a later request could be logged first.
    eventually("the router has logged the first request", || async { lines(&dev, &["--requests"]).await.ok()?.pop() })
        .await?;

    let page = dev.get(&DevProcess::host("shop"), "/crash").await?;

    let id = page.header("x-request-id").context("the page has an ID")?;
    assert!(page.text().contains(&format!("Request ID: {id}")), "{}", page.text());
    let request_lines =
        eventually("the router has logged the request", || async { lines(&dev, &["--request", id]).await.ok() })
            .await?;
    assert!(texts(&request_lines).contains(&"saw /crash"), "{request_lines:?}");
    assert_eq!(request_lines.last().context("a line")?["request"]["status"], 502);

    let requests = lines(&dev, &["--requests"]).await?;
    let paths: Vec<_> = requests.iter().map(|line| &line["request"]["path"]).collect();
    assert_eq!(paths, ["/fine", "/crash"]);

    let other_application = dev.pm(&["logs", "blog", "--request", id]).await?.failure()?;
    assert!(other_application.stderr.contains("No router has logged"), "{other_application:?}");

    for (follower, expected) in followers.iter_mut().zip([&["/fine", "/crash"][..], &["saw /crash"]]) {
        let mut printed = BufReader::new(follower.stdout.take().context("stdout")?).lines();
        for part in expected {
            let line = tokio::time::timeout(std::time::Duration::from_secs(30), printed.next_line())
                .await??
                .unwrap_or_default();
            assert!(line.contains(part), "{line}");
        }
    }
    dev.mark_passed();
    Ok(())
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn a_search_merges_instances_and_versions_by_time() -> Result<()> {
        let dev = DevProcess::start().await?;
        let mut application = logging_app("shop")?;
        deploy(&dev, &application).await?;
        for path in ["/Page-1", "/page-2", "/other", "/page-3"] {
            visit(&dev, path).await?;
        }
        let recent = lines(&dev, &[]).await?;
        application.set("/application/logs", json!({"size": "1G", "age": "30d"}))?;
        deploy(&dev, &application).await?;
        dev.pm(&["restart", "shop"]).await?.success()?;
        visit(&dev, "/page-4").await?;

        let found = lines(&dev, &["--since", "yesterday", "--grep", "PAGE"]).await?;

        assert_eq!(texts(&recent), ["saw /Page-1", "saw /page-2", "saw /other", "saw /page-3"]);
        assert_eq!(texts(&found), ["saw /Page-1", "saw /page-2", "saw /page-3", "saw /page-4"]);
        assert_eq!(found[0], recent[0]);
        assert_eq!([&found[0]["version"], &found[3]["version"]], [1, 3]);

        let plain = dev.pm(&["logs", "shop", "--grep", "page", "-n", "3"]).await?.success()?;
        assert!(plain.stdout.starts_with("web.") && plain.stdout.lines().count() == 3, "{plain:?}");

        let timestamped = dev.pm(&["logs", "shop", "--grep", "page", "--timestamps"]).await?.success()?.stdout;
        let times: Vec<_> = timestamped.lines().filter_map(|line| line.split(' ').next()).collect();
        let period = lines(&dev, &["--since", times[1], "--until", times[2]]).await?;
        assert_eq!(texts(&period), ["saw /page-2", "saw /other"]);

        let instance = dev.instances("shop").await?[0].id;
        let owner = dev.data().join(format!("heart/instances/{instance}/log/owner.json"));
        assert!(std::fs::read_to_string(owner)?.contains("\"bytes\":1073741824"));
        dev.mark_passed();
        Ok(())
    }
}
