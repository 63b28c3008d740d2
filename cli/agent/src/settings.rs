//! The settings of a node as plain data. They come from flags, variables and `paasmaker.yml`, and some are saved for
//! the next start.

mod sandboxes;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::str::FromStr;

use common::application::Limits;
use common::node::Role;
use heart::config::Isolation;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

pub use common::node_settings::{DEFAULT_API_PORT, Endpoint, NodeTag};
pub use sandboxes::{DefaultLimit, HostDirectory, UserRange};

/// The settings of a node; `None` means not set.
#[serde_with::skip_serializing_none]
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct NodeSettings {
    /// The data directory.
    pub data_dir: Option<PathBuf>,
    /// The join token. It works once, and is ignored if the node has already joined.
    pub join: Option<String>,
    /// The node's roles; by default all.
    pub roles: Option<Vec<Role>>,
    /// The address at which other nodes reach this node; by default its address on the route to them.
    pub advertise: Option<Endpoint>,
    /// The address to listen on for other nodes and the API; by default all addresses, with the port of `advertise`.
    pub listen: Option<Endpoint>,
    /// The address at which routers reach this node's instances; by default the host of `advertise`.
    pub instance_address: Option<IpAddr>,
    /// The ports for instances.
    pub instance_ports: Option<PortRange>,
    /// The node's display name; by default the machine's hostname.
    pub name: Option<String>,
    /// The machine's failure domain.
    pub zone: Option<String>,
    /// Tags for placement; applications can read them too.
    #[serde(with = "tags", skip_serializing_if = "Vec::is_empty")]
    pub tags: Vec<NodeTag>,
    /// The router's public port.
    pub router_port: Option<u16>,
    /// The router's public port for HTTPS; by default none.
    pub router_https_port: Option<u16>,
    /// The address of the router's ports; by default all.
    pub router_address: Option<IpAddr>,
    /// The public port on which a pacemaker serves SSH; by default none.
    pub ssh_port: Option<u16>,
    /// The networks whose X-Forwarded headers the router trusts.
    pub trusted_clients: Option<Vec<String>>,
    /// Whether the router logs each request; by default yes.
    pub access_log: Option<bool>,
    /// The number of builds at once; 0 excludes the node from builds.
    pub builds: Option<u16>,
    /// Whether the node is reserved for builds; by default no.
    pub builds_only: Option<bool>,
    /// How strictly applications are isolated; by default as far as the machine supports.
    pub isolation: Option<Isolation>,
    /// The range of user IDs for applications.
    pub application_users: Option<UserRange>,
    /// The default limits of instances whose manifest sets none.
    pub default_limits: Option<Vec<DefaultLimit>>,
    /// Directories of the machine that all applications can access.
    pub host_directories: Option<Vec<HostDirectory>>,
    /// The place from which builds fetch toolchains; by default conda-forge.
    pub toolchains: Option<heart::config::ToolchainChannel>,
}

// Omits the join token.
common::debug_fields!(NodeSettings, data_dir, roles, advertise);

impl NodeSettings {
    /// Fills settings that are not set from `other`.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        Self {
            data_dir: self.data_dir.or(other.data_dir),
            join: self.join.or(other.join),
            roles: self.roles.or(other.roles),
            advertise: self.advertise.or(other.advertise),
            listen: self.listen.or(other.listen),
            instance_address: self.instance_address.or(other.instance_address),
            instance_ports: self.instance_ports.or(other.instance_ports),
            name: self.name.or(other.name),
            zone: self.zone.or(other.zone),
            tags: if self.tags.is_empty() { other.tags } else { self.tags },
            router_port: self.router_port.or(other.router_port),
            router_https_port: self.router_https_port.or(other.router_https_port),
            router_address: self.router_address.or(other.router_address),
            ssh_port: self.ssh_port.or(other.ssh_port),
            trusted_clients: self.trusted_clients.or(other.trusted_clients),
            access_log: self.access_log.or(other.access_log),
            builds: self.builds.or(other.builds),
            builds_only: self.builds_only.or(other.builds_only),
            isolation: self.isolation.or(other.isolation),
            application_users: self.application_users.or(other.application_users),
            default_limits: self.default_limits.or(other.default_limits),
            host_directories: self.host_directories.or(other.host_directories),
            toolchains: self.toolchains.or(other.toolchains),
        }
    }

    /// How applications are isolated from each other; `hidden` are paths that none of them may see.
    pub fn sandboxes(&self, hidden: Vec<PathBuf>) -> heart::config::SandboxSettings {
        let defaults = heart::config::SandboxSettings::default();
        heart::config::SandboxSettings {
            isolation: self.isolation.unwrap_or(defaults.isolation),
            users: self.application_users.clone().map_or(defaults.users, |range| range.0),
            limits: self
                .default_limits
                .iter()
                .flatten()
                .fold(Limits::default(), |merged, limit| limit.0.or(merged))
                .or(defaults.limits),
            host_directories: self.host_directories.iter().flatten().map(|directory| directory.0.clone()).collect(),
            hidden,
            toolchains: self.toolchains.clone().unwrap_or_default(),
        }
    }
}

/// The name of a role.
pub(crate) fn role_name(role: Role) -> &'static str {
    match role {
        Role::Pacemaker => "pacemaker",
        Role::Heart => "heart",
        Role::Router => "router",
    }
}

/// Serializes tags as a mapping.
mod tags {
    use super::{BTreeMap, Deserialize as _, Deserializer, NodeTag, Serialize as _, Serializer, Value};

    pub(super) fn serialize<S: Serializer>(tags: &[NodeTag], serializer: S) -> Result<S::Ok, S::Error> {
        tags.iter().map(|tag| (&tag.key, &tag.value)).collect::<BTreeMap<_, _>>().serialize(serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<NodeTag>, D::Error> {
        let tags = BTreeMap::<String, Value>::deserialize(deserializer)?;
        Ok(tags.into_iter().map(|(key, value)| NodeTag { key, value }).collect())
    }
}

/// An inclusive range of ports, written `FIRST-LAST`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct PortRange(pub RangeInclusive<u16>);

impl FromStr for PortRange {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let ports = text.split_once('-').and_then(|(first, last)| {
            let first = first.trim().parse().ok()?;
            let last = last.trim().parse().ok()?;
            (first != 0 && first <= last).then_some(first..=last)
        });
        ports.map(Self).ok_or_else(|| format!("`{text}` is not a range of ports, such as 20000-23999"))
    }
}

common::try_from_string!(PortRange);

impl From<PortRange> for String {
    fn from(range: PortRange) -> Self {
        format!("{}-{}", range.0.start(), range.0.end())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merged_settings_prefer_the_first_source_that_sets_a_value() {
        let flag = NodeSettings { name: Some("flag".to_owned()), ..NodeSettings::default() };
        let file = NodeSettings {
            name: Some("file".to_owned()),
            zone: Some("a".to_owned()),
            tags: vec!["disk=ssd".parse().unwrap()],
            ..NodeSettings::default()
        };

        let merged = flag.or(file);

        assert_eq!(merged.name.as_deref(), Some("flag"));
        assert_eq!(merged.zone.as_deref(), Some("a"));
        assert_eq!(merged.tags.len(), 1);
    }

    #[test]
    fn a_join_token_is_not_printed() {
        let settings = NodeSettings { join: Some("the-secret".to_owned()), ..NodeSettings::default() };
        assert!(!format!("{settings:?}").contains("the-secret"));
    }

    #[test]
    fn port_ranges_are_validated() {
        assert!("20000-20010".parse::<PortRange>().is_ok());
        assert!("2-1".parse::<PortRange>().is_err());
    }
}
