//! Software that a version needs but no node has, and its installation in the audit log.

use common::application::VersionSpec;
use common::id::NodeId;
use common::manifest::service::server;
use common::protocol::Feature;
use common::software;
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::records::outcome::{Outcome, Rejection};
use crate::state::State;
use crate::transition::Transition;

/// Adds the installation of software to the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordInstallation {
    /// The node.
    pub node: NodeId,
    /// The packages.
    pub packages: Vec<String>,
}

impl LogCommand for RecordInstallation {
    const NEEDS: Option<Feature> = Some(Feature::Software);

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        Some(AuditMessage::cluster(format!(
            "installed {} on {}",
            self.packages.join(" "),
            state.describe_node(self.node)
        )))
    }

    fn apply(&self, _change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        Ok(Outcome::Done)
    }
}

impl State {
    /// The one command that installs all missing languages and database servers of a version.
    pub(super) fn install_command(&self, spec: &VersionSpec) -> Option<String> {
        let mut plugins: Vec<&str> = spec
            .runtimes()
            .filter(|runtime| self.instance_nodes(Some(runtime)).next().is_none())
            .map(|runtime| runtime.plugin.as_str())
            .collect();
        for service in spec.services.iter().filter(|service| !self.offers.contains_key(&service.plugin)) {
            plugins.extend(server(service.plugin.as_str()).map(|server| server.runtime));
        }

        let offered = self.runtimes();
        plugins.retain(|plugin| offered.iter().all(|runtime| runtime.plugin != *plugin));
        software::add_command(&plugins)
    }
}
