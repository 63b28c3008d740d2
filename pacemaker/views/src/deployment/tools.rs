//! The tools of a deployment: the tools that its manifest names, in the versions that the application already has.

use std::collections::BTreeSet;

use common::application::image::Capability;
use common::toolchain::ToolSpec;
use pacemaker_core::command::{Rejection, RejectionCode};
use pacemaker_core::lookups::suitable_nodes;

use crate::deployment::draft::Draft;
use crate::toolchains::{self, Inheritance};

/// The key of a manifest that notices about tools refer to.
const TOOLS_KEY: &str = "application.tools";

/// Decides which tools come from toolchains, and which versions they keep.
pub(super) fn choose_tools(draft: &mut Draft<'_>) -> Result<(), Rejection> {
    let state = draft.state;
    let content = &draft.request.content;
    let baseline = toolchains::tool_baseline(state, &draft.application).map(|version| &version.spec);
    let baseline_tools: Vec<ToolSpec> = baseline.iter().flat_map(|spec| spec.tools()).cloned().collect();
    let fetches_into_package = baseline.is_some_and(|spec| spec.fetched_languages().next().is_some());

    let (previous_tools, inheritance) = match draft.request.options.update_tools {
        Some(_) if !suitable_nodes::has_toolchains(state) => {
            let needs = Capability::Toolchains.needs();
            return Err(RejectionCode::NotOffered.with(format!("no node can fetch toolchains: a node needs {needs}")));
        }
        Some(now) => (&baseline_tools, Inheritance::Update(now)),
        None if content.package.is_some() => (&content.tools, Inheritance::SamePackage),
        None if fetches_into_package && draft.spec.tools().is_empty() => return Ok(()),
        None => (&baseline_tools, Inheritance::SameVersions),
    };

    let declared: BTreeSet<String> = draft.spec.tools().iter().map(|tool| tool.name.clone()).collect();
    let left_out = toolchains::fit_tools(state, &mut draft.spec, previous_tools, inheritance);
    if content.package.is_none() && left_out.iter().any(|tool| declared.contains(&tool.name)) {
        let text = "this cluster does not fetch toolchains, so the programs of its nodes are used instead of `tools`";
        draft.add_notice(TOOLS_KEY, text.to_owned());
    }

    Ok(())
}
