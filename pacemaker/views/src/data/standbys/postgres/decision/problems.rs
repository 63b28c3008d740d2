//! Finds the problem of a database's servers that users are shown.

use common::id::NodeId;
use common::instance::InstanceState;
use common::replication::ServerStage;
use common::time::Span;
use pacemaker_core::data::standbys::postgres::ReplicationStep;
use pacemaker_core::lookups::missing_software::describe_missing_software;
use pacemaker_core::toolchains::servers;

use super::Pair;

/// A server that has been starting for less than this time has no problem: its machine may only be busy.
const START_GRACE: Span = Span::seconds(30);

impl Pair<'_> {
    /// The step that records the problem that users are shown, if it has changed.
    pub(super) fn report_step(&self) -> Option<ReplicationStep> {
        let problem = self.problem();
        if problem == self.record.trouble {
            return None;
        }
        Some(ReplicationStep::Report(problem))
    }

    /// The most important problem. The text stays the same while it lasts, because each change is a log entry.
    pub(super) fn problem(&self) -> Option<String> {
        if let Some((node, _)) = self.newer_server() {
            return Some(format!(
                "the server on {} has a later role than the cluster remembers, and its primary does not respond",
                self.state.describe_node(node)
            ));
        }

        if let Some(reason) = self.server_problem("primary", self.primary) {
            return Some(reason);
        }
        if let Some(standby) = self.record.standby {
            return self.server_problem("standby", standby);
        }
        if !self.record.is_wanted {
            return self
                .record
                .retired
                .iter()
                .filter(|node| self.reports.status(**node).is_none_or(|status| status.trouble.is_some()))
                .find_map(|node| self.server_problem("standby", *node));
        }

        let major = self.reports.status(self.primary)?.major?;
        if self.candidate(major).is_some() {
            return None;
        }
        if let Some(toolchain) = servers::live_toolchain(self.server) {
            return Some(format!("no other machine runs toolchains for {}: add one", toolchain.architecture));
        }

        let reason = format!("no other machine has PostgreSQL {major} with the same version of ICU");
        Some(match describe_missing_software(self.state, self.server.id) {
            Some(missing) => format!("{reason}, and {missing}"),
            None => format!("{reason}: add one, or install it"),
        })
    }

    /// True if a live node has not started its server yet. The node may be downloading a toolchain, and would report a
    /// failure itself.
    fn is_getting_programs(&self, node: NodeId) -> bool {
        if self.state.is_silent(node) {
            return false;
        }
        let Some(version) = self.server.current_version() else {
            return false;
        };

        self.state.instances_of(version).any(|instance| {
            let has_not_started = matches!(
                instance.seen.state,
                InstanceState::Allocated | InstanceState::Registered | InstanceState::Starting
            );
            instance.node == node && instance.assigned && has_not_started
        })
    }

    fn server_problem(&self, role: &str, node: NodeId) -> Option<String> {
        if self.reports.unhealthy_for(node) < self.state.settings().node_ttl {
            return None;
        }

        let server = format!("the {role} on {}", self.state.describe_node(node));
        let Some(status) = self.reports.status(node) else {
            if node != self.primary && self.is_getting_programs(node) {
                return None;
            }
            let may_be_outdated = node == self.primary && self.record.standby.is_none() && !self.state.is_silent(node);
            let advice = if may_be_outdated {
                "; if an earlier version of `pm` started it, run `pm service restart` for it once"
            } else {
                ""
            };
            return Some(format!("{server} does not respond to the leader{advice}"));
        };

        match (&status.trouble, status.stage) {
            (Some(reason), _) => Some(format!("{server} has a problem: {reason}")),
            (None, ServerStage::Waiting) => Some(format!("{server} cannot stream from the primary")),
            (None, _) if self.reports.unhealthy_for(node) < START_GRACE => None,
            (None, _) => Some(format!("{server} is still starting")),
        }
    }
}
