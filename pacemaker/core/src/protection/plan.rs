//! Plans a point to return to: its parts, the backups that it needs first, and its gaps.
//!
//! Start at `plan_point`. It checks the limits, asks `plan_data` where the data of each service comes from, and adds a
//! gap for each part that the point would lack. Planning changes nothing: `points` orders the backups and records the
//! point.

use std::collections::{BTreeMap, BTreeSet};

use common::api::disks::DiskFill;
use common::api::services::OrderView;
use common::digest::Digest;
use common::id::{ApplicationId, ServiceName};
use common::manifest::service::{ExportedData, exported_data};
use common::size::ByteSize;
use common::time::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use crate::data::archives::recovery;
use crate::data::backups::nightly;
use crate::limits::{POINT_DEFINITIONS_MAX_BYTES, POINTS_MAX, RECENT_BACKUP};
use crate::lookups::{backups, copies, data_owners, losses, service_kinds, takeovers};
use crate::protection::budget;
use crate::records::applications::Application;
use crate::records::backups::{Backup, Backups};
use crate::records::protection::Protection;
use crate::state::State;

/// After a failed backup, requests ask for an approver for this long, instead of ordering another backup.
const FAILURE_REMEMBERED: Span = Span::seconds(2 * 60);

/// The amount of data in a point. Every point has the definition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PointDepth {
    /// No data, before a change that starts no process. Such a change must not wait for a backup.
    Definition,
    /// The data of the last few minutes, before the same code starts again.
    Recent,
    /// Every write that was acknowledged before the request.
    Exact,
}

/// The point that a request needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PointRequest {
    /// The protected application.
    pub application: ApplicationId,
    /// The data that the point needs.
    pub depth: PointDepth,
    /// The digest by which the request is recognized when it is repeated.
    pub id: Digest,
    /// The disk with the least free space among those that store the pacemakers' packages and backups.
    pub disk: Option<DiskFill>,
}

/// The state of a point that has not been made yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PointPlan {
    /// The backup of each service that is ready; none if the service's archive reaches the present.
    pub services: BTreeMap<ServiceName, Option<u64>>,
    /// The services that need a backup.
    pub to_back_up: Vec<ServiceName>,
    /// A service whose data is being backed up, restored, moved or upgraded.
    pub busy: Option<ServiceName>,
    /// The parts that the point would lack.
    pub gaps: Vec<PointGap>,
}

/// A part that a point would lack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PointGap {
    /// The service. None if there can be no point at all.
    pub service: Option<ServiceName>,
    /// The reason, in words.
    pub reason: String,
    /// The consequence for the request.
    pub handling: GapHandling,
}

/// The consequences of a gap for its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GapHandling {
    /// The request waits for an approver.
    Wait,
    /// The request continues with a warning, because the protection is older than this limit.
    Warn,
    /// The request continues, because a person has accepted the gap.
    Accept,
}

impl PointPlan {
    /// True if the point needs no further backup, and waits for no service.
    pub const fn is_ready(&self) -> bool {
        self.to_back_up.is_empty() && self.busy.is_none()
    }

    /// False if a limit leaves no room for the point itself.
    pub fn is_possible(&self) -> bool {
        self.gaps.iter().all(|gap| gap.service.is_some())
    }

    /// The reasons of the gaps with this consequence, if there are any.
    pub fn reasons(&self, handling: GapHandling) -> Option<String> {
        let reasons: Vec<&str> = self
            .gaps
            .iter()
            .filter(|gap| gap.handling == handling)
            .map(|gap| gap.reason.trim_end_matches('.'))
            .collect();

        (!reasons.is_empty()).then(|| reasons.join("; "))
    }

    fn add_gap(&mut self, service: Option<&ServiceName>, reason: String, handling: GapHandling) {
        self.gaps.push(PointGap { service: service.cloned(), reason, handling });
    }
}

