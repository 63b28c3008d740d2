//! Setting the backup schedule of a service, and dropping the backups that are no longer kept.

use common::api::backups::{BackupReason, FileConsistency};
use common::api::services::BackupPlan;
use common::assignment::PackageReference;
use common::id::{ApplicationId, ServiceName};
use common::protocol::ProtocolVersion;
use common::time::Span;
use serde::{Deserialize, Serialize};

use crate::limits::{
    BACKUPS_KEPT, BACKUPS_MAX, BACKUPS_PER_OCCASION_MAX, CLUSTER_SETS_KEPT, PROTECTED_PERIOD, RECENT_BACKUP,
};
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::{copies, previews};
use crate::records::backups::{Backup, BackupLocation, Backups, POINT_AUTHOR};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::replay::ReplayRule;
use crate::state::State;
use crate::transition::Transition;

/// Sets the schedule of backups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanBackups {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
    /// The schedule. None removes the present schedule.
    pub plan: Option<BackupPlan>,
}

impl LogCommand for PlanBackups {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("changed the backup schedule of `{}`", self.service);
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let application = change.state.find_application(self.application)?;
        copies::check_backed_up(change.state, application, &self.service)?;
        if self.plan.is_some() && previews::is_disposable(change.state, application) {
            let reason = "a preview has no scheduled backups, because it is deleted with its pull request";
            return Err(RejectionCode::Invalid.with(reason));
        }

        let keep_range = 1..=BACKUPS_MAX;
        if self.plan.is_some_and(|plan| plan.hours == 0 || !keep_range.contains(&plan.keep)) {
            let reason =
                format!("a schedule needs at least an hour between backups, and must keep 1 to {BACKUPS_MAX} of them");
            return Err(RejectionCode::Invalid.with(reason));
        }

        let protocol = change.state.protocol;
        if let Some(backups) = backups_mut(change, self.application, &self.service) {
            backups.plan = self.plan;
            backups.is_off = self.plan.is_none() && ReplayRule::NightlyBackups.applies_in(protocol);
            prune(backups, protocol);
        }

        Ok(Outcome::Done)
    }
}

pub(crate) fn backups_mut<'a>(
    change: &'a mut Transition<'_>,
    id: ApplicationId,
    service: &ServiceName,
) -> Option<&'a mut Backups> {
    let application = change.application(id)?;
    let backups = application.backups.entry(service.clone()).or_default();
    backups.is_protected = application.protection.is_some();
    Some(backups)
}

/// Drops the oldest backups. Scheduled backups never displace those that users requested. The
/// [irreplaceable](Backups::irreplaceable) backups stay, and so does the last backup whose files are all from the same
/// moment.
pub(crate) fn prune(backups: &mut Backups, protocol: ProtocolVersion) {
    let planned_limit = backups.plan.map_or(BACKUPS_KEPT, |plan| plan.keep);
    let requested_limit = planned_limit.max(BACKUPS_KEPT);
    let is_protected = backups.is_protected;
    let before_failed_release = backups.before_failed_release;

    let newest = backups.kept.iter().map(|backup| backup.at).max().unwrap_or_default();
    let irreplaceable = backups.irreplaceable();
    let last_frozen = backups
        .ordinary_backups()
        .rfind(|backup| matches!(backup.consistency(), Some(FileConsistency::Frozen(_))))
        .map(|backup| backup.number);
    // After several deletions, the first backup has the real data, and later backups often contain an empty
    // service.
    let first_final =
        backups.kept.iter().find(|backup| backup.occasion == Some(BackupReason::Deletion)).map(|backup| backup.number);

    let mut planned_count = 0;
    let mut requested_count = 0;
    let mut cluster_count = 0;
    let mut release_count = 0;
    let mut occasions = Vec::new();

    // Count from the newest backup, so that the oldest exceed the limits.
    backups.kept.reverse();
    backups.kept.retain(|backup| {
        // No point uses these backups, so protection does not lift their limit.
        if backup.occasion == Some(BackupReason::Release) {
            release_count = usize::saturating_add(release_count, 1);
            return release_count <= BACKUPS_PER_OCCASION_MAX || before_failed_release == Some(backup.number);
        }
        // Young backups are not counted either, so that a flood of them displaces older ones only a week later.
        if is_protected && newest.since(backup.at) <= Span(PROTECTED_PERIOD.0 + RECENT_BACKUP.0) {
            return true;
        }
        if backup.requested_by.as_deref() == Some(POINT_AUTHOR) && ReplayRule::Protection.applies_in(protocol) {
            return newest.since(backup.at) <= PROTECTED_PERIOD || irreplaceable.contains(&backup.number);
        }
        if let Some(occasion) = backup.occasion
            && first_final != Some(backup.number)
        {
            occasions.push(occasion);
            return occasions.iter().filter(|seen| **seen == occasion).count() <= BACKUPS_PER_OCCASION_MAX;
        }
        if backup.expires.is_some() {
            return true;
        }

        let is_requested = backup.requested_by.is_some() && ReplayRule::NightlyBackups.applies_in(protocol);
        let (count, limit) = if backup.set.is_some_and(|set| set.is_for_cluster) {
            (&mut cluster_count, CLUSTER_SETS_KEPT)
        } else if is_requested {
            (&mut requested_count, requested_limit)
        } else {
            (&mut planned_count, planned_limit)
        };
        *count = u32::saturating_add(*count, 1);
        *count <= limit || irreplaceable.contains(&backup.number) || last_frozen == Some(backup.number)
    });
    backups.kept.reverse();
}

/// The contents of backups that pacemakers keep.
pub(crate) fn backup_contents(state: &State) -> impl Iterator<Item = &PackageReference> {
    let objects = stored_backups(state).flat_map(Backup::objects);
    objects.filter(|(_, place)| **place == BackupLocation::Pacemakers).map(|(content, _)| content)
}

/// All backups, including those that are being restored, and those of deleted services.
pub(crate) fn stored_backups(state: &State) -> impl Iterator<Item = &Backup> {
    state
        .applications
        .values()
        .flat_map(|application| application.backups.values())
        .flat_map(|backups| {
            let being_restored = backups.wanted.iter().filter_map(|order| order.source());
            backups.kept.iter().chain(being_restored).chain(backups.archive.files())
        })
        .chain(state.final_backups.iter().map(|final_backup| &final_backup.backup))
}
