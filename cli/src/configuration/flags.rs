//! The settings of a node as flags, which `pm agent`, `pm cluster init` and partly `pm dev` take.
//!
//! Each setting is one field here. That makes it a flag, a `PM_` variable and a key of `paasmaker.yml`, so the three
//! always match. The node receives the settings as [`NodeSettings`].

use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;

use agent::{DefaultLimit, Endpoint, HostDirectory, NodeSettings, NodeTag, PortRange, UserRange};
use clap::{Args, ValueHint};
use client::terminal::value;
use common::node::Role;
use heart::config::{Isolation, ToolchainChannel};

#[derive(Clone, Debug, Args)]
pub(crate) struct ConfigurationArguments {
    /// The configuration file [default: /etc/paasmaker/paasmaker.yml, if it exists].
    #[arg(long, env = "PM_CONFIG", value_name = "FILE", value_parser = value::path(), value_hint = ValueHint::FilePath)]
    pub(crate) config: Option<PathBuf>,
}

/// The settings of a node, as far as they are given.
#[derive(Clone, Args)]
pub(crate) struct NodeArguments {
    /// The data directory [default: /var/lib/paasmaker].
    #[arg(long, env = "PM_DATA_DIR", value_name = "DIR", value_parser = value::path(), value_hint = ValueHint::DirPath)]
    pub(crate) data_dir: Option<PathBuf>,
    /// A single-use token from `pm cluster token`; ignored once this node has joined.
    #[arg(long, env = "PM_JOIN", value_name = "TOKEN", hide_env_values = true)]
    pub(crate) join: Option<String>,
    /// The roles of this node: pacemaker, heart, router [default: all of them].
    #[arg(long, env = "PM_ROLES", value_name = "ROLES", value_delimiter = ',', value_parser = value::role)]
    pub(crate) roles: Option<Vec<Role>>,
    /// Where other nodes reach this one [default: the address that leads to them, port 4250].
    #[arg(long, env = "PM_ADVERTISE", value_name = "HOST:PORT")]
    pub(crate) advertise: Option<Endpoint>,
    /// Where this node listens for other nodes and for the API [default: all addresses, the port of --advertise].
    #[arg(long, env = "PM_LISTEN", value_name = "IP:PORT")]
    pub(crate) listen: Option<Endpoint>,
    /// Where routers reach the instances of this node [default: the host of --advertise].
    #[arg(long, env = "PM_INSTANCE_ADDRESS", value_name = "IP", value_parser = value::address)]
    pub(crate) instance_address: Option<IpAddr>,
    /// The range of ports for instances [default: 20000-23999].
    ///
    /// Keep it below 32768, so that no outgoing connection can take one of these ports.
    #[arg(long, env = "PM_INSTANCE_PORTS", value_name = "FIRST-LAST")]
    pub(crate) instance_ports: Option<PortRange>,
    /// This node's name for people [default: the machine's hostname].
    #[arg(long, env = "PM_NAME", value_name = "NAME")]
    pub(crate) name: Option<String>,
    /// The failure domain that this machine is in; instances are spread over zones.
    #[arg(long, env = "PM_ZONE", value_name = "ZONE")]
    pub(crate) zone: Option<String>,
    /// A tag for placement, which applications also see in PM_METADATA; may be repeated.
    #[arg(long = "tag", env = "PM_TAGS", value_name = "KEY=VALUE", value_delimiter = ',')]
    pub(crate) tags: Vec<NodeTag>,
    /// The router's public port [default: 4253].
    #[arg(long, env = "PM_ROUTER_PORT", value_name = "PORT", value_parser = value::port)]
    pub(crate) router_port: Option<u16>,
    /// The router's public port for https, usually 443 [default: no https].
    #[arg(long, env = "PM_ROUTER_HTTPS_PORT", value_name = "PORT", value_parser = value::port)]
    pub(crate) router_https_port: Option<u16>,
    /// The address that the router listens on [default: all].
    #[arg(long, env = "PM_ROUTER_ADDRESS", value_name = "IP", value_parser = value::address)]
    pub(crate) router_address: Option<IpAddr>,
    /// The public port on which users run `pm` over SSH, if this node is a pacemaker [default: no SSH].
    #[arg(long, env = "PM_SSH_PORT", value_name = "PORT", value_parser = value::port)]
    pub(crate) ssh_port: Option<u16>,
    /// Networks whose X-Forwarded headers the router trusts, such as a load balancer's [default: the cluster's].
    #[arg(long, env = "PM_TRUSTED_CLIENTS", value_name = "NETWORKS", value_delimiter = ',')]
    pub(crate) trusted_clients: Option<Vec<String>>,
    /// Whether the router logs each request [default: true].
    #[arg(long, env = "PM_ACCESS_LOG", value_name = "BOOL", value_parser = value::boolean)]
    pub(crate) access_log: Option<bool>,
    /// The number of builds at once; 0 excludes this node from builds [default: 2].
    #[arg(long, env = "PM_BUILDS", value_name = "NUMBER")]
    pub(crate) builds: Option<u16>,
    /// Whether this node is reserved for builds, and gets no instances [default: false].
    #[arg(long, env = "PM_BUILDS_ONLY", value_name = "BOOL", value_parser = value::boolean)]
    pub(crate) builds_only: Option<bool>,
    #[command(flatten)]
    pub(crate) sandboxes: SandboxArguments,
}

