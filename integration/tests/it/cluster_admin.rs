//! An admin's commands: creating a cluster, adding machines, reading its status, and removing machines.
//!
//! Each machine is a `pm agent` of its own on a port of this machine; nothing here needs root.

mod backups;
mod databases;
mod pushes;
mod recovery;
mod releases;
mod users;

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::{Connection, PmOutput, PortRange, TestApp, default_timeout, eventually, pm_program};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use tokio::process::{Child, Command};

const ALL: &str = "pacemaker,heart,router";
/// How many ports of the range are reserved for APIs and routers. The rest is for instances.
const OWN_PORTS: u16 = 16;
/// Ports for the instances of one machine.
const INSTANCE_PORTS: u16 = 8;

/// A cluster as an admin sees it.
struct Admin {
    directory: tempfile::TempDir,
    ports: PortRange,
    /// The running agents, each with the number of its machine.
    agents: Vec<(u16, Child)>,
    /// The programs of the machines that do not run the `pm` of this build.
    programs: BTreeMap<u16, PathBuf>,
}

impl Admin {
    fn new() -> Result<Self> {
        Ok(Self {
            directory: tempfile::Builder::new()
                .prefix("pm-test-admin-")
                .tempdir()
                .context("making a directory for a cluster")?,
            ports: PortRange::take()?,
            agents: Vec::new(),
            programs: BTreeMap::new(),
        })
    }

    /// Three machines that do everything.
    async fn with_three_pacemakers() -> Result<Self> {
        let mut admin = Self::new()?;
        admin.make_three().await?;
        Ok(admin)
    }

    /// Starts three machines with all roles, each with its program. Returns the output of `pm cluster init`.
    async fn make_three(&mut self) -> Result<Value> {
        let created = self.init().await?;
        self.start(1)?;
        self.wait_for_nodes(1).await?;

        for machine in [2, 3] {
            let token = self.json(&["cluster", "token", "--roles", ALL]).await?;
            self.join(machine, text(&token["join_command"])?)?;
            // Join the machines one at a time, so that each node gets the number of its machine.
            self.wait_for_nodes(machine.into()).await?;
        }

        self.wait_for_voters(3).await?;
        Ok(created)
    }

    fn program(&self, machine: u16) -> Result<PathBuf> {
        match self.programs.get(&machine) {
            Some(program) => Ok(program.clone()),
            None => pm_program(),
        }
    }

    fn data(&self, machine: u16) -> PathBuf {
        self.directory.path().join(format!("machine-{machine}"))
    }

    fn api(&self, machine: u16) -> String {
        format!("127.0.0.1:{}", self.ports.ports().start() + machine)
    }

    fn router(&self, machine: u16) -> String {
        let port = self.ports.ports().start() + OWN_PORTS / 2 + machine;
        format!("127.0.0.1:{port}")
    }

    fn config(&self) -> PathBuf {
        self.directory.path().join("config")
    }

    /// The flags with which a machine creates or joins a cluster.
    fn settings(&self, machine: u16) -> Vec<String> {
        let first_port = self.ports.ports().start() + OWN_PORTS + (machine - 1) * INSTANCE_PORTS;
        let router_port = self.ports.ports().start() + OWN_PORTS / 2 + machine;
        [
            format!("--data-dir={}", self.data(machine).display()),
            format!("--advertise={}", self.api(machine)),
            format!("--name=machine-{machine}"),
            format!("--router-port={router_port}"),
            "--router-address=127.0.0.1".to_owned(),
            format!("--instance-ports={first_port}-{}", first_port + INSTANCE_PORTS - 1),
        ]
        .into()
    }

    async fn pm(&self, arguments: &[&str]) -> Result<PmOutput> {
        PmOutput::of(&self.config(), arguments).await
    }

    async fn json(&self, arguments: &[&str]) -> Result<Value> {
        let arguments = [arguments, &["--format", "json"]].concat();
        self.pm(&arguments).await?.completed()?.json()
    }

