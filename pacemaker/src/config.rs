//! The configuration of a pacemaker.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use common::digest::Digest;
use common::id::HostPattern;
use common::node::NodeDescription;
use common::public_url::RouterPorts;
use node::tls::Tls;
use pacemaker_console::Manual;
use pacemaker_core::command::JoinTokenRecord;
use pacemaker_core::limits::CLUSTER_HOSTNAME_MAX_BYTES;
use pacemaker_core::records::cluster::ClusterSettings;

use crate::auth::authority::Authority;
use crate::crash_point::CrashPoint;
use crate::wall_clock::WallClock;

/// The shortest token that is accepted, in characters: 16 bytes in hexadecimal.
const TOKEN_MIN_CHARACTERS: usize = 32;
/// The longest token; longer ones in requests are ignored.
pub(crate) const TOKEN_MAX_CHARACTERS: usize = 512;
/// The default public port of routers.
const DEFAULT_ROUTER_PORT: u16 = 4253;
/// The longest node key, in characters.
const NODE_KEY_MAX_CHARACTERS: usize = 128;

/// The configuration of a pacemaker, which is checked before anything listens.
#[derive(Clone)]
pub struct Config {
    /// The number of this pacemaker in the Raft group, which is also its node's, and never reused.
    pub member: u64,
    /// True for the pacemaker that creates the cluster, as a group of its own, if it has no log. Others without a log
    /// wait until the leader adds them.
    pub founder: bool,
    /// The address for the other pacemakers, as `host:port`.
    pub advertise: String,
    /// The cluster that this pacemaker belongs to, if its certificate says so. Otherwise, the founder generates an ID,
    /// and the others learn it from the state.
    pub cluster: Option<ClusterIdentity>,
    /// The description of the founder's machine, which becomes node 1 when the cluster is created; none if nodes
    /// register themselves.
    pub description: Option<NodeDescription>,
    /// This node's certificate and key; none in clusters without certificates (`pm dev`).
    pub tls: Option<Tls>,
    /// Signs certificates. Every pacemaker that has a certificate has this.
    pub authority: Option<Arc<Authority>>,
    /// Tokens that were given out before the cluster existed. Only used at the first start.
    pub join_tokens: Vec<JoinTokenRecord>,
    /// The key with which this machine registers as a node; random and permanent.
    pub node_key: String,
    /// The directory for the log, snapshots, packages and job logs.
    pub data_dir: PathBuf,
    /// The end of every generated hostname, in lower case. Only used at the first start.
    pub cluster_hostname: String,
    /// The routers' public ports, for URLs.
    pub routers: RouterPorts,
    /// This token may do everything. Only used at the first start.
    pub administrator_token: String,
    /// This token may do what hearts and routers do. Only used at the first start.
    pub node_token: String,
    /// The cluster's time limits. Only used at the first start.
    pub settings: ClusterSettings,
    /// The address on which users run `pm` over SSH, if any.
    pub ssh: Option<SocketAddr>,
    /// The version of this program, as `pm --version` prints it.
    pub version: &'static str,
    /// The manual that the console serves.
    pub manual: Manual,
    /// The clock for crons; only tests change it.
    pub wall_clock: WallClock,
    /// Where the process kills itself; only for tests.
    pub crash_at: Option<CrashPoint>,
}

/// The cluster that a pacemaker's certificate names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterIdentity {
    /// The cluster's ID.
    pub id: String,
    /// The authority's certificate, in PEM.
    pub authority: String,
}

common::debug_fields!(Config, member, founder, advertise, data_dir, cluster_hostname, routers, settings);

/// A value of the configuration that is not valid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{field}` of the pacemaker's configuration {rule}")]
pub struct ConfigError {
    /// The name of the field.
    pub field: &'static str,
    /// The rule that the value must follow.
    pub rule: String,
}

impl Config {
    /// The defaults for a pacemaker that is alone in its cluster and has no certificate, as in `pm dev`. Its key and
    /// its tokens must still be set.
    pub fn standalone(data_dir: PathBuf, api: SocketAddr) -> Self {
        Self {
            member: 1,
            founder: true,
            advertise: api.to_string(),
            cluster: None,
            description: None,
            tls: None,
            authority: None,
            join_tokens: Vec::new(),
            node_key: String::new(),
            data_dir,
            cluster_hostname: "localhost".to_owned(),
            routers: RouterPorts::plain(DEFAULT_ROUTER_PORT),
            administrator_token: String::new(),
            node_token: String::new(),
            settings: ClusterSettings::default(),
            ssh: None,
            version: env!("CARGO_PKG_VERSION"),
            wall_clock: WallClock::system(),
            manual: Manual::default(),
            crash_at: None,
        }
    }

