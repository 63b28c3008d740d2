//! The configuration of a heart.
//!
//! [`Config::check`] checks everything before anything is bound, opened or started.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::RangeInclusive;
use std::path::PathBuf;

use common::application::Limits;
use common::id::NodeId;
use common::secret::Secret;
use common::time::Span;
use pacemaker_client::Client;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio_util::sync::CancellationToken;

use crate::crash_point::CrashPoint;

/// The node's default TTL; the pacemaker considers a node down after the same time.
pub const DEFAULT_NODE_TTL: Span = Span::seconds(3);

/// The longest path of the data directory, in bytes: the paths in an instance's directory add up to 100, and a path
/// has at most 4096.
pub const DATA_DIRECTORY_MAX_BYTES: usize = 3072;

/// The default user IDs of applications: no distribution, container or directory service assigns them, and old
/// programs still read them as positive numbers.
pub const DEFAULT_USERS: RangeInclusive<u32> = 1_900_000_000..=1_999_999_999;

/// The default limit of processes and threads per instance: more than any working server needs, but low enough that a
/// fork bomb does not affect others.
pub const DEFAULT_PIDS: u32 = 4096;

/// How to isolate applications.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SandboxSettings {
    /// Whether to isolate them.
    pub isolation: Isolation,
    /// The user IDs of applications; an application's number is its offset in this range.
    pub users: RangeInclusive<u32>,
    /// The default limits of an instance.
    pub limits: Limits,
    /// The node's directories that all applications see.
    pub host_directories: Vec<HostDirectory>,
    /// Paths that no application sees, even below the `host_directories`.
    pub hidden: Vec<PathBuf>,
    /// The place from which builds fetch toolchains.
    pub toolchains: ToolchainChannel,
}

/// The place from which builds fetch toolchains.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum ToolchainChannel {
    /// conda-forge itself.
    #[default]
    CondaForge,
    /// The URL of a mirror of conda-forge, which may contain a password.
    Mirror(Secret),
    /// None: the node only mounts the toolchains that others have fetched.
    Off,
}

impl ToolchainChannel {
    const CONDA_FORGE: &str = "conda-forge";
    const OFF: &str = "off";
}

impl TryFrom<String> for ToolchainChannel {
    type Error = Error;

    fn try_from(text: String) -> Result<Self, Error> {
        match text.to_ascii_lowercase().as_str() {
            Self::CONDA_FORGE => Ok(Self::CondaForge),
            Self::OFF => Ok(Self::Off),
            url if url.starts_with("https://") || url.starts_with("http://") => Ok(Self::Mirror(Secret::new(text))),
            _ => Err(Error::ToolchainChannel),
        }
    }
}

impl From<ToolchainChannel> for String {
    fn from(channel: ToolchainChannel) -> Self {
        match channel {
            ToolchainChannel::CondaForge => ToolchainChannel::CONDA_FORGE.to_owned(),
            ToolchainChannel::Mirror(url) => url.reveal().to_owned(),
            ToolchainChannel::Off => ToolchainChannel::OFF.to_owned(),
        }
    }
}

/// Whether to isolate applications.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Isolation {
    /// Always: the heart does not start if it cannot.
    Require,
    /// Isolate applications as far as the node supports it.
    #[default]
    Prefer,
    /// Never: applications see the node as the agent does.
    None,
}

/// A directory of the node that applications see at the same path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostDirectory {
    /// The path of the directory.
    pub path: PathBuf,
    /// Whether applications may write to the directory, as far as its permissions allow.
    pub is_writable: bool,
}

impl Default for SandboxSettings {
    fn default() -> Self {
        Self {
            isolation: Isolation::Prefer,
            users: DEFAULT_USERS,
            limits: Limits { pids: Some(DEFAULT_PIDS), ..Limits::default() },
            host_directories: Vec::new(),
            hidden: Vec::new(),
            toolchains: ToolchainChannel::default(),
        }
    }
}

