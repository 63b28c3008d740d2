//! The runtimes that nodes offer, and whether a node is suitable for an instance type.

use std::collections::{BTreeMap, BTreeSet};

use common::api::runtimes::RuntimeView;
use common::application::image::Capability;
use common::application::{InstanceTypeSpec, PlacementSpec, RuntimeSpec, VersionSpec};
use common::fetched_language::{FETCHED, FetchableLanguage};
use common::id::NodeId;
use common::manifest::runtime;
use common::manifest::service::server;
use common::node::{Node, NodeDescription, NodeState, Role};
use common::protocol::Feature;
use common::software;
use common::toolchain::ToolSpec;

use crate::records::nodes::NodeRecord;
use crate::records::outcome::{Rejection, RejectionCode};
use crate::replay::ReplayRule;
use crate::state::State;

/// Nodes that could take a new instance of this type.
pub fn feasible_nodes<'a>(state: &'a State, spec: &InstanceTypeSpec) -> impl Iterator<Item = &'a NodeRecord> {
    state.nodes.values().filter(|node| node.takes_instances() && suits(&node.node.description, spec))
}

/// True if a node that is not in `except` could run a new instance of this type.
pub fn has_feasible_node(state: &State, spec: &InstanceTypeSpec, except: &[NodeId]) -> bool {
    feasible_nodes(state, spec).any(|node| !except.contains(&node.node.id))
}

/// The runtimes that a manifest may request: every version that a node offers.
pub fn runtimes(state: &State) -> Vec<RuntimeView> {
    let mut node_counts: BTreeMap<(&str, Vec<u64>, &str), u64> = BTreeMap::new();
    for node in instance_nodes(state, None) {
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
    node_counts.retain(|(plugin, ..), _| *plugin != runtime::IMAGE || state.follows(ReplayRule::Images));
    node_counts.retain(|(.., version), _| *version != Capability::Toolchains.version() || has_toolchains(state));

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
pub fn instance_nodes<'a>(state: &'a State, runtime: Option<&RuntimeSpec>) -> impl Iterator<Item = &'a NodeRecord> {
    state.nodes.values().filter(move |node| {
        node.takes_instances() && runtime.is_none_or(|runtime| offers(&node.node.description, runtime))
    })
}

/// True if a node that takes work has this capability.
pub fn has_capability(state: &State, capability: Capability) -> bool {
    state.nodes.values().any(|node| node.takes_work() && node_has_capability(&node.node.description, capability))
}

/// Nodes that could build a version.
pub fn builder_nodes<'a>(state: &'a State, spec: &VersionSpec) -> impl Iterator<Item = &'a NodeRecord> {
    let runtime = spec.prepare.as_ref().and_then(|prepare| prepare.runtime.as_ref());
    state.nodes.values().filter(move |node| {
        let description = &node.node.description;
        node.takes_builds()
            && runtime.is_none_or(|runtime| offers(description, runtime))
            && runs_tools(description, spec.tools())
            && spec.fetched_languages().all(|language| can_fetch(description, language))
            && spec.build_capabilities().all(|capability| node_has_capability(description, capability))
    })
}