    /// Refuses values that cannot work.
    ///
    /// # Errors
    /// Names the first field that is wrong.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let refuse = |field, rule: String| Err(ConfigError { field, rule });

        for (field, token) in [("administrator_token", &self.administrator_token), ("node_token", &self.node_token)] {
            let allowed_lengths = TOKEN_MIN_CHARACTERS..=TOKEN_MAX_CHARACTERS;
            // Only characters that a header can contain are allowed.
            let is_visible = token.bytes().all(|byte| byte.is_ascii_graphic());
            if !is_visible || !allowed_lengths.contains(&token.len()) {
                return refuse(
                    field,
                    format!("must have {TOKEN_MIN_CHARACTERS} to {TOKEN_MAX_CHARACTERS} visible ASCII characters"),
                );
            }
        }

        if self.administrator_token == self.node_token {
            return refuse("node_token", "must differ from the administrator's".to_owned());
        }
        if self.node_key.is_empty() || self.node_key.len() > NODE_KEY_MAX_CHARACTERS {
            return refuse("node_key", format!("must have 1 to {NODE_KEY_MAX_CHARACTERS} characters"));
        }

        let is_hostname = HostPattern::parse(&self.cluster_hostname).is_ok_and(|pattern| !pattern.is_wildcard());
        if !is_hostname || self.cluster_hostname.len() > CLUSTER_HOSTNAME_MAX_BYTES {
            return refuse(
                "cluster_hostname",
                format!("must be a hostname in lower case with at most {CLUSTER_HOSTNAME_MAX_BYTES} bytes"),
            );
        }

        if self.data_dir.as_os_str().is_empty() {
            return refuse("data_dir", "must name a directory".to_owned());
        }
        if self.member == 0 {
            return refuse("member", "must not be 0".to_owned());
        }

        let is_address =
            self.advertise.rsplit_once(':').is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok());
        if !is_address {
            return refuse("advertise", "must have the form `host:port`".to_owned());
        }

        if self.settings.node_ttl.0 == 0 {
            return refuse("settings.node_ttl", "must be longer than 0".to_owned());
        }

        Ok(())
    }
}

/// The SHA-256 of a bearer token in hexadecimal, which the state has instead of the token.
pub fn token_hash(token: &str) -> String {
    Digest::of(token.as_bytes()).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_values_are_rejected_with_the_name_of_the_setting() {
        let api = SocketAddr::from(([127, 0, 0, 1], 4250));
        let good = Config {
            node_key: "key".to_owned(),
            administrator_token: "a".repeat(32),
            node_token: "b".repeat(32),
            ..Config::standalone(PathBuf::from("data"), api)
        };
        assert_eq!(good.validate(), Ok(()));

        check(&good, "node_token", |config| {
            config.node_token = "short".to_owned();
        });
        check(&good, "node_token", |config| {
            config.node_token = "b".repeat(TOKEN_MAX_CHARACTERS + 1);
        });
        check(&good, "administrator_token", |config| {
            config.administrator_token = "é".repeat(32);
        });
        check(&good, "node_token", |config| {
            config.node_token = "a".repeat(32);
        });
        check(&good, "node_key", |config| config.node_key = String::new());
        check(&good, "cluster_hostname", |config| {
            config.cluster_hostname = "Not a host".to_owned();
        });
        check(&good, "cluster_hostname", |config| {
            config.cluster_hostname = "*.example.com".to_owned();
        });
        check(&good, "data_dir", |config| config.data_dir = PathBuf::new());
        check(&good, "member", |config| config.member = 0);
        for wrong in ["", "localhost", ":4250", "localhost:http"] {
            check(&good, "advertise", |config| {
                config.advertise = wrong.to_owned();
            });
        }
    }

    fn check(good: &Config, field: &str, mutate: impl FnOnce(&mut Config)) {
        let mut config = good.clone();
        mutate(&mut config);
        assert_eq!(config.validate().unwrap_err().field, field);
    }
}
