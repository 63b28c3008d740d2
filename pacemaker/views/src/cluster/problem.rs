//! The problems of machines, which the status lists and notifications announce.

use common::id::NodeId;

/// A problem of a machine, or of the group of pacemakers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MachineProblem {
    /// The machine; none for the whole group.
    pub node: Option<NodeId>,
    /// The problem and its remedy, in words.
    pub text: String,
}

impl MachineProblem {
    /// A problem of one machine.
    pub const fn of(node: NodeId, text: String) -> Self {
        Self { node: Some(node), text }
    }

    /// A problem of the whole group.
    pub fn general(text: impl Into<String>) -> Self {
        Self { node: None, text: text.into() }
    }
}
