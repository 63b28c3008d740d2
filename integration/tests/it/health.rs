//! Health after the start: who answers wrongly gets no requests, unless everybody does.

use std::collections::BTreeSet;
use std::fs;

use anyhow::Result;
use integration::{DevProcess, TestApp, eventually};
use serde_json::json;

use crate::support::deploy;

/// Answers with its number, and with 503 on `/up` as long as a file says that it is sick.
const SERVER: &str = r#"
import http.server, os, sys
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        own = os.environ["PM_INSTANCE"]
        names = ["sick", "sick-" + own]
        sick = self.path == "/up" and any(os.path.exists(os.environ["SHARED"] + "/" + name) for name in names)
        self.send_response(503 if sick else 200)
        self.end_headers()
        self.wfile.write(b"<h1>No database</h1>" if sick else own.encode())
http.server.ThreadingHTTPServer(("", int(sys.argv[1])), Handler).serve_forever()
"#;

async fn deployed(dev: &DevProcess, name: &str, health: serde_json::Value) -> Result<Vec<u64>> {
    let mut application = TestApp::command(name, "python3 server.py %(port)d")?;
    application.file("server.py", SERVER)?;
    application.set("/instances/0/quantity", 2.into())?;
    application.set("/instances/0/health", health)?;
    // Who is started anew need not be healthy when this is over.
    application.set("/instances/0/runtime/parameters/start_timeout", 2.into())?;
    let shared = dev.shared().display().to_string();
    application.set("/instances/0/env", json!({"SHARED": shared}))?;
    deploy(dev, &application).await?;
    let instances = dev.instances(name).await?;
    Ok(instances.iter().map(|one| one.id.0).collect())
}

/// Who answers some requests in a row.
async fn responders(dev: &DevProcess, name: &str) -> Result<BTreeSet<u64>> {
    let mut seen = BTreeSet::new();
    for _ in 0..20 {
        let answer = dev.get(&DevProcess::host(name), "/").await?;
        assert_eq!(answer.status, 200, "{}", answer.text());
        seen.insert(answer.text().parse()?);
    }
    Ok(seen)
}

async fn wait_served_by(dev: &DevProcess, name: &str, expected: &[u64]) -> Result<()> {
    let expected: BTreeSet<u64> = expected.iter().copied().collect();
    let poll = || async {
        let seen = responders(dev, name).await.ok()?;
        (seen == expected).then_some(())
    };
    eventually(&format!("requests go to {expected:?}"), poll).await
}

#[tokio::test]
async fn instances_that_stay_unhealthy_are_restarted_only_once() -> Result<()> {
    let dev = DevProcess::start().await?;
    let health = json!({"path": "/up", "interval": "100ms", "unhealthy_after": 1, "restart_after": 3});
    let ids = deployed(&dev, "orphan", health).await?;
    let pids = |instances: &[common::api::InstanceView]| -> Vec<_> { instances.iter().map(|one| one.pid).collect() };
    let before = pids(&dev.instances("orphan").await?);

    fs::write(dev.shared().join("sick"), "")?;
    let is_restarted = || async {
        let instances = dev.instances("orphan").await.ok()?;
        let is_restarted = |one: &common::api::InstanceView| one.restarts == 1 && one.unready.is_some();
        instances.iter().all(is_restarted).then_some(instances)
    };
    let new_pids = pids(&eventually("each has been started anew", is_restarted).await?);
    assert!(before.iter().all(|pid| !new_pids.contains(pid)));

    // Many times `restart_after`: they stay, and serve what they can.
    integration::lasts(std::time::Duration::from_secs(2)).await;
    assert_eq!(pids(&dev.instances("orphan").await?), new_pids);
    wait_served_by(&dev, "orphan", &ids).await?;
    dev.mark_passed();
    Ok(())
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn requests_go_to_healthy_instances_or_to_all_if_none_is_healthy() -> Result<()> {
        let dev = DevProcess::start().await?;
        let health = json!({"path": "/up", "interval": "100ms", "unhealthy_after": 2});
        let ids = deployed(&dev, "ward", health).await?;
        wait_served_by(&dev, "ward", &ids).await?;

        fs::write(dev.shared().join(format!("sick-{}", ids[0])), "")?;
        wait_served_by(&dev, "ward", &ids[1..]).await?;
        let reason = dev.pm(&["why", "ward"]).await?.success()?.stdout;
        let output =
            "the health path /up answered with status 503: <h1>No database</h1>; requests go to other instances";
        assert!(reason.contains(output), "{reason}");
        let status = dev.pm(&["status", "ward"]).await?.success()?.stdout;
        assert!(status.contains("running (unhealthy)"), "{status}");

        fs::write(dev.shared().join("sick"), "")?;
        wait_served_by(&dev, "ward", &ids).await?;
        let reason = dev.pm(&["why", "ward"]).await?.success()?.stdout;
        assert!(reason.contains("no other instance of its type is healthy"), "{reason}");

        fs::remove_file(dev.shared().join("sick"))?;
        fs::remove_file(dev.shared().join(format!("sick-{}", ids[0])))?;
        let is_healthy = || async {
            let instances = dev.instances("ward").await.ok()?;
            instances.iter().all(|one| one.unready.is_none()).then_some(instances)
        };
        let instances = eventually("all are healthy", is_healthy).await?;
        assert!(instances.iter().all(|one| one.restarts == 0));
        dev.mark_passed();
        Ok(())
    }
}
