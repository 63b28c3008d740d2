//! Instance types that sleep and scale.

use std::fs;

use anyhow::Result;
use integration::{Connection, DevProcess, TestApp, eventually};
use serde_json::json;

/// Takes eight seconds for `/long`, and appends each start to a file.
const SLEEPER: &str = r#"import os, time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
class Request(BaseHTTPRequestHandler):
    def do_GET(self):
        time.sleep(8 if self.path == "/long" else 0)
        body = open("starts", "rb").read()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)
    do_POST = do_GET
open("starts", "a").write("process ")
# Longer than a cron may normally wait to be sent.
time.sleep(2.5)
ThreadingHTTPServer(("", int(os.environ["PORT"])), Request).serve_forever()
"#;

async fn wait_asleep(dev: &DevProcess) -> Result<()> {
    eventually("the instance sleeps", || async { dev.instances("old").await.ok()?.first()?.is_asleep.then_some(()) })
        .await
}

async fn wait_for_quantity(dev: &DevProcess, name: &str, wanted: u32) -> Result<()> {
    eventually(&format!("`{name}` has {wanted} instances"), || async {
        let view = dev.application("shop").await.ok()?;
        let type_view =
            view.versions.first()?.instance_types.iter().find(|instance_type| instance_type.name.as_str() == name)?;
        let running = type_view.instances.iter().filter(|instance| instance.pid.is_some()).count();
        (type_view.quantity == wanted && running == wanted as usize).then_some(())
    })
    .await
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn an_instance_sleeps_between_requests_and_crons_but_not_during_one() -> Result<()> {
        let dev = DevProcess::start().await?;
        let mut old = TestApp::command("old", "python3 sleeper.py")?;
        old.file("sleeper.py", SLEEPER)?;
        old.startup(&["printf 'startup ' >> starts"])?;
        old.set("/instances/0/sleep", json!("5s"))?;
        old.set("/instances/0/crons", json!([{"name": "yearly", "runspec": "0 0 29 2 *", "uri": "/"}]))?;
        dev.pm(&["deploy", old.argument()?]).await?.success()?;

        let host = DevProcess::host("old");
        wait_asleep(&dev).await?;
        assert!(dev.pm(&["status", "old"]).await?.success()?.stdout.contains("asleep"));

        let post = format!("POST /long HTTP/1.1\r\nHost: {host}\r\nContent-Length: 0\r\n\r\n");
        let response = Connection::open(dev.router()?).await?.send(&post).await?;
        assert_eq!(response.text(), "startup process process ");

        wait_asleep(&dev).await?;
        dev.pm(&["cron", "run", "old", "web/yearly"]).await?.success()?;
        assert_eq!(dev.get(&host, "/").await?.text(), "startup process process process ");
        dev.mark_passed();
        Ok(())
    }

    #[tokio::test]
    async fn autoscaling_follows_traffic_and_backlog_without_losing_requests() -> Result<()> {
        let dev = DevProcess::start().await?;
        let backlog = dev.shared().join("backlog");
        fs::write(&backlog, "0")?;
        let mut shop = TestApp::server("shop", "ready")?;
        let server = fs::read_to_string(shop.path().join("server.py"))?;
        let route = format!(
            "if self.path == '/backlog':\n            self.answer(200, open('{}').read())\n        elif self.path == \
             \"/instance\"",
            backlog.display()
        );
        shop.file("server.py", &server.replace("if self.path == \"/instance\"", &route))?;

        let runtime = |command| {
            json!({
                "plugin": "paasmaker.runtime.shell",
                "version": 1,
                "parameters": {"launch_command": command}
            })
        };
        let types = json!([
            {
                "name": "web",
                "runtime": runtime("python3 -u server.py %(port)d"),
                "scale": {"max": 3, "requests": 5, "cooldown": "2s"}
            },
            {
                "name": "worker",
                "runtime": runtime("sleep 1000"),
                "standalone": true,
                "scale": {"min": 0, "max": 9, "url": "/backlog", "backlog": 100, "cooldown": "2s"}
            },
        ]);
        shop.set("/instances", types)?;
        dev.pm(&["deploy", shop.argument()?]).await?.success()?;
        dev.pm(&["workspace", "limit", "default", "--instances", "5"]).await?.success()?;
        let host = DevProcess::host("shop");

        let load = dev.load(&host, 1)?;
        wait_for_quantity(&dev, "web", 3).await?;
        fs::write(&backlog, "700\n")?;
        wait_for_quantity(&dev, "worker", 2).await?;
        load.stop().await.all_answered()?;
        let reason = dev.pm(&["why", "shop"]).await?.success()?.stdout;
        assert!(reason.contains("requests per second, and its `max` allows no more"), "{reason}");
        assert!(reason.contains("700 tasks were waiting, and its workspace allows no more"), "{reason}");

        fs::write(&backlog, "0")?;
        let trickle = async {
            loop {
                anyhow::ensure!(dev.get(&host, "/slow").await?.status == 200, "a request failed while the type shrank");
            }
        };
        tokio::select! {
            shrunk = wait_for_quantity(&dev, "web", 1) => shrunk?,
            failed = trickle => return failed,
        }
        wait_for_quantity(&dev, "worker", 0).await?;
        dev.mark_passed();
        Ok(())
    }

    #[tokio::test]
    async fn a_failing_backlog_url_is_explained_and_a_worker_starts_despite_sleep() -> Result<()> {
        let dev = DevProcess::start().await?;
        let server = format!("python3 -m http.server -d {} %(port)d", dev.shared().display());
        let mut shop = TestApp::command("shop", &server)?;
        let runtime = |command: &str| {
            json!({
                "plugin": "paasmaker.runtime.shell",
                "version": 1,
                "parameters": {"launch_command": command}
            })
        };
        let types = json!([
            {"name": "web", "runtime": runtime(&server), "sleep": "5s"},
            {
                "name": "worker",
                "runtime": runtime("sleep 1000"),
                "standalone": true,
                "scale": {"min": 0, "max": 2, "url": "/backlog", "backlog": 1}
            },
        ]);
        shop.set("/instances", types)?;
        dev.pm(&["deploy", shop.argument()?]).await?.success()?;

        // `old` starts later, so once it sleeps, the `web` of `shop` has had no visitor for long enough too.
        let mut old = TestApp::command("old", &server)?;
        old.set("/instances/0/sleep", json!("5s"))?;
        dev.pm(&["deploy", old.argument()?]).await?.success()?;
        wait_asleep(&dev).await?;

        eventually("`pm why` reports the failure", || async {
            let reason = dev.pm(&["why", "shop"]).await.ok()?.stdout;
            reason.contains("`scale.url`: the response was 404").then_some(())
        })
        .await?;
        fs::write(dev.shared().join("backlog"), "2")?;

        wait_for_quantity(&dev, "worker", 2).await?;
        let reason = dev.pm(&["why", "shop"]).await?.success()?.stdout;
        assert!(!reason.contains("404 Not Found"), "{reason}");
        dev.mark_passed();
        Ok(())
    }
}
