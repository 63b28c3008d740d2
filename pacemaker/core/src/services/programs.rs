//! Managed servers whose programs were removed from their node, for example by an upgrade of Debian.

use common::assignment::MissingProgram;
use common::id::NodeId;
use common::manifest::service::servers;
use common::toolchain::tools::FIRST_COMPLETE_VERSION;

use crate::node_reports::NodeReports;
use crate::nodes::{describe_data, workspace_flag};
use crate::state::State;

impl State {
    /// One sentence for each server that cannot start again, with the commands that help.
    pub fn problems_of_programs(&self, reports: &NodeReports) -> Vec<String> {
        reports
            .hearts
            .iter()
            .flat_map(|(node, heart)| {
                heart.report.missing_programs.iter().filter_map(|missing| self.describe_missing(*node, missing))
            })
            .collect()
    }

    fn describe_missing(&self, node: NodeId, missing: &MissingProgram) -> Option<String> {
        let server = self.applications.get(&missing.server)?;
        if server.data_node != Some(node) {
            return None;
        }

        let runtime = &server.current_version()?.spec.instance_types.first()?.runtime;
        let kind = servers().find(|kind| kind.runtime == runtime.plugin.as_str())?;
        let data = self.stored_data(server, &server.services.first()?.name)?;

        let title = kind.title;
        let package = kind.package;
        let flag = workspace_flag(&data.workspace);
        let (needed, help) = match missing.major {
            Some(major) if self.has_toolchains() && major >= FIRST_COMPLETE_VERSION => (
                format!("{title} {major}"),
                format!(
                    "`pm service upgrade {} {} --to {major}{flag}`, which fetches it",
                    data.application, data.service
                ),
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
            self.describe_node(node)
        ))
    }
}
