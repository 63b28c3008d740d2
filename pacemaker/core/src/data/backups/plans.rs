//! The backups that a service has: which are kept, and when the schedule requires the next.

use common::api::backups::{BackupReason, FileConsistency};
use common::api::services::{BackupPlan, BackupView, CopyView};
use common::assignment::PackageReference;
use common::id::{ApplicationId, ServiceName};
use common::manifest::service::{ATTACHED, BUCKET, PARAMETERS, PROGRAM, server};
use common::protocol::{Feature, ProtocolVersion};
use common::time::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use crate::limits::{
    BACKUPS_KEPT, BACKUPS_MAX, BACKUPS_PER_OCCASION_MAX, CLUSTER_SETS_KEPT, PROTECTED_PERIOD, RECENT_BACKUP,
};
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::Application;
use crate::records::backups::{Backup, BackupLocation, Backups, POINT_AUTHOR};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::services::check_service;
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
    const NEEDS: Option<Feature> = Some(Feature::Backups);

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("changed the backup schedule of `{}`", self.service);
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let application = change.state.find_application(self.application)?;
        change.state.check_backed_up(application, &self.service)?;

        let keep_range = 1..=BACKUPS_MAX;
        if self.plan.is_some_and(|plan| plan.hours == 0 || !keep_range.contains(&plan.keep)) {
            let reason =
                format!("a schedule needs at least an hour between backups, and must keep 1 to {BACKUPS_MAX} of them");
            return Err(RejectionCode::Invalid.with(reason));
        }

        let protocol = change.state.protocol;
        if let Some(backups) = change.backups(self.application, &self.service) {
            backups.plan = self.plan;
            backups.is_off = self.plan.is_none() && protocol.supports(Feature::NightlyBackups);
            backups.prune(protocol);
        }

        Ok(Outcome::Done)
    }
}

impl Transition<'_> {
    pub(crate) fn backups(&mut self, id: ApplicationId, service: &ServiceName) -> Option<&mut Backups> {
        let application = self.application(id)?;
        let backups = application.backups.entry(service.clone()).or_default();
        backups.is_protected = application.protection.is_some();
        Some(backups)
    }
}

impl Backups {
    /// Drops the oldest backups. Scheduled backups never displace those that users requested. The last backup that
    /// passed a full test restore stays until another has passed, and so does the last backup whose files are all
    /// from the same moment.
    pub(crate) fn prune(&mut self, protocol: ProtocolVersion) {
        let planned_limit = self.plan.map_or(BACKUPS_KEPT, |plan| plan.keep);
        let requested_limit = planned_limit.max(BACKUPS_KEPT);
        let is_protected = self.is_protected;

        let newest = self.kept.iter().map(|backup| backup.at).max().unwrap_or_default();
        let last_good = self.last_good();
        let last_frozen = self
            .ordinary_backups()
            .rfind(|backup| matches!(backup.consistency(), Some(FileConsistency::Frozen(_))))
            .map(|backup| backup.number);
        // After several deletions, the first backup has the real data, and later backups often contain an empty
        // service.
        let first_final =
            self.kept.iter().find(|backup| backup.occasion == Some(BackupReason::Deletion)).map(|backup| backup.number);

        let mut planned_count = 0;
        let mut requested_count = 0;
        let mut cluster_count = 0;
        let mut occasions = Vec::new();

        // Count from the newest backup, so that the oldest exceed the limits.
        self.kept.reverse();
        self.kept.retain(|backup| {
            // Young backups are not counted either, so that a flood of them displaces older ones only a week later.
            if is_protected && newest.since(backup.at) <= Span(PROTECTED_PERIOD.0 + RECENT_BACKUP.0) {
                return true;
            }
            if backup.requested_by.as_deref() == Some(POINT_AUTHOR) && protocol.supports(Feature::Protection) {
                return newest.since(backup.at) <= PROTECTED_PERIOD || last_good == Some(backup.number);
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

            let is_requested = backup.requested_by.is_some() && protocol.supports(Feature::NightlyBackups);
            let (count, limit) = if backup.set.is_some_and(|set| set.is_for_cluster) {
                (&mut cluster_count, CLUSTER_SETS_KEPT)
            } else if is_requested {
                (&mut requested_count, requested_limit)
            } else {
                (&mut planned_count, planned_limit)
            };
            *count = u32::saturating_add(*count, 1);
            *count <= limit || [last_good, last_frozen].contains(&Some(backup.number))
        });
        self.kept.reverse();
    }

    /// True if the schedule requires another backup. After a failure, the next attempt follows in an hour.
    fn is_due(&self, now: Timestamp) -> bool {
        if self.wanted.is_some() {
            return false;
        }
        let Some(plan) = self.plan else {
            return false;
        };

        let has_elapsed = |at: Timestamp, hours: u32| now.since(at) >= BackupPlan::span(hours);
        let failed = self.ended.as_ref().filter(|ended| ended.failure.is_some());
        self.last_regular().is_none_or(|last| has_elapsed(last.at, plan.hours))
            && failed.is_none_or(|failed| has_elapsed(failed.at, 1))
    }

    /// The ordinary backups, oldest first: everything except what is only kept for a week.
    pub(crate) fn ordinary_backups(&self) -> impl DoubleEndedIterator<Item = &Backup> {
        self.kept.iter().filter(|backup| backup.expires.is_none())
    }

    /// The last backup that counts for a schedule. Backups for the cluster or for points do not count, because they
    /// are dropped sooner.
    pub(super) fn last_regular(&self) -> Option<&Backup> {
        self.ordinary_backups().rfind(|backup| {
            backup.set.is_none_or(|set| !set.is_for_cluster) && backup.requested_by.as_deref() != Some(POINT_AUTHOR)
        })
    }

    /// Backups, newest first, and then what is only kept for a week. A restore without a number takes the first.
    pub(crate) fn by_preference(&self) -> impl Iterator<Item = &Backup> {
        let temporary = self.kept.iter().rev().filter(|backup| backup.expires.is_some());
        self.ordinary_backups().rev().chain(temporary)
    }
}

impl Backup {
    /// The backup as the API shows it, without its location.
    pub(crate) fn view(&self) -> BackupView {
        BackupView {
            number: self.number,
            at: self.at,
            size: self.content.size,
            by: self.requested_by.clone(),
            expires: self.expires,
            occasion: self.occasion,
            set: self.set,
            consistency: self.consistency().cloned(),
            copy: match (&self.copy, &self.place) {
                (Some(name), BackupLocation::Beside { order, .. }) => {
                    Some(CopyView { name: name.clone(), order: *order })
                }
                _ => None,
            },
            data_at: Some(self.data_time()).filter(|at| *at != self.at),
            location: None,
        }
    }
}

impl State {
    /// The contents of backups that pacemakers keep.
    pub(crate) fn backup_contents(&self) -> impl Iterator<Item = &PackageReference> {
        self.backups().filter(|backup| backup.place == BackupLocation::Pacemakers).map(|backup| &backup.content)
    }

