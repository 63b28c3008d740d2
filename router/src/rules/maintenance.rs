//! Decides whom maintenance keeps out, and for how long requests wait.

use std::net::IpAddr;
use std::time::Instant;

use common::rules::{Maintenance, Restrictions};

use crate::http::refusal::Refusal;

/// Refuses an address that maintenance keeps out.
pub(crate) fn check(restrictions: &Restrictions, address: IpAddr) -> Result<(), Refusal> {
    if blocking(restrictions, address).is_some() {
        return Err(Refusal::Maintenance);
    }
    Ok(())
}

/// The maintenance that keeps an address out.
pub(crate) fn blocking(restrictions: &Restrictions, address: IpAddr) -> Option<&Maintenance> {
    restrictions
        .maintenance
        .iter()
        .find(|maintenance| !maintenance.allow.iter().any(|network| network.contains(address)))
}

/// Until when a request that maintenance keeps out may wait; none if it must not.
pub(crate) fn hold_until(restrictions: &Restrictions, address: IpAddr, arrived: Instant) -> Option<Instant> {
    Some(arrived + blocking(restrictions, address)?.hold?.duration())
}
