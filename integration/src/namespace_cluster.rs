//! A cluster of simulated machines, each with a `pm agent`, which are set up as an administrator would and suffer
//! realistic faults.
//!
//! Machines are numbered from 1. Machine 1 creates the cluster, and the others join it. Each has its own data
//! directory, agent log, boot ID and network namespace.

mod agent;
mod disks;
mod machine;
mod packages_disk;
mod realistic;
mod views;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use common::id::NodeId;
use pacemaker_client::Client;
use serde::Deserialize;
use tempfile::TempDir;

use crate::http::{Connection, HttpResponse};
use crate::load::Load;
use crate::network::{Network, seen_by};
use crate::pm::PmOutput;
use crate::preloaded::Fault;
use crate::waiting::eventually;

use self::machine::Machine;

/// All roles, for `--roles`.
pub const ALL_ROLES: &str = "pacemaker,heart,router";
/// The port of each machine's API.
const API_PORT: u16 = 4250;
/// The port of each machine's router.
const ROUTER_PORT: u16 = 4253;
/// The router's HTTPS port.
const HTTPS_PORT: u16 = 4254;
/// How many lines of each machine's log a failed test prints.
const LOG_LINES_SHOWN: usize = 25;

/// Messages that openraft repeats while a peer is unreachable.
const NOISY_LOG_MESSAGES: [&str; 4] =
    ["HeartbeatWorker", "ReplicationCore", "update progress error", "requesting pre-vote"];

/// A cluster of machines with agents.
#[derive(Debug)]
pub struct NamespaceCluster {
    /// The network, which simulates faults.
    pub network: Network,
    directory: Option<TempDir>,
    machines: BTreeMap<u8, Machine>,
    /// Machines that the cluster has removed, but whose agents may be running.
    removed: Vec<Machine>,
    administrator_token: String,
    /// The authority's certificate, which clients trust.
    authority: String,
    hostname: String,
    nodes: BTreeMap<u8, NodeId>,
    has_passed: bool,
    hardware: Hardware,
}

/// The parts of each machine that are simulated, apart from its network.
#[derive(Clone, Copy, Debug)]
enum Hardware {
    Plain,
    /// A clock that can be set.
    Clock,
    /// See [`NamespaceCluster::start_realistic`].
    Realistic {
        mebibytes: u64,
    },
}

impl Hardware {
    fn install(self, machine: &mut Machine) -> Result<()> {
        match self {
            Self::Plain => Ok(()),
            Self::Clock => machine.set_fault(Fault::Clock, 0),
            Self::Realistic { mebibytes } => machine.make_realistic(mebibytes),
        }
    }
}

/// The output of `pm cluster init --format json`.
#[derive(Deserialize)]
struct InitOutput {
    token: String,
    administrator_token: String,
}

/// The output of `pm cluster token --format json`.
#[derive(Deserialize)]
struct TokenOutput {
    token: String,
}

impl NamespaceCluster {
    /// Starts a machine for each of these lists of roles, and waits until all of them are ready. Skips the test
    /// if this machine does not allow it.
    ///
    /// # Errors
    /// If something does not start; the error contains the output of the agents.
    pub async fn start(roles: &[&str]) -> Result<Self> {
        Self::start_with_spares(roles, 0).await
    }

