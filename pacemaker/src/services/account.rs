//! An application's account on a shared server. Its name says which application it belongs to. Name and password are
//! always derived in the same way, so a repeated step finds what it has done before.

use std::io;

use common::digest::Digest;
use common::manifest::service::TLS_CREDENTIAL;
use common::secret::Secret;
use serde_json::{Map, Value, json};

use super::ServiceRequest;

/// The longest name that every server accepts, which is MySQL's limit, without the ending for a later password.
const NAME_MAX_BYTES: usize = 30;
/// Digits that distinguish the accounts of different clusters.
const CLUSTER_DIGITS: usize = 4;
/// The end of every password: servers may require upper and lower case and another character.
pub(super) const PASSWORD_SUFFIX: &str = "-A";
/// Digits that distinguish shortened names.
const HASH_DIGITS: usize = 6;

/// The address of a service, and the account that uses it.
///
/// A new password comes with another login, so that the previous password stays valid until no process uses it.
#[derive(Clone, Debug)]
pub(super) struct Account {
    /// The name of the database and its owner: ASCII letters, digits and `_`.
    pub(super) name: String,
    /// The login: the owner for the first password, and then two others in turn.
    pub(super) login: String,
    pub(super) password: Secret,
    pub(super) hostname: String,
    pub(super) port: u16,
    /// True if the server is known to have TLS.
    pub(super) uses_tls: bool,
    /// The most connections at once.
    pub(super) connections: Option<u32>,
}

impl Account {
    pub(super) fn for_request(request: &ServiceRequest) -> io::Result<Self> {
        let offer = request.offer()?;
        let owner = request.account_owner;
        let service = &request.service.name;

        // Another cluster may use the same server.
        let cluster = request.sealer.password("the names of accounts");
        let (cluster, _) = cluster.reveal().split_at(CLUSTER_DIGITS);

        let purpose = match request.password {
            0 => format!("{owner} {service}"),
            number => format!("{owner} {service} {number}"),
        };
        let password = request.sealer.password(&purpose);

        let suffix = format!("_{owner}_{cluster}");
        let name = name(request.name.as_str(), service.as_str(), &suffix);
        Ok(Self {
            login: login(&name, request.password),
            name,
            password: Secret::new(format!("{}{PASSWORD_SUFFIX}", password.reveal())),
            hostname: offer.hostname.clone(),
            port: offer.port,
            uses_tls: offer.requires_tls,
            connections: offer.connections,
        })
    }

    /// The credentials for an application, with the keys that they had in 2013.
    pub(super) fn credentials(&self, protocol: &str, scheme: &str) -> Map<String, Value> {
        let Self { name, login, password, hostname, port, .. } = self;
        let password = password.reveal();
        let address = self.address();
        self.add_tls(object(json!({
            "protocol": protocol,
            "hostname": hostname,
            "port": port,
            "database": name,
            "username": login,
            "password": password,
            "url": format!("{scheme}://{login}:{password}@{address}/{name}"),
        })))
    }

    /// Tells clients that the server has TLS. Drivers have no common parameter for that in a URL, and some would verify
    /// the certificate.
    pub(super) fn add_tls(&self, mut credentials: Map<String, Value>) -> Map<String, Value> {
        if self.uses_tls {
            credentials.insert(TLS_CREDENTIAL.to_owned(), true.into());
        }
        credentials
    }

    /// All logins that may exist.
    pub(super) fn logins(&self) -> [String; 3] {
        [0, 1, 2].map(|number| login(&self.name, number))
    }

    /// The logins that are no longer valid.
    pub(super) fn stale_logins(&self) -> impl Iterator<Item = String> {
        self.logins().into_iter().filter(|login| *login != self.login)
    }

    /// Host and port as in a URL.
    pub(super) fn address(&self) -> String {
        let Self { hostname, port, .. } = self;
        // A literal IPv6 address contains colons.
        if hostname.contains(':') { format!("[{hostname}]:{port}") } else { format!("{hostname}:{port}") }
    }
}

fn login(name: &str, password: u32) -> String {
    match password {
        0 => name.to_owned(),
        number if number % 2 == 1 => format!("{name}_a"),
        _ => format!("{name}_b"),
    }
}

/// The fields of a value that is an object.
pub(super) fn object(value: Value) -> Map<String, Value> {
    match value {
        Value::Object(fields) => fields,
        _ => Map::new(),
    }
}

/// A name such as `shop_db`, followed by `suffix`. The name is shortened if it is too long.
fn name(application: &str, service: &str, suffix: &str) -> String {
    let sanitize = |text: &str| -> String {
        text.to_ascii_lowercase()
            .chars()
            .map(|character| match character {
                'a'..='z' | '0'..='9' => character,
                _ => '_',
            })
            .collect()
    };

    let application_part = sanitize(application);
    let full_name = format!("{application_part}_{}{suffix}", sanitize(service));
    // Names that only differ in other characters must stay different.
    let is_plain = sanitize(service) == service;
    if full_name.len() <= NAME_MAX_BYTES && is_plain {
        return full_name;
    }

    let hash = Digest::of(service.as_bytes());
    let (hash, _) = hash.as_str().split_at(HASH_DIGITS);
    let suffix = format!("_{hash}{suffix}");
    let max_len = NAME_MAX_BYTES.saturating_sub(suffix.len());
    let prefix: String = format!("{application_part}_{}", sanitize(service)).chars().take(max_len).collect();
    format!("{}{suffix}", prefix.trim_end_matches('_'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn account_names_identify_their_owner_and_are_unique() {
        assert_eq!(name("Shop", "db", "_5_a1b2"), "shop_db_5_a1b2");

        let long = ["a-database-with-a-long-name-1", "a-database-with-a-long-name-2"];
        let names = long.map(|service| name("shop", service, "_5"));
        assert!(names.iter().all(|name| name.len() <= NAME_MAX_BYTES));
        assert_ne!(names[0], names[1]);
        assert_ne!(name("shop", "a.b", "_5"), name("shop", "a_b", "_5"));
    }
}