    /// `pm cluster init` on machine 1.
    async fn init(&self) -> Result<Value> {
        self.init_with(&[]).await
    }

    async fn init_with(&self, extra: &[&str]) -> Result<Value> {
        let settings = self.settings(1);
        let mut arguments = vec!["cluster", "init", "--format", "json"];
        arguments.extend(settings.iter().map(String::as_str));
        arguments.extend(extra);
        let created = PmOutput::run_program(&self.program(1)?, &self.config(), &arguments).await?;
        created.success()?.json()
    }

    /// Kills all agents, as a power cut would.
    async fn kill(&mut self) -> Result<()> {
        for (_, mut child) in self.agents.drain(..) {
            child.kill().await.context("killing an agent")?;
        }
        Ok(())
    }

    /// Kills the agent of one machine.
    async fn kill_one(&mut self, machine: u16) -> Result<()> {
        let index = self.agents.iter().position(|(owner, _)| *owner == machine).context("the agent runs")?;
        let (_, mut child) = self.agents.remove(index);
        child.kill().await.context("killing an agent")
    }

    /// Stops the agent of one machine gracefully, as `systemctl stop` does. Its applications keep running.
    async fn stop_one(&mut self, machine: u16) -> Result<()> {
        let index = self.agents.iter().position(|(owner, _)| *owner == machine).context("the agent runs")?;
        let (_, mut child) = self.agents.remove(index);
        let pid = child.id().and_then(|pid| i32::try_from(pid).ok()).context("it runs")?;

        kill(Pid::from_raw(pid), Signal::SIGTERM)?;
        tokio::time::timeout(default_timeout(), child.wait()).await.context("the agent does not end")??;
        Ok(())
    }

    /// Waits until `count` pacemakers vote, and the cluster has no unexpected problem.
    async fn wait_for_voters(&self, count: usize) -> Result<Value> {
        eventually(&format!("{count} pacemakers vote"), || async {
            let status = self.json(&["cluster", "status"]).await.ok()?;
            let members = status["members"].as_array()?;
            let voters = members.iter().filter(|member| member["part"] == "voter");
            // A single machine reports a problem as long as it has no backups elsewhere.
            let is_expected = |problem: &Value| count == 1 && problem.to_string().contains("pm cluster bucket");
            let is_well = status["problems"].as_array()?.iter().all(is_expected);
            (voters.count() == count && is_well).then_some(status)
        })
        .await
        .with_context(|| self.logs())
    }

    /// The certificate on a node's disk.
    fn certificate(&self, machine: u16) -> Result<String> {
        let path = self.data(machine).join("tls/node.pem");
        fs::read_to_string(path).context("reading a certificate")
    }

    fn log(&self, machine: u16) -> PathBuf {
        self.directory.path().join(format!("agent-{machine}.log"))
    }

    /// The `pm agent` command of a machine, which writes its output to the machine's log.
    fn agent(&self, machine: u16, arguments: &[&str]) -> Result<Command> {
        let log = OpenOptions::new()
            .create(true)
            .append(true)
            .open(self.log(machine))
            .context("opening a file for the agent's output")?;
        let mut command = Command::new(self.program(machine)?);
        command
            .arg("agent")
            .args(arguments)
            .env("XDG_CONFIG_HOME", self.directory.path().join("nobody"))
            .env_remove("PM_CONFIG")
            .stdin(Stdio::null())
            .stdout(log.try_clone().context("sharing the output file")?)
            .stderr(log)
            .kill_on_drop(true);
        Ok(command)
    }

    /// Starts the agent of a machine that has its settings.
    fn start(&mut self, machine: u16) -> Result<()> {
        let data = format!("--data-dir={}", self.data(machine).display());
        let child = self.agent(machine, &[&data])?.spawn()?;
        self.agents.push((machine, child));
        Ok(())
    }

