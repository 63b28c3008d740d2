//! Decides from when the statements that a managed PostgreSQL records are those of the application's current code.
//!
//! The server keeps counting across releases. So whenever the code changes, the leader stores the counts as a baseline,
//! and a rehearsal takes only the statements whose counts have risen since.

use common::id::{ApplicationId, ServiceName, VersionNumber};
use common::instance::InstanceState;
use common::manifest::service::POSTGRES;
use pacemaker_core::State;
use pacemaker_core::lookups::{previews, service_kinds};
use pacemaker_core::records::applications::Application;

/// The code that uses a database. A new baseline is due whenever this changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RunningCode {
    /// The release that first had the current code.
    pub release: VersionNumber,
    /// True while earlier code still runs, such as a warm release or a finishing worker.
    pub has_predecessor: bool,
}

/// The databases that record statements for rehearsals, each with the code that uses it.
pub fn recorded_databases(state: &State) -> impl Iterator<Item = ((ApplicationId, ServiceName), RunningCode)> {
    state.applications().values().flat_map(move |application| {
        let is_postgres = move |service: &&ServiceName| {
            service_kinds::kind_by_name(state, application, service).is_some_and(|kind| kind.as_str() == POSTGRES)
        };
        let databases = application.servers.keys().filter(is_postgres);
        databases
            .filter_map(move |service| Some(((application.id, service.clone()), running_code(state, application)?)))
    })
}

/// The code that an application runs. None while a job may be changing it, and for temporary applications, whose
/// servers may sleep.
pub fn running_code(state: &State, application: &Application) -> Option<RunningCode> {
    let is_temporary = application.copy_of.is_some() || previews::original_of(state, application).is_some();
    if is_temporary || application.job.is_some() {
        return None;
    }

    let release = application.current_version()?.original();
    let earlier = application.versions.values().filter(|version| !version.is_untried && version.original() != release);
    let has_predecessor = earlier.flat_map(|version| state.instances_of(version)).any(|instance| {
        matches!(instance.seen.state, InstanceState::Starting | InstanceState::Running | InstanceState::Stopping)
    });
    Some(RunningCode { release, has_predecessor })
}
