//! Derives a node's roles and addresses from its settings before anything starts.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use common::node::{BuildCapacity, NodeDescription, Role};
use common::text::is_alphanumeric_or;
use router::Network;

use crate::address::{AdvertisedAddresses, ConfiguredAddresses};
use crate::error::Error;
use crate::settings::{Endpoint, NodeSettings, PortRange};

/// The default roles of a node.
const ALL_ROLES: [Role; 3] = [Role::Pacemaker, Role::Heart, Role::Router];
/// The longest name, zone or tag, because they appear in tables and every pacemaker stores them.
const TEXT_MAX_BYTES: usize = 128;

/// The plan for starting a node.
#[derive(Clone, Debug)]
pub struct NodePlan {
    /// The node's roles.
    pub roles: BTreeSet<Role>,
    /// The addresses in the settings.
    pub(crate) configured: ConfiguredAddresses,
    /// The addresses at which others reach the node.
    pub(crate) advertised: AdvertisedAddresses,
    /// The address to listen on.
    pub listen: SocketAddr,
    /// The ports for instances.
    pub instance_ports: PortRange,
    /// The address for the router.
    pub router: SocketAddr,
    /// The address for the router's HTTPS, if enabled.
    pub https: Option<SocketAddr>,
    /// The address for SSH, if enabled.
    pub ssh: Option<SocketAddr>,
    /// The networks whose forwarding headers the router trusts.
    pub(crate) trusted_clients: Vec<Network>,
    /// Whether the router also trusts the proxies of the cluster.
    pub(crate) uses_cluster_proxies: bool,
    /// Whether the router logs each request.
    pub(crate) access_log: bool,
    /// The node's part in builds.
    pub(crate) builds: BuildCapacity,
    /// How applications are isolated from each other.
    pub(crate) sandboxes: heart::config::SandboxSettings,
    name: String,
    zone: Option<String>,
    tags: BTreeMap<String, serde_json::Value>,
}

impl NodePlan {
    /// Completes the settings with defaults and detected addresses; `peers` are the cluster's addresses, if known.
    ///
    /// Blocks if the system has to resolve a name.
    ///
    /// # Errors
    /// If a setting is invalid, or this machine's address cannot be detected.
    pub fn new(settings: NodeSettings, peers: &[String]) -> Result<Self, Error> {
        Self::with_previous(settings, None, peers)
    }

    /// Like [`new`](Self::new), for a node that may have a `previous` address.
    pub(crate) fn with_previous(
        settings: NodeSettings,
        previous: Option<&Endpoint>,
        peers: &[String],
    ) -> Result<Self, Error> {
        let sandboxes = settings.sandboxes(Vec::new());
        let builds = build_capacity(&settings)?;
        let roles: BTreeSet<Role> = match settings.roles {
            Some(roles) if roles.is_empty() => {
                return Err(Error::setting("roles", "is empty"));
            }
            Some(roles) => roles.into_iter().collect(),
            None => ALL_ROLES.into(),
        };

        let mut configured =
            ConfiguredAddresses { advertise: settings.advertise, instance_address: settings.instance_address };
        let advertised = configured.find(previous, peers)?;
        // The IPv6 wildcard includes IPv4.
        let wildcard = IpAddr::from(std::net::Ipv6Addr::UNSPECIFIED);
        let listen = match settings.listen {
            Some(listen) => bind_address("listen", &listen)?,
            None => SocketAddr::new(wildcard, advertised.advertise.port),
        };
        if !listen.ip().is_unspecified() {
            // A node that listens on one address cannot move to another.
            configured.advertise.get_or_insert_with(|| advertised.advertise.clone());
        }

        let name = settings.name.unwrap_or_else(machine_name);
        check_text("name", &name)?;
        if let Some(zone) = &settings.zone {
            check_name("zone", zone)?;
        }
        for tag in &settings.tags {
            check_text("tags", &tag.key)?;
        }

        let public = |port| SocketAddr::new(settings.router_address.unwrap_or(wildcard), port);
        Ok(Self {
            roles,
            listen,
            configured,
            advertised,
            instance_ports: settings.instance_ports.unwrap_or(PortRange(common::node_settings::DEFAULT_PORTS)),
            router: public(settings.router_port.unwrap_or(router::DEFAULT_PORT)),
            https: settings.router_https_port.map(public),
            ssh: settings.ssh_port.map(public),
            uses_cluster_proxies: uses_cluster_proxies(settings.trusted_clients.as_deref()),
            trusted_clients: parse_networks(settings.trusted_clients.unwrap_or_default())?,
            access_log: settings.access_log.unwrap_or(true),
            builds,
            sandboxes,
            name,
            zone: settings.zone,
            tags: settings.tags.into_iter().map(|tag| (tag.key, tag.value)).collect(),
        })
    }

    /// The address at which others reach this node.
    pub fn advertise(&self) -> &Endpoint {
        &self.advertised.advertise
    }

    /// The API of this node, as `https://host:port`.
    pub fn api(&self) -> String {
        format!("https://{}", self.advertise())
    }

    /// The node's address if it was detected, not set.
    pub(crate) fn detected_address(&self) -> Option<Endpoint> {
        self.configured.advertise.is_none().then(|| self.advertised.advertise.clone())
    }