    /// Runs a join command that `pm` printed, with this machine's data directory and addresses added.
    fn join(&mut self, machine: u16, join_command: &str) -> Result<()> {
        let settings = self.settings(machine);
        let mut words = join_command.split_whitespace();
        ensure!(words.next() == Some("pm") && words.next() == Some("agent"));
        let arguments: Vec<&str> = words.chain(settings.iter().map(String::as_str)).collect();
        let child = self.agent(machine, &arguments)?.spawn()?;
        self.agents.push((machine, child));
        Ok(())
    }

    /// Runs a join command that must fail, and returns the agent's output.
    async fn join_expecting_refusal(&self, machine: u16, join_command: &str) -> Result<String> {
        let settings = self.settings(machine);
        let arguments: Vec<&str> =
            join_command.split_whitespace().skip(2).chain(settings.iter().map(String::as_str)).collect();
        let mut child = self.agent(machine, &arguments)?.spawn()?;
        let status = tokio::time::timeout(default_timeout(), child.wait()).await.context("the agent ends")??;
        ensure!(status.code() == Some(1), "the agent ended with {status}");
        Ok(fs::read_to_string(self.log(machine))?)
    }

    /// Waits until the cluster lists `count` active nodes.
    async fn wait_for_nodes(&self, count: usize) -> Result<Vec<Value>> {
        eventually(&format!("{count} nodes are listed"), || async {
            let nodes = self.json(&["node", "list"]).await.ok()?;
            let nodes = nodes.as_array()?.clone();
            let active = nodes.iter().filter(|node| node["state"] == "active");
            (active.count() == count).then_some(nodes)
        })
        .await
        .with_context(|| self.logs())
    }

    /// Removes a node that has died, as soon as each of its roles is known to be silent.
    async fn remove_dead_node(&self, node: u16) -> Result<()> {
        eventually(&format!("node {node} can be removed"), || async {
            self.pm(&["node", "remove", &node.to_string()]).await.ok()?.success().ok()
        })
        .await
        .map(|_| ())
        .with_context(|| self.logs())
    }

    fn logs(&self) -> String {
        // A machine that was never started has no log.
        let output = |machine| fs::read_to_string(self.log(machine)).unwrap_or_default();
        (1..=4).map(|machine| format!("--- machine {machine}\n{}", output(machine))).collect()
    }
}

impl Drop for Admin {
    /// Ends agents first, because a running heart would restart the applications that are stopped.
    fn drop(&mut self) {
        for (_, child) in &mut self.agents {
            if let Some(pid) = child.id().and_then(|pid| i32::try_from(pid).ok()) {
                // This can only fail if the agent has already exited.
                kill(Pid::from_raw(pid), Signal::SIGKILL).unwrap_or_default();
                while matches!(child.try_wait(), Ok(None)) {
                    std::thread::yield_now();
                }
            }
        }

        for machine in 1..=4 {
            if self.data(machine).join("heart").exists() {
                stop_applications(&self.data(machine));
            }
        }
    }
}

fn stop_applications(data: &Path) {
    let stopped = pm_program().and_then(|program| {
        std::process::Command::new(program)
            .args(["agent", "--stop", "--data-dir"])
            .arg(data)
            .stdout(Stdio::null())
            .status()
            .context("stopping the applications")
    });
    if let Err(error) = stopped {
        tracing::warn!(%error, "applications may be left running");
    }
}

fn text(value: &Value) -> Result<&str> {
    value.as_str().context("it is a text")
}