    /// All backups, including those that are being restored, and those of deleted services.
    pub(crate) fn backups(&self) -> impl Iterator<Item = &Backup> {
        self.applications
            .values()
            .flat_map(|application| application.backups.values())
            .flat_map(|backups| {
                let being_restored = backups.wanted.iter().filter_map(|order| order.source());
                backups.kept.iter().chain(being_restored).chain(backups.archive.files())
            })
            .chain(self.final_backups.iter().map(|final_backup| &final_backup.backup))
    }

    /// The services that need a scheduled backup now.
    pub fn due_backups(&self, now: Timestamp) -> Vec<(ApplicationId, ServiceName)> {
        self.all_backups()
            .filter(|(application, service, backups)| {
                backups.is_due(now)
                    && !self.is_moving(application, service)
                    && self.check_not_lost(application, service).is_ok()
            })
            .map(|(application, service, _)| (application.id, service.clone()))
            .collect()
    }

    /// True if a backup of the service can be made: it has data, and a version of the application can reach the data.
    pub fn can_back_up(&self, id: ApplicationId, service: &ServiceName) -> bool {
        self.applications.get(&id).is_some_and(|application| {
            let spec = application.services.iter().find(|spec| spec.name == *service);
            spec.is_some_and(|spec| !self.all_credentials(id, spec).is_empty())
                && application.current.is_some()
                && self.kind_by_name(application, service).is_some()
                && self.check_backed_up(application, service).is_ok()
                && self.check_not_lost(application, service).is_ok()
        })
    }

    /// The backups of a service.
    pub fn backups_of(&self, application: ApplicationId, service: &ServiceName) -> Option<&Backups> {
        self.applications.get(&application)?.backups.get(service)
    }

    /// Refuses a service that has no backups.
    pub(crate) fn check_backed_up(&self, application: &Application, service: &ServiceName) -> Result<(), Rejection> {
        application.check_not_managed()?;
        check_service(application, service)?;

        let Some(spec) = application.services.iter().find(|spec| spec.name == *service) else {
            return Ok(());
        };

        let offer = self.offers.get(&spec.plugin).map(|offer| &offer.plugin);
        let provider = offer.unwrap_or(&spec.plugin).as_str();
        let provider = server(provider).map_or(provider, |server| server.shared);
        let reason = match provider {
            BUCKET => "copy it with an S3 client",
            PARAMETERS | PROGRAM => "the cluster has no access to its data",
            ATTACHED => "back it up in the application that it belongs to",
            _ => return Ok(()),
        };
        let reason = format!("`{service}`, a `{}`, has no backups: {reason}", spec.plugin);
        Err(RejectionCode::Invalid.with(reason))
    }

    /// Returns the backup with this number, or the latest if no number is given.
    pub(crate) fn backup(
        &self,
        application: ApplicationId,
        service: &ServiceName,
        number: Option<u64>,
    ) -> Result<Backup, Rejection> {
        let backups: Vec<&Backup> =
            self.backups_of(application, service).into_iter().flat_map(Backups::by_preference).collect();
        let chosen = backups.iter().copied().find(|backup| number.is_none_or(|number| backup.number == number));

        if let Some(backup) = chosen
            && let Some(node) = backup.left_on
        {
            let number = backup.number;
            let reason = format!(
                "backup {number} of `{service}` stayed on node {node} at a takeover: \
                 start that machine, and wait until `pm service show` lists it on another"
            );
            return Err(RejectionCode::Busy.with(reason));
        }

        chosen.cloned().ok_or_else(|| {
            let numbers: Vec<String> = backups.iter().map(|backup| backup.number.to_string()).collect();
            let available = if numbers.is_empty() {
                "there are none: `pm service backup` makes one".to_owned()
            } else {
                format!("the existing ones are {}", numbers.join(", "))
            };
            let which = number.map_or_else(String::new, |number| format!(" {number}"));
            let reason = format!("`{service}` has no backup{which}; {available}");
            RejectionCode::Invalid.with(reason)
        })
    }
}
