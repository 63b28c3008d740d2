//! Explains the servers of a database: in `pm why`, `pm service show`, the cluster's status and the audit log.

use common::api::standby::StandbyView;
use common::id::NodeId;
use common::instance::InstanceState;
use common::replication::ServerStage;
use common::time::Span;

use super::decision::Pair;
use super::{ReplicationStep, StepReplication};
use crate::log_command::AuditMessage;
use crate::records::applications::Application;
use crate::records::replication::StandbyPhase;
use crate::state::State;

/// A server that has been starting for less than this time has no problem: its machine may only be busy.
const START_GRACE: Span = Span::seconds(30);

impl Pair<'_> {
    /// The most important problem. The text stays the same while it lasts, because each change is a log entry.
    pub(crate) fn problem(&self) -> Option<String> {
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
        Some(match self.server.live_toolchain() {
            Some(toolchain) => format!("no other machine runs toolchains for {}: add one", toolchain.architecture),
            None => {
                format!("no other machine has PostgreSQL {major} with the same version of ICU: add one, or install it")
            }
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
                "; if an earlier version of `pm` started it, reboot its machine once"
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

impl State {
    /// The standby of a managed server or of an application's files, if one is wanted or is being removed.
    pub(crate) fn standby_view(&self, server: &Application) -> Option<StandbyView> {
        let Some((record, primary)) = server.replication.as_deref().zip(server.data_node) else {
            return self.file_standby_view(server);
        };

        let standby = match (record.standby.map(|node| self.describe_node(node)), record.phase) {
            _ if !record.is_wanted => "its standby is being removed".to_owned(),
            (None, _) => "has no standby yet".to_owned(),
            (Some(node), StandbyPhase::InSync) => format!("its standby on {node} is in sync"),
            (Some(node), StandbyPhase::Joining | StandbyPhase::Pairing) => {
                format!("its standby on {node} is not in sync, so it cannot take over")
            }
        };

        Some(StandbyView {
            primary,
            node: record.standby,
            is_in_sync: record.successor().is_some(),
            at: None,
            awaits_takeover: false,
            summary: format!("the primary is on {}, and {standby}", self.describe_node(primary)),
            trouble: record.trouble.clone(),
        })
    }

    /// The lines of `pm why` about the standbys of an application's databases and files, or of a server.
    pub(crate) fn describe_standbys(&self, application: &Application) -> Vec<String> {
        let servers = application.servers.values().filter_map(|id| self.applications.get(id));
        servers
            .chain([application])
            .filter_map(|server| {
                let StandbyView { summary, trouble, .. } = self.standby_view(server)?;
                let (_, service) = self.service_with_files(server.id)?;
                let problem = trouble.map(|reason| format!("; {reason}")).unwrap_or_default();
                Some(format!("`{service}`: {summary}{problem}"))
            })
            .collect()
    }

    /// One sentence for each database that would not survive the loss of its primary, although it should.
    pub fn problems_of_standbys(&self) -> Vec<String> {
        self.applications
            .values()
            .filter_map(|server| {
                let view = self.standby_view(server).filter(|view| !view.is_in_sync || view.trouble.is_some())?;
                server.wanted_standby()?;
                let served = server.serves.as_ref()?;
                let reason = view.trouble.unwrap_or(view.summary);
                Some(format!(
                    "The database `{}` of `{}` is at risk: {reason}.",
                    served.service,
                    self.application_argument(served.application)
                ))
            })
            .collect()
    }

    /// The entry of the audit log for a step that is about to be taken, if it is worth one.
    pub(super) fn describe_step(&self, command: &StepReplication) -> Option<AuditMessage> {
        let server = self.applications.get(&command.server)?;
        let served = server.serves.as_ref()?;
        let record = server.replication.as_deref()?;
        let service = &served.service;
        let primary = self.describe_node(server.data_node?);
        let standby = || record.standby.map(|node| self.describe_node(node));

        let text = match &command.step {
            ReplicationStep::Place(node) => {
                format!("started a standby of `{service}` on {}", self.describe_node(*node))
            }
            ReplicationStep::Confirm => {
                format!("found the standby of `{service}` on {} in sync", standby()?)
            }
            ReplicationStep::Unpair => format!("let `{service}` continue without its standby on {}", standby()?),
            ReplicationStep::Promote(reason) => {
                format!("promoted the standby of `{service}` on {} in place of {primary}: {reason}", standby()?)
            }
            ReplicationStep::Adopt(node, _) => {
                format!("found the primary of `{service}` on {}", self.describe_node(*node))
            }
            ReplicationStep::Pair
            | ReplicationStep::Forget(_)
            | ReplicationStep::EndMove(_)
            | ReplicationStep::Report(_)
            | ReplicationStep::UpdateStandby
            | ReplicationStep::EndUpdate(_)
            | ReplicationStep::Finish => return None,
        };

        Some(AuditMessage::application(served.application, text))
    }
}
