//! The toolchains of releases: which tools a release asks for, which versions it keeps, and what its build must choose.

pub mod servers;
pub(crate) mod view;

use common::application::{PrepareSpec, RuntimeSpec, VersionSpec};
use common::time::Timestamp;
use common::toolchain::{OpenTools, Tool, ToolSpec, Toolchain, range};
use pacemaker_core::State;
use pacemaker_core::lookups::previews::original_of;
use pacemaker_core::lookups::suitable_nodes;
use pacemaker_core::records::applications::{Application, Version};

/// The versions that a new release takes from an earlier release.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Inheritance {
    /// It runs the same package, which only works with the same tools.
    SamePackage,
    /// The release is built with the same tool versions, as far as its requests allow them.
    SameVersions,
    /// The release is built with newer tool versions, within the series that are supported at this time.
    Update(Timestamp),
}

/// The release whose tools the next release keeps. A new preview has the tools of its original.
pub(crate) fn tool_baseline<'a>(state: &'a State, application: &'a Application) -> Option<&'a Version> {
    let last_release =
        |application: &'a Application| application.versions.get(&application.current.or(application.previous)?);
    last_release(application).or_else(|| last_release(original_of(state, application)?))
}

/// Completes the tools of a manifest, given the tools of the release `before`. Returns the tools that the manifest
/// must do without, because the cluster cannot fetch them.
pub(crate) fn fit_tools(
    state: &State,
    spec: &mut VersionSpec,
    before: &[ToolSpec],
    inheritance: Inheritance,
) -> Vec<ToolSpec> {
    let can_fetch = suitable_nodes::has_toolchains(state) && !matches!(inheritance, Inheritance::SamePackage);
    let mut left_out = Vec::new();

    for runtime in spec.runtimes_mut() {
        for tool in &mut runtime.tools {
            tool.is_optional =
                !matches!(inheritance, Inheritance::Update(_)) && before.iter().all(|old| old.name != tool.name);
        }
        if let Some(language) = language_to_fetch(state, runtime, before, inheritance) {
            runtime.tools.push(language);
            runtime.tools.sort_by_key(|tool| Tool::rank(&tool.name));
        }
        for tool in &mut runtime.tools {
            inherit(state, tool, before, inheritance);
        }
        left_out.extend(runtime.tools.extract_if(.., |tool| tool.toolchain.is_none() && !can_fetch));
    }

    if !spec.tools().is_empty() {
        spec.prepare.get_or_insert_with(PrepareSpec::default);
    }
    left_out
}

/// The request for a runtime's language, unless `tools` already requests it or the nodes' program is to be used.
fn language_to_fetch(
    state: &State,
    runtime: &RuntimeSpec,
    before: &[ToolSpec],
    inheritance: Inheritance,
) -> Option<ToolSpec> {
    let tool = Tool::of_runtime(runtime.plugin.as_str())?;
    let request = ToolSpec::new(tool.name, &runtime.version);
    let is_needed = matches!(inheritance, Inheritance::Update(_))
        || kept_toolchain(&request, before).is_some()
        || installed_version(state, runtime).is_none();

    (is_needed && !runtime.has_own_language() && range::is_valid(&runtime.version)).then_some(request)
}

/// Gives a tool the toolchain of the release before, or for an update, the series to stay in.
fn inherit(state: &State, request: &mut ToolSpec, before: &[ToolSpec], inheritance: Inheritance) {
    let earlier_toolchain = kept_toolchain(request, before);
    let (Inheritance::Update(now), Some(tool)) = (inheritance, Tool::find(&request.name)) else {
        request.toolchain = earlier_toolchain.cloned();
        return;
    };

    let supported_version = earlier_toolchain
        .map(|toolchain| range::numbers(&toolchain.version))
        .or_else(|| newest_installed(state, tool.runtime?, &request.wanted))
        .filter(|version| !tool.has_ended(version, now));
    request.series = supported_version.map(|version| range::dotted(tool.series(&version)));
}

/// The newest version on the nodes that a runtime would get.
fn installed_version(state: &State, runtime: &RuntimeSpec) -> Option<Vec<u32>> {
    newest_installed(state, runtime.plugin.as_str(), &runtime.version)
}

fn newest_installed(state: &State, plugin: &str, wanted: &str) -> Option<Vec<u32>> {
    let tool = Tool::of_runtime(plugin)?;

    state
        .node_records()
        .values()
        .flat_map(|node| &node.node.description.runtimes)
        .filter(|(name, _)| name.as_str() == plugin)
        .flat_map(|(_, versions)| versions)
        .filter_map(|version| range::release(version))
        .filter(|version| tool.allows(wanted, version))
        .max()
}

/// The toolchains of all releases, each once.
fn stored_toolchains(state: &State) -> Vec<&Toolchain> {
    let mut toolchains: Vec<&Toolchain> = state.all_versions().flat_map(|version| version.spec.toolchains()).collect();
    toolchains.sort_by_key(|toolchain| &toolchain.package.digest);
    toolchains.dedup();
    toolchains
}

/// The choices that the build of a release has to make.
pub(crate) fn open_tools(state: &State, spec: &VersionSpec) -> OpenTools {
    let mut wanted: Vec<ToolSpec> = spec.tools().into_iter().filter(|tool| tool.toolchain.is_none()).cloned().collect();
    if wanted.is_empty() {
        return OpenTools::default();
    }

    wanted.sort_by_key(|tool| Tool::rank(&tool.name));
    let stored = stored_toolchains(state)
        .into_iter()
        .filter(|toolchain| wanted.iter().any(|tool| tool.name == toolchain.name))
        .cloned()
        .collect();
    OpenTools { stored, wanted }
}

/// The toolchain of an earlier release that a request keeps: the toolchain of the same request, or else a toolchain
/// that the request allows.
fn kept_toolchain<'a>(request: &ToolSpec, before: &'a [ToolSpec]) -> Option<&'a Toolchain> {
    let tool = Tool::find(&request.name)?;
    let same_request = before.iter().find(|old| old.is_same_request(request));

    same_request.and_then(|old| old.toolchain.as_ref()).or_else(|| {
        before
            .iter()
            .filter_map(|old| old.toolchain.as_ref())
            .find(|old| old.name == request.name && tool.allows(&request.wanted, &range::numbers(&old.version)))
    })
}
