//! The links to all peers.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::mpsc;

use super::connect::Credentials;
use super::group::PeerAddress;
use super::link::{Event, Lane, Link, WeakLink};
use super::refusals::Refusals;

/// A cloneable handle to the links to all peers.
#[derive(Clone, Debug)]
pub struct Peers {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    credentials: Credentials,
    events: mpsc::UnboundedSender<Event>,
    links: Mutex<Links>,
    refusals: Refusals,
}

#[derive(Debug, Default)]
struct Links {
    /// Every link in use, so that all of them can follow their peers. The references are weak: if this map dropped a
    /// link that openraft still uses, the link would keep an address that its peer has left.
    all: BTreeMap<(u64, Lane), WeakLink>,
    /// The quick links to the members of the group.
    member_links: Vec<Link>,
}

impl Peers {
    /// Starts without links. The receiver yields the events of all future links.
    pub fn new(credentials: Credentials) -> (Self, mpsc::UnboundedReceiver<Event>) {
        let (events, receiver) = mpsc::unbounded_channel();
        let shared = Shared { credentials, events, links: Mutex::default(), refusals: Refusals::default() };
        let peers = Self { shared: Arc::new(shared) };
        (peers, receiver)
    }

    /// How this pacemaker identifies itself to its peers.
    pub fn credentials(&self) -> &Credentials {
        &self.shared.credentials
    }

    /// Which refusals of peers were logged recently.
    pub fn refusals(&self) -> &Refusals {
        &self.shared.refusals
    }

    /// The link to a peer, created if there is none.
    pub fn link(&self, member: u64, address: &PeerAddress, lane: Lane) -> Link {
        self.link_of(&mut self.links(), member, address, lane)
    }

    /// The quick link to a peer, if there is one.
    pub fn quick_link(&self, member: u64) -> Option<Link> {
        self.links().all.get(&(member, Lane::Quick))?.upgrade()
    }

    /// Keeps a quick link to each of these members, and moves all links to the current addresses of their peers.
    pub(crate) fn set_members(&self, members: &BTreeMap<u64, PeerAddress>) {
        let local_id = self.shared.credentials.member;
        let mut links = self.links();
        let member_links = members
            .iter()
            .filter(|(member, _)| **member != local_id)
            .map(|(member, address)| self.link_of(&mut links, *member, address, Lane::Quick))
            .collect();
        links.member_links = member_links;

        links.all.retain(|(member, _), link| {
            let Some(link) = link.upgrade() else {
                return false;
            };
            if let Some(address) = members.get(member) {
                link.set_address(address.clone());
            }
            true
        });
    }

    fn link_of(&self, links: &mut Links, member: u64, address: &PeerAddress, lane: Lane) -> Link {
        let existing = links.all.get(&(member, lane)).and_then(WeakLink::upgrade);
        if let Some(link) = existing {
            link.set_address(address.clone());
            return link;
        }
        let link =
            Link::start(self.shared.credentials.clone(), member, address.clone(), lane, self.shared.events.clone());
        links.all.insert((member, lane), link.downgrade());
        link
    }

    fn links(&self) -> MutexGuard<'_, Links> {
        self.shared.links.lock()
    }
}

#[cfg(test)]
mod tests;