/// What happens to a request when a limit is reached. Protections that began before the limits existed have no
/// `accepted`, and must keep working without a person.
const fn handling_at_limit(protection: &Protection) -> GapHandling {
    if protection.accepted.is_some() { GapHandling::Wait } else { GapHandling::Warn }
}

/// A description of the limit that leaves no room for another point.
fn reached_limit(protection: &Protection) -> Option<String> {
    if protection.points.len() >= POINTS_MAX {
        return Some(format!("there are {POINTS_MAX} points from the last week, which is the limit"));
    }

    let bytes = protection.definitions.values().map(|stored| stored.bytes).fold(0, u64::saturating_add);
    if bytes >= POINT_DEFINITIONS_MAX_BYTES {
        let limit = ByteSize(POINT_DEFINITIONS_MAX_BYTES);
        return Some(format!("the definitions of the last week's points have {limit}, which is the limit"));
    }

    None
}

/// The last backup, if a point may use it. It must have begun at `since` or later, or be recent if `since` is none.
fn usable_backup(backups: &Backups, since: Option<Timestamp>, now: Timestamp) -> Option<&Backup> {
    let last = backups.ordinary_backups().next_back()?;
    let predates_live_data = backups.replaced_at.is_some_and(|at| last.at < at);
    let is_new_enough = match since {
        Some(since) => last.reading.as_ref().is_some_and(|reading| since <= reading.began),
        None => now.since(last.at) <= RECENT_BACKUP,
    };

    (is_new_enough && !predates_live_data).then_some(last)
}

/// The point that a request would get now.
pub fn plan_point(state: &State, request: &PointRequest, now: Timestamp) -> PointPlan {
    let Some(application) = state.applications.get(&request.application) else {
        return PointPlan::default();
    };
    let Some(protection) = &application.protection else {
        return PointPlan::default();
    };

    let limit = reached_limit(protection).or_else(|| budget::lacks_room_for_package(state, application, request.disk?));
    if let Some(limit) = limit {
        let mut plan = PointPlan::default();
        plan.add_gap(None, format!("it would have no point: {limit}"), handling_at_limit(protection));
        return plan;
    }

    let since = match request.depth {
        PointDepth::Definition => return PointPlan::default(),
        PointDepth::Recent => None,
        // Nothing tells us whether visitors have written since an earlier backup, so the backup must have begun
        // after the request first arrived.
        PointDepth::Exact => Some(protection.waiting_since(&request.id, now).unwrap_or(now)),
    };
    let mut plan = plan_data(state, application, since, now);
    if let Some(disk) = request.disk {
        fit_backups(state, application, &mut plan, disk, handling_at_limit(protection));
    }

    for service in services_without_backups(state, application) {
        // Only an exact point waits for a service without backups, unless a person has accepted that gap.
        let is_accepted = request.depth != PointDepth::Exact
            || protection.accepted.as_ref().is_none_or(|names| names.contains(&service));
        let handling = if is_accepted { GapHandling::Accept } else { GapHandling::Wait };
        let reason =
            format!("its point would lack `{service}`, which has no backups; an approval accepts that for good");
        plan.add_gap(Some(&service), reason, handling);
    }

    plan
}

/// Decides for each service with backups where the point gets its data: from the archive, from the last backup, or
/// from a new backup. With `since`, a backup must have begun at that time or later.
pub(super) fn plan_data(
    state: &State,
    application: &Application,
    since: Option<Timestamp>,
    now: Timestamp,
) -> PointPlan {
    let id = application.id;
    let mut plan = PointPlan::default();

    for service in application.services.iter().map(|service| &service.name) {
        if !is_part_of_points(state, application, service) {
            continue;
        }

        let backups = application.backups.get(service);
        let has_backup = backups.is_some_and(|backups| backups.ordinary_backups().next().is_some());
        let has_order = backups.is_some_and(|backups| backups.wanted.is_some());
        let is_upgrading = state.server_of(id, service).is_some_and(|server| server.upgrade.is_some());

        if !is_upgrading && is_archiving(state, id, service, now) {
            plan.services.insert(service.clone(), None);
        } else if let Some(backup) = backups.and_then(|backups| usable_backup(backups, since, now)) {
            plan.services.insert(service.clone(), Some(backup.number));
        } else if has_backup && (is_out_of_reach(state, application, service) || copies::is_dropped(state, id, service))
        {
            // The service's data no longer changes, so it needs no new backup.
        } else if let Some(reason) = backup_obstacle(state, application, service, now) {
            let reason = format!("its point would lack `{service}`, which could not be backed up: {reason}");
            plan.add_gap(Some(service), reason, GapHandling::Wait);
        } else if has_order || data_owners::is_moving(state, application, service) || is_upgrading {
            plan.busy = Some(service.clone());
        } else {
            plan.to_back_up.push(service.clone());
        }
    }

    plan
}

