//! The source of an application's current version, for deploying it somewhere else.

use common::application::InstanceTypeSpec;
use common::application::keep::KeptPath;
use common::digest::Digest;
use common::id::ApplicationId;
use common::origin::Origin;
use common::revision::Revision;
use common::toolchain::ToolSpec;
use pacemaker_core::State;

/// The data that is needed to deploy a version again somewhere else.
#[derive(Clone, Debug)]
pub struct DeployedSource {
    /// The text of the manifest.
    pub manifest: String,
    /// The uploaded package.
    pub source: Digest,
    /// The built package.
    pub package: Option<Digest>,
    /// The commit of the source.
    pub revision: Option<Revision>,
    /// Where the source comes from.
    pub origin: Option<Origin>,
    /// Paths to keep in addition to the paths of the manifest, unless the application has a database.
    pub suggested_keep: Vec<KeptPath>,
    /// True if `package` contains versions of languages that its build fetched.
    pub has_fetched_languages: bool,
    /// The tools that `package` was built with.
    pub tools: Vec<ToolSpec>,
    /// The types with images, as their tags were resolved. Empty to resolve them now.
    pub pinned: Vec<InstanceTypeSpec>,
}

/// The current version of an application.
pub fn deployed(state: &State, application: ApplicationId) -> Option<DeployedSource> {
    let application = state.applications().get(&application)?;
    let version = application.current_version()?;

    Some(DeployedSource {
        manifest: version.manifest.clone(),
        source: version.source.digest.clone(),
        package: version.package.as_ref().map(|package| package.digest.clone()),
        revision: version.revision.clone(),
        origin: application.origins.last().cloned(),
        suggested_keep: version.spec.keep.clone(),
        has_fetched_languages: version.spec.fetched_languages().next().is_some(),
        tools: version.spec.tools().into_iter().cloned().collect(),
        pinned: version.types().filter(|spec| spec.runtime.image().is_some()).cloned().collect(),
    })
}
