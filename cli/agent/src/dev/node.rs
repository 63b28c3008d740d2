//! Starts the three roles of a `pm dev`, in an order that keeps applications available.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use common::application::image::Capability;
use common::digest::Digest;
use common::id::{NodeId, PluginName};
use common::manifest::runtime::IMAGE;
use common::node::{NodeDescription, Role};
use common::public_url::RouterPorts;
use common::time::Span;
use node::Gate;
use pacemaker_client::Client;
use tokio::net::TcpListener;
use tokio::time::Instant;

use crate::dev::data_directory::{Addresses, DataDirectory, Secrets};
use crate::dev::{Settings, ports};
use crate::error::{Error, Reason};
use crate::http::{Machine, Port, api_proxy};
use crate::plan::machine_name;
use crate::roles::Roles;
use crate::start::Starter;
use crate::statistics::Statistics;
use crate::telemetry;

/// How long requests in progress may continue when the cluster stops; less than the time that all roles get together.
const ROUTER_DRAIN_LIMIT: Duration = Duration::from_secs(5);

/// How long the pacemaker may take to replay its log and become the leader.
const REGISTER_LIMIT: Duration = Duration::from_secs(30);
/// The time between two attempts to register.
const REGISTER_INTERVAL: Duration = Duration::from_millis(100);
/// The time between two later attempts to register, such as while the disk is full.
const REGISTER_LATER_INTERVAL: Duration = Duration::from_secs(1);
/// The error code of a pacemaker with a full disk.
const STORAGE_FULL: &str = "storage_full";

/// A node with running roles.
#[derive(Debug)]
pub struct RunningNode {
    /// The addresses that the node listens on.
    pub addresses: Addresses,
    /// Authenticates the local `pm`.
    pub administrator_token: String,
    /// The node's port, which reports that the node is ready once `ready` is called on it.
    pub port: Port,
}

/// The state that all steps of the start share.
struct Start<'a> {
    settings: &'a Settings,
    data: &'a DataDirectory,
    secrets: Secrets,
    api: SocketAddr,
    router: SocketAddr,
    https: Option<SocketAddr>,
    /// The `pm` executable, which also runs as shim and as static server.
    program: PathBuf,
    client: Client,
    starter: Starter<'a>,
}

impl RunningNode {
    /// Starts all three roles, adds them to `roles`, and returns when they are running.
    ///
    /// # Errors
    /// When a role cannot start, or the data directory is damaged.
    pub async fn start(settings: &Settings, data: &DataDirectory, roles: &mut Roles) -> Result<Self, Error> {
        let listener = ports::bind(settings.api_port, "API", &["api_port"])?;
        let router_port = ports::reserve(settings.router_port, &["router_port"])?;
        let https_port = settings.https_port.map(|port| ports::reserve(port, &["https_port"])).transpose()?;
        let router = router_port.address();
        let https = https_port.as_ref().map(host::port::Reservation::address);
        let api = listener.local_addr().map_err(|error| Error::new("read the address of the API", error))?;

        let shutdown = roles.shutdown();
        let secrets = data.load_or_create_secrets()?;
        let mut start = Start {
            settings,
            data,
            api,
            router,
            https,
            program: std::env::current_exe().map_err(|error| Error::new("find the pm executable", error))?,
            client: client(api, &secrets.node_token)?,
            secrets,
            starter: Starter {
                port: Port::expecting(&["pacemaker", "heart", "router"]).defer_ready(),
                statistics: Statistics::new(data.path()),
                roles,
                shutdown,
            },
        };

        start.serve(listener)?;
        start.start_roles().await?;
        telemetry::mark_started();

        Ok(Self {
            addresses: Addresses {
                api: format!("http://{api}"),
                router: format!("http://{router}"),
                https: https.map(|address| format!("https://{address}")),
                pid: std::process::id(),
            },
            administrator_token: start.secrets.administrator_token,
            port: start.starter.port,
        })
    }
}