#[tokio::test]
async fn machines_join_with_one_command_each() -> Result<()> {
    let mut admin = Admin::new()?;
    let created = admin.init().await?;
    let first_command = text(&created["join_command"])?.to_owned();
    admin.start(1)?;
    admin.wait_for_nodes(1).await?;

    admin.join(2, &first_command)?;
    admin.wait_for_nodes(2).await?;
    let output = admin.join_expecting_refusal(3, &first_command).await?;
    assert!(output.contains("could not join the cluster"), "{output}");
    assert!(output.contains("pm cluster token"), "{output}");
    let secret = text(&created["token"])?.rsplit('/').next().unwrap_or_default();
    assert!(!output.contains(secret), "{output}");

    let token = admin.json(&["cluster", "token", "--roles", ALL]).await?;
    admin.join(3, text(&token["join_command"])?)?;
    let nodes = admin.wait_for_nodes(3).await?;
    let names: Vec<&str> = nodes.iter().filter_map(|node| node["description"]["name"].as_str()).collect();
    assert_eq!(names, ["machine-1", "machine-2", "machine-3"]);

    let status = admin.wait_for_voters(3).await?;
    assert_eq!(status["id"], created["cluster"]);
    let output = admin.pm(&["cluster", "status"]).await?.success()?.stdout;
    assert!(output.contains("All is well."), "{output}");

    let site = TestApp::site("hello", "one")?;
    admin.pm(&["deploy", site.argument()?]).await?.success()?;
    for machine in 1..=3 {
        let mut connection = Connection::open(admin.router(machine).parse()?).await?;
        let response = connection.get("web.hello.default.localhost", "/").await?;
        assert_eq!((response.status, response.text().as_str()), (200, "one"));
    }
    Ok(())
}

#[tokio::test]
async fn login_requires_the_ca_certificate_or_its_fingerprint() -> Result<()> {
    let mut admin = Admin::new()?;
    let created = admin.init().await?;
    admin.start(1)?;
    admin.wait_for_nodes(1).await?;

    let url = text(&created["api"])?;
    let token = text(&created["administrator_token"])?;
    let other_home = admin.directory.path().join("another-person");

    let login = |arguments: Vec<String>| {
        let mut command = Command::new(pm_program()?);
        command.args(["login", url]).args(arguments).env("XDG_CONFIG_HOME", &other_home).env("PM_TOKEN", token);
        anyhow::Ok(command)
    };

    let without_ca = login(Vec::new())?.output().await?;
    assert_eq!(without_ca.status.code(), Some(1));
    let output = String::from_utf8_lossy(&without_ca.stderr).into_owned();
    assert!(output.contains("--ca"), "{output}");

    let wrong_fingerprint = login(vec![format!("--fingerprint={}", "0".repeat(64))])?.output().await?;
    assert_eq!(wrong_fingerprint.status.code(), Some(1));
    let output = String::from_utf8_lossy(&wrong_fingerprint.stderr).into_owned();
    assert!(output.contains("the token was not sent"), "{output}");

    let authority = admin.data(1).join("tls/ca.pem");
    let ca_flag = format!("--ca={}", authority.display());
    let fingerprint_flag = format!("--fingerprint={}", text(&created["fingerprint"])?);
    for flag in [ca_flag, fingerprint_flag] {
        let accepted = login(vec![flag])?.output().await?;
        let output = String::from_utf8_lossy(&accepted.stderr).into_owned();
        assert_eq!(accepted.status.code(), Some(0), "{output}");
        PmOutput::of(&other_home, &["node", "list"]).await?.success()?;
    }
    Ok(())
}

#[tokio::test]
async fn an_agent_that_cannot_start_says_what_to_do() -> Result<()> {
    let admin = Admin::new()?;
    let data = format!("--data-dir={}", admin.data(1).display());
    let output = admin.pm(&["agent", &data]).await?.failure()?.stderr;
    assert!(output.contains("pm cluster init"), "{output}");

    let config = admin.directory.path().join("paasmaker.yml");
    fs::write(&config, "name: one\nrouter_prt: 80\n")?;
    let config = config.to_str().context("the name is UTF-8")?;
    let output = admin.pm(&["agent", "--config", config]).await?.failure()?;
    assert!(output.stderr.contains("paasmaker.yml:2:1: "), "{}", output.stderr);

    let created = admin.init().await?;
    let output = admin.init().await.unwrap_err().to_string();
    assert!(output.contains("already belongs to a node"), "{output}");

    let token = text(&created["token"])?;
    let truncated = format!("pm agent --join {}", &token[..token.len() - 40]);
    let output = admin.join_expecting_refusal(2, &truncated).await?;
    assert!(output.contains("copy the whole token"), "{output}");
    Ok(())
}

