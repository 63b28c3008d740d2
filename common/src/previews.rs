//! The options of an application's previews, and what becomes of a pull request.

pub mod hostnames;

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::settings::VariableName;
use crate::time::{Span, Timestamp};

/// The default number of previews of one application: about as many pull requests as a small team reviews at once.
pub const LIMIT_DEFAULT: u32 = 10;
/// The highest limit. The state keeps a workspace and a rehearsal's result for each preview.
pub const LIMIT_MAX: u32 = 100;
/// The default time without a push or a visit after which a preview is removed.
pub const EXPIRY_DEFAULT: Span = Span::seconds(7 * 24 * 3_600);
/// The default time without a request after which a preview sleeps: longer than a reviewer reads one page.
pub const SLEEP_DEFAULT: Span = Span::seconds(10 * 60);

/// The choices for previews, apart from their variables and their scrubbing command.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PreviewOptions {
    /// The secrets and addresses that previews get with production's value.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub shared: BTreeSet<VariableName>,
    /// The kept paths, volumes and directory services whose files previews get after the scrubbing.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub files: BTreeSet<String>,
    /// The shell command that fills an empty database, if there is no scrubbing command.
    pub seed: Option<String>,
    /// The most previews at once; ten by default.
    pub limit: Option<u32>,
    /// The time without a push or a visit after which a preview is removed; a week by default.
    pub expiry: Option<Span>,
    /// The time without a request after which a preview sleeps; ten minutes by default.
    pub sleep: Option<Span>,
}

impl PreviewOptions {
    /// The most previews at once.
    pub fn limit_or_default(&self) -> u32 {
        self.limit.unwrap_or(LIMIT_DEFAULT)
    }

    /// The time without a push or a visit after which a preview is removed.
    pub fn expiry_or_default(&self) -> Span {
        self.expiry.unwrap_or(EXPIRY_DEFAULT)
    }

    /// The time without a request after which a preview sleeps.
    pub fn sleep_or_default(&self) -> Span {
        self.sleep.unwrap_or(SLEEP_DEFAULT)
    }
}

/// The state of a pull request's preview.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PreviewStatus {
    /// Its newest commit is being deployed.
    Deploying,
    /// Its newest commit runs.
    Deployed,
    /// Its newest commit could not be deployed.
    Failed,
    /// It has no preview, because it does not change the application's folder.
    Untouched,
    /// Its preview was removed to make room for another.
    Displaced,
    /// Its preview was removed, because it had no push and no visit.
    Expired,
    /// It was merged or closed.
    Closed,
}

impl PreviewStatus {
    /// True if the pull request has a workspace, which counts towards the limit.
    pub const fn has_preview(self) -> bool {
        matches!(self, Self::Deploying | Self::Deployed | Self::Failed)
    }

    /// The state in a few words.
    pub const fn describe(self) -> &'static str {
        match self {
            Self::Deploying => "deploying",
            Self::Deployed => "deployed",
            Self::Failed => "failed",
            Self::Untouched => "does not change the folder",
            Self::Displaced => "removed at the limit",
            Self::Expired => "expired",
            Self::Closed => "closed",
        }
    }
}

/// The data that previews start with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PreviewData {
    /// Production's data of this time, after the scrubbing command.
    Scrubbed(Timestamp),
    /// The data that the seeding command wrote at this time.
    Seeded(Timestamp),
}

impl PreviewData {
    /// The time of the data.
    pub const fn time(self) -> Timestamp {
        match self {
            Self::Scrubbed(time) | Self::Seeded(time) => time,
        }
    }

    /// The origin and the time of the data, in words.
    pub fn describe(self) -> String {
        let time = Timestamp(self.time().0.saturating_sub(self.time().0 % 1_000));
        match self {
            Self::Scrubbed(_) => format!("a scrubbed copy of production's data from {time}"),
            Self::Seeded(_) => format!("the data that was seeded at {time}"),
        }
    }
}
