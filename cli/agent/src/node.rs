//! Starts the roles of a cluster's node, in an order that keeps applications available.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use common::node::Role;
use common::public_url::RouterPorts;
use host::error_chain;
use node::Gate;
use node::tls::{NodeIdentity, Tls};
use pacemaker::Authority;
use pacemaker_client::Client;
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::address_watcher::AddressWatcher;
use crate::clock::{ClockDifference, now};
use crate::error::{Error, Reason};
use crate::handover;
use crate::http::{Machine, Port, api_proxy};
use crate::membership::{Membership, renew_locally};
use crate::node_directory::{InitialSettings, NodeAddresses, NodeDirectory, PACEMAKERS_FILE};
use crate::plan::NodePlan;
use crate::roles::Roles;
use crate::secret::random_text;
use crate::settings::{NodeSettings, role_name};
use crate::start::Starter;
use crate::statistics::Statistics;

/// How long requests in progress may continue when the node stops; less than the time that all roles get together.
const ROUTER_DRAIN_LIMIT: Duration = Duration::from_secs(5);

/// The directory of the agent's configuration, which may contain a join token.
const CONFIGURATION_DIRECTORY: &str = "/etc/paasmaker";

/// The inputs of a node that are not in its data directory.
#[derive(Debug)]
pub struct NodeOptions {
    /// The settings of the command line and the configuration file.
    pub settings: NodeSettings,
    /// The manual that the console serves.
    pub manual: pacemaker::Manual,
}

/// A node with running roles.
#[derive(Debug)]
pub struct RunningNode {
    /// The addresses that the node listens on.
    pub addresses: NodeAddresses,
    /// The cluster's ID.
    pub cluster: String,
    /// The node's roles.
    pub roles: BTreeSet<Role>,
    /// The data directory.
    pub data: PathBuf,
    /// The client of the cluster's API.
    pub(crate) client: Client,
}

/// The state that all steps of the start share.
struct Start<'a> {
    directory: Arc<NodeDirectory>,
    identity: Arc<NodeIdentity>,
    plan: NodePlan,
    tls: Tls,
    client: Client,
    /// The `pm` executable, which also runs as shim and as static server.
    program: PathBuf,
    /// Tells the heart when the machine's address changes.
    instance_address: Option<watch::Sender<IpAddr>>,
    manual: pacemaker::Manual,
    starter: Starter<'a>,
}

impl RunningNode {
    /// Starts the node's roles, adds them to `roles`, and returns when they are running.
    pub(crate) async fn start(
        directory: Arc<NodeDirectory>,
        identity: NodeIdentity,
        options: NodeOptions,
        roles: &mut Roles,
    ) -> Result<Self, Error> {
        let NodeOptions { settings, manual } = options;
        let stored_listeners = handover::StoredListeners::claim();
        let plan = plan(&directory, &identity, settings)?;
        let tls = Tls::new(identity).map_err(|error| Error::new("use the node's identity", Reason::Identity(error)))?;
        renew_if_due(&directory, &tls);

        let listener = bind(plan.listen)?;
        let pacemakers = pacemaker_addresses(&directory, &plan)?;
        let client = Client::with_tls(&pacemakers, &tls).map(Client::refusing_old_pacemakers).map_err(|error| {
            let reason = Reason::Api { url: pacemakers.join(", "), source: Box::new(error) };
            Error::new("reach the pacemakers", reason)
        })?;

        let role_names: Vec<&'static str> = plan.roles.iter().map(|role| role_name(*role)).collect();
        let shutdown = roles.shutdown();
        let statistics = Statistics::new(directory.path());
        let mut start = Start {
            directory,
            identity: tls.identity(),
            plan,
            tls,
            client,
            program: std::env::current_exe().map_err(|error| Error::new("find the pm executable", error))?,
            instance_address: None,
            manual,
            starter: Starter { port: Port::expecting(&role_names), statistics, roles, shutdown },
        };

        start.serve(listener);
        start.start_roles(stored_listeners).await?;
        start.start_membership()?;
        start.into_running_node()
    }
}

