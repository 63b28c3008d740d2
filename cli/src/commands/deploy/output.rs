//! The result of `pm deploy`, for programs and for people.

use common::api::stories::{JobStory, NextStep};
use common::id::{ApplicationName, JobId, VersionNumber};
use common::manifest::Notice;
use common::revision::Revision;
use serde::Serialize;

/// The result of `pm deploy`.
#[derive(Debug, Serialize)]
pub(crate) struct DeployOutput {
    pub(crate) application: ApplicationName,
    pub(crate) version: VersionNumber,
    /// The job that deployed it; `None` if nothing had changed.
    pub(crate) job: Option<JobId>,
    /// False if `--detach` skipped the wait for the end.
    pub(crate) is_finished: bool,
    /// The URLs of the application.
    pub(crate) urls: Vec<String>,
    /// The parts of the manifest that have no effect yet.
    pub(crate) notices: Vec<Notice>,
    /// Warnings about files that were left out of the package, or included by mistake.
    pub(crate) package_notices: Vec<String>,
    /// Warnings about the first page, and about the application's data.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) warnings: Vec<String>,
    /// The commit that was already current; `None` if something was deployed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) unchanged: Option<Revision>,
    /// The plan and the comparison.
    #[serde(flatten)]
    pub(crate) story: JobStory,
    /// The commands that help now.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) next_steps: Vec<NextStep>,
}

impl DeployOutput {
    /// The result for a release that no job has deployed.
    pub(super) fn new(application: &ApplicationName, version: VersionNumber) -> Self {
        Self {
            application: application.clone(),
            version,
            job: None,
            is_finished: true,
            urls: Vec::new(),
            notices: Vec::new(),
            package_notices: Vec::new(),
            warnings: Vec::new(),
            unchanged: None,
            story: JobStory::default(),
            next_steps: Vec::new(),
        }
    }
}

pub(super) fn human(deployed: &DeployOutput) -> String {
    let DeployOutput {
        application,
        version,
        job,
        ..
    } = deployed;
    if let Some(revision) = &deployed.unchanged {
        return format!(
            "Nothing has changed: release {version} already is commit {revision}. `pm restart` replaces its processes, and `pm deploy --rebuild {application}` builds it again."
        );
    }
    let Some(job) = job else {
        return format!("Nothing has changed: release {version} has the same files.");
    };
    if !deployed.is_finished {
        return format!(
            "Job {job} is deploying release {version} of `{application}`; `pm job follow {job}` shows its progress."
        );
    }
    let mut text = format!("Deployed release {version} of `{application}`.\n");
    for url in &deployed.urls {
        text.push_str(url);
        text.push('\n');
    }
    text
}
