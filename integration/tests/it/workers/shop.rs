//! An application with a worker and a cron, on its own cluster.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::process::Stdio;

use anyhow::{Context as _, Result};
use common::api::CronRunView;
use common::id::InstanceId;
use common::instance::InstanceState;
use integration::{NamespaceCluster, PmOutput, TestApp, eventually};
use serde_json::json;
use testing::{need, require, reserved_address};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

use super::ledger::Ledger;
use super::queue::Queue;

pub(super) const APP: &str = "shop";
pub(super) const CRON: &str = "report";

/// The deployed application, with everything that it uses.
pub(super) struct Shop {
    pub(super) cluster: NamespaceCluster,
    pub(super) application: TestApp,
    /// The environment variables of the worker and the feed command.
    pub(super) variables: BTreeMap<&'static str, String>,
    pub(super) tasks: Ledger,
    pub(super) crons: Ledger,
    _redis: Child,
}

impl Shop {
    /// Starts machines with these roles, with room for one more, and deploys the queue's application.
    pub(super) async fn start(queue: &Queue, roles: &[&str], cron_schedule: &str) -> Result<Self> {
        require(&[need::REDIS]);
        require(queue.needs);
        let cluster = NamespaceCluster::start_with_spares(roles, 1).await?;
        let tasks = Ledger::create(&cluster.shared(), "tasks")?;
        let crons = Ledger::create(&cluster.shared(), "crons")?;

        // Redis is outside of the cluster, so that it keeps the queue whatever happens to the machines.
        let redis_address = SocketAddr::from((cluster.network.observer(), reserved_address().port()));
        let redis = start_redis(redis_address).await?;

        let mut variables = BTreeMap::from([
            ("LEDGER", cluster.shared().display().to_string()),
            ("REDIS_URL", format!("redis://{redis_address}")),
        ]);
        if need::BULLMQ.is_met() {
            variables.insert("NODE_PATH", need::BULLMQ.path().display().to_string());
        }

        let mut application = TestApp::command(APP, queue.worker_command)?;
        for (name, content) in queue.files {
            application.file(name, content)?;
        }
        application.file("cron.sh", include_str!("cron.sh"))?;
        let cron = json!({ "name": CRON, "runspec": cron_schedule, "command": "sh cron.sh" });
        application
            .set("/application/env", json!(variables))?
            .set("/instances/0/name", json!("worker"))?
            .set("/instances/0/standalone", json!(true))?
            .set("/instances/0/stop", json!({ "grace": "15m" }))?
            .set("/instances/0/crons", json!([cron]))?;
        cluster.deploy(&application).await?;

        Ok(Self { cluster, application, variables, tasks, crons, _redis: redis })
    }

    /// Runs a `pm` command, and expects it to succeed.
    pub(super) async fn pm(&self, arguments: &[&str]) -> Result<PmOutput> {
        let output = self.cluster.pm(arguments).await?;
        output.success().with_context(|| format!("pm {}", arguments.join(" ")))
    }

    /// Changes the code, and deploys it.
    pub(super) async fn deploy_change(&self, content: &str) -> Result<()> {
        self.application.file("change.txt", content)?;
        self.cluster.deploy(&self.application).await
    }

    pub(super) async fn add_machine(&mut self, machine: u8) -> Result<()> {
        let token = self.cluster.make_token("heart").await?;
        self.cluster.join(machine, "heart", &token)?;
        self.cluster.wait_nodes_active().await
    }

    /// The workers of all releases that are running, and have not been told to stop.
    pub(super) async fn running_workers(&self) -> Result<Vec<InstanceId>> {
        let application = self.cluster.application(APP).await?;
        Ok(application
            .versions
            .iter()
            .flat_map(|version| &version.instance_types)
            .flat_map(|instance_type| &instance_type.instances)
            .filter(|instance| instance.state == InstanceState::Running)
            .map(|instance| instance.id)
            .collect())
    }

    pub(super) async fn wait_for_end_of_job(&self) -> Result<()> {
        eventually("the application's job has ended", || async {
            self.cluster.application(APP).await.ok()?.job.is_none().then_some(())
        })
        .await
    }

    /// Runs the cron, waits until its command has started, and returns its name in the ledger.
    pub(super) async fn start_cron(&self) -> Result<String> {
        let earlier_runs = self.crons.started()?.len();
        self.pm(&["cron", "run", APP, CRON, "--detach"]).await?;

        eventually("the cron's command has started", || async { self.crons.started().ok()?.get(earlier_runs).cloned() })
            .await
    }

    pub(super) async fn newest_cron_run(&self) -> Result<CronRunView> {
        let application = self.cluster.application(APP).await?;
        let mut runs = self.cluster.client()?.cron_runs(application.id, None, None, 1).await?;
        runs.pop().context("the cron has run")
    }

    /// True while the program that the cron's command has started is alive on any machine.
    pub(super) fn is_cron_program_alive(&self) -> Result<bool> {
        for machine in self.cluster.machines() {
            let processes = self.cluster.network.processes(machine)?;
            if processes.iter().any(|process| process.command_line().contains("/cron.lock")) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

async fn start_redis(address: SocketAddr) -> Result<Child> {
    let redis = Command::new(need::REDIS.path())
        .args(["--bind", &address.ip().to_string(), "--port", &address.port().to_string()])
        .args(["--protected-mode", "no", "--save", ""])
        .stdout(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .context("starting Redis")?;

    eventually("Redis listens", || async { TcpStream::connect(address).await.ok() }).await?;
    Ok(redis)
}
