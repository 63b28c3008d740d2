//! The runtimes that nodes offer, and whether a node is suitable for an instance type.

use std::collections::{BTreeMap, BTreeSet};

use common::api::runtimes::RuntimeView;
use common::application::image::Capability;
use common::application::{InstanceTypeSpec, PlacementSpec, RuntimeSpec, VersionSpec};
use common::digest::Digest;
use common::fetched_language::{FETCHED, FetchableLanguage};
use common::id::NodeId;
use common::manifest::runtime;
use common::node::{NodeDescription, NodeState, Role};
use common::protocol::Feature;
use common::toolchain::ToolSpec;

use crate::records::nodes::NodeRecord;
use crate::records::outcome::{Rejection, RejectionCode};
use crate::state::State;

impl State {
    /// Nodes that could take a new instance of this type.
    pub(crate) fn feasible_nodes(&self, spec: &InstanceTypeSpec) -> impl Iterator<Item = &NodeRecord> {
        self.nodes.values().filter(|node| node.takes_instances() && suits(&node.node.description, spec))
    }

    /// True if a node that is not in `except` could run a new instance of this type.
    pub(crate) fn has_feasible_node(&self, spec: &InstanceTypeSpec, except: &[NodeId]) -> bool {
        self.feasible_nodes(spec).any(|node| !except.contains(&node.node.id))
    }

    /// The runtimes that a manifest may request: every version that a node offers.
    pub fn runtimes(&self) -> Vec<RuntimeView> {
        let mut node_counts: BTreeMap<(&str, Vec<u64>, &str), u64> = BTreeMap::new();
        for node in self.instance_nodes(None) {
            for (plugin, versions) in &node.node.description.runtimes {
                for version in versions.iter().filter(|version| *version != FETCHED) {
                    // Compares numbers, so that 3.9 comes before 3.11.
                    let numbers = version.split('.').filter_map(|part| part.parse().ok());
                    let key = (plugin.as_str(), numbers.collect(), version.as_str());
                    let count = node_counts.entry(key).or_default();
                    *count = count.saturating_add(1);
                }
            }
        }

        // `pm` concludes from this runtime which keys of a manifest the cluster accepts.
        node_counts.retain(|(plugin, ..), _| *plugin != runtime::IMAGE || self.supports(Feature::Images));
        node_counts.retain(|(.., version), _| *version != Capability::Toolchains.version() || self.has_toolchains());

        node_counts
            .into_iter()
            .map(|((plugin, _, version), nodes)| RuntimeView {
                plugin: plugin.to_owned(),
                version: version.to_owned(),
                nodes,
            })
            .collect()
    }

    /// Nodes that take instances, and have this runtime if one is given.
    pub(crate) fn instance_nodes(&self, runtime: Option<&RuntimeSpec>) -> impl Iterator<Item = &NodeRecord> {
        self.nodes.values().filter(move |node| {
            node.takes_instances() && runtime.is_none_or(|runtime| offers(&node.node.description, runtime))
        })
    }

    /// True if a node that takes work has this capability.
    pub fn has_capability(&self, capability: Capability) -> bool {
        self.nodes.values().any(|node| node.takes_work() && has_capability(&node.node.description, capability))
    }

    /// Nodes that could build a version.
    pub(crate) fn builder_nodes(&self, spec: &VersionSpec) -> impl Iterator<Item = &NodeRecord> {
        let runtime = spec.prepare.as_ref().and_then(|prepare| prepare.runtime.as_ref());
        self.nodes.values().filter(move |node| {
            let description = &node.node.description;
            node.takes_builds()
                && runtime.is_none_or(|runtime| offers(description, runtime))
                && runs_tools(description, spec.tools())
                && spec.fetched_languages().all(|language| can_fetch(description, language))
                && spec.build_capabilities().all(|capability| has_capability(description, capability))
        })
    }

    /// Refuses a version whose runtimes the cluster lacks, if its source has not been uploaded yet.
    ///
    /// # Errors
    /// The refusal that the deployment would get after the upload.
    pub fn check_before_upload(&self, source: &Digest, spec: &VersionSpec) -> Result<(), Rejection> {
        if self.has_package(source) || self.has_toolchains() {
            return Ok(());
        }

        let mut spec = spec.clone();
        spec.runtimes_mut().for_each(|runtime| runtime.tools.clear());
        if self.supports(Feature::FetchedLanguages) {
            self.fetch_missing_languages(&mut spec);
        }
        check_offered(self, &spec)
    }

