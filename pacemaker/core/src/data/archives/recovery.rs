//! Point-in-time recovery: the archive of a service and a time become a backup.
//!
//! ```text
//! OrderRecovery ─► a heart replays the log and dumps the database ─► RecordRecovery: one more backup, for a week
//! ```
//! A recovery never touches the live data, so it runs next to the orders of `backups`.

use common::api::backups::BackupReason;
use common::api::recovery::{ArchiveView, RecoveryView, RecoveryWindow};
use common::id::{ApplicationId, NodeId, ServiceName};
use common::job::JobKind;
use common::manifest::service::{POSTGRES, server};
use common::protocol::Feature;
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use super::plans::ArchiveGoal;
use crate::limits::REPLACED_DATA_KEPT;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::backups::archives::Archive;
use crate::records::backups::{Backup, Backups};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::services::check_service;
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// Orders a backup of the data that a service had at an earlier time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderRecovery {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
    /// The time.
    pub to: Timestamp,
}

/// Records the outcome of a recovery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordRecovery {
    /// The recovery.
    pub order: OrderRecovery,
    /// The backup, which has no number yet, or the reason for a failure.
    pub outcome: Result<Box<Backup>, String>,
}

impl LogCommand for OrderRecovery {
    const NEEDS: Option<Feature> = Some(Feature::Archives);

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("recovered `{}` as of {} into a backup", self.service, self.to);
        Some(AuditMessage::application(self.application, text))
    }

    /// Repeating the request while the same time is being recovered changes nothing.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let service = &self.service;
        let to = self.to;
        let now = change.now();
        let archive = change.state.archive_view(self.application, service, now)?;

        let refuse = |reason: String| Err(RejectionCode::Invalid.with(reason));
        if let Some(reason) = archive.unavailable {
            return refuse(reason);
        }
        if to > now {
            return refuse(format!("{to} is in the future: the cluster's time is {now}"));
        }
        if !archive.windows.iter().any(|window| window.contains(to)) {
            return refuse(format!(
                "the archive of `{service}` does not contain {to}: `pm service show` lists the times that it has"
            ));
        }

        let backups = change.state.backups_of(self.application, service);
        match backups.and_then(|backups| backups.archive.pending_recovery()) {
            Some(pending) if pending.to == to => return Ok(Outcome::Done),
            Some(pending) => {
                let reason =
                    format!("`{service}` is being recovered to {}: try again when that has finished", pending.to);
                return Err(RejectionCode::Busy.with(reason));
            }
            None => {}
        }

        let by = change.author.clone();
        if let Some(backups) = change.backups(self.application, service) {
            backups.archive.recovery = Some(RecoveryView { to, by, backup: None, failure: None });
        }
        change.begin_data_job(JobKind::Restore, self.application, service, None);
        Ok(Outcome::Done)
    }
}

impl LogCommand for RecordRecovery {
    const NEEDS: Option<Feature> = Some(Feature::Archives);

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let order = &self.order;
        let now = change.now();
        let protocol = change.state.protocol;

        // Record the file even if the recovery is no longer pending, so that an unused object is deleted later.
        change.record_file(self.outcome.as_deref().ok())?;

        let pending = change
            .state
            .backups_of(order.application, &order.service)
            .and_then(|backups| backups.archive.pending_recovery())
            .cloned();
        if let Some(pending) = pending
            && pending.to == order.to
            && let Some(backups) = change.backups(order.application, &order.service)
        {
            backups.end_recovery(pending, self, now);
            backups.prune(protocol);
        }

        Ok(Outcome::Done)
    }
}

impl Backups {
    /// Stores the outcome of a recovery, and adds its backup if it has succeeded.
    fn end_recovery(&mut self, mut recovery: RecoveryView, result: &RecordRecovery, now: Timestamp) {
        match &result.outcome {
            Ok(backup) => {
                self.last = self.last.saturating_add(1);
                let backup = Backup {
                    number: self.last,
                    requested_by: recovery.by.clone(),
                    expires: Some(now.after(REPLACED_DATA_KEPT)),
                    occasion: Some(BackupReason::Recovery),
                    ..Backup::clone(backup)
                };
                // The backup goes last, whatever its time, because earlier recoveries must make room for it.
                self.kept.push(backup);
                recovery.backup = Some(self.last);
            }
            Err(reason) => recovery.failure = Some(truncate_message(reason)),
        }

        self.archive.recovery = Some(recovery);
    }
}

