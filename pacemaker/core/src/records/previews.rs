//! The pull requests of an application, and the templates from which their previews are cloned.

use std::collections::{BTreeMap, BTreeSet};

use common::api::rehearsals::Rehearsal;
use common::digest::Digest;
use common::forge::Forge;
use common::id::{InstanceTypeName, VersionNumber};
use common::previews::{PreviewData, PreviewStatus};
use common::settings::VariableName;
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

/// The records that previews need, in their original and in themselves.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PreviewRecords {
    /// The pull requests by number.
    pub pull_requests: BTreeMap<u64, PullRequestRecord>,
    /// The last template that was completed.
    pub template: Option<Template>,
    /// A newer template that is being made, or has failed.
    pub attempt: Option<TemplateAttempt>,
    /// In a preview, the number in the hostname of each public type.
    pub hostnames: BTreeMap<InstanceTypeName, u64>,
}

/// A pull request, until it is closed and its preview is gone.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PullRequestRecord {
    /// The branch. It is unknown for a preview from format 7, until the forge names it.
    pub branch: Option<String>,
    /// The forge that gets the results.
    pub forge: Option<Forge>,
    /// The state of its preview.
    pub status: PreviewStatus,
    /// The last push or visit.
    pub used: Timestamp,
    /// The commit that was last fetched.
    pub commit: Option<String>,
    /// The URL of its preview.
    pub url: Option<String>,
    /// The data that its preview has started with.
    pub data: Option<PreviewData>,
    /// A digest of what the last deployment got from the original. A failed deployment is repeated if that changes.
    pub inputs: Option<Digest>,
    /// The results of rehearsing `commit`, without anything that could quote the data.
    pub rehearsal: Option<Box<Rehearsal>>,
    /// The cluster's comment.
    pub comment: Option<Comment>,
}

/// A comment that the cluster has written on a pull request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Comment {
    /// Its ID at the forge.
    pub id: u64,
    /// A digest of its text.
    pub text: Digest,
}

/// A stopped application with the live code, built with the variables of previews, and with their data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Template {
    /// The number in the name of its workspace.
    pub number: u64,
    /// When it was begun.
    pub started: Timestamp,
    /// What it was made from.
    pub inputs: TemplateInputs,
    /// Its data; none if previews start empty.
    pub data: Option<PreviewData>,
}

/// The parts of the original that decide what a template contains.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TemplateInputs {
    /// The release that first had the live code.
    pub release: VersionNumber,
    /// A digest of the variables that previews get.
    pub variables: Digest,
    /// The variables that it gets with production's value.
    pub shared: BTreeSet<VariableName>,
    /// The origin of the data.
    pub recipe: DataRecipe,
}

/// The ways in which a template gets its data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DataRecipe {
    /// It has none.
    Empty,
    /// This command fills its empty services.
    Seed(String),
    /// It gets production's databases and some files, after a command has run on them.
    Scrub {
        /// The command.
        command: String,
        /// The paths of the files.
        files: BTreeSet<String>,
    },
}

/// A template that is not complete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TemplateAttempt {
    /// The template.
    pub template: Template,
    /// The reason why it has failed. It may quote production's data, so no forge gets it.
    pub failure: Option<String>,
}
