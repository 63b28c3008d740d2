//! Plans a point to return to: its parts, the backups that it needs first, and its gaps.

use std::collections::{BTreeMap, BTreeSet};

use common::api::disks::DiskFill;
use common::api::services::OrderView;
use common::digest::Digest;
use common::id::{ApplicationId, ServiceName};
use common::manifest::service::{ExportedData, exported_data};
use common::size::ByteSize;
use common::time::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use crate::limits::{POINT_DEFINITIONS_MAX_BYTES, POINTS_MAX, RECENT_BACKUP};
use crate::records::applications::Application;
use crate::records::backups::{Backup, Backups};
use crate::records::protection::Protection;
use crate::state::State;

/// After a failed backup, requests ask for an approver for this long, instead of ordering the next one.
const FAILURE_REMEMBERED: Span = Span::seconds(2 * 60);

/// The amount of data in a point. It always has the definition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PointDepth {
    /// None, before a change that starts no process. Such a change must not wait for a backup.
    Definition,
    /// That of the last minutes, before the same code starts again.
    Recent,
    /// Every write that was acknowledged before the request.
    Exact,
}

/// The point that a request needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PointRequest {
    /// The protected application.
    pub application: ApplicationId,
    /// The data that it needs.
    pub depth: PointDepth,
    /// The digest by which the request is recognized when it is repeated.
    pub id: Digest,
    /// The disk with the least free space among those that store the pacemakers' packages and backups.
    pub disk: Option<DiskFill>,
}

/// The state of a point that has not been made yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PointPlan {
    /// The backup of each service that is ready; none if its archive has the present.
    pub services: BTreeMap<ServiceName, Option<u64>>,
    /// The services that need a backup.
    pub to_back_up: Vec<ServiceName>,
    /// A service whose data is being backed up, restored, moved or upgraded.
    pub busy: Option<ServiceName>,
    /// The parts that it would lack.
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
    /// It waits for an approver.
    Wait,
    /// It continues with a warning, because the protection is older than this limit.
    Warn,
    /// It continues, because a person has accepted the gap.
    Accept,
}

impl PointPlan {
    /// True if nothing more is needed.
    pub const fn is_ready(&self) -> bool {
        self.to_back_up.is_empty() && self.busy.is_none()
    }

    /// False if a limit leaves no room for the point itself.
    pub fn is_possible(&self) -> bool {
        self.gaps.iter().all(|gap| gap.service.is_some())
    }

    /// The reasons of the gaps with this consequence, if there are any.
    pub fn reasons(&self, handling: GapHandling) -> Option<String> {
        let gaps = self.gaps.iter().filter(|gap| gap.handling == handling);
        let reasons: Vec<&str> = gaps.map(|gap| gap.reason.trim_end_matches('.')).collect();
        (!reasons.is_empty()).then(|| reasons.join("; "))
    }

    fn add_gap(&mut self, service: Option<&ServiceName>, reason: String, handling: GapHandling) {
        let service = service.cloned();
        self.gaps.push(PointGap { service, reason, handling });
    }
}

impl Protection {
    /// The consequence of a limit. Protections from before the limits must keep working without a person.
    const fn at_limit(&self) -> GapHandling {
        if self.accepted.is_some() { GapHandling::Wait } else { GapHandling::Warn }
    }

    /// The limit that leaves no room for another point.
    fn reached_limit(&self) -> Option<String> {
        let bytes = self.definitions.values().map(|owned| owned.bytes);
        if self.points.len() >= POINTS_MAX {
            Some(format!("there are {POINTS_MAX} points from the last week, which is the limit"))
        } else {
            (bytes.fold(0, u64::saturating_add) >= POINT_DEFINITIONS_MAX_BYTES).then(|| {
                let limit = ByteSize(POINT_DEFINITIONS_MAX_BYTES);
                format!("the definitions of the last week's points have {limit}, which is the limit")
            })
        }
    }
}

impl Backups {
    /// The last backup, if a point may use it. With `since`, it must have begun at that time or later.
    fn usable(&self, since: Option<Timestamp>, now: Timestamp) -> Option<&Backup> {
        let last = self.real_backups().next_back()?;
        let is_outdated = self.replaced_at.is_some_and(|at| last.at < at);
        let is_new = match since {
            Some(since) => last.reading.as_ref().is_some_and(|reading| since <= reading.began),
            None => now.since(last.at) <= RECENT_BACKUP,
        };
        (is_new && !is_outdated).then_some(last)
    }
}

impl State {
    /// The point that a request would get now.
    pub fn plan_point(&self, request: &PointRequest, now: Timestamp) -> PointPlan {
        let application = self.applications.get(&request.application);
        let Some((application, protection)) = application.and_then(|found| Some((found, found.protection.as_ref()?)))
        else {
            return PointPlan::default();
        };
        let mut plan = PointPlan::default();
        let limit = protection.reached_limit();
        if let Some(limit) = limit.or_else(|| self.lacks_room_for_package(application, request.disk?)) {
            plan.add_gap(None, format!("it would have no point: {limit}"), protection.at_limit());
            return plan;
        }
        let since = match request.depth {
            PointDepth::Definition => return plan,
            PointDepth::Recent => None,
            // Nothing tells us whether visitors have written since an earlier backup.
            PointDepth::Exact => Some(protection.waiting_since(&request.id, now).unwrap_or(now)),
        };
        plan = self.plan_data(application, since, now);
        if let Some(disk) = request.disk {
            self.fit_backups(application, &mut plan, disk, protection.at_limit());
        }
        for service in self.services_without_backups(application) {
            let accepted = protection.accepted.as_ref();
            let is_accepted = since.is_none() || accepted.is_none_or(|names| names.contains(&service));
            let handling = if is_accepted { GapHandling::Accept } else { GapHandling::Wait };
            let reason =
                format!("its point would lack `{service}`, which has no backups; an approval accepts that for good");
            plan.add_gap(Some(&service), reason, handling);
        }
        plan
    }

