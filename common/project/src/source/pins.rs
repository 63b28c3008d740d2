//! Pins: the values of a running application that stay, although today's rules conclude others.

use std::fmt;

use common::suggestions::SECRET_KEY_PIN;
use serde_json::Value;

/// The fingerprint of the rules of this program.
pub(crate) const RULES: &str = env!("RULES_FINGERPRINT");
/// The expression that the build puts before a key in the code. Later programs look for it in running manifests.
pub(crate) const KEY_FROM_VARIABLE: &str = r#"__import__("os").getenv("SECRET_KEY")"#;

/// The record of its plan that a manifest gets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum PlanRecord {
    /// Nothing, because a user is going to own the manifest.
    #[default]
    None,
    /// Today's rules, and these pins.
    Pins(Vec<Pin>),
    /// The variables by which a cluster of format 7 recognizes a plan.
    // Upgrade from format 7: its pacemakers refuse the keys `observe` and `plan`.
    Format7,
}

impl PlanRecord {
    pub(crate) fn pins(&self) -> &[Pin] {
        match self {
            Self::Pins(pins) => pins,
            Self::None | Self::Format7 => &[],
        }
    }

    /// The pin of a subject, if it has one.
    pub(crate) fn pin_of(&self, subject: &Subject) -> Option<&Pin> {
        self.pins().iter().find(|pin| pin.subject == *subject)
    }
}

/// A part of a plan that does not change behind its owner's back.
///
/// Services need no pins: they are in the application's definition, and a plan only adds them before its first release.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Subject {
    /// The language and its version.
    Language,
    /// The type with this name.
    Type(String),
    /// The crons of a type.
    Crons(String),
    /// The volumes of a type's image.
    Volumes(String),
    /// The release commands.
    Release,
    /// A kept path, without a slash at its end.
    KeptPath(String),
    /// The directory that our settings for Django make its `MEDIA_ROOT`.
    Uploads,
    /// The replacement of a key in the code by the variable `SECRET_KEY`.
    SecretKey,
    /// A variable that says where data or tasks go, as `NAME` or `TYPE/NAME`.
    Variable(String),
}

/// The subject's key in the record of a manifest, which must stay the same in later programs.
impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Language => f.write_str("language"),
            Self::Type(name) => write!(f, "type {name}"),
            Self::Crons(name) => write!(f, "crons {name}"),
            Self::Volumes(name) => write!(f, "volumes {name}"),
            Self::Release => f.write_str("release"),
            Self::KeptPath(path) => write!(f, "keep {path}"),
            Self::Uploads => f.write_str("uploads"),
            Self::SecretKey => f.write_str(SECRET_KEY_PIN),
            Self::Variable(name) => write!(f, "env {name}"),
        }
    }
}

/// A running value that differs from what today's rules conclude, although the project has not asked for that.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pin {
    pub(crate) subject: Subject,
    /// The value as the running manifest has it; none if it lacks the subject.
    pub(crate) running: Option<Value>,
    /// The fingerprint of the concluded value. If it changes under the same rules, the project has changed it.
    pub(crate) fingerprint: String,
    /// The running value in words.
    pub(crate) running_text: String,
    /// The concluded value in words.
    pub(crate) concluded_text: String,
    pub(crate) needs_decision: bool,
}

impl Pin {
    /// True if the running value cannot stay: the project has changed the subject, the value does not fit today's
    /// build, or it would keep something public that today's rules do not publish.
    pub const fn needs_decision(&self) -> bool {
        self.needs_decision
    }

    /// Completes "the new plan changes …".
    pub fn describe_change(&self) -> String {
        format!("{} from {} to {}", self.title(), self.running_text, self.concluded_text)
    }

    /// The pin's line in the plan.
    pub(crate) fn describe(&self) -> String {
        format!("pinned: `pm deploy --replan` would change {}", self.describe_change())
    }

    fn title(&self) -> String {
        match &self.subject {
            Subject::Language => "the language".to_owned(),
            Subject::Type(name) => format!("the type `{name}`"),
            Subject::Crons(name) => format!("the crons of `{name}`"),
            Subject::Volumes(name) => format!("the volumes of `{name}`"),
            Subject::Release => "the release commands".to_owned(),
            Subject::KeptPath(path) => format!("the path `{path}`"),
            Subject::Uploads => "Django's MEDIA_ROOT".to_owned(),
            Subject::SecretKey => "the key for sessions".to_owned(),
            Subject::Variable(name) => format!("the variable {name}"),
        }
    }
}