impl From<NodeArguments> for NodeSettings {
    fn from(arguments: NodeArguments) -> Self {
        Self {
            data_dir: arguments.data_dir,
            join: arguments.join,
            roles: arguments.roles,
            advertise: arguments.advertise,
            listen: arguments.listen,
            instance_address: arguments.instance_address,
            instance_ports: arguments.instance_ports,
            name: arguments.name,
            zone: arguments.zone,
            tags: arguments.tags,
            router_port: arguments.router_port,
            router_https_port: arguments.router_https_port,
            router_address: arguments.router_address,
            ssh_port: arguments.ssh_port,
            trusted_clients: arguments.trusted_clients,
            access_log: arguments.access_log,
            builds: arguments.builds,
            builds_only: arguments.builds_only,
            ..Self::from(arguments.sandboxes)
        }
    }
}

/// Leaves out the join token.
impl fmt::Debug for NodeArguments {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        NodeSettings::from(self.clone()).fmt(f)
    }
}

#[derive(Clone, Debug, Default, Args)]
pub(crate) struct SandboxArguments {
    /// How to keep applications apart: `require`, `prefer` or `none` [default: prefer].
    ///
    /// With `require`, the agent does not start if the machine cannot do it; `prefer` does as much as the machine can;
    /// `none` lets applications see the whole machine.
    #[arg(long, env = "PM_ISOLATION", value_name = "WORD", value_parser = parse_isolation)]
    pub(crate) isolation: Option<Isolation>,
    /// The range of user IDs for applications, one for each [default: 1900000000-1999999999].
    #[arg(long, env = "PM_APPLICATION_USERS", value_name = "FIRST-LAST")]
    pub(crate) application_users: Option<UserRange>,
    /// Limits for instances whose manifest does not set them, such as memory=512M,cpu=1 [default: pids=4096].
    #[arg(long, env = "PM_DEFAULT_LIMITS", value_name = "LIMITS", value_delimiter = ',')]
    pub(crate) default_limits: Option<Vec<DefaultLimit>>,
    /// Directories, files and devices of this machine that all applications see; `:ro` makes one read-only.
    #[arg(long, env = "PM_HOST_DIRECTORIES", value_name = "DIRS", value_delimiter = ',')]
    pub(crate) host_directories: Option<Vec<HostDirectory>>,
    /// The source of toolchains: `conda-forge`, the URL of a mirror, or `off` [default: conda-forge].
    #[arg(
        long,
        env = "PM_TOOLCHAINS",
        value_name = "CHANNEL",
        hide_env_values = true,
        value_parser = |text: &str| ToolchainChannel::try_from(text.to_owned())
    )]
    pub(crate) toolchains: Option<ToolchainChannel>,
}

impl From<SandboxArguments> for NodeSettings {
    fn from(arguments: SandboxArguments) -> Self {
        Self {
            isolation: arguments.isolation,
            application_users: arguments.application_users,
            default_limits: arguments.default_limits,
            host_directories: arguments.host_directories,
            toolchains: arguments.toolchains,
            ..Self::default()
        }
    }
}

fn parse_isolation(text: &str) -> Result<Isolation, String> {
    match text.trim() {
        "require" => Ok(Isolation::Require),
        "prefer" => Ok(Isolation::Prefer),
        "none" => Ok(Isolation::None),
        other => Err(format!("`{other}` is none of require, prefer and none")),
    }
}
