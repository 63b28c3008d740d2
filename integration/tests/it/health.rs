//! Health after the start: an unhealthy instance gets no requests, unless all instances are unhealthy.

use std::collections::BTreeSet;
use std::fs;

use anyhow::Result;
use integration::{DevProcess, TestApp, eventually};
use serde_json::json;

use crate::support::deploy;

/// Responds with its instance's ID, and with 503 on `/up` while a file says that the instance is sick.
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

async fn deploy_pair(dev: &DevProcess, name: &str, health: serde_json::Value) -> Result<Vec<u64>> {
    let mut application = TestApp::command(name, "python3 server.py %(port)d")?;
    application.file("server.py", SERVER)?;
    application.set("/instances/0/quantity", 2.into())?;
    application.set("/instances/0/health", health)?;
    // A restarted instance need not be healthy when this timeout ends.
    application.set("/instances/0/runtime/parameters/start_timeout", 2.into())?;
    let shared = dev.shared().display().to_string();
    application.set("/instances/0/env", json!({"SHARED": shared}))?;

    deploy(dev, &application).await?;
    let instances = dev.instances(name).await?;
    Ok(instances.iter().map(|instance| instance.id.0).collect())
}

/// The IDs of the instances that respond to a series of requests.
async fn responders(dev: &DevProcess, name: &str) -> Result<BTreeSet<u64>> {
    let mut ids = BTreeSet::new();
    for _ in 0..20 {
        let answer = dev.get(&DevProcess::host(name), "/").await?;
        assert_eq!(answer.status, 200, "{}", answer.text());
        ids.insert(answer.text().parse()?);
    }
    Ok(ids)
}

async fn wait_served_by(dev: &DevProcess, name: &str, expected: &[u64]) -> Result<()> {
    let expected: BTreeSet<u64> = expected.iter().copied().collect();
    let poll = || async {
        let ids = responders(dev, name).await.ok()?;
        (ids == expected).then_some(())
    };
    eventually(&format!("requests go to {expected:?}"), poll).await
}

#[tokio::test]
async fn instances_that_stay_unhealthy_are_restarted_only_once() -> Result<()> {
    let dev = DevProcess::start().await?;
    let health = json!({"path": "/up", "interval": "100ms", "unhealthy_after": 1, "restart_after": 3});
    let ids = deploy_pair(&dev, "orphan", health).await?;
    let pids =
        |instances: &[common::api::InstanceView]| -> Vec<_> { instances.iter().map(|instance| instance.pid).collect() };
    let before = pids(&dev.instances("orphan").await?);

    fs::write(dev.shared().join("sick"), "")?;
    let all_restarted = || async {
        let instances = dev.instances("orphan").await.ok()?;
        let is_restarted = |instance: &common::api::InstanceView| instance.restarts == 1 && instance.unready.is_some();
        instances.iter().all(is_restarted).then_some(instances)
    };
    let new_pids = pids(&eventually("each has been started anew", all_restarted).await?);
    assert!(before.iter().all(|pid| !new_pids.contains(pid)));

    // For many times `restart_after`, the instances are not restarted again, and serve what they can.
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
        let ids = deploy_pair(&dev, "ward", health).await?;
        wait_served_by(&dev, "ward", &ids).await?;

        fs::write(dev.shared().join(format!("sick-{}", ids[0])), "")?;
        wait_served_by(&dev, "ward", &ids[1..]).await?;
        let reason = dev.pm(&["why", "ward"]).await?.success()?.stdout;
        let expected =
            "the health path /up answered with status 503: <h1>No database</h1>; requests go to other instances";
        assert!(reason.contains(expected), "{reason}");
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
            instances.iter().all(|instance| instance.unready.is_none()).then_some(instances)
        };
        let instances = eventually("all are healthy", is_healthy).await?;
        assert!(instances.iter().all(|instance| instance.restarts == 0));
        dev.mark_passed();
        Ok(())
    }
}