/// True if the node's agent can fetch a language, and the node has the package manager for it.
pub fn can_fetch(description: &NodeDescription, language: &FetchableLanguage) -> bool {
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
pub fn node_has_capability(description: &NodeDescription, capability: Capability) -> bool {
    has_version(description, runtime::IMAGE, capability.version())
}

/// True for a node with a heart that lacks what isolation needs.
pub(crate) fn cannot_isolate(node: &NodeDescription) -> bool {
    node.roles.contains(&Role::Heart) && !node_has_capability(node, Capability::Isolation)
}

/// The capability that a node needs for the sandboxes of a type, if those sandboxes are not ordinary.
pub fn capability_for(spec: &InstanceTypeSpec) -> Option<Capability> {
    let capability = if spec.sandbox.has_apt {
        Capability::Apt
    } else if spec.runtime.image().is_some_and(|image| !image.container.is_usual()) {
        Capability::Compose
    } else {
        Capability::Images
    };
    (!spec.sandbox.is_usual() || spec.runtime.image().is_some()).then_some(capability)
}

/// Refuses a version if no node has a capability that its instances or its build need.
fn check_capabilities(state: &State, spec: &VersionSpec, for_build: &[Capability]) -> Result<(), Rejection> {
    if instance_nodes(state, None).next().is_none() {
        return Ok(());
    }

    let missing = for_build
        .iter()
        .copied()
        .chain(spec.instance_types.iter().filter_map(capability_for))
        .find(|capability| !has_capability(state, *capability));
    let Some(capability) = missing else {
        return Ok(());
    };

    let action = match capability {
        Capability::Images | Capability::Network => "run images, or types with `port` or `public`",
        Capability::Compose => "run images with `environment`, `contents`, `read_only`, `restart` or `ready`",
        Capability::Isolation => "isolate applications",
        Capability::AirGap => "run an application without access to the network",
        Capability::Toolchains | Capability::OwnTools => "fetch toolchains",
        Capability::Dockerfiles => "build a Dockerfile",
        Capability::Apt => "install the packages under `apt`",
        Capability::ServerCopies => "keep the copies of a database",
    };
    // A job can store this sentence, so old logs must get the old one.
    let needs = if capability == Capability::Dockerfiles && !state.supports(Feature::WithoutBuildah) {
        "an agent that runs as root, and either toolchains or buildah (`pm runtime add buildah`)"
    } else {
        capability.needs()
    };
    Err(RejectionCode::NotOffered.with(format!("no node can {action}: a node needs {needs}")))
}

/// True if the node can run the tools of a runtime, and has its version unless a toolchain provides that.
pub fn offers(description: &NodeDescription, runtime: &RuntimeSpec) -> bool {
    let is_installed =
        description.runtimes.get(&runtime.plugin).is_some_and(|versions| versions.contains(&runtime.version));
    let has_language = is_installed || runtime.has_own_language();
    runs_tools(description, &runtime.tools) && has_language
}

/// True if a node can mount these tools, and fetch the tools that have no toolchain yet.
pub fn runs_tools<'a>(node: &NodeDescription, tools: impl IntoIterator<Item = &'a ToolSpec>) -> bool {
    tools.into_iter().all(|spec| match &spec.toolchain {
        Some(toolchain) => has_version(node, runtime::IMAGE, &toolchain.architecture),
        None => node_has_capability(node, Capability::Toolchains),
    })
}

/// True if the node has the files of the application, or no node has them yet.
pub fn has_files(description: &NodeDescription, placement: &PlacementSpec) -> bool {
    placement.node.as_ref().is_none_or(|key| *key == description.key)
}

/// True if an instance of this type may be placed on the node.
pub fn suits(description: &NodeDescription, spec: &InstanceTypeSpec) -> bool {
    let placement = &spec.placement;
    offers(description, &spec.runtime)
        && capability_for(spec).is_none_or(|capability| node_has_capability(description, capability))
        && (!placement.needs_air_gap || node_has_capability(description, Capability::AirGap))
        && has_files(description, placement)
        && has_tags_and_zone(description, placement)
}

/// True if the node has the tags and the zone that a manifest requires.
pub(crate) fn has_tags_and_zone(description: &NodeDescription, placement: &PlacementSpec) -> bool {
    placement.tags.iter().all(|(name, value)| description.tags.get(name) == Some(value))
        && placement.zone.as_ref().is_none_or(|zone| description.zone.as_ref() == Some(zone))
}

/// Refuses a version that no node could run or build, and lists the alternatives.
pub fn check_offered(state: &State, spec: &VersionSpec) -> Result<(), Rejection> {
    check_capabilities(state, spec, &Vec::from_iter(spec.build_capabilities()))?;
    check_types(state, spec)?;
    check_builder(state, spec)
}

