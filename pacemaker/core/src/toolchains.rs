//! The toolchains of releases: which tools a release asks for, which versions it keeps, and what its build has chosen.
//!
//! There is no list of toolchains. They are packages that releases refer to, so they are replicated, backed up and
//! deleted like any other.

mod servers;
mod view;

use common::application::image::Capability;
use common::application::{PrepareSpec, RuntimeSpec, VersionSpec};
use common::id::{JobId, NodeId};
use common::node::Node;
use common::protocol::Feature;
use common::time::Timestamp;
use common::toolchain::{OpenTools, Tool, ToolSpec, Toolchain, range};

use crate::nodes::has_capability;
use crate::records::applications::{Application, Version};
use crate::records::outcome::{Rejection, stale};
use crate::state::State;
use crate::transition::Transition;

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

impl State {
    /// True if builds can fetch toolchains.
    pub fn has_toolchains(&self) -> bool {
        self.toolchain_builder().is_some()
    }

    /// A node that can fetch toolchains for its builds.
    pub fn toolchain_builder(&self) -> Option<&Node> {
        if !self.supports(Feature::Toolchains) {
            return None;
        }

        self.nodes
            .values()
            .filter(|record| record.takes_builds())
            .map(|record| &record.node)
            .find(|node| has_capability(&node.description, Capability::Toolchains))
    }

    /// The release whose tools the next release keeps. A new preview has the tools of its original.
    pub(crate) fn tool_baseline<'a>(&'a self, application: &'a Application) -> Option<&'a Version> {
        let last_release =
            |application: &'a Application| application.versions.get(&application.current.or(application.previous)?);
        last_release(application).or_else(|| {
            last_release(self.preview_source(application).filter(|original| original.name == application.name)?)
        })
    }

    /// Completes the tools of a manifest, given the tools of the release `before`. Returns the tools that the manifest
    /// must do without, because the cluster cannot fetch them.
    pub(crate) fn fit_tools(
        &self,
        spec: &mut VersionSpec,
        before: &[ToolSpec],
        inheritance: Inheritance,
    ) -> Vec<ToolSpec> {
        let can_fetch = self.has_toolchains() && !matches!(inheritance, Inheritance::SamePackage);
        let mut left_out = Vec::new();

        for runtime in spec.runtimes_mut() {
            for tool in &mut runtime.tools {
                tool.is_optional =
                    !matches!(inheritance, Inheritance::Update(_)) && before.iter().all(|old| old.name != tool.name);
            }
            if let Some(language) = self.language_to_fetch(runtime, before, inheritance) {
                runtime.tools.push(language);
                runtime.tools.sort_by_key(|tool| Tool::rank(&tool.name));
            }
            for tool in &mut runtime.tools {
                self.inherit(tool, before, inheritance);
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
        &self,
        runtime: &RuntimeSpec,
        before: &[ToolSpec],
        inheritance: Inheritance,
    ) -> Option<ToolSpec> {
        let tool = Tool::of_runtime(runtime.plugin.as_str())?;
        let request = ToolSpec::new(tool.name, &runtime.version);
        let is_needed = matches!(inheritance, Inheritance::Update(_))
            || kept_toolchain(&request, before).is_some()
            || self.installed_version(runtime).is_none();

        (is_needed && !runtime.has_own_language() && range::is_valid(&runtime.version)).then_some(request)
    }

    /// Gives a tool the toolchain of the release before, or for an update, the series to stay in.
    fn inherit(&self, request: &mut ToolSpec, before: &[ToolSpec], inheritance: Inheritance) {
        let earlier_toolchain = kept_toolchain(request, before);
        let (Inheritance::Update(now), Some(tool)) = (inheritance, Tool::find(&request.name)) else {
            request.toolchain = earlier_toolchain.cloned();
            return;
        };

        let supported_version = earlier_toolchain
            .map(|toolchain| range::numbers(&toolchain.version))
            .or_else(|| self.newest_installed(tool.runtime?, &request.wanted))
            .filter(|version| !tool.has_ended(version, now));
        request.series = supported_version.map(|version| range::dotted(tool.series(&version)));
    }

    /// The newest version on the nodes that a runtime would get.
    fn installed_version(&self, runtime: &RuntimeSpec) -> Option<Vec<u32>> {
        self.newest_installed(runtime.plugin.as_str(), &runtime.version)
    }

    fn newest_installed(&self, plugin: &str, wanted: &str) -> Option<Vec<u32>> {
        let tool = Tool::of_runtime(plugin)?;

        self.nodes
            .values()
            .flat_map(|node| &node.node.description.runtimes)
            .filter(|(name, _)| name.as_str() == plugin)
            .flat_map(|(_, versions)| versions)
            .filter_map(|version| range::release(version))
            .filter(|version| tool.allows(wanted, version))
            .max()
    }

    /// The toolchains of all releases, each once.
    fn stored_toolchains(&self) -> Vec<&Toolchain> {
        let mut toolchains: Vec<&Toolchain> =
            self.all_versions().flat_map(|version| version.spec.toolchains()).collect();
        toolchains.sort_by_key(|toolchain| &toolchain.package.digest);
        toolchains.dedup();
        toolchains
    }

    /// The choices that the build of a release has to make.
    pub(crate) fn open_tools(&self, spec: &VersionSpec) -> OpenTools {
        let mut wanted: Vec<ToolSpec> =
            spec.tools().into_iter().filter(|tool| tool.toolchain.is_none()).cloned().collect();
        if wanted.is_empty() {
            return OpenTools::default();
        }

        wanted.sort_by_key(|tool| Tool::rank(&tool.name));
        let stored = self
            .stored_toolchains()
            .into_iter()
            .filter(|toolchain| wanted.iter().any(|tool| tool.name == toolchain.name))
            .cloned()
            .collect();
        OpenTools { stored, wanted }
    }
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

impl Transition<'_> {
    /// Records the toolchains that a build has chosen. They stay even if the build fails, so that the next attempt
    /// fetches nothing.
    pub(crate) fn pin_tools(&mut self, job: JobId, node: NodeId, choices: &[ToolSpec]) -> Result<(), Rejection> {
        self.check_building(job, Some(node))?;
        let mut toolchains = choices.iter().filter_map(|choice| choice.toolchain.as_ref());
        if !toolchains.all(|toolchain| self.state.has_package(&toolchain.package.digest)) {
            return Err(stale("a toolchain is not in the store"));
        }

        let (id, number) = self.target_of(job).ok_or_else(|| stale(format!("there is no job {job}")))?;
        if let Some(application) = self.application(id)
            && let Some(version) = application.versions.get_mut(&number)
        {
            for runtime in version.spec.runtimes_mut() {
                runtime.pin_tools(choices);
                // The next release requires the pinned tools, and must not differ from this release only in that.
                for tool in &mut runtime.tools {
                    tool.is_optional &= tool.toolchain.is_none();
                }
            }
            if version.spec.tools().is_empty() {
                application.server_major = None;
            }
        }

        self.touch_job(job);
        Ok(())
    }
}