impl Start<'_> {
    fn serve(&mut self, listener: TcpListener) {
        let starter = &mut self.starter;
        let machine = Machine {
            tls: Some(self.tls.clone()),
            pacemakers: self.client.clone(),
            data: self.directory.path().to_owned(),
            statistics: starter.statistics.clone(),
            gate: Gate::new(Vec::new()),
        };

        let collector = starter.statistics.clone().run(starter.shutdown.clone());
        starter.roles.watch("statistics", host::spawn(collector));
        let server = starter.port.clone().serve(listener, machine, starter.shutdown.clone());
        starter.roles.watch("API", host::spawn(server));
    }

    /// Roles that serve requests start first, because they depend on no others.
    async fn start_roles(&mut self, stored_listeners: handover::StoredListeners) -> Result<(), Error> {
        if !self.plan.advertised.instances.is_loopback() {
            let keeper = heart::mesh::TunnelKeeper::start(
                &self.directory.role("heart"),
                self.identity.node,
                self.plan.instance_ports.0.clone(),
            )
            .await;
            let following = keeper.follow(self.client.clone(), self.starter.shutdown.clone());
            self.starter.roles.watch("tunnel", host::spawn(following));
        }

        if self.plan.roles.contains(&Role::Heart) {
            self.start_heart().await?;
        }
        if self.plan.roles.contains(&Role::Router) {
            self.start_router(stored_listeners.holder()).await?;
        }

        let ports: Vec<u16> =
            [self.plan.router].into_iter().chain(self.plan.https).map(|address| address.port()).collect();
        stored_listeners.replace(&ports);

        if self.plan.roles.contains(&Role::Pacemaker) {
            self.start_pacemaker().await?;
        }
        Ok(())
    }

    async fn start_heart(&mut self) -> Result<(), Error> {
        let mut config = heart::Config::new(
            self.identity.node,
            self.directory.role("heart"),
            self.program.clone(),
            self.client.clone(),
        );
        config.cluster.clone_from(&self.identity.cluster);
        config.instance_address = self.plan.advertised.instances;
        config.ports = self.plan.instance_ports.0.clone();
        config.node_tags = self.plan.tags();
        config.max_builds = self.plan.builds.at_once;
        config.pause = self.starter.roles.pause();
        config.sandboxes = self.plan.sandboxes.clone();
        let private_directories = [self.directory.path(), Path::new(CONFIGURATION_DIRECTORY)];
        config.sandboxes.hidden = private_directories.map(Path::to_owned).into();
        self.instance_address = Some(self.starter.start_heart(config).await?);
        Ok(())
    }

    async fn start_router(&mut self, holder: Option<u32>) -> Result<(), Error> {
        let mut config = router::Config::new(self.identity.node, self.directory.role("router"), self.client.clone());
        config.cluster.clone_from(&self.identity.cluster);
        config.listen = self.plan.router;
        config.https = self.plan.https;
        config.listeners_of = holder;
        config.trusted_clients = self.plan.trusted_clients.clone();
        config.uses_cluster_proxies = self.plan.uses_cluster_proxies;
        config.access_log = self.plan.access_log;
        config.drain_limit = ROUTER_DRAIN_LIMIT;
        config.api = Some(api_proxy::open(&self.client, Some(&self.tls), self.starter.roles).await?);
        self.starter.start_router(config).await
    }

    async fn start_pacemaker(&mut self) -> Result<(), Error> {
        let record = self.directory.record()?;
        let initial = self.directory.initial_settings()?;
        let authority = load_authority(&self.directory)?;
        let is_founder = initial.is_some();
        // Pacemakers that have joined receive the settings with the replicated state.
        let initial = match initial {
            Some(initial) => initial,
            None => InitialSettings::placeholder()?,
        };

        let config = pacemaker::Config {
            member: self.identity.node.0,
            founder: is_founder,
            advertise: self.plan.advertised.advertise.to_string(),
            tls: Some(self.tls.clone()),
            authority: Some(Arc::new(authority)),
            cluster: Some(pacemaker::ClusterIdentity {
                id: self.identity.cluster.clone(),
                authority: self.identity.authority.clone(),
            }),
            description: is_founder.then(|| self.plan.description(&record.key, &self.directory.role("heart"))),
            join_tokens: initial.join_tokens,
            node_key: record.key,
            data_dir: self.directory.role("pacemaker"),
            cluster_hostname: initial.hostname,
            routers: RouterPorts {
                http: self.plan.router.port(),
                https: self.plan.https.map(|address| address.port()),
            },
            administrator_token: initial.administrator_token,
            // Nodes use certificates here, so this token is random and never given out.
            node_token: random_text()?,
            settings: initial.settings,
            ssh: self.plan.ssh,
            version: version::VERSION,
            manual: self.manual,
            wall_clock: pacemaker::WallClock::system(),
            crash_at: None,
        };

        if self.plan.roles.len() > 1 {
            self.starter.supervised_pacemaker(config).await;
            return Ok(());
        }
        self.starter.start_pacemaker(config).await
    }

    /// Starts the tasks that keep the node in its cluster.
    fn start_membership(&mut self) -> Result<(), Error> {
        let record = self.directory.record()?;
        let membership = Membership {
            client: self.client.clone(),
            tls: self.tls.clone(),
            description: watch::Sender::new(self.plan.description(&record.key, &self.directory.role("heart"))),
            directory: Arc::clone(&self.directory),
            shutdown: self.starter.shutdown.clone(),
        };
        let current = &self.plan.advertised.advertise;
        let watcher = AddressWatcher {
            membership: membership.clone(),
            original: record.found.unwrap_or_else(|| current.clone()),
            configured: self.plan.configured.clone(),
            current: self.plan.advertised.clone(),
            instance_address: self.instance_address.take(),
        };

        let roles = &mut self.starter.roles;
        roles.watch("description", host::spawn(membership.clone().describe()));
        roles.watch("address of the machine", host::spawn(watcher.follow()));
        roles.watch("renewal", host::spawn(membership.clone().renew()));
        if self.plan.roles.contains(&Role::Heart) {
            roles.watch(
                "search for programs",
                host::spawn(
                    membership.clone().follow_programs(self.plan.sandboxes.clone(), self.directory.role("heart")),
                ),
            );
        }
        roles.watch("list of pacemakers", host::spawn(membership.follow_pacemakers()));

        let clock = ClockDifference::default();
        let metrics_source = clock.clone();
        self.starter.port.add_metrics(Arc::new(move |_| metrics_source.metrics()));
        let clock_task = clock.follow(self.client.clone(), self.starter.shutdown.clone());
        roles.watch("comparison of clocks", host::spawn(clock_task));
        Ok(())
    }

    fn into_running_node(self) -> Result<RunningNode, Error> {
        let router =
            self.plan.roles.contains(&Role::Router).then(|| format!("http://{}", local_address(self.plan.router)));
        let addresses =
            NodeAddresses { node: self.identity.node, api: self.plan.api(), router, pid: std::process::id() };

        // This must come last: programs that wait for this file expect everything else to be done.
        if let Err(error) = self.directory.save_addresses(&addresses) {
            // The node must keep serving even if the disk is full.
            tracing::error!(error = error_chain(&error), "could not save the addresses that this node listens on");
        }
        Ok(RunningNode {
            addresses,
            cluster: self.identity.cluster.clone(),
            roles: self.plan.roles,
            data: self.directory.path().to_owned(),
            client: self.client,
        })
    }
}

