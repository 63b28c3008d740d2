//! Points to return to: a time in the archive or a recent backup for each service, and the release.

use std::collections::{BTreeMap, BTreeSet};

use common::api::protection::ReturnPoint;
use common::api::services::OrderView;
use common::id::{ApplicationId, ServiceName, VersionNumber};
use common::manifest::service::{ExportedData, exported_data};
use common::protocol::Feature;
use common::time::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use crate::limits::{NAME_MAX_CHARACTERS, POINTS_MAX, PROTECTED_PERIOD, RECENT_BACKUP};
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::Application;
use crate::records::backups::orders::BackupOrder;
use crate::records::backups::{Backup, Backups, POINT_AUTHOR};
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::state::State;
use crate::text::truncate;
use crate::transition::Transition;

/// After a failed backup, requests ask for an approver for this long, instead of ordering the next one.
const FAILURE_REMEMBERED: Span = Span::seconds(2 * 60);
/// The operations that one point lists.
const OPERATIONS_LISTED: usize = 10;
const DAY: Span = Span::seconds(24 * 3_600);

/// Records a point to return to, or else orders the backups that it lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MarkPoint {
    /// The protected application.
    pub application: ApplicationId,
    /// The operation that follows, with its author. None only orders backups.
    pub before: Option<String>,
}

/// Whether a point can be made now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PointReadiness {
    /// It can, with these backups, or with the archive where there is none.
    Ready(BTreeMap<ServiceName, Option<u64>>),
    /// These services need a backup.
    Lacks(Vec<ServiceName>),
    /// The data of this service is being backed up, restored, moved or upgraded.
    Busy(ServiceName),
    /// It cannot, for this reason.
    Impossible(String),
}

impl LogCommand for MarkPoint {
    fn needs(&self) -> Option<Feature> {
        Some(Feature::Protection)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let (id, now) = (self.application, change.now());
        match (change.state.point_readiness(id, now), &self.before) {
            (PointReadiness::Ready(services), Some(before)) => {
                if let Some(application) = change.application(id) {
                    application.add_point(now, services, before);
                }
            }
            (PointReadiness::Lacks(services), None) => {
                change.by = Some(POINT_AUTHOR.to_owned());
                for service in services {
                    change.submit_order(id, &service, BackupOrder::backup(0));
                }
            }
            _ => return Err(stale("the backups have changed in the meantime")),
        }
        Ok(Outcome::Done)
    }
}

impl Application {
    fn add_point(
        &mut self,
        at: Timestamp,
        services: BTreeMap<ServiceName, Option<u64>>,
        before: &str,
    ) {
        let Some(protection) = &mut self.protection else {
            return;
        };
        let points = &mut protection.points;
        let number = points
            .last()
            .map_or(1, |last| last.number.saturating_add(1));
        points.retain(|point| at.since(point.at) <= PROTECTED_PERIOD);
        let (before, is_full) = (
            truncate(before, 2 * NAME_MAX_CHARACTERS),
            points.len() >= POINTS_MAX,
        );
        // Without an archive or a new release, another point would restore the same.
        let is_same = |last: &ReturnPoint| {
            last.release == self.current && services.values().all(Option::is_some)
        };
        match points.last_mut() {
            Some(last)
                if last.services == services
                    && (is_full || is_same(last) && at.since(last.at) < RECENT_BACKUP) =>
            {
                last.before.push(before);
                last.before.dedup();
                last.before.truncate(OPERATIONS_LISTED);
            }
            Some(_) | None => points.push(ReturnPoint {
                number,
                at,
                release: self.current,
                services,
                deleted: BTreeSet::new(),
                before: vec![before],
            }),
        }
    }

    /// Removes a service from the points whose backup or archive is being deleted. A later service with its name has
    /// another archive, and uses the same numbers for other backups.
    pub(crate) fn remove_from_points(
        &mut self,
        service: &ServiceName,
        is_deleted: impl Fn(Option<u64>) -> bool,
    ) {
        for point in self
            .protection
            .iter_mut()
            .flat_map(|protection| &mut protection.points)
        {
            if point
                .services
                .get(service)
                .copied()
                .is_some_and(&is_deleted)
            {
                point.services.remove(service);
                point.deleted.insert(service.clone());
            }
        }
    }

    /// True for the release of a day's first point. Keeping those of all points would leave no room for new ones.
    pub(crate) fn is_kept_for_point(&self, release: VersionNumber) -> bool {
        let day = |point: &ReturnPoint| point.at.0.checked_div(DAY.0);
        let all = self.protection.iter();
        let mut days = all.flat_map(|protection| {
            protection
                .points
                .chunk_by(|earlier, later| day(earlier) == day(later))
        });
        days.any(|points| {
            points
                .first()
                .is_some_and(|first| first.release == Some(release))
        })
    }
}