impl Admin {
    /// Makes machine 2 join the running cluster as a heart.
    async fn join_a_heart(&mut self) -> Result<()> {
        let token = self.json(&["cluster", "token", "--roles", "heart"]).await?;
        self.join(2, text(&token["join_command"])?)?;
        self.wait_for_nodes(2).await?;
        Ok(())
    }

    /// Two machines, the second a heart, on which instances run.
    async fn with_a_busy_heart() -> Result<Self> {
        let mut admin = Self::new()?;
        admin.init().await?;
        admin.start(1)?;
        admin.wait_for_nodes(1).await?;
        admin.join_a_heart().await?;

        let mut site = TestApp::site("hello", "one")?;
        site.set("/instances/0/quantity", 4.into())?;
        admin.pm(&["deploy", site.argument()?]).await?.success()?;
        let node = admin.json(&["node", "show", "2"]).await?;
        assert!(node["instances"].as_u64() > Some(0), "{node}");
        Ok(admin)
    }
}

#[tokio::test]
async fn machine_without_roles_gets_those_of_its_token() -> Result<()> {
    let mut admin = Admin::new()?;
    admin.init().await?;
    admin.start(1)?;
    admin.wait_for_nodes(1).await?;
    let token = admin.json(&["cluster", "token", "--roles", "router"]).await?;

    admin.join(2, &format!("pm agent --join {}", text(&token["token"])?))?;

    let nodes = admin.wait_for_nodes(2).await?;
    assert_eq!(nodes[1]["description"]["roles"], serde_json::json!(["router"]));
    Ok(())
}

#[tokio::test]
async fn drain_of_the_only_machine_asks_on_a_terminal_and_warns_in_a_script() -> Result<()> {
    let mut admin = Admin::new()?;
    admin.init().await?;
    admin.start(1)?;
    admin.wait_for_nodes(1).await?;
    let terminal = nix::pty::openpty(None, None)?;
    nix::unistd::write(&terminal.master, b"no\n")?;

    let drain = Command::new(pm_program()?)
        .args(["node", "drain", "1"])
        .env("XDG_CONFIG_HOME", admin.config())
        .stdin(terminal.slave)
        .output();
    let refused = PmOutput::from(drain.await?).failure()?.stderr;
    admin.wait_for_nodes(1).await?;
    let warned = admin.pm(&["node", "drain", "1"]).await?.success()?.stderr;

    ensure!(refused.contains("pm node drain 1 --yes"), "{refused}");
    ensure!(warned.contains("the only machine"), "{warned}");
    Ok(())
}

#[tokio::test]
async fn draining_is_not_suggested_for_a_dead_machine() -> Result<()> {
    let mut admin = Admin::with_a_busy_heart().await?;
    admin.kill_one(2).await?;

    let mut output = String::new();
    while let Err(refused) = admin.pm(&["node", "remove", "2"]).await?.success() {
        output = refused.to_string();
    }

    // At first the machine may still count as running. This is the last refusal, when it was known to be silent.
    ensure!(output.contains("Node 2 has not reported"), "{output}");
    ensure!(!output.contains("drain"), "{output}");
    Ok(())
}

#[tokio::test]
async fn an_empty_machine_leaves_and_is_forgotten() -> Result<()> {
    let admin = Admin::with_a_busy_heart().await?;
    let refused = admin.pm(&["node", "remove", "2"]).await?.failure()?;
    assert!(refused.stderr.contains("pm node drain 2"), "{}", refused.stderr);

    let drained = admin.json(&["node", "drain", "2"]).await?;

    assert_eq!(drained["instances"], 0, "{drained}");
    let mut connection = Connection::open(admin.router(1).parse()?).await?;
    let response = connection.get("web.hello.default.localhost", "/").await?;
    assert_eq!(response.status, 200);

    admin.pm(&["node", "remove", "2"]).await?.success()?;
    admin.wait_for_nodes(1).await?;
    let missing = admin.pm(&["node", "show", "2"]).await?.failure()?;
    assert!(missing.stderr.contains("pm node list"), "{}", missing.stderr);
    Ok(())
}