impl Archive {
    /// The times of all chains, joined where they overlap.
    fn windows(&self) -> Vec<RecoveryWindow> {
        let mut windows: Vec<RecoveryWindow> = Vec::new();
        for chain in &self.chains {
            if let Some(last) = windows.last_mut()
                && chain.since() <= last.until
            {
                last.until = chain.until();
            } else {
                windows.push(RecoveryWindow { from: chain.since(), until: chain.until(), is_open: false });
            }
        }
        windows
    }
}

impl State {
    /// The archive of a service, as the API shows it.
    ///
    /// # Errors
    /// If there is no such service.
    pub fn archive_view(
        &self,
        application: ApplicationId,
        service: &ServiceName,
        now: Timestamp,
    ) -> Result<ArchiveView, Rejection> {
        let owner = self.find_application(application)?;
        check_service(owner, service)?;

        let blank = Archive::default();
        let archive = owner.backups.get(service).map_or(&blank, |backups| &backups.archive);
        let goal = self.archive_goal(application, service, now);
        let mut windows = archive.windows();
        if let Some(last) = windows.last_mut() {
            last.is_open = goal == Some(ArchiveGoal::Archive) && archive.head.is_some();
        }

        // The view includes this reason only if the archive has no window.
        let reason = match goal {
            None if !self.supports(Feature::Archives) => "upgrade all pacemakers first",
            None if owner.borrowed.contains_key(service) => "recover it in the application that it belongs to",
            None => "only a PostgreSQL server that the cluster runs has an archive",
            Some(ArchiveGoal::Release) => "backups are turned off",
            Some(_) => "the archive has not begun yet; it begins a few minutes after the server",
        };
        let unavailable = format!("point-in-time recovery is not available: {reason}");

        let latest = windows.last().map(|last| {
            let reaches_present = last.is_open && archive.failure.is_none();
            if reaches_present { now } else { last.until }
        });

        Ok(ArchiveView {
            latest,
            // The job of a recovery has no order number.
            job: self.job_of_order(application, service, None),
            unavailable: windows.is_empty().then_some(unavailable),
            windows,
            bytes: archive.files().map(|file| file.content.size).sum(),
            failure: archive.failure.clone(),
            recovery: archive.recovery.clone(),
            tested: archive.tested.clone(),
        })
    }

    /// The backup that the last recovery of a service has made, if that recovery was to the time `to`.
    pub(crate) fn recovered_backup(&self, id: ApplicationId, service: &ServiceName, to: Timestamp) -> Option<u64> {
        let recovery = self.backups_of(id, service)?.archive.recovery.as_ref()?;
        if recovery.to != to {
            return None;
        }

        // The backup may have been deleted since.
        self.backup(id, service, Some(recovery.backup?)).ok().map(|backup| backup.number)
    }

    /// The recoveries that are in progress.
    pub fn pending_recoveries(&self) -> Vec<OrderRecovery> {
        self.all_backups()
            .filter_map(|(application, service, backups)| {
                Some(OrderRecovery {
                    application: application.id,
                    service: service.clone(),
                    to: backups.archive.pending_recovery()?.to,
                })
            })
            .collect()
    }

    /// The nodes that can replay the log of a major version. The server's own node is first, because it has the
    /// extensions that the database uses.
    pub fn replay_nodes(&self, order: &OrderRecovery, major: u32) -> Vec<NodeId> {
        let kind = server(POSTGRES);
        let major = major.to_string();
        let is_wanted_major = |version: &str| version.split('.').next() == Some(major.as_str());
        let mut capable: Vec<NodeId> = self
            .nodes
            .values()
            .filter(|record| {
                let has_programs = record.node.description.runtimes.iter().any(|(name, versions)| {
                    let is_postgres = kind.is_some_and(|kind| kind.runtime == name.as_str());
                    is_postgres && versions.iter().any(|version| is_wanted_major(version))
                });
                has_programs && record.takes_commands()
            })
            .map(|record| record.node.id)
            .collect();

        let server_node = self.server_of(order.application, &order.service).and_then(|server| server.data_node);
        capable.sort_by_key(|node| Some(*node) != server_node);

        // The server's node may have the programs without saying so: an upgrade uses programs that were installed after
        // the agent described its node.
        if let Some(node) = server_node
            && !capable.contains(&node)
            && !self.is_silent(node)
        {
            capable.push(node);
        }

        capable
    }
}
