//! Ports on which routers accept connections of any protocol for an instance type.

use std::ops::RangeInclusive;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The ports that a machine or the platform needs by default: SSH, HTTP, the API, instances, outgoing connections.
const RESERVED_PORTS: [RangeInclusive<u16>; 7] =
    [22..=22, 80..=80, 443..=443, 2222..=2222, 4250..=4259, 20_000..=23_999, 32_768..=u16::MAX];

/// The first bytes of a connection for another port in an instance's own network. The port follows in two bytes. No
/// HTTP request can begin with this preamble.
pub const PORT_PREAMBLE: [u8; 6] = *b"\0\xffport";

/// The beginning of the keys of ports in the routing table. No hostname has a colon, so they cannot collide.
pub const ROUTE_PREFIX: &str = "tcp:";

/// A public port of an instance type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TcpService {
    /// The port of the routers.
    pub port: u16,
    /// The program's port in its own network, for the preamble. Both none and 0 mean the port of the type.
    pub to: Option<u16>,
    /// True if routers decrypt TLS.
    pub tls: bool,
    /// True if the program expects a header of the PROXY protocol.
    pub proxy: bool,
}

impl TcpService {
    /// Parses `PORT[:PORT][/tls][/proxy]`.
    ///
    /// # Errors
    /// The reason, for people.
    pub fn parse(text: &str) -> Result<Self, String> {
        let text = text.to_ascii_lowercase();
        let mut parts = text.split('/').map(str::trim);
        let ports = parts.next().unwrap_or_default();

        let number =
            |text: &str| text.trim().parse().ok().filter(|port| *port > 0).ok_or("a port is a number from 1 to 65535");
        let (port, to) = match ports.split_once(':') {
            Some((port, to)) => (number(port)?, Some(number(to)?)),
            None => (number(ports)?, None),
        };
        if RESERVED_PORTS.iter().any(|range| range.contains(&port)) {
            return Err(format!("the machines need port {port} themselves"));
        }

        let options: Vec<&str> = parts.collect();
        if !options.iter().all(|option| ["tcp", "tls", "proxy"].contains(option)) {
            return Err("only `/tls` and `/proxy` can follow the port".to_owned());
        }

        Ok(Self { port, to, tls: options.contains(&"tls"), proxy: options.contains(&"proxy") })
    }
}

/// The key of a port in the routing table.
pub fn route_name(port: u16) -> String {
    format!("{ROUTE_PREFIX}{port}")
}