#[tokio::test]
async fn dead_pacemaker_can_be_removed_but_a_live_one_is_protected() -> Result<()> {
    let mut admin = Admin::with_three_pacemakers().await?;
    let output = admin.pm(&["cluster", "remove", "9"]).await?.failure()?;
    assert!(output.stderr.contains("pm cluster status"), "{}", output.stderr);

    // A live pacemaker must leave the group with `pm cluster remove`.
    let output = admin.pm(&["node", "remove", "2"]).await?.failure()?;
    assert!(output.stderr.contains("pm cluster remove 2"), "{}", output.stderr);
    admin.kill_one(3).await?;

    let refused = admin.pm(&["cluster", "remove", "2"]).await?.failure()?;
    assert!(refused.stderr.contains("majority"), "{}", refused.stderr);
    let removal = admin.pm(&["cluster", "remove", "3"]).await?.success()?;

    assert!(removal.stdout.contains("pm node remove 3"), "{}", removal.stdout);

    // An admin who is not sure may repeat the command.
    admin.pm(&["cluster", "remove", "3"]).await?.success()?;
    let status = eventually("the group is the two that remain", || async {
        let status = admin.json(&["cluster", "status"]).await.ok()?;
        let members = status["members"].as_array()?;
        let nodes: Vec<u64> = members.iter().filter_map(|member| member["node"].as_u64()).collect();
        (nodes == [1, 2]).then_some(status)
    })
    .await
    .with_context(|| admin.logs())?;

    let problems = status["problems"].to_string();
    assert!(problems.contains("even number"), "{status}");

    admin.wait_for_nodes(2).await?;
    admin.remove_dead_node(3).await?;
    let nodes = admin.json(&["node", "list"]).await?;
    assert_eq!(nodes.as_array().map(Vec::len), Some(2), "{nodes}");

    admin.pm(&["workspace", "create", "after"]).await?.success()?;

    admin.kill_one(2).await?;

    eventually("nobody is said to lead", || async {
        let status = admin.json(&["cluster", "status"]).await.ok()?;
        let problems = status["problems"].to_string();
        let is_reported = problems.contains("No pacemaker leads: 1 of 2 voters answer");
        (is_reported && status["leader"].is_null()).then_some(())
    })
    .await
    .with_context(|| admin.logs())?;

    let output = admin.pm(&["workspace", "create", "late"]).await?.failure()?;
    assert!(output.stderr.contains("no pacemaker leads"), "{}", output.stderr);
    assert!(output.stderr.contains("pm cluster status"), "{}", output.stderr);
    Ok(())
}

#[tokio::test]
async fn certificates_renew_automatically_even_after_a_long_power_cut() -> Result<()> {
    /// So short that a test can outlive it, and long enough for two slow cores to renew in time.
    const LIFETIME: Duration = Duration::from_secs(8);
    let mut admin = Admin::new()?;
    admin.init_with(&["--certificate-ttl", "8s"]).await?;
    admin.start(1)?;
    admin.wait_for_nodes(1).await?;
    admin.join_a_heart().await?;

    for machine in [1, 2] {
        let before = admin.certificate(machine)?;
        eventually(&format!("machine {machine} renews"), || async {
            (admin.certificate(machine).ok()? != before).then_some(())
        })
        .await
        .with_context(|| admin.logs())?;
    }

    admin.kill().await?;
    let before = admin.certificate(2)?;
    // No agent runs until every certificate has expired. The timeout is the expected result.
    tokio::time::timeout(LIFETIME, std::future::pending::<()>()).await.ok();
    admin.start(2)?;
    admin.start(1)?;

    eventually("both come back by themselves", || async {
        let nodes = admin.json(&["node", "list"]).await.ok()?;
        let nodes = nodes.as_array()?;
        let is_back = nodes.len() == 2 && nodes.iter().all(|node| node["state"] == "active");
        (is_back && admin.certificate(2).ok()? != before).then_some(())
    })
    .await
    .with_context(|| admin.logs())?;
    Ok(())
}
