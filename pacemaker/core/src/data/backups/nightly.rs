//! Nightly backups, which every database and directory has until a user sets a schedule or turns them off.
//!
//! They are not recorded as a schedule: the leader finds what is due from the time of the last backup.

use common::api::services::BackupPlan;
use common::digest::Digest;
use common::id::{ApplicationId, ServiceName};
use common::manifest::service::{ExportedData, exported_data};
use common::protocol::Feature;
use common::time::{Span, Timestamp};

use super::replaced::DeleteBackup;
use crate::limits::BACKUPS_KEPT;
use crate::records::applications::Application;
use crate::records::backups::{Backup, BackupLocation, Backups};
use crate::state::State;

const NIGHTLY_PLAN: BackupPlan = BackupPlan { hours: 24, keep: BACKUPS_KEPT };
/// The age at which a service gets its first backup: its migrations and imports are usually over.
const FIRST_BACKUP_AFTER: Span = Span::seconds(10 * 60);
const HOUR: Span = Span::seconds(3_600);
const DAY: Span = Span::seconds(24 * 3_600);
/// Backups are spread over four hours from 01:00, so that they do not all load the machines at once.
const NIGHT_START: Span = HOUR;
const NIGHT_LENGTH: Span = Span::seconds(4 * 3_600);

/// The end of the message about a backup that does not fit. Such a backup is not repeated before the next night.
pub const NO_SPACE: &str = "store backups in a bucket (`pm cluster bucket`)";

/// The disk space that nightly backups take on each pacemaker, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NightlyUsage {
    /// The size of all nightly backups.
    pub total: u64,
    /// The size of the newest backup of each other service, which is never deleted to make room.
    pub reserved: u64,
}

impl NightlyUsage {
    /// The most space that nightly backups may take: a quarter of what would be free without them.
    pub fn budget(self, free: u64) -> u64 {
        free.saturating_add(self.total) / 4
    }
}

impl Application {
    /// The time since the oldest known version or backup with this service.
    pub(super) fn age_of(&self, service: &ServiceName, now: Timestamp) -> Span {
        let versions =
            self.versions.values().filter(|version| version.spec.services.iter().any(|spec| spec.name == *service));
        let backups = self.backups.get(service).into_iter().flat_map(Backups::ordinary_backups);
        let first = versions.map(|version| version.created).chain(backups.map(|backup| backup.at)).min();
        now.since(first.unwrap_or(now))
    }
}

impl Backups {
    /// The schedule in force for a kind of service that has nightly backups.
    pub fn schedule(&self) -> Option<BackupPlan> {
        self.plan.or_else(|| (!self.is_off).then_some(NIGHTLY_PLAN))
    }

    /// The nightly backups that pacemakers store, oldest first.
    fn nightly(&self) -> impl DoubleEndedIterator<Item = &Backup> {
        self.ordinary_backups().filter(|backup| {
            self.plan.is_none() && backup.requested_by.is_none() && backup.place == BackupLocation::Pacemakers
        })
    }

    /// True if no backup was made since `slot`, and none has failed recently.
    fn is_due_since(&self, slot: Timestamp, now: Timestamp) -> bool {
        // A failed backup is repeated after an hour, unless it has failed for lack of space.
        if let Some(ended) = &self.ended
            && ended.at >= slot
            && let Some(reason) = &ended.failure
            && (now.since(ended.at) < HOUR || reason.ends_with(NO_SPACE))
        {
            return false;
        }

        self.wanted.is_none() && self.last_regular().is_none_or(|last| last.at < slot)
    }
}

impl State {
    /// The schedule in force for a service. A Redis has no nightly backups, because most are caches.
    pub(crate) fn schedule_of(&self, application: &Application, service: &ServiceName) -> Option<BackupPlan> {
        let backups = application.backups.get(service);
        let kind = self.kind_by_name(application, service);
        let has_nightly = self.supports(Feature::NightlyBackups)
            && kind.is_some_and(|kind| exported_data(kind.as_str()) != ExportedData::All)
            && self.check_backed_up(application, service).is_ok();

        if has_nightly { backups.map_or(Some(NIGHTLY_PLAN), Backups::schedule) } else { backups?.plan }
    }

