//! The cost of a node, which serves to refuse alias bombs.

/// The cost of a node with every alias below it expanded.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::manifest) struct Cost {
    pub(in crate::manifest) nodes: usize,
    pub(in crate::manifest) bytes: usize,
    pub(in crate::manifest) height: usize,
}

impl Cost {
    /// The cost of two nodes next to each other.
    pub(in crate::manifest) fn with_sibling(self, other: Self) -> Self {
        Self {
            nodes: self.nodes.saturating_add(other.nodes),
            bytes: self.bytes.saturating_add(other.bytes),
            height: self.height.max(other.height),
        }
    }

    /// The cost of this node with `inner` in it.
    pub(in crate::manifest) fn with_child(self, inner: Self) -> Self {
        self.with_sibling(Self { height: inner.height.saturating_add(1), ..inner })
    }
}
