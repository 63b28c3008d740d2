//! The isolation of applications from each other: what confines a process, and the addresses that it must not reach.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The variable that tells a managed server not to connect to addresses that its clients name.
pub const ISOLATED_VARIABLE: &str = "SERVER_ISOLATED";

/// The parts of isolation that apply to a process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Confinement {
    /// An own network within the [`Boundary`].
    pub network: bool,
    /// The filter of system calls.
    pub system_calls: bool,
}

impl Confinement {
    /// No part.
    pub const NONE: Self = Self { network: false, system_calls: false };

    /// All parts.
    pub const FULL: Self = Self { network: true, system_calls: true };

    /// These parts, except those of `other`.
    #[must_use]
    pub const fn without(self, other: Self) -> Self {
        Self { network: self.network && !other.network, system_calls: self.system_calls && !other.system_calls }
    }
}

/// The addresses of the cluster that confined networks cannot reach, and the exceptions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Boundary {
    /// All addresses of all nodes.
    pub closed: BTreeSet<IpAddr>,
    /// The ports of the routers, and what administrators have opened. A loopback address is that of each node.
    pub open: BTreeSet<SocketAddr>,
}