impl Start<'_> {
    fn serve(&mut self, listener: std::net::TcpListener) -> Result<(), Error> {
        let listener = TcpListener::from_std(listener).map_err(|error| Error::new("listen for the API", error))?;

        let hashes = self.token_hashes();
        let starter = &mut self.starter;
        let machine = Machine {
            tls: None,
            pacemakers: self.client.clone(),
            data: self.data.path().to_owned(),
            statistics: starter.statistics.clone(),
            gate: Gate::new(hashes),
        };

        let collector = starter.statistics.clone().run(starter.shutdown.clone());
        starter.roles.watch("statistics", host::spawn(collector));
        let server = starter.port.clone().serve(listener, machine, starter.shutdown.clone());
        starter.roles.watch("API", host::spawn(server));
        Ok(())
    }

    async fn start_roles(&mut self) -> Result<(), Error> {
        let saved_node = self.data.node()?;
        if let Some(node) = saved_node {
            self.start_heart_and_router(node).await?;
        }
        self.start_pacemaker().await?;

        let registered = self.register().await;
        self.keep_registered(registered.as_ref().ok().copied());
        let node = match (registered, saved_node) {
            (Err(error), Some(saved_node)) if is_storage_full(&error) => saved_node,
            (registered, _) => registered.map_err(|error| api_error(self.api, "register this node", error))?,
        };

        match saved_node {
            Some(saved_node) if saved_node == node => Ok(()),
            Some(saved_node) => Err(Error::new("start the node", Reason::OtherNode { saved: saved_node, node })),
            None => {
                self.data.save_node(node)?;
                self.start_heart_and_router(node).await
            }
        }
    }

    async fn start_heart_and_router(&mut self, node: NodeId) -> Result<(), Error> {
        self.start_heart(node).await?;
        self.start_router(node).await
    }

    async fn start_pacemaker(&mut self) -> Result<(), Error> {
        let mut settings = pacemaker::ClusterSettings::default();
        if let Some(seconds) = self.settings.watch_window {
            settings.watch_window = Span::seconds(seconds);
        }

        let config = pacemaker::Config {
            node_key: self.secrets.node_key.clone(),
            cluster_hostname: self.settings.cluster_hostname.to_ascii_lowercase(),
            routers: RouterPorts { http: self.router.port(), https: self.https.map(|address| address.port()) },
            administrator_token: self.secrets.administrator_token.clone(),
            node_token: self.secrets.node_token.clone(),
            settings,
            ssh: self.settings.ssh_port.map(|port| SocketAddr::new(self.api.ip(), port)),
            version: version::VERSION,
            manual: self.settings.manual,
            ..pacemaker::Config::standalone(self.data.role("pacemaker"), self.api)
        };
        self.starter.start_pacemaker(config).await
    }

    async fn start_heart(&mut self, node: NodeId) -> Result<(), Error> {
        let mut config = heart::Config::new(node, self.data.role("heart"), self.program.clone(), self.client.clone());
        config.ports = self.settings.instance_ports.0.clone();
        config.node_tags.clone_from(&self.settings.tags);
        config.sandboxes = self.settings.sandboxes.clone();
        config.token_hashes = self.token_hashes();
        // No other node could start an exclusive instance, so applications may keep running while the pacemaker is
        // away.
        config.fence_exclusive = false;
        self.starter.start_heart(config).await.map(drop)
    }

    async fn start_router(&mut self, node: NodeId) -> Result<(), Error> {
        let mut config = router::Config::new(node, self.data.role("router"), self.client.clone());
        config.listen = self.router;
        config.https = self.https;
        config.token_hashes = self.token_hashes();
        config.access_log = true;
        config.drain_limit = ROUTER_DRAIN_LIMIT;
        config.api = Some(api_proxy::open(&self.client, None, self.starter.roles).await?);
        self.starter.start_router(config).await
    }

    /// The tokens that the roles accept.
    fn token_hashes(&self) -> Vec<String> {
        [&self.secrets.administrator_token, &self.secrets.node_token]
            .map(|token| Digest::of(token.as_bytes()).to_string())
            .to_vec()
    }

    fn description(&self) -> NodeDescription {
        NodeDescription {
            key: self.secrets.node_key.clone(),
            name: machine_name(),
            roles: BTreeSet::from([Role::Pacemaker, Role::Heart, Role::Router]),
            address: IpAddr::V4(Ipv4Addr::LOCALHOST),
            api: format!("http://{}", self.api),
            tags: self.settings.tags.clone(),
            zone: self.settings.zone.clone(),
            runtimes: offered_runtimes(&self.settings.sandboxes, &self.data.role("heart")),
            builds: common::node::BuildCapacity::default(),
        }
    }

    /// Registers the node again when it has new programs, or as soon as a full disk has space.
    fn keep_registered(&mut self, registered: Option<NodeId>) {
        let client = self.client.clone();
        let mut description = self.description();
        let settings = self.settings.sandboxes.clone();
        let heart_directory = self.data.role("heart");

        let registering = async move {
            let mut interval = host::ticker(REGISTER_LATER_INTERVAL);
            let mut is_current = registered.is_some();
            loop {
                if is_current {
                    let offered = || offered_runtimes(&settings, &heart_directory);
                    description.runtimes =
                        crate::programs::next_change(&description.runtimes, &heart_directory, offered).await;
                }
                interval.tick().await;
                is_current = client.register_node(&description).await.is_ok();
            }
        };

        let task = self.starter.shutdown.clone().run_until_cancelled_owned(registering);
        self.starter.roles.watch("registration", host::spawn(async { task.await.map_or(Ok(()), Err::<(), !>) }));
    }

    async fn register(&self) -> Result<NodeId, pacemaker_client::Error> {
        let description = self.description();
        let deadline = Instant::now() + REGISTER_LIMIT;
        let mut interval = tokio::time::interval(REGISTER_INTERVAL);

        loop {
            interval.tick().await;
            match self.client.register_node(&description).await {
                Ok(node) => return Ok(node),
                // The pacemaker is still starting.
                Err(error) if error.is_unreachable() && Instant::now() < deadline => {}
                Err(error) => return Err(error),
            }
        }
    }
}

fn client(api: SocketAddr, token: &str) -> Result<Client, Error> {
    Client::new(&[format!("http://{api}")], token).map_err(|error| api_error(api, "reach the API", error))
}

fn api_error(api: SocketAddr, action: &str, error: pacemaker_client::Error) -> Error {
    let reason = Reason::Api { url: format!("http://{api}"), source: Box::new(error) };
    Error::new(action, reason)
}

fn is_storage_full(error: &pacemaker_client::Error) -> bool {
    error.problem().is_some_and(|problem| problem.code == STORAGE_FULL)
}

/// The runtimes of this machine. On a developer's own machine, its tools are preferred while they are supported.
fn offered_runtimes(
    settings: &heart::config::SandboxSettings,
    heart_directory: &Path,
) -> BTreeMap<PluginName, Vec<String>> {
    let mut runtimes = heart::runtimes::offered(settings, heart_directory);
    for (plugin, versions) in &mut runtimes {
        if plugin.as_str() == IMAGE {
            versions.push(Capability::OwnTools.version().to_owned());
        }
    }
    runtimes
}
