//! The plan of a deployment: the conclusions from a project's files, and the notices and warnings about them.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// One line of a plan.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlanItem {
    /// The attention that it needs.
    pub kind: PlanItemKind,
    /// The file that it comes from.
    pub file: Option<String>,
    /// The line in that file, from 1.
    pub line: Option<u32>,
    /// The item in words.
    pub text: String,
    /// The part of the application that a conclusion decides.
    pub topic: Option<PlanTopic>,
}

/// The subjects of conclusions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PlanTopic {
    /// A language or a tool.
    Language,
    /// A package or a command of the build, or a release command.
    Build,
    /// A process. Among the findings of a job, it marks a server error on the first page.
    Start,
    /// A database.
    Database,
    /// A kept path.
    Files,
    /// A subject that a later program adds.
    #[serde(other)]
    Other,
}

/// The kinds of items in a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PlanItemKind {
    /// A decision, such as the language or the start command.
    Conclusion,
    /// Something that the application probably cannot run without.
    Warning,
    /// Something worth knowing. Kinds that a later program adds are read as this one.
    #[serde(other)]
    Notice,
}

impl PlanItem {
    /// A conclusion from a place, which is `FILE` or `FILE:LINE`.
    pub fn conclusion(place: &str, text: impl Into<String>) -> Self {
        let (file, line) = place
            .rsplit_once(':')
            .and_then(|(file, line)| Some((file, Some(line.parse().ok()?))))
            .unwrap_or((place, None));
        Self { kind: PlanItemKind::Conclusion, file: Some(file.to_owned()), line, text: text.into(), topic: None }
    }

    /// A notice.
    pub fn notice(text: impl Into<String>) -> Self {
        Self { kind: PlanItemKind::Notice, file: None, line: None, text: text.into(), topic: None }
    }

    /// A warning.
    pub fn warning(text: impl Into<String>) -> Self {
        Self { kind: PlanItemKind::Warning, ..Self::notice(text) }
    }

    /// True for a conclusion.
    pub fn is_conclusion(&self) -> bool {
        self.kind == PlanItemKind::Conclusion
    }

    /// The item as a line of output, which shows its kind.
    pub fn labeled(&self) -> String {
        match self.kind {
            PlanItemKind::Conclusion => format!("  {self}"),
            PlanItemKind::Warning => format!("warning: {self}"),
            PlanItemKind::Notice => format!("notice: {self}"),
        }
    }
}

/// Writes `FILE:LINE: TEXT`, without the parts that the item lacks.
impl fmt::Display for PlanItem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.file, self.line) {
            (Some(file), Some(line)) => write!(f, "{file}:{line}: {}", self.text),
            (Some(file), None) => write!(f, "{file}: {}", self.text),
            (None, _) => f.write_str(&self.text),
        }
    }
}