    /// Makes the build fetch the versions of languages that no node has, where that is possible.
    pub fn fetch_missing_languages(&self, spec: &mut VersionSpec) {
        let builders = || self.nodes.values().filter(|node| node.takes_builds()).map(|node| &node.node.description);
        let type_runtimes = spec
            .instance_types
            .iter()
            .map(|instance_type| &instance_type.runtime)
            .filter(|runtime| self.instance_nodes(Some(runtime)).next().is_none());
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
}

/// True if the node's agent can fetch a language, and the node has the package manager for it.
fn can_fetch(description: &NodeDescription, language: &FetchableLanguage) -> bool {
    has_version(description, language.plugin, FETCHED)
        && has_version(description, language.fetched_with, runtime::LATEST)
}

fn has_version(description: &NodeDescription, plugin: &str, version: &str) -> bool {
    description
        .runtimes
        .iter()
        .any(|(name, versions)| name.as_str() == plugin && versions.iter().any(|offered| offered == version))
}

/// True if the node reports this capability.
pub(crate) fn has_capability(description: &NodeDescription, capability: Capability) -> bool {
    has_version(description, runtime::IMAGE, capability.version())
}

/// True for a node with a heart that lacks what isolation needs.
pub(crate) fn cannot_isolate(node: &NodeDescription) -> bool {
    node.roles.contains(&Role::Heart) && !has_capability(node, Capability::Isolation)
}

/// The capability that a node needs for the sandboxes of a type, if those sandboxes are not ordinary.
fn capability_for(spec: &InstanceTypeSpec) -> Option<Capability> {
    let capability = if spec.sandbox.has_apt {
        Capability::Apt
    } else if spec.runtime.image().is_some_and(|image| !image.container.is_usual()) {
        Capability::Compose
    } else {
        Capability::Images
    };
    (!spec.sandbox.is_usual() || spec.runtime.image().is_some()).then_some(capability)
}

/// Refuses a version that needs a capability which no node has.
fn check_capabilities(state: &State, spec: &VersionSpec) -> Result<(), Rejection> {
    if state.instance_nodes(None).next().is_none() {
        return Ok(());
    }

    let missing = spec
        .build_capabilities()
        .chain(spec.instance_types.iter().filter_map(capability_for))
        .find(|capability| !state.has_capability(*capability));
    let Some(capability) = missing else {
        return Ok(());
    };

    let action = match capability {
        Capability::Images | Capability::Network => "run images, or types with `port` or `public`",
        Capability::Compose => "run images with `environment`, `contents`, `read_only`, `restart` or `ready`",
        Capability::Isolation => "isolate applications",
        Capability::Toolchains | Capability::OwnTools => "fetch toolchains",
        Capability::Dockerfiles => "build a Dockerfile",
        Capability::Apt => "install the packages under `apt`",
    };
    let reason = format!("no node can {action}: a node needs {}", capability.needs());
    Err(RejectionCode::NotOffered.with(reason))
}

/// True if the node can run the tools of a runtime, and has its version unless a toolchain provides that.
pub(crate) fn offers(description: &NodeDescription, runtime: &RuntimeSpec) -> bool {
    let is_installed =
        description.runtimes.get(&runtime.plugin).is_some_and(|versions| versions.contains(&runtime.version));
    let has_language = is_installed || runtime.has_own_language();
    runs_tools(description, &runtime.tools) && has_language
}

/// True if a node can mount these tools, and fetch the tools that have no toolchain yet.
pub(crate) fn runs_tools<'a>(node: &NodeDescription, tools: impl IntoIterator<Item = &'a ToolSpec>) -> bool {
    tools.into_iter().all(|spec| match &spec.toolchain {
        Some(toolchain) => has_version(node, runtime::IMAGE, &toolchain.architecture),
        None => has_capability(node, Capability::Toolchains),
    })
}

/// True if the node has the files of the application, or no node has them yet.
pub(crate) fn has_files(description: &NodeDescription, placement: &PlacementSpec) -> bool {
    placement.node.as_ref().is_none_or(|key| *key == description.key)
}

/// True if an instance of this type may be placed on the node.
pub(crate) fn suits(description: &NodeDescription, spec: &InstanceTypeSpec) -> bool {
    let placement = &spec.placement;
    offers(description, &spec.runtime)
        && capability_for(spec).is_none_or(|capability| has_capability(description, capability))
        && has_files(description, placement)
        && placement.tags.iter().all(|(name, value)| description.tags.get(name) == Some(value))
        && placement.zone.as_ref().is_none_or(|zone| description.zone.as_ref() == Some(zone))
}

/// Everything that [`suits`] reads from a type. Types with equal requirements suit the same nodes.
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

