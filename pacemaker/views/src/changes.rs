//! The client of a document that may leave out what has not changed; see [`common::changes`].

use common::changes::{Basis, Continuity};
use common::protocol::Feature;
use pacemaker_core::State;

/// A node that asks for its assignment, the routing table or the certificates.
#[derive(Clone, Copy, Debug, Default)]
pub struct Watcher {
    /// The basis of the document that it has.
    pub known: Option<Basis>,
    /// A number for the process that answers. Another process may be another program, or have a restored state, so the
    /// node then gets the whole.
    pub source: u64,
}

impl Watcher {
    /// The beginning of the node's next document.
    pub(crate) fn continuity(self, state: &State, basis: Basis) -> Continuity {
        if state.supports(Feature::SentChanges) { Continuity::after(self.known, basis) } else { Continuity::default() }
    }
}