    /// The node's description for the cluster.
    pub(crate) fn description(&self, key: &str, heart_directory: &Path) -> NodeDescription {
        let has_heart = self.roles.contains(&Role::Heart);
        NodeDescription {
            key: key.to_owned(),
            name: self.name.clone(),
            roles: self.roles.clone(),
            address: self.advertised.instances,
            api: self.api(),
            tags: self.tags.clone(),
            zone: self.zone.clone(),
            builds: self.builds,
            runtimes: if has_heart {
                heart::runtimes::offered(&self.sandboxes, heart_directory)
            } else {
                BTreeMap::new()
            },
        }
    }

    /// The node's tags, which applications can read.
    pub(crate) fn tags(&self) -> BTreeMap<String, serde_json::Value> {
        self.tags.clone()
    }
}

fn build_capacity(settings: &NodeSettings) -> Result<BuildCapacity, Error> {
    let capacity = BuildCapacity {
        at_once: settings.builds.unwrap_or_else(|| BuildCapacity::default().at_once),
        is_reserved: settings.builds_only.unwrap_or_default(),
    };
    if capacity.is_reserved && capacity.at_once == 0 {
        return Err(Error::setting("builds", "must be at least 1 with `builds_only`"));
    }
    Ok(capacity)
}

/// The machine's hostname.
pub(crate) fn machine_name() -> String {
    nix::unistd::gethostname().map_or_else(|_| "localhost".to_owned(), |name| name.to_string_lossy().into_owned())
}

fn check_text(field: &'static str, text: &str) -> Result<(), Error> {
    let is_plain = !text.chars().any(char::is_control);
    if text.is_empty() || text.len() > TEXT_MAX_BYTES || !is_plain {
        let rule = format!("must have 1 to {TEXT_MAX_BYTES} bytes and no control characters");
        return Err(Error::setting(field, rule));
    }
    Ok(())
}

/// Checks that a manifest can contain the text as a name.
fn check_name(field: &'static str, text: &str) -> Result<(), Error> {
    check_text(field, text)?;
    if !is_alphanumeric_or(text, ".-_") {
        let rule = "may contain only letters, digits, dots, hyphens and underscores, so that manifests can name it";
        return Err(Error::setting(field, rule));
    }
    Ok(())
}

fn parse_networks(texts: Vec<String>) -> Result<Vec<Network>, Error> {
    texts
        .into_iter()
        .map(|text| {
            text.parse().map_err(|error| Error::setting("trusted_clients", format!("contains `{text}`: {error}")))
        })
        .collect()
}

fn bind_address(field: &'static str, endpoint: &Endpoint) -> Result<SocketAddr, Error> {
    endpoint.host.parse().map(|address: IpAddr| SocketAddr::new(address, endpoint.port)).map_err(|_| {
        Error::setting(field, format!("must be an IP address of this machine and a port, not `{endpoint}`"))
    })
}

/// False if the node has its own list of proxies, even an empty one. A web server on this machine is not such a list.
fn uses_cluster_proxies(configured: Option<&[String]>) -> bool {
    let Some(networks) = configured else { return true };
    let is_loopback = |text: &String| text.parse::<Network>().is_ok_and(|network| network.is_loopback());
    !networks.is_empty() && networks.iter().all(is_loopback)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(advertise: &str) -> NodeSettings {
        NodeSettings { advertise: Some(advertise.parse().unwrap()), ..NodeSettings::default() }
    }

    #[test]
    fn unset_addresses_are_derived_from_the_advertised_address() {
        let plan = NodePlan::new(settings("127.0.0.7:4999"), &[]).unwrap();

        assert_eq!(plan.api(), "https://127.0.0.7:4999");
        assert_eq!(plan.listen, "[::]:4999".parse().unwrap());
        assert_eq!(plan.router, "[::]:4253".parse().unwrap());
        assert_eq!(plan.advertised.instances, "127.0.0.7".parse::<IpAddr>().unwrap());
        assert_eq!(plan.roles.len(), 3);
        assert!(!plan.description("key", Path::new("heart")).runtimes.is_empty());
    }

    #[test]
    fn advertised_address_is_detected_from_the_route_to_the_cluster() {
        let peers = ["https://127.0.0.1:1".to_owned()];
        let plan = NodePlan::new(NodeSettings::default(), &peers).unwrap();

        assert_eq!(plan.api(), "https://127.0.0.1:4250");
    }

    #[test]
    fn a_node_without_a_heart_offers_no_runtime() {
        let mut settings = settings("127.0.0.1:1");
        settings.roles = Some(vec![Role::Router]);
        let plan = NodePlan::new(settings, &[]).unwrap();

        assert!(plan.description("key", Path::new("heart")).runtimes.is_empty());
    }

    #[test]
    fn invalid_settings_are_reported() {
        let check = |spoil: fn(&mut NodeSettings), field: &str| {
            let mut settings = settings("127.0.0.1:1");
            spoil(&mut settings);
            let error = NodePlan::new(settings, &[]).unwrap_err();
            let reason = error.reason.to_string();
            assert!(reason.contains(field), "{reason}");
        };

        check(|settings| settings.roles = Some(Vec::new()), "roles");
        check(|settings| settings.name = Some(String::new()), "name");
        check(|settings| settings.zone = Some("x".repeat(129)), "zone");
        check(|settings| settings.zone = Some("a b".to_owned()), "zone");
        check(|settings| settings.listen = Some("a.example:1".parse().unwrap()), "listen");
        check(|settings| settings.trusted_clients = Some(vec!["no".to_owned()]), "trusted_clients");
        check(|settings| settings.advertise = Some("0.0.0.0:1".parse().unwrap()), "advertise");
    }
}
