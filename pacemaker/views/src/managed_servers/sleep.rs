//! Decides which managed servers sleep while they have no clients, and when.
//!
//! The server of a preview sleeps whenever it is idle. Any other sleeps only while its application does, and only with
//! its log in the archive. `heart/src/runtimes/server/sleep.rs` checks what only the server can see.

use common::application::InstanceTypeSpec;
use common::assignment::HeartReport;
use common::id::{ApplicationId, InstanceId, NodeId, ServiceName};
use common::instance::InstanceState;
use common::manifest::service::{MYSQL, POSTGRES};
use common::protocol::Feature;
use common::server_sleep::{ArchivedLog, ServerSleep, SleepPermission};
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::data::archives::plans::is_managed_postgres;
use pacemaker_core::data::backups::nightly;
use pacemaker_core::lookups::{previews, service_kinds, services};
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::instances::Instance;
use pacemaker_core::records::services::ServiceReference;

use crate::routes::table::is_asleep;

/// The longest time for which a preview's server stays awake without clients. It outlasts the gaps between the steps of
/// a job.
const PREVIEW_IDLE_MAX: Span = Span::seconds(60);
/// The same time for other servers, whose application is asleep by then. It is shorter than the time between two
/// connections of the leader's duties, which would otherwise keep the server awake.
const IDLE_MAX: Span = Span::seconds(10);

/// The time without clients after which a managed server may sleep. None if it never does.
pub(crate) fn idle_limit(state: &State, server: &Application) -> Option<Span> {
    let served = server.serves.as_ref()?;
    let owner = state.applications().get(&served.application)?;
    let has_standby = server.replication.is_some() || server.file_standby.copies().next().is_some();
    let runs_in_image = service_kinds::image_server(state, owner.id, &served.service).is_some();
    if has_standby || runs_in_image || owner.is_air_gapped {
        return None;
    }

    let version = owner.current_or_newest();
    let times = version.into_iter().flat_map(|version| version.types()).filter_map(|spec| spec.sleep);
    if previews::is_disposable(state, owner) {
        return Some(times.fold(PREVIEW_IDLE_MAX, Span::min));
    }

    let version = version?;
    let stays_awake = |spec: &InstanceTypeSpec| {
        spec.sleep.is_none() && spec.static_files.is_none() && version.quantity(&spec.name) > 0
    };
    // A Redis needs hardly more memory than the process that would wait in its place.
    let kind = service_kinds::kind_by_name(state, owner, &served.service)?;
    let is_worthwhile = [POSTGRES, MYSQL].contains(&kind.as_str());
    if !state.supports(Feature::SleepingDatabases) || !is_worthwhile || version.types().any(stays_awake) {
        return None;
    }
    Some(times.min()?.min(IDLE_MAX))
}

/// Whether a server that has an [`idle_limit`] may fall asleep now.
pub(crate) fn permission(state: &State, server: &Application) -> SleepPermission {
    let Some(ServiceReference { application, service }) = &server.serves else {
        return SleepPermission::Withheld;
    };
    let Some(owner) = state.applications().get(application) else {
        return SleepPermission::Withheld;
    };
    if previews::is_disposable(state, owner) {
        return SleepPermission::Always;
    }

    let is_busy = |application: &Application| application.busy_with().is_some() || application.orders().count() > 0;
    let is_lent = services::borrowers(state, owner.id).any(|(_, origin)| origin.service == *service);
    if is_busy(owner) || is_busy(server) || is_lent || has_awake_instance(state, owner) {
        return SleepPermission::Withheld;
    }

    let is_archived =
        is_managed_postgres(state, owner.id, service) && nightly::schedule_of(state, owner, service).is_some();
    if !is_archived {
        return SleepPermission::UnlessNeeded { archived: None };
    }
    match archive_end(owner, service) {
        Some((end, _)) => SleepPermission::UnlessNeeded { archived: Some(end) },
        None => SleepPermission::Withheld,
    }
}

/// The end of a service's archive, and its time by the server's clock.
fn archive_end(owner: &Application, service: &ServiceName) -> Option<(ArchivedLog, Timestamp)> {
    let archive = &owner.backups.get(service)?.archive;
    let head = archive.head.as_ref()?;
    let end = ArchivedLog { lineage: head.lineage.clone(), transactions: head.transactions };
    Some((end, archive.chains.last()?.until()))
}

/// A sleeping server, as far as the leader can rely on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SleepingDatabase {
    /// The last change of its data, by the leader's clock. None if that is unknown.
    pub changed: Option<Timestamp>,
    /// True if the archive has all of its transactions.
    pub is_archived: bool,
}

