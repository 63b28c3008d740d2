//! Nightly backups, which every database and directory has until a user sets a schedule or turns them off.
//!
//! They are not recorded as a schedule: the leader finds what is due from the time of the last backup.

use std::collections::BTreeSet;
use std::ops::Range;

use common::api::services::BackupPlan;
use common::digest::Digest;
use common::id::{ApplicationId, ServiceName};
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::command::DeleteBackup;
use pacemaker_core::data::backups::nightly::{all_backups, schedule_of};
use pacemaker_core::lookups::{backups, copies, data_owners};
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::backups::{Backup, BackupLocation, Backups};

use crate::data::backups::plans::last_regular;

/// The age at which a service gets its first backup: its migrations and imports are usually over.
pub(crate) const FIRST_BACKUP_AFTER: Span = Span::seconds(10 * 60);
const HOUR: Span = Span::seconds(3_600);
pub(crate) const DAY: Span = Span::seconds(24 * 3_600);
/// Backups are spread over four hours from 01:00, so that they do not all load the machines at once.
const NIGHT: Range<Span> = HOUR..Span::seconds(5 * 3_600);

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

/// The time since the oldest known version or backup with this service.
pub(super) fn age_of(application: &Application, service: &ServiceName, now: Timestamp) -> Span {
    let versions =
        application.versions.values().filter(|version| version.spec.services.iter().any(|spec| spec.name == *service));
    let backups = application.backups.get(service).into_iter().flat_map(Backups::ordinary_backups);
    let first = versions.map(|version| version.created).chain(backups.map(|backup| backup.at)).min();
    now.since(first.unwrap_or(now))
}

/// The nightly backups that pacemakers store, oldest first.
fn nightly_schedule(backups: &Backups) -> impl DoubleEndedIterator<Item = &Backup> {
    backups.ordinary_backups().filter(|backup| {
        backups.plan.is_none() && backup.requested_by.is_none() && backup.place == BackupLocation::Pacemakers
    })
}

/// True if no backup was made since `slot`, and none has failed recently.
fn is_due_since(backups: &Backups, slot: Timestamp, now: Timestamp) -> bool {
    // A failed backup is repeated after an hour, unless it has failed for lack of space.
    if let Some(ended) = &backups.ended
        && ended.at >= slot
        && let Some(reason) = &ended.failure
        && (now.since(ended.at) < HOUR || reason.ends_with(NO_SPACE))
    {
        return false;
    }

    backups.wanted.is_none() && last_regular(backups).is_none_or(|last| last.at < slot)
}

/// The schedule in force for a service of the application with this ID.
pub fn schedule(state: &State, id: ApplicationId, service: &ServiceName) -> Option<BackupPlan> {
    schedule_of(state, state.applications().get(&id)?, service)
}

/// The services whose nightly backup is due. `utc_offset` is the offset of the leader's time zone, in seconds. A
/// backup that was missed is made as soon as possible.
pub fn due_nightly(state: &State, now: Timestamp, utc_offset: i32) -> Vec<(ApplicationId, ServiceName)> {
    let is_due = |application: &Application, service: &ServiceName| {
        let slot = last_slot(application.id, service, now, utc_offset);
        let backups = application.backups.get(service);
        let is_old_enough = age_of(application, service, now) >= FIRST_BACKUP_AFTER;
        is_old_enough
            && backups.is_none_or(|backups| backups.plan.is_none() && is_due_since(backups, slot, now))
            && application.busy_with().is_none()
            && schedule_of(state, application, service).is_some()
            && backups::can_back_up(state, application.id, service)
            && !data_owners::is_moving(state, application, service)
    };

    state
        .applications()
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
pub fn nightly_usage(state: &State, id: ApplicationId, service: &ServiceName) -> Option<NightlyUsage> {
    if copies::backups_of(state, id, service)?.plan.is_some() {
        return None;
    }

    let mut usage = NightlyUsage::default();
    for (application, name, backups) in all_backups(state) {
        for (age, (_, size)) in own_sizes(nightly_schedule(backups).rev()).enumerate() {
            usage.total = usage.total.saturating_add(size);
            if age == 0 && (application.id, name) != (id, service) {
                usage.reserved = usage.reserved.saturating_add(size);
            }
        }
    }

    Some(usage)
}

/// Each backup with the size of its objects. An object that several backups share counts for the first of them.
fn own_sizes<'a>(backups: impl Iterator<Item = &'a Backup>) -> impl Iterator<Item = (&'a Backup, u64)> {
    let mut counted = BTreeSet::new();
    let may_share = |backup: &Backup| backup.packs.is_some() || backup.reading.is_some();
    backups.map(move |backup| {
        let contents = backup.objects().map(|(content, _)| content);
        let own = contents.filter(|content| !may_share(backup) || counted.insert(&content.digest));
        (backup, own.map(|content| content.size).fold(0, u64::saturating_add))
    })
}

/// The oldest nightly backups that free this many bytes, as far as possible. Each service keeps its newest backup.
pub fn surplus_backups(state: &State, mut bytes: u64) -> Vec<DeleteBackup> {
    let mut older = Vec::new();
    for (application, service, backups) in all_backups(state).filter(|(.., backups)| !backups.is_protected) {
        let irreplaceable = backups.irreplaceable();
        let others = own_sizes(nightly_schedule(backups).rev()).skip(1);
        let expendable = others.filter(|(backup, _)| !irreplaceable.contains(&backup.number));
        older.extend(expendable.map(|(backup, size)| (backup, size, application.id, service)));
    }
    older.sort_by_key(|(backup, ..)| backup.at);

    let mut commands = Vec::new();
    for (backup, size, application, service) in older {
        if bytes == 0 {
            break;
        }
        bytes = bytes.saturating_sub(size);
        commands.push(DeleteBackup { application, service: service.clone(), number: backup.number });
    }

    commands
}

/// True in the hour before the nightly backup of a service is due. The service need not exist yet.
pub(crate) fn is_backup_near(id: ApplicationId, service: &ServiceName, now: Timestamp, utc_offset: i32) -> bool {
    last_slot(id, service, now.after(HOUR), utc_offset) > now
}

/// The last time at which a service's nightly backup was due. It is the same time every night.
fn last_slot(id: ApplicationId, service: &ServiceName, now: Timestamp, utc_offset: i32) -> Timestamp {
    last_daily_moment(&format!("{id} {service}"), NIGHT, now, utc_offset)
}

/// The last occurrence of a time of day, which a hash of `name` picks from `hours`.
pub(crate) fn last_daily_moment(name: &str, hours: Range<Span>, now: Timestamp, utc_offset: i32) -> Timestamp {
    // The last 12 characters of a digest are always hexadecimal.
    let digest = Digest::of(name.as_bytes()).to_string();
    let digits = digest.get(digest.len().saturating_sub(12)..).unwrap_or_default();
    let hash = u64::from_str_radix(digits, 16).unwrap_or_default();
    let time_of_day =
        hours.start.0.saturating_add(hash.checked_rem(hours.end.0.saturating_sub(hours.start.0)).unwrap_or_default());

    let local = now.0.saturating_add_signed(i64::from(utc_offset).saturating_mul(1_000));
    let since_slot = local.saturating_add(DAY.0).saturating_sub(time_of_day).checked_rem(DAY.0).unwrap_or_default();
    Timestamp(now.0.saturating_sub(since_slot))
}