/// Refuses a version that is already built, if no node could run it.
pub(crate) fn check_runnable(state: &State, spec: &VersionSpec) -> Result<(), Rejection> {
    check_capabilities(state, spec, &[])?;
    check_types(state, spec)
}

fn check_types(state: &State, spec: &VersionSpec) -> Result<(), Rejection> {
    for instance_type in &spec.instance_types {
        if has_feasible_node(state, instance_type, &[]) {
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
            let message = describe_stranded(state, node, instance_type.name.as_str());
            return Err(RejectionCode::NotOffered.with(message));
        }

        let runtime = &instance_type.runtime;
        let subject = format!("instance type `{}`", instance_type.name);
        if instance_nodes(state, Some(runtime)).next().is_none() {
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
    Ok(())
}

fn check_builder(state: &State, spec: &VersionSpec) -> Result<(), Rejection> {
    let Some(prepare) = &spec.prepare else {
        return Ok(());
    };
    if builder_nodes(state, spec).next().is_some() {
        return Ok(());
    }

    let reason = match &prepare.runtime {
        Some(runtime) if instance_nodes(state, Some(runtime)).next().is_none() => {
            return Err(not_offered(state, spec, "`prepare`", runtime));
        }
        _ if instance_nodes(state, None).next().is_some() => {
            "the nodes with its language have `builds: 0`, or are unavailable (`pm node list`)".to_owned()
        }
        _ => no_heart(state),
    };
    Err(RejectionCode::NotOffered.with(format!("no node can run the prepare commands: {reason}")))
}

/// Refuses a type without a feasible node, if a node would suit it but cannot isolate.
pub fn check_isolation(state: &State, spec: &InstanceTypeSpec) -> Result<(), Rejection> {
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
    } else if is_absent && let Some(command) = install_command(state, spec) {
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
fn offered_runtimes(state: &State) -> BTreeMap<String, BTreeSet<String>> {
    let mut offered: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for node in instance_nodes(state, None) {
        for (plugin, versions) in &node.node.description.runtimes {
            for version in versions.iter().filter(|version| *version != FETCHED) {
                offered.entry(plugin.to_string()).or_default().insert(version.clone());
            }
        }
    }
    offered
}

/// Explains that a type cannot run on the node that has its files.
pub(crate) fn describe_stranded(state: &State, node: &NodeRecord, instance_type: &str) -> String {
    let id = node.node.id;
    format!(
        "the application's files are on {}, which cannot run instance type `{instance_type}` now: \
         `pm node show {id}` shows its state and what it offers",
        state.describe_node(id)
    )
}

/// The one command that installs all missing languages and database servers of a version.
fn install_command(state: &State, spec: &VersionSpec) -> Option<String> {
    let mut plugins: Vec<&str> = spec
        .runtimes()
        .filter(|runtime| instance_nodes(state, Some(runtime)).next().is_none())
        .map(|runtime| runtime.plugin.as_str())
        .collect();
    for service in spec.services.iter().filter(|service| !state.offers.contains_key(&service.plugin)) {
        plugins.extend(server(service.plugin.as_str()).map(|server| server.runtime));
    }

    let offered = runtimes(state);
    plugins.retain(|plugin| offered.iter().all(|runtime| runtime.plugin != *plugin));
    software::add_command(&plugins)
}

/// True if builds can fetch toolchains.
pub fn has_toolchains(state: &State) -> bool {
    toolchain_builder(state).is_some()
}

/// A node that can fetch toolchains for its builds.
pub fn toolchain_builder(state: &State) -> Option<&Node> {
    if !state.follows(ReplayRule::Toolchains) {
        return None;
    }

    state
        .nodes
        .values()
        .filter(|record| record.takes_builds())
        .map(|record| &record.node)
        .find(|node| node_has_capability(&node.description, Capability::Toolchains))
}