/// The server of a service, if its node's report says that it sleeps.
pub fn reported_sleep(
    state: &State,
    served: &ServiceReference,
    report: &HeartReport,
    now: Timestamp,
) -> Option<SleepingDatabase> {
    let (instance, _) = sleeper_of(state, served.application, &served.service)?;
    let end = archive_end(state.applications().get(&served.application)?, &served.service);
    judge_status(report.server_sleep.get(&instance)?, end, now.since(report.clock?))
}

/// `lag` is the time by which the node's clock is behind. Without it, a change could seem older than a backup that
/// lacks it.
fn judge_status(status: &ServerSleep, end: Option<(ArchivedLog, Timestamp)>, lag: Span) -> Option<SleepingDatabase> {
    let ServerSleep::Asleep { changed, archived } = status else { return None };

    // After a restore of the cluster, the archive may end before what the server has seen.
    let archived_until = end.filter(|(end, _)| archived.as_ref() == Some(end)).map(|(_, until)| until);
    let changed = changed.or(archived_until).map(|at| at.after(lag));
    Some(SleepingDatabase { changed, is_archived: archived_until.is_some() })
}

/// True if an instance of any release runs the application's code, or is about to.
fn has_awake_instance(state: &State, application: &Application) -> bool {
    application.versions.values().any(|version| {
        state.instances_of(version).any(|instance| {
            let serves_files =
                version.instance_type(&instance.instance_type).is_some_and(|spec| spec.static_files.is_some());
            let is_awake = instance.seen.pid.is_some() || (instance.wants_process() && !is_asleep(state, instance));
            is_awake && !serves_files
        })
    })
}

/// True if the server of a service may be asleep. A regular duty must not connect to it then, because that wakes it.
pub fn may_sleep(state: &State, application: ApplicationId, service: &ServiceName) -> bool {
    state.server_of(application, service).is_some_and(|server| idle_limit(state, server).is_some())
}

/// True if the server of a service sleeps even while its application is awake, so that any regular connection would
/// keep it awake.
pub fn sleeps_whenever_idle(state: &State, application: ApplicationId, service: &ServiceName) -> bool {
    may_sleep(state, application, service)
        && state.applications().get(&application).is_some_and(|owner| previews::is_disposable(state, owner))
}

/// The running instance of a service's server and its node, if that server may sleep.
pub fn sleeper_of(state: &State, application: ApplicationId, service: &ServiceName) -> Option<(InstanceId, NodeId)> {
    let server = state.server_of(application, service)?;
    idle_limit(state, server)?;
    running_instance(state, server).map(|instance| (instance.id, instance.node))
}

fn running_instance<'a>(state: &'a State, server: &'a Application) -> Option<&'a Instance> {
    state.instances_of(server.current_version()?).find(|instance| instance.seen.state == InstanceState::Running)
}

/// The servers that could sleep now, but were started before their application had `sleep`. Such a server has its port
/// itself, so it must restart once.
pub fn due_restarts(state: &State, reports: &NodeReports) -> Vec<ServiceReference> {
    let needs_restart = |server: &&Application| {
        if idle_limit(state, server).is_none() {
            return false;
        }
        let Some(instance) = running_instance(state, server) else { return false };
        let Some(report) = reports.hearts.get(&instance.node).map(|heart| &heart.report) else { return false };

        let is_running =
            report.instances.iter().any(|own| own.id == instance.id && own.state == InstanceState::Running);
        is_running
            && report.protocol.supports(Feature::SleepingDatabases)
            && !report.server_sleep.contains_key(&instance.id)
            && matches!(permission(state, server), SleepPermission::UnlessNeeded { .. })
    };
    state.applications().values().filter(needs_restart).filter_map(|server| server.serves.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(transactions: u64) -> ArchivedLog {
        ArchivedLog { lineage: "1/1".to_owned(), transactions }
    }

    #[test]
    fn change_on_a_node_whose_clock_is_behind_does_not_seem_older() {
        let mariadb = ServerSleep::Asleep { changed: Some(Timestamp(4_000)), archived: None };
        let postgres = ServerSleep::Asleep { changed: None, archived: Some(log(7)) };

        for (status, end) in [(mariadb, None), (postgres, Some((log(7), Timestamp(4_000))))] {
            assert_eq!(judge_status(&status, end, Span(85_000)).unwrap().changed, Some(Timestamp(89_000)));
        }
    }

    #[test]
    fn server_that_is_ahead_of_a_restored_archive_counts_as_changed() {
        let status = ServerSleep::Asleep { changed: None, archived: Some(log(9)) };

        let sleeping = judge_status(&status, Some((log(7), Timestamp(4_000))), Span(0));

        assert_eq!(sleeping, Some(SleepingDatabase { changed: None, is_archived: false }));
    }
}
