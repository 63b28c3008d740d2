//! The error of a tool, in the parts that `pm` prints.

/// A task that failed.
#[derive(Clone, Debug, thiserror::Error)]
#[error("could not {action}: {reason}")]
pub struct ToolError {
    /// The action that was tried: completes "could not …".
    pub action: &'static str,
    /// The reason why it failed.
    pub reason: String,
    /// The user's next step.
    pub next: Option<String>,
}

impl ToolError {
    pub(crate) fn new(action: &'static str, reason: impl Into<String>) -> Self {
        Self { action, reason: reason.into(), next: None }
    }

    /// Adds the user's next step.
    pub(crate) fn next(mut self, next: impl Into<String>) -> Self {
        self.next = Some(next.into());
        self
    }
}
