//! Applications that the program of format 7 has planned, with each of its generations of rules.

use std::path::PathBuf;

use anyhow::Result;
use common::api::{NoQuery, cluster};
use common::protocol::ProtocolVersion;
use integration::{DevOptions, DevProcess, PmOutput, Released, eventually};
use testing::{need, require};

use super::{assert_has, write};
use crate::support::{body, pm_line};

/// Counts the requests for `/add` in an SQLite database, and shows the count and what the build has made.
const SERVER: &str = "import http.server, os, sqlite3
path = '.'.join(['notes', 'db'])
sqlite3.connect(path).execute('create table if not exists notes (id)')
class Notes(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        with sqlite3.connect(path) as database:
            if self.path == '/add':
                database.execute('insert into notes values (1)')
            count, = database.execute('select count(*) from notes').fetchone()
        self.send_response(200)
        self.end_headers()
        self.wfile.write(f'{count} {os.path.exists(\"built\")}'.encode())
http.server.HTTPServer(('', int(os.environ['PORT'])), Notes).serve_forever()
";

/// Only the second generation builds its JavaScript, and only the fourth reads its crons.
const PROJECT: [(&str, &str); 5] = [
    ("Procfile", "web: python3 serve.py"),
    ("serve.py", SERVER),
    (".python-version", "3"),
    ("package.json", r#"{"scripts": {"build": "touch built"}}"#),
    ("vercel.json", r#"{"crons": [{"path": "/digest", "schedule": "0 3 1 1 *"}]}"#),
];

const PIN: &str = "the crons of `web` from none to `/digest` at `0 3 1 1 *`";

/// `pm dev` of format 7.
struct OldCluster {
    dev: DevProcess,
    pm: PathBuf,
    _programs: tempfile::TempDir,
}

impl OldCluster {
    async fn start() -> Result<Self> {
        require(&[need::RELEASED_PROGRAMS, need::ROOT, need::NPM, need::VENV]);
        let programs = tempfile::tempdir()?;
        let pm = Released::SEVENTH.program(programs.path())?;
        let dev = DevProcess::start_with(DevOptions { program: Some(pm.clone()), ..DevOptions::default() }).await?;
        Ok(Self { dev, pm, _programs: programs })
    }

    async fn old_pm(&self, arguments: &[&str]) -> Result<PmOutput> {
        PmOutput::run_program(&self.pm, &self.dev.config_home(), arguments).await
    }

    async fn new_pm(&self, arguments: &[&str]) -> Result<PmOutput> {
        PmOutput::of(&self.dev.config_home(), arguments).await
    }

    /// Deploys [`PROJECT`] with a generation of rules, and stores a note. Returns the project's directory.
    async fn deploy(&self, name: &str, generation: &str) -> Result<String> {
        let project = write(&self.dev, name, &PROJECT)?;
        self.old_pm(&["env", "set", name, &format!("PAASMAKER_PLAN={generation}")]).await?.success()?;
        self.old_pm(&["deploy", &project]).await?.success()?;
        self.old_pm(&["env", "unset", name, "PAASMAKER_PLAN"]).await?.success()?;
        self.dev.get(&DevProcess::host(name), "/add").await?;
        Ok(project)
    }

    async fn upgrade(&mut self) -> Result<()> {
        self.dev.upgrade().await?;
        let client = self.dev.client()?;
        eventually("the cluster has adopted the newest protocol version", || async {
            let view = client.get(&cluster::PROTOCOL, (), &NoQuery {}).await.ok()?;
            (view.adopted == Some(ProtocolVersion::CURRENT)).then_some(())
        })
        .await
    }

    async fn has_cron(&self, name: &str) -> Result<bool> {
        Ok(pm_line(&self.dev, &format!("cron list {name}")).await?.stdout.contains("0 3 1 1 *"))
    }
}

/// E5
#[tokio::test]
async fn application_of_each_generation_keeps_its_values_and_data_and_gets_todays_build() -> Result<()> {
    let mut cluster = OldCluster::start().await?;
    let mut applications = Vec::new();
    for generation in ["off", "on", "2", "3", "4"] {
        let name = format!("shop-{generation}");
        applications.push((cluster.deploy(&name, generation).await?, name, generation == "4"));
    }
    cluster.upgrade().await?;

    for (project, name, had_cron) in &applications {
        let variables = pm_line(&cluster.dev, &format!("env list {name}")).await?.stdout;
        let output = cluster.new_pm(&["deploy", project]).await?.success()?.stderr;

        assert_eq!(body(&cluster.dev, name).await?, "1 True", "{output}");
        assert_eq!(cluster.has_cron(name).await?, *had_cron, "{output}");
        assert_eq!(output.contains(PIN), !had_cron, "{output}");
        assert!(!variables.contains("PAASMAKER_PLAN") && !output.contains("PAASMAKER_PLAN"), "{variables}{output}");
    }
    cluster.dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn pin_stays_until_the_new_plan_is_accepted() -> Result<()> {
    let mut cluster = OldCluster::start().await?;
    let project = cluster.deploy("shop", "3").await?;
    cluster.upgrade().await?;
    cluster.new_pm(&["deploy", &project]).await?.success()?;

    let quiet = cluster.new_pm(&["deploy", &project]).await?.success()?.stderr;
    let whole = cluster.new_pm(&["deploy", &project, "--dry-run"]).await?.success()?.stderr;
    assert!(quiet.contains("the plan has not changed") && !quiet.contains("Procfile"), "{quiet}");
    assert_has(&whole, &["Procfile:1: `web` runs", "pinned: ", PIN]);

    let refusal = cluster.old_pm(&["deploy", &project]).await?.failure()?.stderr;
    assert_has(&refusal, &["install the new pm"]);

    write(&cluster.dev, "shop", &[("Procfile", "web: python3 serve.py\nrelease: echo migrating")])?;
    let changed = cluster.new_pm(&["deploy", &project]).await?.success()?.stderr;
    assert_has(&changed, &["the plan has changed", "`echo migrating` runs before each release"]);
    assert!(!cluster.has_cron("shop").await?);

    write(&cluster.dev, "shop", &[("vercel.json", &PROJECT[4].1.replace("/digest", "/report"))])?;
    let refusal = cluster.new_pm(&["deploy", &project]).await?.failure()?.stderr;
    assert_has(&refusal, &["the crons of `web` from none to `/report`", "pm deploy --replan --name shop"]);

    let review = cluster.new_pm(&["deploy", &project, "--replan", "--dry-run"]).await?.success()?.stderr;
    assert_has(&review, &["--replan changes the crons of `web` from none to `/report`"]);
    assert!(!cluster.has_cron("shop").await?);

    cluster.new_pm(&["deploy", &project, "--replan"]).await?.success()?;
    let whole = cluster.new_pm(&["deploy", &project, "--dry-run"]).await?.success()?.stderr;
    assert!(cluster.has_cron("shop").await? && !whole.contains("pinned"), "{whole}");
    assert_eq!(body(&cluster.dev, "shop").await?, "1 True");
    cluster.dev.mark_passed();
    Ok(())
}

// Upgrade from format 7.
#[tokio::test]
async fn cluster_of_format_7_gets_new_plans_but_changes_no_old_one() -> Result<()> {
    let cluster = OldCluster::start().await?;
    let old = cluster.deploy("old", "3").await?;
    let new = write(&cluster.dev, "new", &PROJECT)?;

    let refusal = cluster.new_pm(&["deploy", &old]).await?.failure()?.stderr;
    cluster.new_pm(&["deploy", &new]).await?.success()?;
    cluster.dev.get(&DevProcess::host("new"), "/add").await?;
    cluster.new_pm(&["deploy", &new]).await?.success()?;

    assert_has(&refusal, &["pm cluster upgrade"]);
    assert_eq!(body(&cluster.dev, "new").await?, "1 True");
    cluster.dev.mark_passed();
    Ok(())
}
