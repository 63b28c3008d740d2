//! The steps that `pm up`, `pm cluster upgrade` and `uninstall` send to `pm machine` on a server, and their results.
//!
//! The caller first uploads the `pm` of its own release, so this protocol has no versions. The request is a line of
//! JSON on standard input, which keeps secrets out of the list of processes. The response is the last line of standard
//! output. Every step can be repeated after an interruption.

#![expect(missing_docs, reason = "public only for the other end; fields have a comment if their name is not enough")]

pub mod firewall;

use std::path::PathBuf;
use std::time::Duration;

use common::digest::Digest;
use common::id::NodeId;
use common::node::Role;
use common::secret::Secret;
use common::time::{Span, Timestamp};
use futures_util::future::join_all;
use node::tls::fetch_authority;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use self::firewall::Firewall;

/// The path of `pm` as `install.sh` installs it, and as the Debian package installs it.
pub const PROGRAMS: [&str; 2] = ["/usr/local/bin/pm", "/usr/bin/pm"];
/// The caller's `pm`, until it is installed.
pub const UPLOADED: &str = "/usr/local/lib/paasmaker/pm.uploaded";
/// The `pm` that ran before the last upgrade.
pub const PREVIOUS: &str = "/usr/local/lib/paasmaker/pm.previous";
/// The longest wait for a pacemaker to show that it is alive.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// A step, and what it returns.
#[derive(Debug, Serialize, Deserialize)]
pub enum Step {
    /// Changes nothing, and returns [`MachineFacts`].
    Inspect,
    /// Installs this program and the service, unless the machine is a node that has them.
    Install,
    /// Returns the packages that are missing for this software.
    FindMissing { names: Vec<String> },
    /// Installs the missing packages, and returns the reason if that fails.
    AddSoftware { names: Vec<String> },
    /// Creates a cluster.
    Create { hostname: String },
    /// Restores a cluster from the backup that follows on standard input.
    Restore { made: Timestamp, passphrase: Option<Secret> },
    /// Notes that the restore is complete.
    EndRestore,
    /// Returns one of these addresses at which a pacemaker of the cluster responds.
    FindPacemaker { apis: Vec<String>, fingerprint: Digest },
    /// Joins a cluster.
    Join { token: Secret },
    /// Starts the agent, unless it is running.
    Start,
    /// Returns a new token for an administrator.
    CreateToken { name: String, ttl: Option<Span> },
    /// Returns the addresses among these to which a firewall drops or rejects connections.
    Probe { addresses: Vec<(String, u16)> },
    /// Replaces the installed program with this one, and restarts the agent.
    Upgrade,
    /// Returns the nodes of its cluster, if its pacemaker responds.
    ListNodes,
    /// Undoes `pm up`, and returns phrases for what is left.
    Uninstall(DataChoice),
}

/// The error of a step.
#[derive(Debug, Serialize, Deserialize)]
pub struct StepError {
    pub code: String,
    #[serde(rename = "doing")]
    pub action: String,
    #[serde(rename = "why")]
    pub reason: String,
    pub next: Option<String>,
}

/// The choice between keeping and deleting the data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DataChoice {
    Keep,
    Delete,
}

/// The state of a machine.
#[derive(Debug, Serialize, Deserialize)]
pub struct MachineFacts {
    /// The address or name at which other nodes reach it.
    pub address: String,
    pub node: Option<NodeFacts>,
    pub program: InstalledProgram,
    pub firewall: Firewall,
    /// The machine's addresses on its default routes.
    pub outgoing: Vec<std::net::IpAddr>,
}

/// A machine's part in its cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NodeFacts {
    pub id: NodeId,
    pub cluster: String,
    /// The certificate of the cluster's authority, in PEM.
    pub authority: String,
    pub roles: Vec<Role>,
    pub api_port: u16,
    /// The router's port for HTTP.
    pub http_port: u16,
    pub https_port: Option<u16>,
    pub ssh_port: Option<u16>,
    /// The first and the last port for instances.
    pub instance_ports: (u16, u16),
    /// The time of the backup whose restore began here, until that is complete.
    pub restoring: Option<Timestamp>,
}

impl NodeFacts {
    /// The ports of the node's router, if the node has a router.
    pub fn router_ports(&self) -> Vec<u16> {
        if !self.roles.contains(&Role::Router) {
            return Vec::new();
        }
        [self.http_port].into_iter().chain(self.https_port).collect()
    }

    pub fn is_pacemaker(&self) -> bool {
        self.roles.contains(&Role::Pacemaker)
    }
}

/// The `pm` that the service runs.
#[derive(Debug, Serialize, Deserialize)]
pub struct InstalledProgram {
    pub path: PathBuf,
    /// The version of the agent; none if it is not running.
    pub version: Option<String>,
    /// True if the agent runs a copy of this very program.
    pub is_this: bool,
    /// True if the machine has the service, even if that is stopped.
    pub has_unit: bool,
}

/// The first of these addresses at which a pacemaker with this authority responds.
pub async fn find_pacemaker(apis: &[String], fingerprint: &Digest) -> Option<String> {
    let probes = apis.iter().map(async |api| {
        let response = timeout(ANSWER_TIMEOUT, fetch_authority(api, fingerprint)).await;
        matches!(response, Ok(Ok(_))).then(|| api.clone())
    });
    join_all(probes).await.into_iter().flatten().next()
}
