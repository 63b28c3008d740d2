//! A deployment, as one pure function from a request and one view of the state to the command that stores it.
//!
//! ```text
//! request ─► settings ─► images ─► services ─► tools ─► kept paths ─► Deployment ─► records and a job
//! ```
//! To read how it works, start with [`derive_deployment`]. Its steps are methods of a `Draft`: `draft` has the
//! first and the last steps, and each subject in the diagram has its own file. Then read `pacemaker_core::deployment`,
//! which stores the result.
//!
//! The caller does the IO: it seals secrets, passes in the reports of the nodes, and looks up the images that the
//! function asks for.

mod draft;
pub mod images;
pub mod kept_paths;
mod services;
pub mod settings;
mod tools;

use std::collections::BTreeMap;

use common::api::applications::{Observation, Seeds, SuggestedService};
use common::api::stories::JobStory;
use common::application::keep::KeptPath;
use common::digest::Digest;
use common::id::{ApplicationId, WorkspaceStub};
use common::manifest::{CheckedManifest, Notice};
use common::secret::Secret;
use common::settings::VariableName;
use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::command::{Command, Rejection};
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::records::rehearsals::RehearsalOrder;
use pacemaker_core::records::settings::Sealed;

use crate::definition::OpenSecret;
use crate::definition::previews::addresses::{NextRelease, check_addresses};
use crate::deployment::draft::Draft;
use crate::deployment::images::{ImageLookup, ResolvedImages, VolumesError};
use crate::deployment::settings::NewSetting;
use crate::releases::source::DeployedSource;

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
    /// As in `Deploy`.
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
    /// Set if the release is only built, and then rehearsed.
    pub rehearsal: Option<RehearsalOrder>,
    /// The databases that the project's files reference.
    pub suggested_services: Vec<SuggestedService>,
    /// The settings to set.
    pub settings: Vec<NewSetting>,
    /// The values from the project's `.env` files.
    pub imports: Vec<NewSetting>,
    /// The directories that fill a volume once.
    pub seeds: Seeds,
    /// The paths that the project declares as uploads.
    pub uploads: Vec<KeptPath>,
    /// The facts of the project, if the caller asks for an observation.
    pub observation: Option<Observation>,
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
    /// The application of another workspace that the code comes from.
    const fn original(self) -> Option<ApplicationId> {
        match self {
            Self::Promotion(original) | Self::PromotionWithSettings(original) => Some(original),
            Self::Upload | Self::ChangedUpload | Self::Rebuild | Self::Pull => None,
        }
    }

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
    /// The command that stores it, and begins its job.
    pub command: Command,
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

/// Derives the definition and the release of a deployment.
///
/// # Errors
/// See [`DeploymentError`]. The command may still be refused, for example for a limit.
pub fn derive_deployment(
    state: &State,
    request: &DeploymentRequest,
    surroundings: Surroundings<'_>,
) -> Result<DerivedDeployment, DeploymentError> {
    let mut draft = Draft::new(state, request, surroundings)?;

    settings::add_settings(&mut draft)?;
    images::fill_images(&mut draft)?;
    draft.check_changed()?;

    draft.read_manifest()?;
    images::pin_draft_images(&mut draft)?;

    let suggested_paths = services::share_media(&mut draft);
    services::add_services(&mut draft);
    tools::choose_tools(&mut draft)?;
    draft.fit_to_cluster();
    draft.choose_package()?;
    kept_paths::keep_paths(&mut draft, &suggested_paths)?;

    let release = NextRelease { spec: &draft.spec, settings: &draft.wanted.variables };
    check_addresses(state, &draft.application, release, surroundings.open)?;

    Ok(draft.finish()?)
}