    /// Like [`start`](Self::start), with room for this many machines that [`join`](Self::join) later.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub async fn start_with_spares(roles: &[&str], spares: u8) -> Result<Self> {
        Self::launch(roles, spares, Hardware::Plain).await
    }

    async fn launch(roles: &[&str], spares: u8, hardware: Hardware) -> Result<Self> {
        let count = u8::try_from(roles.len()).context("a cluster has few machines")?;
        let network = Network::build(count + spares)?;
        let mut cluster = Self {
            network,
            directory: Some(
                tempfile::Builder::new()
                    .prefix("pm-test-cluster-")
                    .tempdir()
                    .context("making a directory for a cluster")?,
            ),
            machines: BTreeMap::new(),
            removed: Vec::new(),
            administrator_token: String::new(),
            authority: String::new(),
            hostname: String::new(),
            nodes: BTreeMap::new(),
            has_passed: false,
            hardware,
        };

        let first_token = cluster.bootstrap(roles.first().context("a cluster has a machine")?).await?;
        let mut unused_token = Some(first_token);
        for (machine, roles) in (1_u8..).zip(roles).skip(1) {
            let token = match unused_token.take() {
                Some(token) if *roles == ALL_ROLES => token,
                _ => cluster.make_token(roles).await?,
            };
            cluster.join(machine, roles, &token)?;
        }

        cluster.wait_all_joined().await?;
        Ok(cluster)
    }

    /// Creates the cluster on machine 1, and returns a token for the next one.
    async fn bootstrap(&mut self, roles: &str) -> Result<String> {
        let machine = Machine::set_up(self.directory(), 1, roles)?;
        self.machines.insert(1, machine);
        let output = self.initialise(1, "config").await?;

        self.administrator_token = output.administrator_token;
        self.authority =
            std::fs::read_to_string(self.data(1).join("tls/ca.pem")).context("reading the authority's certificate")?;
        self.hardware.install(self.machine_mut(1)?)?;
        self.start_agent(1)?;

        let client = self.client_of(1)?;
        let view = eventually("the founder leads", || async {
            client.cluster().await.ok().filter(|view| view.leader.is_some())
        })
        .await?;
        self.hostname = view.hostname;
        Ok(output.token)
    }

    /// Creates another cluster in the empty data directory of a machine.
    ///
    /// # Errors
    /// When `pm` refuses.
    pub async fn bootstrap_another(&self, machine: u8) -> Result<()> {
        self.initialise(machine, "config-of-another").await.map(drop)
    }

    async fn initialise(&self, machine: u8, config: &str) -> Result<InitOutput> {
        let data = self.data(machine);
        let api = self.api(machine).to_string();
        let data = data.to_str().context("the directory's name is UTF-8")?;
        let name = machine::name(machine);
        let arguments =
            ["cluster", "init", "--data-dir", data, "--advertise", &api, "--name", &name, "--format", "json"];

        let config = self.directory().join(config);
        PmOutput::of(&config, &arguments).await?.success()?.json()
    }

    /// Creates a token with which one machine can join with these roles.
    ///
    /// # Errors
    /// When the cluster refuses.
    pub async fn make_token(&self, roles: &str) -> Result<String> {
        let output: TokenOutput = self
            .pm(&["cluster", "token", "--roles", roles, "--ttl", "1h", "--format", "json"])
            .await?
            .success()?
            .json()?;
        Ok(output.token)
    }

    /// Sets up a new machine, and starts its agent, which joins.
    ///
    /// # Errors
    /// If the agent cannot be executed.
    pub fn join(&mut self, machine: u8, roles: &str, token: &str) -> Result<()> {
        let new_machine = Machine::set_up(self.directory(), machine, roles)?;
        self.join_as(machine, new_machine, token)
    }

    /// Like [`join`](Self::join), for a machine that has to find out its own address.
    ///
    /// # Errors
    /// As [`join`](Self::join).
    pub fn join_unaddressed(&mut self, machine: u8, roles: &str, token: &str) -> Result<()> {
        let mut new_machine = Machine::set_up(self.directory(), machine, roles)?;
        new_machine.find_address();
        self.join_as(machine, new_machine, token)
    }

    fn join_as(&mut self, machine: u8, mut new_machine: Machine, token: &str) -> Result<()> {
        self.hardware.install(&mut new_machine)?;
        let started = new_machine.start(&self.network, self.api(machine), Some(token));
        self.machines.insert(machine, new_machine);
        started
    }

    /// Forgets a machine that the cluster has removed. Its agent keeps running.
    pub fn forget(&mut self, machine: u8) {
        self.nodes.remove(&machine);
        self.removed.extend(self.machines.remove(&machine));
    }

    /// Marks the test as passed and deletes its files. Otherwise, the logs are kept.
    pub fn mark_passed(mut self) {
        self.has_passed = true;
    }

    /// The directory with the test's files.
    pub fn directory(&self) -> &Path {
        self.directory.as_ref().map_or_else(|| Path::new("."), TempDir::path)
    }

    /// A directory that is visible to the applications on all machines, and writable for them.
    pub fn shared(&self) -> PathBuf {
        machine::shared(self.directory())
    }

    /// The data directory of a machine.
    pub fn data(&self, machine: u8) -> PathBuf {
        machine::data(self.directory(), machine)
    }

    /// The data directory as the machine's agent sees it, which may be on a separate disk.
    pub fn agent_data_dir(&self, machine: u8) -> PathBuf {
        let data = self.data(machine);
        match self.agent_pid(machine) {
            Ok(pid) => seen_by(pid, &data),
            Err(_) => data,
        }
    }

    /// The numbers of all machines.
    pub fn machines(&self) -> impl Iterator<Item = u8> + '_ {
        self.machines.keys().copied()
    }

    /// The numbers of the machines with this role.
    pub fn with_role(&self, role: &str) -> Vec<u8> {
        let has_role = |machine: &&u8| self.machines[*machine].roles().split(',').any(|name| name == role);
        self.machines.keys().filter(has_role).copied().collect()
    }

    /// The API's address on a machine.
    pub fn api(&self, machine: u8) -> SocketAddr {
        (self.network.address(machine), API_PORT).into()
    }

    /// The router's address on a machine.
    pub fn router(&self, machine: u8) -> SocketAddr {
        (self.network.address(machine), ROUTER_PORT).into()
    }

    /// The router's HTTPS address on a machine.
    pub fn https(&self, machine: u8) -> SocketAddr {
        (self.network.address(machine), HTTPS_PORT).into()
    }

    /// Runs a `pm` command as the administrator who created the cluster.
    ///
    /// # Errors
    /// When it cannot be run.
    pub async fn pm(&self, arguments: &[&str]) -> Result<PmOutput> {
        PmOutput::of(&self.directory().join("config"), arguments).await
    }

    /// An API client for all pacemakers, with the administrator's token.
    ///
    /// # Errors
    /// If the authority's certificate cannot be read.
    pub fn client(&self) -> Result<Client> {
        self.client_of_all(&self.with_role("pacemaker"))
    }

    /// An API client for a single machine.
    ///
    /// # Errors
    /// As [`client`](Self::client).
    pub fn client_of(&self, machine: u8) -> Result<Client> {
        self.client_of_all(&[machine])
    }

    fn client_of_all(&self, machines: &[u8]) -> Result<Client> {
        let endpoints: Vec<String> = machines.iter().map(|machine| format!("https://{}", self.api(*machine))).collect();
        Client::with_authority(&endpoints, &self.administrator_token, &self.authority).context("making a client")
    }

    /// The hostname that an application's type `web` has in workspace `default`.
    pub fn host(&self, application: &str) -> String {
        format!("web.{application}.default.{}", self.hostname)
    }

    /// Sends a request through a machine's router on a new connection.
    ///
    /// # Errors
    /// If there is no answer.
    pub async fn get(&self, machine: u8, application: &str, path: &str) -> Result<HttpResponse> {
        let mut connection = Connection::open(self.router(machine)).await?;
        connection.get(&self.host(application), path).await
    }

    /// Starts a constant load on an application through a machine's router.
    pub fn load(&self, machine: u8, application: &str, connections: usize) -> Load {
        Load::start(self.router(machine), &self.host(application), connections)
    }

    /// Waits until every agent is an active node, and every pacemaker votes, unless their number is even.
    ///
    /// # Errors
    /// When an agent ends, or it takes too long.
    pub async fn wait_all_joined(&mut self) -> Result<()> {
        self.wait_nodes_active().await?;
        self.all_pacemakers_vote().await?;
        self.wait_pacemakers_known().await
    }

    /// A new machine first knows only the pacemaker that it joined through, and soon the others.
    async fn wait_pacemakers_known(&self) -> Result<()> {
        let wanted = self.with_role("pacemaker").len().min(2);
        eventually("every machine knows more than one pacemaker", || async {
            self.machines()
                .all(|machine| {
                    let path = self.agent_data_dir(machine).join("pacemakers.json");
                    // The file may not exist yet.
                    let pacemakers = std::fs::read_to_string(path).unwrap_or_default();
                    pacemakers.matches("https://").count() >= wanted
                })
                .then_some(())
        })
        .await
    }

    /// Waits until every agent is an active node.
    ///
    /// # Errors
    /// When it takes too long.
    pub async fn wait_nodes_active(&mut self) -> Result<()> {
        let client = self.client()?;
        let wanted: BTreeMap<String, u8> =
            self.machines.iter().map(|(number, machine)| (machine.name(), *number)).collect();

        self.nodes = eventually("every machine is an active node", || async {
            let nodes = client.nodes().await.ok()?;
            let active: BTreeMap<u8, NodeId> = nodes
                .iter()
                .filter(|node| node.state == common::node::NodeState::Active)
                .filter_map(|node| Some((*wanted.get(&node.description.name)?, node.id)))
                .collect();
            (active.len() == wanted.len()).then_some(active)
        })
        .await?;
        Ok(())
    }

    async fn all_pacemakers_vote(&self) -> Result<()> {
        let count = self.with_role("pacemaker").len();
        let is_even = count.is_multiple_of(2);
        self.wait_for_voters(count - usize::from(is_even)).await
    }

    /// Waits until exactly this many pacemakers vote.
    ///
    /// # Errors
    /// If there are still more or fewer voters at the timeout.
    pub async fn wait_for_voters(&self, count: usize) -> Result<()> {
        let client = self.client()?;
        eventually("so many pacemakers vote", || async {
            let status = client.cluster_status().await.ok()?;
            (views::voters(&status).len() == count).then_some(())
        })
        .await
    }

    /// The node on a machine.
    ///
    /// # Errors
    /// If the machine has not joined yet.
    pub fn node(&self, machine: u8) -> Result<NodeId> {
        self.nodes.get(&machine).copied().with_context(|| format!("machine {machine} is a node"))
    }

    /// The machine of a node.
    ///
    /// # Errors
    /// If the node is not on any of this cluster's machines.
    pub fn machine_of(&self, node: NodeId) -> Result<u8> {
        self.nodes
            .iter()
            .find(|(_, id)| **id == node)
            .map(|(machine, _)| *machine)
            .with_context(|| format!("node {node} is a machine"))
    }

    fn machine(&self, machine: u8) -> Result<&Machine> {
        self.machines.get(&machine).with_context(|| format!("there is a machine {machine}"))
    }

    fn machine_mut(&mut self, machine: u8) -> Result<&mut Machine> {
        self.machines.get_mut(&machine).with_context(|| format!("there is a machine {machine}"))
    }
}

