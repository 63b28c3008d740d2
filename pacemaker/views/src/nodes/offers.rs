//! Compares the requirements of a version with the runtimes that nodes offer.

use common::application::image::Capability;
use common::application::{InstanceTypeSpec, RuntimeSpec, VersionSpec};
use common::digest::Digest;
use common::fetched_language::FetchableLanguage;
use pacemaker_core::State;
use pacemaker_core::command::Rejection;
use pacemaker_core::lookups::suitable_nodes::{self, can_fetch, capability_for, check_offered, offers};

/// Refuses a version whose runtimes the cluster lacks, if its source has not been uploaded yet.
///
/// # Errors
/// The refusal that the deployment would get after the upload.
pub fn check_before_upload(state: &State, source: &Digest, spec: &VersionSpec) -> Result<(), Rejection> {
    if state.has_package(source) || suitable_nodes::has_toolchains(state) {
        return Ok(());
    }

    let mut spec = spec.clone();
    spec.runtimes_mut().for_each(|runtime| runtime.tools.clear());
    fetch_missing_languages(state, &mut spec);
    check_offered(state, &spec)
}

/// Makes the build fetch the versions of languages that no node has, where that is possible.
pub fn fetch_missing_languages(state: &State, spec: &mut VersionSpec) {
    let builders =
        || state.node_records().values().filter(|node| node.takes_builds()).map(|node| &node.node.description);
    let type_runtimes = spec
        .instance_types
        .iter()
        .map(|instance_type| &instance_type.runtime)
        .filter(|runtime| suitable_nodes::instance_nodes(state, Some(runtime)).next().is_none());
    let build_runtimes = spec
        .prepare
        .iter()
        .flat_map(|prepare| &prepare.runtime)
        .filter(|runtime| !builders().any(|node| offers(node, runtime)));
    let missing: Vec<RuntimeSpec> = type_runtimes.chain(build_runtimes).cloned().collect();

    for runtime in missing {
        if let Some(language) = FetchableLanguage::find(runtime.plugin.as_str(), &runtime.version)
            && builders().any(|node| can_fetch(node, language))
        {
            spec.fetch(language, &runtime.version);
        }
    }
}

/// Everything that `suits` reads from a type. Types with equal requirements suit the same nodes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Requirements {
    plugin: String,
    /// None if a toolchain provides the language.
    version: Option<String>,
    /// The architecture of each tool; none if it has no toolchain yet.
    architectures: Vec<Option<String>>,
    capability: Option<&'static str>,
    /// The tags, serialized as JSON.
    tags: String,
    zone: Option<String>,
    node: Option<String>,
}

impl Requirements {
    pub(crate) fn of(spec: &InstanceTypeSpec) -> Self {
        let runtime = &spec.runtime;
        let placement = &spec.placement;
        let toolchains = runtime.tools.iter().map(|tool| tool.toolchain.as_ref());
        Self {
            plugin: runtime.plugin.to_string(),
            version: (!runtime.has_own_language()).then(|| runtime.version.clone()),
            architectures: toolchains.map(|toolchain| Some(toolchain?.architecture.clone())).collect(),
            capability: capability_for(spec).map(Capability::version),
            // A map with strings as keys can always be serialized.
            tags: serde_json::to_string(&placement.tags).unwrap_or_default(),
            zone: placement.zone.clone(),
            node: placement.node.clone(),
        }
    }
}
