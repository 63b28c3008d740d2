//! The nightly schedule, which every database and directory has until a user sets another or turns backups off.

use common::api::services::BackupPlan;
use common::id::ServiceName;
use common::manifest::service::{ExportedData, exported_data};
use common::protocol::Feature;
use common::suggestions::QUEUE_SERVICE;

use crate::limits::BACKUPS_KEPT;
use crate::lookups::{copies, previews, server_settings, service_kinds};
use crate::records::applications::Application;
use crate::records::backups::Backups;
use crate::replay::ReplayRule;
use crate::state::State;

const NIGHTLY_PLAN: BackupPlan = BackupPlan { hours: 24, keep: BACKUPS_KEPT };

/// The schedule in force for a kind of service that has nightly backups.
pub(crate) fn plan_or_nightly(backups: &Backups) -> Option<BackupPlan> {
    backups.plan.or_else(|| (!backups.is_off).then_some(NIGHTLY_PLAN))
}

/// The schedule in force for a service. A cache has no nightly backups.
pub fn schedule_of(state: &State, application: &Application, service: &ServiceName) -> Option<BackupPlan> {
    if application.copy_of.is_some() || previews::is_disposable(state, application) {
        return None;
    }

    let backups = application.backups.get(service);
    let kind = service_kinds::kind_by_name(state, application, service);
    let has_nightly = state.follows(ReplayRule::NightlyBackups)
        && kind.is_some_and(|kind| {
            exported_data(kind.as_str()) != ExportedData::All || !is_cache(state, application, service)
        })
        && copies::check_backed_up(state, application, service).is_ok();

    if has_nightly { backups.map_or(Some(NIGHTLY_PLAN), plan_or_nightly) } else { backups?.plan }
}

/// True for a Redis that its owner allows to lose any key, unless its name says that it holds tasks.
pub(super) fn is_cache(state: &State, application: &Application, service: &ServiceName) -> bool {
    if state.follows(ReplayRule::QueueBackups) && service.as_str() == QUEUE_SERVICE {
        return false;
    }

    !state.supports(Feature::RedisBackups) || server_settings::may_evict_any_key(application, service)
}

/// The backups of every service, with its application and name.
pub fn all_backups(state: &State) -> impl Iterator<Item = (&Application, &ServiceName, &Backups)> {
    state.applications.values().flat_map(|application| {
        application.backups.iter().map(move |(service, backups)| (application, service, backups))
    })
}
