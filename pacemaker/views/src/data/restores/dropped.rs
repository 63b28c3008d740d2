//! Reports databases that are missing on a working server, and lists the databases that the leader checks for that.

use std::collections::BTreeSet;

use common::api::data_copies::DataCopy;
use common::id::{ApplicationId, ServiceName};
use common::job::JobState;
use common::manifest::service::{MYSQL, POSTGRES};
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::data::backups::nightly;
use pacemaker_core::lookups::copies::{self, copies_of};
use pacemaker_core::lookups::{losses, service_kinds};
use pacemaker_core::records::applications::Application;

/// The services that have a PostgreSQL or MySQL database.
pub fn sql_databases(state: &State) -> impl Iterator<Item = (ApplicationId, &ServiceName)> {
    state.applications().values().flat_map(move |application| {
        let databases = application.services.iter().filter(move |service| {
            service_kinds::kind_of(state, application.id, service)
                .is_some_and(|kind| [POSTGRES, MYSQL].contains(&kind.as_str()))
        });
        databases.map(|service| (application.id, &service.name))
    })
}

/// The applications with a job that has failed or was aborted within this time.
pub fn recently_failed(state: &State, within: Span, now: Timestamp) -> BTreeSet<ApplicationId> {
    state
        .job_records()
        .values()
        .map(|record| &record.job)
        .filter(|job| job.state != JobState::Succeeded && job.finished.is_some_and(|at| now.since(at) < within))
        .map(|job| job.application)
        .collect()
}

/// Why the data of a service is missing, whether it was lost or dropped, and what to do.
pub(crate) fn absence_of(state: &State, application: &Application, service: &ServiceName) -> Option<String> {
    losses::loss_of(state, application, service).or_else(|| describe_drop(state, application, service))
}

/// One sentence for each dropped database.
pub(crate) fn problems_of_drops(state: &State) -> impl Iterator<Item = String> {
    nightly::all_backups(state).filter_map(|(application, service, _)| {
        let reason = describe_drop(state, application, service)?;
        Some(format!("The data of `{service}` of `{}` is missing: {reason}.", application.name))
    })
}

fn describe_drop(state: &State, application: &Application, service: &ServiceName) -> Option<String> {
    if !copies::is_dropped(state, application.id, service) {
        return None;
    }

    let restore = format!("pm service restore {} {service}", state.application_argument(application.id));
    let best = copies_of(state, application, service).into_iter().find(DataCopy::is_stored);
    let advice = best
        .map_or_else(|| "there is no backup".to_owned(), |copy| format!("`{restore}` restores {}", copy.dated_name()));
    Some(format!("its server no longer has the database; {advice}, and `{restore} --empty` creates an empty one"))
}
