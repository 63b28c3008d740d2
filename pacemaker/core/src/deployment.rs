//! A deployment, as one pure function from a request and one view of the state to the commands that store it.
//!
//! ```text
//! request ─► settings ─► images ─► services ─► tools ─► kept paths ─► Deployment ─► records and a job
//! ```
//! To read how it works, start with [`State::derive_deployment`]. Its steps are methods of a `Draft`: `draft` has the
//! first and the last steps, and each subject in the diagram has its own file. Then read `command`, which stores the
//! result.
//!
//! The caller does the IO: it seals secrets, passes in the reports of the nodes, and looks up the images that the
//! function asks for.

pub(crate) mod command;
mod draft;
mod images;
mod kept_paths;
mod services;
mod settings;
mod tools;

use std::collections::BTreeMap;

use common::api::applications::{Observation, Seeds, SuggestedService};
use common::api::stories::JobStory;
use common::digest::Digest;
use common::id::{ApplicationId, ApplicationName, JobId, WorkspaceStub};
use common::manifest::{CheckedManifest, Notice};
use common::secret::Secret;
use common::settings::VariableName;
use common::time::Timestamp;

use self::draft::Draft;
pub use self::images::{ImageLookup, ResolvedImage, ResolvedImages, VolumesError, pin_images};
pub use self::settings::NewSetting;
use crate::applications::DeployedSource;
use crate::command::Command;
use crate::node_reports::NodeReports;
use crate::records::outcome::Rejection;
use crate::records::settings::Sealed;
use crate::state::State;

/// A request to deploy, with its secrets sealed and its random values chosen.
#[derive(Debug)]
pub struct DeploymentRequest {
    /// A digest of what the caller has sent, by which a repeated request is recognized.
    pub id: Digest,
    /// The workspace.
    pub workspace: WorkspaceStub,
    /// The code.
    pub content: DeployedSource,
    /// The checked manifest of the code, without overrides.
    pub checked: CheckedManifest,
    /// The caller's choices.
    pub options: DeploymentOptions,
    /// New values for the manifest's secrets.
    pub secrets: BTreeMap<VariableName, Sealed>,
    /// As in [`Deploy`](crate::command::Deploy).
    pub cron_key: Secret,
}

/// The choices of a request, as in [`DeployRequest`](common::api::DeployRequest).
#[derive(Debug, Default)]
pub struct DeploymentOptions {
    /// The origin of the code.
    pub source: CodeSource,
    /// True to make the release current.
    pub promote: bool,
    /// True to build without the cache.
    pub clean: bool,
    /// The present time, if the tools are to be updated. The time decides which series of a tool have ended.
    pub update_tools: Option<Timestamp>,
    /// True for a safe update.
    pub backup: bool,
    /// The databases that the project's files reference.
    pub suggested_services: Vec<SuggestedService>,
    /// The settings to set.
    pub settings: Vec<NewSetting>,
    /// The values from the project's `.env` files.
    pub imports: Vec<NewSetting>,
    /// The directories that fill a volume once.
    pub seeds: Seeds,
    /// The facts of the project, if the caller asks for an observation.
    pub observation: Option<Observation>,
    /// True for an older `pm`, which observes the release itself: that `pm` corrects the release, visits it and keeps
    /// its files.
    pub is_observed_by_caller: bool,
}

/// The origin of the code of a deployment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CodeSource {
    /// An upload.
    #[default]
    Upload,
    /// An upload that is refused if it is the current code.
    ChangedUpload,
    /// The current release.
    Rebuild,
    /// The current release with newer images. It is refused if there is no newer image.
    Pull,
    /// The current release of an application in another workspace.
    Promotion(ApplicationId),
    /// A promotion that also copies the settings that the target lacks.
    PromotionWithSettings(ApplicationId),
}

impl CodeSource {
    /// The application whose settings the release gets.
    const fn settings_of(self) -> Option<ApplicationId> {
        match self {
            Self::PromotionWithSettings(original) => Some(original),
            Self::Upload | Self::ChangedUpload | Self::Rebuild | Self::Pull | Self::Promotion(_) => None,
        }
    }

    /// True for code that comes with the request.
    const fn is_upload(self) -> bool {
        matches!(self, Self::Upload | Self::ChangedUpload)
    }
}

/// Decrypts a sealed value, given its variable's name.
pub type OpenSecret<'a> = &'a dyn Fn(&str, &Sealed) -> Option<String>;

/// The facts that a deployment needs, but that are not in the state.
#[derive(Clone, Copy)]
pub struct Surroundings<'a> {
    /// The reports of the nodes.
    pub reports: &'a NodeReports,
    /// The images that have been looked up.
    pub images: &'a ResolvedImages,
    /// Decrypts secrets, to fill in the names of images and to compare settings with `.env` files.
    pub open: OpenSecret<'a>,
}

impl std::fmt::Debug for Surroundings<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Surroundings").finish_non_exhaustive()
    }
}

/// A deployment that can be proposed.
#[derive(Debug)]
pub struct DerivedDeployment {
    /// Usually one command. During an upgrade, several commands of an older protocol version. The last command begins
    /// the job.
    pub commands: Vec<Command>,
    /// The notices about the manifest, and about what was decided.
    pub notices: Vec<Notice>,
    /// The decisions as a plan, and the first steps of a recipe.
    pub story: JobStory,
}

/// The reasons why no deployment was derived from a request.
#[derive(Debug, thiserror::Error)]
pub enum DeploymentError {
    /// The request is refused.
    #[error(transparent)]
    Refused(#[from] Rejection),
    /// The request is refused, because it would change nothing.
    #[error("{0}")]
    Unchanged(String),
    /// The volumes of the images cannot be stored.
    #[error(transparent)]
    Volumes(#[from] VolumesError),
    /// The caller must look up these images, and ask again.
    #[error("{} images have not been looked up", .0.len())]
    ImagesNeeded(Vec<ImageLookup>),
}

impl State {
    /// Derives the definition and the release of a deployment.
    ///
    /// # Errors
    /// See [`DeploymentError`]. The commands may still be refused, for example for a limit.
    pub fn derive_deployment(
        &self,
        request: &DeploymentRequest,
        surroundings: Surroundings<'_>,
    ) -> Result<DerivedDeployment, DeploymentError> {
        let mut draft = Draft::new(self, request, surroundings)?;

        draft.add_settings()?;
        draft.fill_images()?;
        draft.check_changed()?;

        draft.read_manifest()?;
        draft.pin_images()?;

        let suggested_paths = draft.share_media();
        draft.add_services();
        draft.choose_tools()?;
        draft.fit_to_cluster();
        draft.keep_paths(&suggested_paths)?;

        Ok(draft.finish()?)
    }

    /// Hides an application's running job, so that a dry run can compare with the current release. Returns that job.
    ///
    /// Only call this on a copy of the state.
    pub fn set_aside_job(&mut self, workspace: &WorkspaceStub, name: &ApplicationName) -> Option<JobId> {
        let id = self.deployed_to(workspace, name)?.id;
        let application = self.applications.get_mut(&id)?;
        let job = application.busy_with()?;

        application.job = None;
        application.procedure = None;
        application.switch = None;
        application.update = None;
        application.page_check = None;
        self.transfers.remove(&id);

        Some(job)
    }
}
