//! The cost of a node, which serves to refuse alias bombs.

/// The cost of a node with every alias below it expanded.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cost {
    pub(super) nodes: usize,
    pub(super) bytes: usize,
    pub(super) height: usize,
}

impl Cost {
    /// The cost of two nodes next to each other.
    pub(super) fn with_sibling(self, other: Self) -> Self {
        Self {
            nodes: self.nodes.saturating_add(other.nodes),
            bytes: self.bytes.saturating_add(other.bytes),
            height: self.height.max(other.height),
        }
    }

    /// The cost of this node with `inner` in it.
    pub(super) fn with_child(self, inner: Self) -> Self {
        self.with_sibling(Self { height: inner.height.saturating_add(1), ..inner })
    }
}