    /// The part of a plan that is about the services with backups.
    pub(super) fn plan_data(&self, application: &Application, since: Option<Timestamp>, now: Timestamp) -> PointPlan {
        let (id, mut plan) = (application.id, PointPlan::default());
        for service in application.services.iter().map(|service| &service.name) {
            if !self.is_part_of_points(application, service) {
                continue;
            }
            let backups = application.backups.get(service);
            let has_backup = backups.is_some_and(|backups| backups.real_backups().next().is_some());
            let server = self.server_of(id, service);
            let is_upgrading = server.is_some_and(|server| server.upgrade.is_some());
            if !is_upgrading && self.is_archiving(id, service, now) {
                plan.services.insert(service.clone(), None);
            } else if let Some(backup) = backups.and_then(|backups| backups.usable(since, now)) {
                plan.services.insert(service.clone(), Some(backup.number));
            } else if has_backup && (self.is_out_of_reach(application, service) || self.is_dropped(id, service)) {
                // Its data no longer changes.
            } else if let Some(reason) = self.backup_obstacle(application, service, now) {
                let reason = format!("its point would lack `{service}`, which could not be backed up: {reason}");
                plan.add_gap(Some(service), reason, GapHandling::Wait);
            } else if backups.is_some_and(|backups| backups.wanted.is_some())
                || self.is_moving(application, service)
                || is_upgrading
            {
                plan.busy = Some(service.clone());
            } else {
                plan.to_back_up.push(service.clone());
            }
        }
        plan
    }

    /// Turns the backups that do not fit into the budget into gaps.
    fn fit_backups(&self, application: &Application, plan: &mut PointPlan, disk: DiskFill, handling: GapHandling) {
        let Some(mut room) = self.room_for_backups(disk) else {
            return;
        };
        for service in std::mem::take(&mut plan.to_back_up) {
            let size = application.backups.get(&service).map_or(0, Backups::last_size);
            if let Some(rest) = room.checked_sub(size) {
                room = rest;
                plan.to_back_up.push(service);
            } else {
                let (size, room) = (ByteSize(size), ByteSize(room));
                let reason = format!(
                    "its point would lack `{service}`, whose backup needs {size} while points have {room} left; with `pm cluster bucket`, they have no such limit"
                );
                plan.add_gap(Some(&service), reason, handling);
            }
        }
    }

    /// The time of an application's newest point, which the archives of its services must reach.
    pub fn newest_point(&self, id: ApplicationId) -> Option<Timestamp> {
        let protection = self.applications.get(&id)?.protection.as_ref()?;
        protection.points.last().map(|point| point.at)
    }

    /// The services of the current release whose data no point has, such as a cache.
    pub(super) fn services_without_backups(&self, application: &Application) -> BTreeSet<ServiceName> {
        let used = application.current_services();
        used.filter(|service| service.has_data() && !self.is_part_of_points(application, &service.name))
            .map(|service| service.name.clone())
            .collect()
    }

    /// False for a service that has no backups, for a cache, and for one that no release has used yet.
    fn is_part_of_points(&self, application: &Application, service: &ServiceName) -> bool {
        let kind = self.kind_by_name(application, service);
        let is_cache = kind.is_some_and(|kind| exported_data(kind.as_str()) == ExportedData::All)
            && self.schedule_of(application, service).is_none();
        let mut tried = application.versions.values().filter(|version| !version.is_untried);
        let was_used = application.backups.contains_key(service)
            || tried.any(|version| version.spec.services.iter().any(|used| used.name == *service));
        was_used && !is_cache && self.check_backed_up(application, service).is_ok()
    }

    /// True for a service that was detached so long ago that no release has its credentials.
    fn is_out_of_reach(&self, application: &Application, service: &ServiceName) -> bool {
        self.check_not_lost(application, service).is_ok() && !self.can_back_up(application.id, service)
    }

    fn is_archiving(&self, id: ApplicationId, service: &ServiceName, now: Timestamp) -> bool {
        self.archive_view(id, service, now).is_ok_and(|archive| archive.reaches_now())
    }

    fn backup_obstacle(&self, application: &Application, service: &ServiceName, now: Timestamp) -> Option<String> {
        if let Err(lost) = self.check_not_lost(application, service) {
            return Some(lost.message);
        }
        if !self.can_back_up(application.id, service) {
            return Some("no current release uses it".to_owned());
        }
        let ended = application.backups.get(service).and_then(|backups| backups.ended.as_ref());
        let failed = ended.filter(|ended| now.since(ended.at) < FAILURE_REMEMBERED);
        let failed = failed.filter(|ended| ended.task == Some(OrderView::BackUp));
        self.silent_machine(application, service).or_else(|| failed?.failure.clone())
    }
}