/// Refuses a version that no node could run or build, and lists the alternatives.
pub(crate) fn check_offered(state: &State, spec: &VersionSpec) -> Result<(), Rejection> {
    check_capabilities(state, spec)?;
    for instance_type in &spec.instance_types {
        if state.has_feasible_node(instance_type, &[]) {
            continue;
        }
        check_isolation(state, instance_type)?;

        if let Some(key) = &instance_type.placement.node {
            let Some(node) = state.node_of_key(key) else {
                let reason = format!(
                    "the machine with the data of `{0}` was removed: `pm why {0}` explains what to do",
                    spec.application
                );
                return Err(RejectionCode::NotOffered.with(reason));
            };
            let message = state.describe_stranded(node, instance_type.name.as_str());
            return Err(RejectionCode::NotOffered.with(message));
        }

        let runtime = &instance_type.runtime;
        let subject = format!("instance type `{}`", instance_type.name);
        if state.instance_nodes(Some(runtime)).next().is_none() {
            return Err(not_offered(state, spec, &subject, runtime));
        }
        return Err(RejectionCode::NotOffered.with(format!(
            "no node that offers {} version {} has {}, which {subject} requires under `placement`: \
             change that, or what the nodes have (`pm node show N`)",
            runtime.plugin,
            runtime.version,
            describe_placement(&instance_type.placement)
        )));
    }

    let Some(prepare) = &spec.prepare else {
        return Ok(());
    };
    if state.builder_nodes(spec).next().is_some() {
        return Ok(());
    }

    let reason = match &prepare.runtime {
        Some(runtime) if state.instance_nodes(Some(runtime)).next().is_none() => {
            return Err(not_offered(state, spec, "`prepare`", runtime));
        }
        _ if state.instance_nodes(None).next().is_some() => {
            "the nodes with its language have `builds: 0`, or are unavailable (`pm node list`)".to_owned()
        }
        _ => no_heart(state),
    };
    Err(RejectionCode::NotOffered.with(format!("no node can run the prepare commands: {reason}")))
}

/// Refuses a type without a feasible node, if a node would suit it but cannot isolate.
pub(crate) fn check_isolation(state: &State, spec: &InstanceTypeSpec) -> Result<(), Rejection> {
    let suitable_without_isolation = state
        .nodes
        .values()
        .find(|node| node.lacks_isolation && node.takes_work() && suits(&node.node.description, spec));
    let Some(node) = suitable_without_isolation else {
        return Ok(());
    };

    Err(RejectionCode::NotOffered.with(format!(
        "{} cannot isolate applications, and no other node can run `{}`: it needs {}. \
         `pm cluster isolate --off` does without isolation",
        state.describe_node(node.node.id),
        spec.name,
        Capability::Isolation.needs()
    )))
}

/// The tags and the zone that a node must have.
fn describe_placement(placement: &PlacementSpec) -> String {
    let tags = placement.tags.iter().map(|(name, value)| format!("the tag {name}={value}"));
    let zone = placement.zone.iter().map(|zone| format!("the zone {zone}"));
    tags.chain(zone).collect::<Vec<_>>().join(" and ")
}

/// Why no node offers anything.
fn no_heart(state: &State) -> String {
    let draining = state
        .nodes
        .values()
        .find(|node| node.node.state == NodeState::Draining && node.node.description.roles.contains(&Role::Heart));
    if let Some(node) = draining {
        let id = node.node.id;
        return format!("node {id} is being drained: `pm node undrain {id}` makes it available again");
    }

    let has_builders = state.nodes.values().any(NodeRecord::takes_builds);
    let qualifier = if has_builders { " without `builds_only`" } else { "" };
    format!("no node runs a heart{qualifier}: start one")
}

fn not_offered(state: &State, spec: &VersionSpec, subject: &str, runtime: &RuntimeSpec) -> Rejection {
    let RuntimeSpec { plugin, version, .. } = runtime;
    let offered = offered_runtimes(state);
    // The runtimes of `pm` itself have one version, and cannot be installed.
    let is_builtin = [runtime::SHELL, runtime::STATIC, runtime::IMAGE].contains(&plugin.as_str());
    let needs_no_installation = is_builtin || runtime.has_own_language();
    if !runtime.tools.is_empty() && !offered.is_empty() && needs_no_installation {
        let needs = Capability::Toolchains.needs();
        return RejectionCode::NotOffered.with(format!(
            "no node can run the toolchains of {subject}: a node needs the processors of the one that built it, {needs}"
        ));
    }

    let is_absent = !offered.is_empty() && !offered.contains_key(plugin.as_str());
    let advice = if is_builtin {
        String::new()
    } else if is_absent && let Some(command) = state.install_command(spec) {
        format!(". An administrator installs what is missing with {command}")
    } else {
        ". To add one, install it on a node, as a package of the system or with mise; \
         or request another version in the manifest, or in the project's own version file"
            .to_owned()
    };

    let alternatives = match offered.get(plugin.as_str()) {
        Some(versions) => {
            let versions: Vec<&str> = versions.iter().map(String::as_str).collect();
            format!("nodes have {}", versions.join(", "))
        }
        None if offered.is_empty() => no_heart(state),
        None => {
            let names: Vec<&str> = offered.keys().map(String::as_str).collect();
            format!("nodes offer {}", names.join(", "))
        }
    };

    RejectionCode::NotOffered
        .with(format!("no node offers {plugin} version {version}, which {subject} requires; {alternatives}{advice}"))
}

/// Every runtime that an active heart offers, with its versions.
pub(crate) fn offered_runtimes(state: &State) -> BTreeMap<String, BTreeSet<String>> {
    let mut offered: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for node in state.instance_nodes(None) {
        for (plugin, versions) in &node.node.description.runtimes {
            for version in versions.iter().filter(|version| *version != FETCHED) {
                offered.entry(plugin.to_string()).or_default().insert(version.clone());
            }
        }
    }
    offered
}
