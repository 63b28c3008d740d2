//! Collects faults and notices, and describes values without repeating them in full.

use super::excerpt::excerpt;
use super::limits::FAULTS_MAX;
use super::path::Path;
use super::tree::{Content, Node, Position};
use super::{Fault, Notice};

/// The faults and notices found so far.
#[derive(Debug, Default)]
pub(super) struct Faults {
    faults: Vec<Fault>,
    notices: Vec<Notice>,
}

impl Faults {
    /// Adds a fault.
    pub(super) fn push(&mut self, position: Position, path: &Path, message: impl Into<String>) {
        if self.is_full() {
            return;
        }

        self.faults.push(Fault {
            line: position.line,
            column: position.column,
            path: path.to_string(),
            message: message.into(),
        });
    }

    /// Adds a notice.
    pub(super) fn notice(&mut self, position: Position, path: &Path, message: impl Into<String>) {
        self.notices.push(Notice { line: position.line, path: path.to_string(), message: message.into() });
    }

    /// True if there are no faults so far.
    pub(super) fn is_empty(&self) -> bool {
        self.faults.is_empty()
    }

    /// True if no further faults will be listed, so that looking for them is pointless.
    pub(super) fn is_full(&self) -> bool {
        self.faults.len() >= FAULTS_MAX
    }

    /// The notices, or the faults if there are any, in the order of their positions.
    pub(super) fn into_result(mut self) -> Result<Vec<Notice>, Vec<Fault>> {
        if self.faults.is_empty() {
            self.notices.sort_by_key(|notice| notice.line);
            return Ok(self.notices);
        }

        let is_full = self.is_full();
        self.faults.sort_by_key(|fault| (fault.line, fault.column));
        // Values behind aliases are checked once per use, so their faults may repeat.
        self.faults.dedup();

        if is_full {
            let (line, column) = self.faults.last().map_or((1, 1), |last| (last.line, last.column));
            self.faults.push(Fault {
                line,
                column,
                path: String::new(),
                message: format!("no more than {FAULTS_MAX} faults are listed"),
            });
        }

        Err(self.faults)
    }
}

/// Describes a value: `a list`, `nothing`, or the text itself.
pub(super) fn describe_node(node: &Node) -> String {
    match &node.content {
        Content::List(items) if items.is_empty() => "an empty list".to_owned(),
        Content::List(_) => "a list".to_owned(),
        Content::Map(entries) if entries.is_empty() => "an empty mapping".to_owned(),
        Content::Map(_) => "a mapping".to_owned(),
        Content::Scalar(scalar) if scalar.is_null() => "nothing".to_owned(),
        Content::Scalar(scalar) if scalar.text.is_empty() => "empty text".to_owned(),
        Content::Scalar(scalar) => excerpt(&scalar.text),
    }
}
