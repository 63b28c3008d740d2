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
    /// The schedule. None ends it.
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
    /// Drops the oldest backups. Scheduled backups never displace those that users requested, and the last backup
    /// that passed a full test restore stays until another one has. So does the last one of one moment.
    pub(crate) fn prune(&mut self, protocol: ProtocolVersion) {
        let planned = self.plan.map_or(BACKUPS_KEPT, |plan| plan.keep);
        let requested = planned.max(BACKUPS_KEPT);
        let (mut planned_count, mut requested_count, mut cluster_count) = (0, 0, 0);
        let last_good = self.last_good();
        let last_frozen = self
            .real_backups()
            .rfind(|one| matches!(one.consistency(), Some(FileConsistency::Frozen(_))))
            .map(|one| one.number);
        // After several deletions, the first backup has the real data, and later ones often that of an empty service.
        let mut finals = self.kept.iter().filter(|one| one.occasion == Some(BackupReason::Deletion));
        let first_final = finals.next().map(|backup| backup.number);
        let mut occasions = Vec::new();
        let newest = self.kept.iter().map(|backup| backup.at).max().unwrap_or_default();
        let is_protected = self.is_protected;
        self.kept.reverse();
        self.kept.retain(|backup| {
            // Young backups are not counted either, so that a flood of them displaces older ones only a week later.
            if is_protected && newest.since(backup.at) <= Span(PROTECTED_PERIOD.0 + RECENT_BACKUP.0) {
                return true;
            }
            if backup.by.as_deref() == Some(POINT_AUTHOR) && protocol.supports(Feature::Protection) {
                return newest.since(backup.at) <= PROTECTED_PERIOD || last_good == Some(backup.number);
            }
            if let Some(occasion) = backup.occasion.filter(|_| first_final != Some(backup.number)) {
                occasions.push(occasion);
                let same = occasions.iter().filter(|one| **one == occasion);
                return same.count() <= BACKUPS_PER_OCCASION_MAX;
            }
            let is_requested = backup.by.is_some() && protocol.supports(Feature::NightlyBackups);
            let (count, limit) = match is_requested {
                _ if backup.expires.is_some() => return true,
                _ if backup.set.is_some_and(|set| set.is_for_cluster) => (&mut cluster_count, CLUSTER_SETS_KEPT),
                true => (&mut requested_count, requested),
                false => (&mut planned_count, planned),
            };
            *count = u32::saturating_add(*count, 1);
            *count <= limit || [last_good, last_frozen].contains(&Some(backup.number))
        });
        self.kept.reverse();
    }

    /// True if the schedule requires another backup. After a failure, the next attempt follows in an hour.
    fn is_due(&self, now: Timestamp) -> bool {
        let Some(plan) = self.plan.filter(|_| self.wanted.is_none()) else {
            return false;
        };
        let has_elapsed = |at: Timestamp, hours: u32| now.since(at) >= BackupPlan::span(hours);
        let last = self.last_regular();
        let ended = self.ended.as_ref().filter(|ended| ended.failure.is_some());
        last.is_none_or(|last| has_elapsed(last.at, plan.hours)) && ended.is_none_or(|ended| has_elapsed(ended.at, 1))
    }

    /// Backups that were made as such, oldest first.
    pub(crate) fn real_backups(&self) -> impl DoubleEndedIterator<Item = &Backup> {
        self.kept.iter().filter(|backup| backup.expires.is_none())
    }

    /// The last backup that counts for a schedule. Those for the cluster or for points do not, because they are dropped sooner.
    pub(super) fn last_regular(&self) -> Option<&Backup> {
        self.real_backups().rfind(|backup| {
            backup.set.is_none_or(|set| !set.is_for_cluster) && backup.by.as_deref() != Some(POINT_AUTHOR)
        })
    }

    /// Backups, newest first, and then what is only kept for a week. A restore without a number takes the first.
    pub(crate) fn by_preference(&self) -> impl Iterator<Item = &Backup> {
        let newest = self.kept.iter().rev();
        let replaced = newest.filter(|backup| backup.expires.is_some());
        self.real_backups().rev().chain(replaced)
    }
}

impl Backup {
    /// The backup as the API shows it, without its location.
    pub(crate) fn view(&self) -> BackupView {
        BackupView {
            number: self.number,
            at: self.at,
            size: self.content.size,
            by: self.by.clone(),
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
        let stored = self.backups().filter(|backup| backup.place == BackupLocation::Pacemakers);
        stored.map(|backup| &backup.content)
    }

    /// All backups, including those that are being restored, and those of deleted services.
    pub(crate) fn backups(&self) -> impl Iterator<Item = &Backup> {
        let applications = self.applications.values();
        let all = applications.flat_map(|application| application.backups.values());
        let all = all.flat_map(|backups| {
            let wanted = backups.wanted.iter();
            backups.kept.iter().chain(wanted.filter_map(|wanted| wanted.source())).chain(backups.archive.files())
        });
        all.chain(self.final_backups.iter().map(|one| &one.backup))
    }

    /// The services that need a scheduled backup now.
    pub fn due_backups(&self, now: Timestamp) -> Vec<(ApplicationId, ServiceName)> {
        let all = self.applications.values().flat_map(|application| {
            let due = application.backups.iter().filter(move |(service, backups)| {
                backups.is_due(now)
                    && !self.is_moving(application, service)
                    && self.check_not_lost(application, service).is_ok()
            });
            due.map(|(service, _)| (application.id, service.clone()))
        });
        all.collect()
    }

    /// True if a backup of the service can be made: it has data, and a version of the application can reach that.
    pub fn can_back_up(&self, application: ApplicationId, service: &ServiceName) -> bool {
        self.applications.get(&application).is_some_and(|known| {
            let mut services = known.services.iter();
            let spec = services.find(|one| one.name == *service);
            spec.is_some_and(|spec| !self.all_credentials(application, spec).is_empty())
                && known.current.is_some()
                && self.kind_by_name(known, service).is_some()
                && self.check_backed_up(known, service).is_ok()
                && self.check_not_lost(known, service).is_ok()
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
        let mut services = application.services.iter();
        let Some(spec) = services.find(|one| one.name == *service) else {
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

    /// Returns a backup, or the latest if no number is given.
    pub(crate) fn backup(
        &self,
        application: ApplicationId,
        service: &ServiceName,
        number: Option<u64>,
    ) -> Result<Backup, Rejection> {
        let stored = self.backups_of(application, service);
        let stored: Vec<&Backup> = stored.into_iter().flat_map(Backups::by_preference).collect();
        let mut candidates = stored.iter().copied();
        let found = candidates.find(|backup| number.is_none_or(|number| backup.number == number));
        if let Some((backup, node)) = found.and_then(|backup| Some((backup.number, backup.left_on?))) {
            let reason = format!(
                "backup {backup} of `{service}` stayed on node {node} at a takeover: start that machine, and wait until `pm service show` lists it on another"
            );
            return Err(RejectionCode::Busy.with(reason));
        }
        found.cloned().ok_or_else(|| {
            let numbers: Vec<String> = stored.iter().map(|one| one.number.to_string()).collect();
            let available = match numbers.is_empty() {
                true => "there are none: `pm service backup` makes one".to_owned(),
                false => format!("the existing ones are {}", numbers.join(", ")),
            };
            let which = number.map_or_else(String::new, |number| format!(" {number}"));
            let reason = format!("`{service}` has no backup{which}; {available}");
            RejectionCode::Invalid.with(reason)
        })
    }
}