impl Drop for NamespaceCluster {
    /// Stops all processes. Keeps the directory if the test has failed.
    fn drop(&mut self) {
        let machines: Vec<u8> = (1..=self.network.machines()).collect();
        if !self.has_passed && matches!(self.hardware, Hardware::Realistic { .. }) {
            self.keep_logs();
        }

        if let Err(error) = self.network.cut_power(&machines) {
            tracing::warn!(error = format!("{error:#}"), "processes may be left running");
        }

        if !self.has_passed
            && let Some(directory) = self.directory.take()
        {
            print_log_tails(&directory.keep(), &machines);
        }
    }
}

#[expect(clippy::print_stderr, reason = "a failed test says what the agents said and where the rest is")]
fn print_log_tails(directory: &Path, machines: &[u8]) {
    for machine in machines {
        // A machine whose agent never started has no log.
        let log = std::fs::read_to_string(machine::log(directory, *machine)).unwrap_or_default();
        let is_relevant = |line: &&str| !NOISY_LOG_MESSAGES.iter().any(|noise| line.contains(noise));
        let lines: Vec<&str> = log.lines().filter(is_relevant).collect();
        let tail = &lines[lines.len().saturating_sub(LOG_LINES_SHOWN)..];
        eprintln!("--- the end of machine {machine}'s log\n{}", tail.join("\n"));
    }
    eprintln!("--- everything is kept in {}", directory.display());
}
