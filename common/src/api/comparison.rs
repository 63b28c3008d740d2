//! The comparison of an application before and after a change.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::application::written::FILES_NOT_KEPT;
use crate::digest::Digest;
use crate::id::{ApplicationName, WorkspaceStub};
use crate::plan::PlanItem;

/// `PM-Confirms`: the [`Consent`] of a request. Without it, a change with a warning is refused.
pub const CONFIRMS_HEADER: &str = "pm-confirms";

/// The value of `PM-Confirms` that agrees to any warning.
const ANY_WARNING: &str = "yes";

/// The warnings that the sender of a request has agreed to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Consent {
    /// The sender has agreed to nothing.
    #[default]
    Missing,
    /// The sender agrees to whatever the comparison has, except for a question about written files.
    AnyWarning,
    /// The sender has seen the comparison with this ID. The change is refused if it now has other effects.
    Comparison(Digest),
}

impl Consent {
    /// Reads the value of `PM-Confirms`. None if it is not valid.
    pub fn from_header(value: &str) -> Option<Self> {
        if value == ANY_WARNING {
            return Some(Self::AnyWarning);
        }
        Digest::try_from(value.to_owned()).ok().map(Self::Comparison)
    }

    /// The value of `PM-Confirms`.
    pub fn header(&self) -> Option<&str> {
        match self {
            Self::Missing => None,
            Self::AnyWarning => Some(ANY_WARNING),
            Self::Comparison(id) => Some(id.as_str()),
        }
    }

    /// The ID of the comparison that the sender has seen.
    pub const fn comparison(&self) -> Option<&Digest> {
        match self {
            Self::Comparison(id) => Some(id),
            Self::Missing | Self::AnyWarning => None,
        }
    }
}

/// The path of the dry run of a change. It is a separate path, so that a header or a query that gets lost cannot
/// make the change.
pub fn dry_run_path(path: &str) -> String {
    path.replacen("/v1/", "/v1-dry-run/", 1)
}

/// The response to a dry run.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DryRun {
    /// The effects that the request would have.
    pub comparison: Vec<Difference>,
    /// The ID of the comparison, which a change can name in `PM-Confirms`, and a deployment in `confirms`.
    pub id: Option<Digest>,
    /// The conclusions, notices and warnings of a deployment.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub plan: Vec<PlanItem>,
    /// The first steps of a recipe that would be installed.
    pub first_steps: Option<String>,
}

/// The ID of a comparison. Of the notes on files and requests, only the risks count: their sizes change all the time.
pub fn comparison_id(comparison: &[Difference]) -> Digest {
    let effects = comparison.iter().filter_map(|effect| {
        if effect.part == Part::Other && !effect.is_question_about_files() {
            return effect.risk.map(|risk| json!(risk));
        }
        Some(json!(effect))
    });
    Digest::of(effects.collect::<Value>().to_string().as_bytes())
}

/// The effects that need consent, in one line.
pub fn describe_warnings(comparison: &[Difference]) -> String {
    let warnings: Vec<&str> =
        comparison.iter().filter(|effect| effect.needs_consent()).map(|effect| effect.text.as_str()).collect();
    warnings.join("; ")
}

/// One effect of a change. It never contains the value of a variable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Difference {
    /// The workspace of the application.
    pub workspace: WorkspaceStub,
    /// The application.
    pub application: ApplicationName,
    /// The part of its definition.
    pub part: Part,
    /// The name within that part, such as that of a variable. It may be empty.
    pub name: String,
    /// The effect in words.
    pub text: String,
    /// The reason why it needs attention.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub risk: Option<Risk>,
}

/// The parts of a definition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "the nouns below say it")]
pub enum Part {
    Code,
    Image,
    Override,
    Process,
    Variable,
    InheritedVariable,
    Service,
    KeptPath,
    Volume,
    Quantity,
    Domain,
    Access,
    ErrorPage,
    Cron,
    LogDrain,
    Channel,
    Repository,
    Previews,
    State,
    /// Effects on files, data and requests, and parts that a later program adds.
    #[serde(other)]
    Other,
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Code => "code",
            Self::Image => "image of",
            Self::Override => "override",
            Self::Process => "key",
            Self::Variable => "variable",
            Self::InheritedVariable => "manifest or workspace variable",
            Self::Service => "service",
            Self::KeptPath => "kept path",
            Self::Volume => "volume",
            Self::Quantity => "instances of",
            Self::Domain => "domain",
            Self::Access => "access rule",
            Self::ErrorPage => "error page",
            Self::Cron => "cron",
            Self::LogDrain => "log drain",
            Self::Channel => "notification channel",
            Self::Repository => "repository",
            Self::Previews => "previews'",
            Self::State => "state",
            Self::Other => "other",
        })
    }
}

/// The reasons why an effect needs attention.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Risk {
    /// Visitors who are refused now will get in.
    OpensAccess,
    /// A secret gets a value that was replaced or removed.
    RevivesSecret,
    /// Data is left behind, replaced or endangered.
    LosesData,
    /// Routers hold requests for a while.
    RequestsWait,
}

impl Difference {
    /// True if the cluster refuses the change without consent.
    pub fn needs_consent(&self) -> bool {
        self.risk.is_some_and(|risk| risk != Risk::RequestsWait)
    }

    /// True for a warning about written files that stops a deployment, unless the request confirms it.
    pub fn is_question_about_files(&self) -> bool {
        self.part == Part::Other && self.name == FILES_NOT_KEPT
    }
}