impl Backups {
    /// The last backup, if it is recent enough for a point and the live data has not been replaced since.
    fn recent(&self, now: Timestamp) -> Option<&Backup> {
        let last = self.real_backups().next_back()?;
        let is_outdated = self.replaced_at.is_some_and(|at| last.at < at);
        (!is_outdated && now.since(last.at) <= RECENT_BACKUP).then_some(last)
    }
}

impl State {
    /// Whether a point of an application can be made now.
    #[must_use]
    pub fn point_readiness(&self, id: ApplicationId, now: Timestamp) -> PointReadiness {
        let (mut ready, mut lacking, mut busy) = (BTreeMap::new(), Vec::new(), None);
        let Some(application) = self.applications.get(&id) else {
            return PointReadiness::Ready(ready);
        };
        for service in application.services.iter().map(|service| &service.name) {
            if !self.is_part_of_points(application, service) {
                continue;
            }
            let backups = application.backups.get(service);
            let has_backup = backups.is_some_and(|backups| backups.real_backups().next().is_some());
            let server = self.server_of(id, service);
            let is_upgrading = server.is_some_and(|server| server.upgrade.is_some());
            if !is_upgrading && self.is_archiving(id, service, now) {
                ready.insert(service.clone(), None);
            } else if let Some(backup) = backups.and_then(|backups| backups.recent(now)) {
                ready.insert(service.clone(), Some(backup.number));
            } else if has_backup
                && (self.is_out_of_reach(application, service) || self.is_dropped(id, service))
            {
                // Its data no longer changes.
            } else if let Some(reason) = self.backup_obstacle(application, service, now) {
                return PointReadiness::Impossible(format!(
                    "could not back up `{service}`: {reason}"
                ));
            } else if backups.is_some_and(|backups| backups.wanted.is_some())
                || self.is_moving(application, service)
                || is_upgrading
            {
                busy = Some(service.clone());
            } else {
                lacking.push(service.clone());
            }
        }
        match busy {
            _ if !lacking.is_empty() => PointReadiness::Lacks(lacking),
            Some(service) => PointReadiness::Busy(service),
            None => PointReadiness::Ready(ready),
        }
    }

    /// The time of an application's newest point, which the archives of its services must reach.
    #[must_use]
    pub fn newest_point(&self, id: ApplicationId) -> Option<Timestamp> {
        let protection = self.applications.get(&id)?.protection.as_ref()?;
        protection.points.last().map(|point| point.at)
    }

    /// False for a service that has no backups, for a cache, and for one that no release has used yet.
    fn is_part_of_points(&self, application: &Application, service: &ServiceName) -> bool {
        let kind = self.kind_by_name(application, service);
        let is_cache = kind.is_some_and(|kind| exported_data(kind.as_str()) == ExportedData::All)
            && self.schedule_of(application, service).is_none();
        let mut tried = application
            .versions
            .values()
            .filter(|version| !version.is_untried);
        let was_used = application.backups.contains_key(service)
            || tried.any(|version| {
                version
                    .spec
                    .services
                    .iter()
                    .any(|used| used.name == *service)
            });
        was_used && !is_cache && self.check_backed_up(application, service).is_ok()
    }

    /// True for a service that was detached so long ago that no release has its credentials.
    fn is_out_of_reach(&self, application: &Application, service: &ServiceName) -> bool {
        self.check_not_lost(application, service).is_ok()
            && !self.can_back_up(application.id, service)
    }

    fn is_archiving(&self, id: ApplicationId, service: &ServiceName, now: Timestamp) -> bool {
        self.archive_view(id, service, now)
            .is_ok_and(|archive| archive.reaches_now())
    }

    fn backup_obstacle(
        &self,
        application: &Application,
        service: &ServiceName,
        now: Timestamp,
    ) -> Option<String> {
        if let Err(lost) = self.check_not_lost(application, service) {
            return Some(lost.message);
        }
        if !self.can_back_up(application.id, service) {
            return Some("no current release uses it".to_owned());
        }
        let ended = application
            .backups
            .get(service)
            .and_then(|backups| backups.ended.as_ref());
        let failed = ended.filter(|ended| now.since(ended.at) < FAILURE_REMEMBERED);
        let failed = failed.filter(|ended| ended.task == Some(OrderView::BackUp));
        self.silent_machine(application, service)
            .or_else(|| failed?.failure.clone())
    }
}