/// The configuration of a heart.
#[derive(Clone, Debug)]
pub struct Config {
    /// The node on which this heart runs.
    pub node: NodeId,
    /// The ID of the node's cluster: assignments of other clusters are refused. If empty, the cluster of the
    /// assignment on disk applies.
    pub cluster: String,
    /// The directory for everything that must survive the heart: packages, instances, the journal.
    pub data_dir: PathBuf,
    /// The node's tags, which applications see in `PM_METADATA`.
    pub node_tags: BTreeMap<String, Value>,
    /// The number of builds at once.
    pub max_builds: u16,
    /// The address at which routers and crons reach this node's instances, so they must listen there.
    pub instance_address: IpAddr,
    /// The ports for instances, assigned least recently used first.
    pub ports: RangeInclusive<u16>,
    /// The `pm` binary, run as `<shim_program> shim …` and `<shim_program> static …`.
    pub shim_program: PathBuf,
    /// How to isolate applications.
    pub sandboxes: SandboxSettings,
    /// The client for the pacemakers.
    pub client: Client,
    /// Once this is canceled, the heart starts nothing, and does not count processes that end as crashed. It still
    /// reports, so that exclusive instances keep their lease while the machine's shutdown stops them.
    pub pause: CancellationToken,
    /// The SHA-256 hashes, in hexadecimal, of the bearer tokens for the heart's own API (instance logs). If empty, no
    /// request is allowed.
    pub token_hashes: Vec<String>,
    /// True: exclusive instances are stopped when no pacemaker has acknowledged a report for longer than `node_ttl`,
    /// so that they can start elsewhere. False for a cluster of one node: no other node can start them, and
    /// applications keep running while the pacemaker restarts.
    pub fence_exclusive: bool,
    /// See `fence_exclusive`. Applies only until an assignment contains the cluster's TTL.
    pub node_ttl: Span,
    /// For tests only: where the process kills itself.
    pub crash_at: Option<CrashPoint>,
}

/// An invalid configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The path must be absolute, because instances run in other directories.
    #[error("the data directory `{}` is not absolute or is longer than {DATA_DIRECTORY_MAX_BYTES} bytes", .0.display())]
    DataDirectory(PathBuf),
    /// The path must be absolute, because instances run in other directories.
    #[error("the shim program `{}` is not an absolute path", .0.display())]
    ShimProgram(PathBuf),
    /// The port range is empty or contains privileged ports.
    #[error("the port range {first}-{last} is empty or begins below 1024")]
    Ports {
        /// The first port.
        first: u16,
        /// The last port.
        last: u16,
    },
    /// The TTL is so short that one late report would stop applications.
    #[error("the node's TTL of {0} is below one second")]
    NodeTtl(Span),
    /// The setting `toolchains` names no channel.
    #[error("expected `conda-forge`, the URL of a mirror of it, or `off`")]
    ToolchainChannel,
}

impl Config {
    /// The default configuration: instances on loopback, ports 20000–23999, no tags, no tokens for logs, and fencing.
    pub fn new(node: NodeId, data_dir: PathBuf, shim_program: PathBuf, client: Client) -> Self {
        Self {
            node,
            cluster: String::new(),
            data_dir,
            node_tags: BTreeMap::new(),
            max_builds: common::node::BuildCapacity::default().at_once,
            instance_address: IpAddr::V4(Ipv4Addr::LOCALHOST),
            ports: common::node_settings::DEFAULT_PORTS,
            shim_program,
            sandboxes: SandboxSettings::default(),
            client,
            pause: CancellationToken::new(),
            token_hashes: Vec::new(),
            fence_exclusive: true,
            node_ttl: DEFAULT_NODE_TTL,
            crash_at: None,
        }
    }

    /// Checks the values without accessing anything.
    ///
    /// # Errors
    /// Names the first invalid field.
    pub fn check(&self) -> Result<(), Error> {
        let path_length = self.data_dir.as_os_str().len();
        if !self.data_dir.is_absolute() || path_length > DATA_DIRECTORY_MAX_BYTES {
            return Err(Error::DataDirectory(self.data_dir.clone()));
        }
        if !self.shim_program.is_absolute() {
            return Err(Error::ShimProgram(self.shim_program.clone()));
        }

        let first = *self.ports.start();
        let last = *self.ports.end();
        if first > last || first < 1024 {
            return Err(Error::Ports { first, last });
        }

        if self.node_ttl < Span::seconds(1) {
            return Err(Error::NodeTtl(self.node_ttl));
        }

        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(change: impl FnOnce(&mut Config), expected: Option<&Error>) {
        let client = Client::new(&["http://127.0.0.1:1".to_owned()], "token").unwrap();
        let mut config = Config::new(NodeId(1), "/data".into(), "/bin/pm".into(), client);
        change(&mut config);
        assert_eq!(config.check().err().as_ref(), expected);
    }

    #[test]
    fn invalid_configuration_is_refused_at_startup() {
        check(|_| {}, None);
        check(|config| config.data_dir = "data".into(), Some(&Error::DataDirectory("data".into())));
        check(|config| config.shim_program = "pm".into(), Some(&Error::ShimProgram("pm".into())));
        check(|config| config.ports = 80..=90, Some(&Error::Ports { first: 80, last: 90 }));
        check(|config| config.ports = RangeInclusive::new(3000, 2000), Some(&Error::Ports { first: 3000, last: 2000 }));
        check(|config| config.node_ttl = Span(10), Some(&Error::NodeTtl(Span(10))));
    }
}