/// Loads the certificate authority of a pacemaker.
fn load_authority(directory: &NodeDirectory) -> Result<Authority, Error> {
    let path = directory.tls();
    let action = || format!("read the cluster's authority in {}", path.display());
    Authority::load(&path)
        .map_err(|error| Error::new(action(), Reason::Authority(error)))?
        .ok_or_else(|| Error::new(action(), Reason::NoAuthorityKey))
}

/// Renews the certificate of a pacemaker's node if it has expired or soon will; this needs no other node.
fn renew_if_due(directory: &NodeDirectory, tls: &Tls) {
    if now() < tls.renew_at() {
        return;
    }
    if let Err(error) = renew_locally(directory, tls) {
        tracing::warn!(error, "could not renew the node's certificate");
    }
}

/// Returns the node's plan; refuses roles that its certificate does not allow before anything starts.
fn plan(directory: &NodeDirectory, identity: &NodeIdentity, mut settings: NodeSettings) -> Result<NodePlan, Error> {
    let granted = &identity.roles;
    let wanted = settings.roles.get_or_insert_with(|| granted.iter().copied().collect());
    if let Some(role) = wanted.iter().find(|role| !granted.contains(role)) {
        let reason = Reason::RoleNotGranted { role: *role, granted: granted.iter().copied().collect() };
        return Err(Error::new("start this node", reason));
    }

    let mut record = directory.record()?;
    let plan = NodePlan::with_previous(settings, record.found.as_ref(), &directory.pacemakers()?)?;
    if record.found.is_none() && plan.detected_address().is_some() {
        record.found = plan.detected_address();
        if let Err(error) = directory.save_record(&record) {
            // The node must keep serving even if the disk is full.
            tracing::error!(error = error_chain(&error), "could not save this node's address");
        }
    }

    Ok(plan)
}

/// The addresses of the known pacemakers, starting with this node's own.
fn pacemaker_addresses(directory: &NodeDirectory, plan: &NodePlan) -> Result<Vec<String>, Error> {
    let mut addresses = directory.pacemakers()?;
    if plan.roles.contains(&Role::Pacemaker) {
        let local_api = plan.api();
        addresses.retain(|pacemaker| *pacemaker != local_api);
        addresses.insert(0, local_api);
    }
    if addresses.is_empty() {
        let path = directory.path().join(PACEMAKERS_FILE);
        return Err(Error::new("find the pacemakers", Reason::NoPacemakers { path }));
    }
    Ok(addresses)
}

/// Listens for the API. Also used before a machine joins, so that the cluster gets no node that cannot start.
pub(crate) fn bind(address: SocketAddr) -> Result<TcpListener, Error> {
    host::port::listen_on(address).and_then(TcpListener::from_std).map_err(|error| {
        let reason = if error.kind() == std::io::ErrorKind::AddrInUse {
            Reason::PortInUse { port: address.port(), settings: &["advertise", "listen"] }
        } else {
            Reason::Listen(error)
        };
        Error::new(format!("listen on {address} for the API"), reason)
    })
}

/// An address that local programs can use.
fn local_address(mut address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() {
        address.set_ip(std::net::Ipv4Addr::LOCALHOST.into());
    }
    address
}
