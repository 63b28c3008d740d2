//! Managed servers whose programs were removed from their node, for example by an upgrade of Debian.

use common::assignment::MissingProgram;
use common::id::NodeId;
use common::manifest::service::servers;
use common::toolchain::tools::FIRST_COMPLETE_VERSION;
use pacemaker_core::State;
use pacemaker_core::lookups::data_owners::{describe_data, workspace_flag};
use pacemaker_core::lookups::stored_data::stored_data;
use pacemaker_core::lookups::suitable_nodes;
use pacemaker_core::node_reports::NodeReports;

/// One sentence for each server that cannot start again, with the commands that help.
pub fn problems_of_programs(state: &State, reports: &NodeReports) -> Vec<String> {
    reports
        .hearts
        .iter()
        .flat_map(|(node, heart)| {
            heart.report.missing_programs.iter().filter_map(|missing| describe_missing(state, *node, missing))
        })
        .collect()
}

fn describe_missing(state: &State, node: NodeId, missing: &MissingProgram) -> Option<String> {
    let server = state.applications().get(&missing.server)?;
    if server.data_node != Some(node) {
        return None;
    }

    let runtime = &server.current_version()?.spec.instance_types.first()?.runtime;
    let kind = servers().find(|kind| kind.runtime == runtime.plugin.as_str())?;
    let data = stored_data(state, server, &server.services.first()?.name)?;

    let title = kind.title;
    let package = kind.package;
    let flag = workspace_flag(&data.workspace);
    let (needed, help) = match missing.major {
        Some(major) if suitable_nodes::has_toolchains(state) && major >= FIRST_COMPLETE_VERSION => (
            format!("{title} {major}"),
            format!("`pm service upgrade {} {} --to {major}{flag}`, which fetches it", data.application, data.service),
        ),
        Some(major) => (
            format!("{title} {major}"),
            format!(
                "`apt-get install {package}-{major}` there. To switch to a newer version, then run \
                 `pm service upgrade {} {}{flag}`",
                data.application, data.service
            ),
        ),
        None => (title.to_owned(), format!("`apt-get install {package}` there")),
    };

    Some(format!(
        "The server of {} cannot start again, because {needed} is no longer installed on {}. \
         Before the next reboot, run {help}.",
        describe_data(&data),
        state.describe_node(node)
    ))
}
