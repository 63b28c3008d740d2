//! The submitted form for a new application or for new code, and the result of its deployment.

use std::collections::BTreeMap;

use common::api::ApplicationFilter;
use common::api::stories::JobStory;
use common::id::{ApplicationName, JobId, WorkspaceStub};
use serde::Deserialize;

use super::Source;
use crate::commands::Step;

/// The fields of a form by name.
#[derive(Clone, Default, Deserialize)]
#[serde(transparent)]
pub(in crate::pages) struct FormValues(pub(super) BTreeMap<String, String>);

impl FormValues {
    /// The trimmed value of a field; empty if it is missing.
    pub(super) fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", |value| value.trim())
    }

    pub(super) fn has(&self, name: &str) -> bool {
        !self.get(name).is_empty()
    }
}

/// A form that was sent.
pub(in crate::pages) struct Submission {
    pub(super) source: Source,
    pub(super) workspace: WorkspaceStub,
    pub(super) name: ApplicationName,
    pub(super) values: FormValues,
}

impl Submission {
    pub(super) fn filter(&self) -> ApplicationFilter {
        ApplicationFilter { workspace: Some(self.workspace.clone()), name: Some(self.name.to_string()) }
    }

    /// A command in the form's workspace.
    pub(super) fn step(&self, words: &[&str]) -> Step {
        Step::new(words).option("workspace", self.workspace.as_str())
    }
}

/// The part of a result of `pm` that a page needs.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Deployed {
    pub(super) job: Option<JobId>,
    #[serde(flatten)]
    pub(super) story: JobStory,
    /// True if a repository was connected again, and a rollback or a manual deployment stays live.
    pub(super) keeps_release: bool,
}
