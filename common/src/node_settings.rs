//! The values and defaults of a node's settings that clients need too.

use std::fmt;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::text::is_alphanumeric_or;

/// The default port of the API.
pub const DEFAULT_API_PORT: u16 = 4250;

/// The default ports of instances: below Linux's ephemeral range, where outgoing connections could take a port first.
pub const DEFAULT_PORTS: RangeInclusive<u16> = 20_000..=23_999;

/// A host and a port that other machines connect to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Endpoint {
    /// A name or an address; an IPv6 address without its brackets.
    pub host: String,
    /// Never 0.
    pub port: u16,
}

impl FromStr for Endpoint {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = || format!("`{text}` is not HOST:PORT, such as 10.0.0.1:4250");

        // Also accepts the URL of the API.
        let bare = text.strip_prefix("https://").unwrap_or(text);
        let (host, port) = bare.trim_end_matches('/').rsplit_once(':').ok_or_else(invalid)?;
        let port: u16 = port.parse().map_err(|_| invalid())?;
        let host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
            Some(address) => address.parse::<std::net::Ipv6Addr>().map_err(|_| invalid())?.to_string(),
            None => host.to_owned(),
        };

        let is_host = host.parse::<IpAddr>().is_ok() || is_alphanumeric_or(&host, ".-_");
        if host.is_empty() || !is_host || port == 0 {
            return Err(invalid());
        }

        Ok(Self { host, port })
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

crate::try_from_string!(Endpoint);

impl From<Endpoint> for String {
    fn from(endpoint: Endpoint) -> Self {
        endpoint.to_string()
    }
}

/// A tag of a node, written `KEY=VALUE` as a flag; in the configuration file, it can have any value.
#[derive(Clone, Debug, PartialEq)]
pub struct NodeTag {
    /// The tag's name.
    pub key: String,
    /// A string, unless the configuration file sets another type.
    pub value: Value,
}

impl FromStr for NodeTag {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.split_once('=') {
            Some((key, value)) if !key.is_empty() => {
                Ok(Self { key: key.to_owned(), value: Value::String(value.to_owned()) })
            }
            Some(_) | None => Err(format!("`{text}` is not a tag, such as disk=ssd")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_checked_and_printed_as_typed() {
        for good in ["10.0.0.1:4250", "node-1.example.com:1", "[fd00::1]:4250"] {
            assert_eq!(good.parse::<Endpoint>().unwrap().to_string(), good);
            let url = format!("https://{good}/");
            assert_eq!(url.parse::<Endpoint>().unwrap().to_string(), good);
        }

        for bad in ["10.0.0.1", ":4250", "a b:1", "host:0", "host:65536", "fd00::1", "[x]:1"] {
            assert!(bad.parse::<Endpoint>().is_err(), "{bad}");
        }
    }
}
