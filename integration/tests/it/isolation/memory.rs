//! A server with 1 GB, on which a greedy application and a greedy build harm no other.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use integration::{DevProcess, TestApp, eventually};
use serde_json::json;
use testing::{need, require};

use super::pm;
use crate::notifications::Receivers;
use crate::support::deploy;

/// Responds with the start time of its database, over a connection that it never opens again.
const SITE: &str = "
import http.server, os, subprocess
psql = subprocess.Popen(['psql', '-Atq', os.environ['DATABASE_URL']], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
class Page(http.server.BaseHTTPRequestHandler):
    def log_message(*_): pass
    def do_GET(self):
        psql.stdin.write(b'select pg_postmaster_start_time();\\n')
        psql.stdin.flush()
        row = psql.stdout.readline()
        self.send_response(200 if row else 500)
        self.send_header('Content-Length', len(row))
        self.end_headers()
        self.wfile.write(row)
http.server.HTTPServer(('', int(os.environ['PORT'])), Page).serve_forever()
";

/// Waits for a file that names one of three ways to take all memory.
const GREEDY: &str = "
import os, sys, time
while len(sys.argv) < 2 and not os.path.exists('/tmp/way'):
    time.sleep(0.05)
way = sys.argv[1] if len(sys.argv) > 1 else open('/tmp/way').read().strip()
if len(sys.argv) < 2:
    os.remove('/tmp/way')
held = []
while True:
    if way == 'one':
        held.append(b'x' * (7 << 20))
    elif way == 'forks':
        try: os.fork()
        except OSError: time.sleep(0.01)
    elif os.fork() == 0:
        held.append(b'x' * (7 << 20))
        time.sleep(1000)
";

/// A control group with 1 GB for this process and its children. It is removed when they have ended.
struct SmallServer(PathBuf);

impl SmallServer {
    fn enter() -> Result<Self> {
        let memberships = fs::read_to_string("/proc/self/cgroup")?;
        let (_, own_group) = memberships.lines().find_map(|line| line.split_once(":memory:/")).context("a group")?;
        let group =
            PathBuf::from("/sys/fs/cgroup/memory").join(own_group).join(format!("pm-test-{}", std::process::id()));

        fs::create_dir(&group)?;
        fs::write(group.join("memory.limit_in_bytes"), "1G")?;
        fs::write(group.join("cgroup.procs"), "0")?;
        Ok(Self(group))
    }
}

impl Drop for SmallServer {
    fn drop(&mut self) {
        // An empty group that stays behind does no harm.
        fs::write(self.0.with_file_name("cgroup.procs"), "0").ok();
        std::process::Command::new("find").arg(&self.0).args(["-type", "d", "-delete"]).output().ok();
    }
}

fn site(name: &str) -> Result<TestApp> {
    let mut site = TestApp::command(name, "python3 server.py")?;
    site.file("server.py", SITE)?;
    site.set("/services", json!([{ "name": "db", "plugin": "paasmaker.service.postgres" }]))?;
    Ok(site)
}

#[tokio::test]
async fn greedy_application_and_build_cost_their_neighbors_no_request() -> Result<()> {
    require(&[need::ROOT, need::MEMORY_CGROUP_V1, need::POSTGRES]);
    let receivers = Receivers::start("127.0.0.1").await?;
    let _server = SmallServer::enter()?;
    let dev = DevProcess::start().await?;
    receivers.add(&dev.config_home(), "/hook", &["webhook"]).await?.success()?;

    let mut loads = Vec::new();
    for name in ["shop", "blog"] {
        deploy(&dev, &site(name)?).await?;
        loads.push(dev.load(&DevProcess::host(name), 1)?);
    }
    let mut greedy = TestApp::command("greedy", "python3 greedy.py")?;
    greedy.file("greedy.py", GREEDY)?;
    deploy(&dev, greedy.set("/instances/0/standalone", true.into())?).await?;

    for (round, way) in (1..).zip(["workers", "forks", "one"]) {
        let script = format!("echo {way} > /tmp/next; mv /tmp/next /tmp/way");
        eventually("the instance runs", || async {
            dev.pm(&["exec", "greedy", "--", "true"]).await.ok()?.success().ok()
        })
        .await?;

        // The command may be ended together with the instance.
        dev.pm(&["exec", "greedy", "--", "sh", "-c", &script]).await?;
        eventually(&format!("it was ended for `{way}`"), || async {
            let log = pm(&dev, "logs greedy").await.ok()?;
            (log.matches("the machine ran out of memory").count() == round).then_some(())
        })
        .await?;
        if round == 1 {
            let advice = "pm set greedy limits.memory=256M";
            assert!(receivers.wait_for("/hook", "used too much memory").await?.body.contains(advice));
            assert!(pm(&dev, "why greedy").await?.contains(advice));
        }
    }

    greedy.prepare(&["python3 greedy.py workers"])?;
    let build = dev.pm(&["deploy", greedy.argument()?]).await?.failure()?;

    assert!(build.stderr.contains("while the build used"), "{build:?}");
    pm(&dev, "set greedy limits.memory=256M --yes").await?;
    for load in loads {
        load.wait_for(20).await?;
        load.stop().await.all_answered()?;
    }
    dev.mark_passed();
    Ok(())
}
