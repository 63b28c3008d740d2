//! Tickets, which sign in the browser that a logged-in `pm` opens.
//!
//! A ticket works once, within a minute, at the pacemaker that issued it, and only for the same user of the machine.
//! So it may appear in the browser's arguments, where the token must not.

mod owner;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use common::secret::Secret;
use http::HeaderValue;
use parking_lot::Mutex;

use crate::session;

/// A browser takes seconds to start.
const VALID_FOR: Duration = Duration::from_secs(60);
/// More than the users of one machine need at once.
const TICKETS_MAX: usize = 100;

/// The unused tickets.
#[derive(Debug, Default)]
pub struct Tickets(Mutex<HashMap<String, Ticket>>);

struct Ticket {
    token: HeaderValue,
    /// The ID of the user who requested it, if the system tells.
    owner: Option<u32>,
    until: Instant,
}

// Leaves out the token.
common::debug_fields!(Ticket);

impl Tickets {
    /// The path that signs a browser in with this token. None if the request comes from another machine, or there are
    /// too many tickets.
    pub fn issue(&self, token: &HeaderValue, from: SocketAddr) -> Option<Secret> {
        if !from.ip().to_canonical().is_loopback() {
            return None;
        }

        let ticket = session::new_secret().ok()?;
        let path = format!("/sign-in/ticket?ticket={}", ticket.reveal());
        self.insert(&ticket, token.clone(), owner::of(from)).then(|| Secret::new(path))
    }

    fn insert(&self, ticket: &Secret, token: HeaderValue, owner: Option<u32>) -> bool {
        let now = Instant::now();
        let mut tickets = self.0.lock();
        tickets.retain(|_, ticket| ticket.until > now);
        if tickets.len() >= TICKETS_MAX {
            return false;
        }

        tickets.insert(ticket.reveal().to_owned(), Ticket { token, owner, until: now + VALID_FOR });
        true
    }

    /// Redeems a ticket for its token.
    pub(crate) fn take(&self, ticket: &str, from: SocketAddr) -> Option<HeaderValue> {
        if !from.ip().to_canonical().is_loopback() {
            return None;
        }
        self.redeem(ticket, owner::of(from))
    }

    fn redeem(&self, ticket: &str, owner: Option<u32>) -> Option<HeaderValue> {
        let mut tickets = self.0.lock();
        let ticket = tickets.remove(ticket)?;
        let is_valid = ticket.until > Instant::now() && ticket.owner == owner;
        is_valid.then_some(ticket.token)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticket_can_be_used_only_once() {
        let tickets = Tickets::default();
        let token = HeaderValue::from_static("Bearer one");
        let insert = |ticket: &str| tickets.insert(&Secret::new(ticket.to_owned()), token.clone(), Some(1000));
        assert!(insert("a") && insert("b"));

        assert_eq!(tickets.redeem("a", Some(1000)), Some(token.clone()));
        assert_eq!(tickets.redeem("a", Some(1000)), None);
        assert_eq!(tickets.redeem("b", Some(1001)), None, "of somebody else");
    }
}