    /// The schedule in force for a service of the application with this ID.
    pub fn schedule(&self, id: ApplicationId, service: &ServiceName) -> Option<BackupPlan> {
        self.schedule_of(self.applications.get(&id)?, service)
    }

    /// The services whose nightly backup is due. `utc_offset` is the offset of the leader's time zone, in seconds. A
    /// backup that was missed is made as soon as possible.
    pub fn due_nightly(&self, now: Timestamp, utc_offset: i32) -> Vec<(ApplicationId, ServiceName)> {
        let is_due = |application: &Application, service: &ServiceName| {
            let slot = last_slot(application.id, service, now, utc_offset);
            let backups = application.backups.get(service);
            let is_old_enough = application.age_of(service, now) >= FIRST_BACKUP_AFTER;
            is_old_enough
                && backups.is_none_or(|backups| backups.plan.is_none() && backups.is_due_since(slot, now))
                && application.busy_with().is_none()
                && self.schedule_of(application, service).is_some()
                && self.can_back_up(application.id, service)
                && !self.is_moving(application, service)
        };

        self.applications
            .values()
            .flat_map(|application| {
                application
                    .services
                    .iter()
                    .map(|service| &service.name)
                    .filter(|service| is_due(application, service))
                    .map(|service| (application.id, service.clone()))
            })
            .collect()
    }

    /// The disk space of nightly backups, if this service has them.
    pub fn nightly_usage(&self, id: ApplicationId, service: &ServiceName) -> Option<NightlyUsage> {
        if self.backups_of(id, service)?.plan.is_some() {
            return None;
        }

        let mut usage = NightlyUsage::default();
        for (application, name, backups) in self.all_backups() {
            for (age, backup) in backups.nightly().rev().enumerate() {
                usage.total = usage.total.saturating_add(backup.content.size);
                if age == 0 && (application.id, name) != (id, service) {
                    usage.reserved = usage.reserved.saturating_add(backup.content.size);
                }
            }
        }

        Some(usage)
    }

    /// The oldest nightly backups that free this many bytes, as far as possible. Each service keeps its newest backup.
    pub fn surplus_backups(&self, mut bytes: u64) -> Vec<DeleteBackup> {
        let mut older = Vec::new();
        for (application, service, backups) in self.all_backups().filter(|(.., backups)| !backups.is_protected) {
            let others = backups.nightly().rev().skip(1).filter(|backup| backups.last_good() != Some(backup.number));
            older.extend(others.map(|backup| (backup, application.id, service)));
        }
        older.sort_by_key(|(backup, ..)| backup.at);

        let mut commands = Vec::new();
        for (backup, application, service) in older {
            if bytes == 0 {
                break;
            }
            bytes = bytes.saturating_sub(backup.content.size);
            commands.push(DeleteBackup { application, service: service.clone(), number: backup.number });
        }

        commands
    }

    /// The backups of every service, with its application and name.
    pub(crate) fn all_backups(&self) -> impl Iterator<Item = (&Application, &ServiceName, &Backups)> {
        self.applications.values().flat_map(|application| {
            application.backups.iter().map(move |(service, backups)| (application, service, backups))
        })
    }
}

/// The last time at which a service's nightly backup was due. It is the same time every night.
fn last_slot(id: ApplicationId, service: &ServiceName, now: Timestamp, utc_offset: i32) -> Timestamp {
    // A hash of the service picks its time of night. The last 12 characters of a digest are always hexadecimal.
    let digest = Digest::of(format!("{id} {service}").as_bytes()).to_string();
    let digits = digest.get(digest.len().saturating_sub(12)..).unwrap_or_default();
    let hash = u64::from_str_radix(digits, 16).unwrap_or_default();
    let time_of_day = NIGHT_START.0.saturating_add(hash.checked_rem(NIGHT_LENGTH.0).unwrap_or_default());

    let local = now.0.saturating_add_signed(i64::from(utc_offset).saturating_mul(1_000));
    let since_slot = local.saturating_add(DAY.0).saturating_sub(time_of_day).checked_rem(DAY.0).unwrap_or_default();
    Timestamp(now.0.saturating_sub(since_slot))
}
