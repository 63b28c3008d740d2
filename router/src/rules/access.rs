//! Decides whether a visitor may use a route: by address, and by password or login.

use std::net::IpAddr;

use common::routing_table::is_below;
use common::rules::{Guard, Restrictions};
use common::url_path::is_unambiguous;

use super::visitor::Visitor;
use super::{login, password};
use crate::http::refusal::Refusal;

/// The facts that can exempt a request from passwords and the login.
pub(crate) struct AccessRequest {
    /// The path as the client wrote it.
    pub(crate) path: String,
    pub(crate) is_preflight: bool,
}

impl AccessRequest {
    fn is_exempt(&self, guard: &Guard) -> bool {
        let is_below_open_path = guard.open_paths.iter().any(|open_path| is_below(&self.path, open_path));
        let is_open = is_below_open_path && is_unambiguous(&self.path);
        let is_allowed_preflight = guard.preflights && self.is_preflight;
        is_open || is_allowed_preflight
    }
}

/// Refuses an address that is blocked, or missing in one of the lists.
pub(crate) fn check_address(restrictions: &Restrictions, address: IpAddr) -> Result<(), Refusal> {
    if restrictions.blocked.iter().any(|network| network.contains(address)) {
        return Err(Refusal::AddressDenied);
    }

    let is_in_every_list =
        restrictions.networks.iter().all(|list| list.iter().any(|network| network.contains(address)));
    if is_in_every_list { Ok(()) } else { Err(Refusal::AddressDenied) }
}

/// The visitor's name at the application that gets the request; none if it needs no name. The error is a guard that
/// does not know the visitor.
pub(crate) fn identify<'a>(
    guards: &'a [Guard],
    visitor: &Visitor,
    request: &AccessRequest,
) -> Result<Option<String>, &'a Guard> {
    let mut first_user = None;
    for guard in guards {
        let user = login::user(guard, visitor)
            .or_else(|| password::user(guard, visitor))
            .or_else(|| password::session_user(guard, visitor));
        if user.is_none() && !request.is_exempt(guard) {
            return Err(guard);
        }
        first_user.get_or_insert(user);
    }
    Ok(first_user.flatten())
}