/// Turns the backups that do not fit into the budget into gaps.
fn fit_backups(state: &State, application: &Application, plan: &mut PointPlan, disk: DiskFill, handling: GapHandling) {
    let Some(mut room) = budget::room_for_backups(state, disk) else {
        return;
    };

    for service in std::mem::take(&mut plan.to_back_up) {
        let size = application.backups.get(&service).map_or(0, budget::last_size);
        if let Some(remaining_room) = room.checked_sub(size) {
            room = remaining_room;
            plan.to_back_up.push(service);
        } else {
            let size = ByteSize(size);
            let room = ByteSize(room);
            let reason = format!(
                "its point would lack `{service}`, whose backup needs {size} while points have {room} left; \
                 with `pm cluster bucket`, they have no such limit"
            );
            plan.add_gap(Some(&service), reason, handling);
        }
    }
}

/// The services of the current release whose data no point has, such as a cache.
pub fn services_without_backups(state: &State, application: &Application) -> BTreeSet<ServiceName> {
    application
        .current_services()
        .filter(|service| service.has_data() && !is_part_of_points(state, application, &service.name))
        .map(|service| service.name.clone())
        .collect()
}

/// False for a service that has no backups, for a cache, and for a service that no release has used yet.
fn is_part_of_points(state: &State, application: &Application, service: &ServiceName) -> bool {
    let kind = service_kinds::kind_by_name(state, application, service);
    let is_cache = kind.is_some_and(|kind| exported_data(kind.as_str()) == ExportedData::All)
        && nightly::schedule_of(state, application, service).is_none();
    let mut tried_versions = application.versions.values().filter(|version| !version.is_untried);
    let was_used = application.backups.contains_key(service)
        || tried_versions.any(|version| version.spec.services.iter().any(|spec| spec.name == *service));

    was_used && !is_cache && copies::check_backed_up(state, application, service).is_ok()
}

/// True for a service that was detached so long ago that no release has its credentials.
fn is_out_of_reach(state: &State, application: &Application, service: &ServiceName) -> bool {
    losses::check_not_lost(state, application, service).is_ok() && !backups::can_back_up(state, application.id, service)
}

/// True if the archive of a service reaches the present, so that a point needs no backup of it.
fn is_archiving(state: &State, id: ApplicationId, service: &ServiceName, now: Timestamp) -> bool {
    recovery::archive_view(state, id, service, now).is_ok_and(|archive| archive.reaches_now())
}

/// The reason why a service cannot be backed up now, if there is one.
fn backup_obstacle(state: &State, application: &Application, service: &ServiceName, now: Timestamp) -> Option<String> {
    if let Err(rejection) = losses::check_not_lost(state, application, service) {
        return Some(rejection.message);
    }
    if !backups::can_back_up(state, application.id, service) {
        return Some("no current release uses it".to_owned());
    }
    if let Some(reason) = takeovers::silent_machine(state, application, service) {
        return Some(reason);
    }

    let last_order = application.backups.get(service)?.ended.as_ref()?;
    let is_recent_backup = now.since(last_order.at) < FAILURE_REMEMBERED && last_order.task == Some(OrderView::BackUp);
    if is_recent_backup { last_order.failure.clone() } else { None }
}
