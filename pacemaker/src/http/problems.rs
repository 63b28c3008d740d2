//! The current problems of applications.

mod observer;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use common::api::ApplicationFilter;
use common::api::application_problems::{ApplicationProblem, OF_ALL, OF_APPLICATION, ProblemKind};
use common::id::{ApplicationId, ServiceName};
use common::rights::UserRole;
use pacemaker_core::State;
use pacemaker_core::records::users::Scope;
use pacemaker_views::data::restores::dropped::sql_databases;
use pacemaker_views::health::condition::condition;
use pacemaker_views::problems::crons::failed_commands;
use pacemaker_views::problems::{DatabaseCheck, Observations, problems_of};

use crate::http::Api;
use crate::http::authentication::Caller;
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::{ApiResult, Failure};

pub(crate) use self::observer::Observer;

/// The most databases that one request asks about their locks, because each needs a connection.
const DATABASES_MAX: usize = 50;
/// The most failed crons whose output one request reads. If more have failed, they probably have the same cause.
const CRON_OUTPUTS_MAX: usize = 20;
/// The precision of a time that the state does not record. Each round costs as much as one list of all problems.
const ONSET_INTERVAL: Duration = Duration::from_secs(30);

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed_route(&OF_APPLICATION, of_application), typed_route(&OF_ALL, of_all)]
}

async fn of_application(api: Arc<Api>, call: Call<ApplicationId>) -> ApiResult<Vec<ApplicationProblem>> {
    let id = call.path;
    if !api.read(|state| state.applications().contains_key(&id)) {
        return Err(Failure::no_such_application(id));
    }
    Ok(find(&api, &call.caller, &[id]).await)
}

async fn of_all(api: Arc<Api>, call: Call<(), ApplicationFilter>) -> ApiResult<Vec<ApplicationProblem>> {
    let applications = api.read(|state| visible_applications(state, &call.caller, &call.query));
    Ok(find(&api, &call.caller, &applications).await)
}

/// The applications that the caller may see, and that the filter selects.
pub(super) fn visible_applications(state: &State, caller: &Caller, filter: &ApplicationFilter) -> Vec<ApplicationId> {
    let is_visible = |id| caller.has_role(state, UserRole::Viewer, Scope::Application(id));
    state.applications().keys().copied().filter(|id| is_visible(*id) && is_selected(state, *id, filter)).collect()
}

fn is_selected(state: &State, id: ApplicationId, filter: &ApplicationFilter) -> bool {
    state.application_name(id).is_some_and(|(name, workspace)| {
        filter.name.as_ref().is_none_or(|wanted| name.is_same(wanted))
            && filter.workspace.as_ref().is_none_or(|wanted| wanted == workspace)
    })
}

/// The problems of applications that the caller may see, worst first.
pub(super) async fn find(api: &Arc<Api>, caller: &Caller, applications: &[ApplicationId]) -> Vec<ApplicationProblem> {
    let databases = api.read(|state| databases_to_check(state, applications));
    let mut commands = api.read(|state| failed_commands(state, applications));
    commands.truncate(CRON_OUTPUTS_MAX);

    let (reported, databases, cron_outputs) = tokio::join!(
        api.observer.of_nodes(api),
        api.observer.databases(api, databases),
        api.observer.cron_outputs(api, commands),
    );
    let mut observed = Observations { now: api.replica.now(), databases, cron_outputs, ..reported };

    let mut problems = api.read(|state| {
        hide_queries(state, caller, &mut observed);
        problems_of(state, applications, &observed)
    });
    api.observer.onsets.lock().add_times(applications, &mut problems, &observed);

    // `pm dev` has no authority, and is not meant to survive its machine.
    if api.authority.is_none() {
        problems.retain(|problem| problem.kind != ProblemKind::OnlyCopy);
    }
    problems
}

/// Looks for problems regularly, so that their start times are known even without a request at that time.
pub(crate) async fn note_onsets(api: Arc<Api>) {
    let rounds = async {
        loop {
            host::delay(ONSET_INTERVAL).await;
            if api.is_ready() {
                note_current_problems(&api).await;
            }
        }
    };
    api.shutdown.run_until_cancelled(rounds).await;
}

async fn note_current_problems(api: &Api) {
    let reported = api.observer.of_nodes(api).await;
    let observed = Observations { now: api.replica.now(), ..reported };

    api.read(|state| {
        let applications: Vec<ApplicationId> = state.applications().keys().copied().collect();
        let mut problems = problems_of(state, &applications, &observed);

        let mut onsets = api.observer.onsets.lock();
        onsets.forget_deleted(state);
        onsets.add_times(&applications, &mut problems, &observed);
    });
}

/// If there are too many databases, those of applications that are slow or failing come first.
fn databases_to_check(state: &State, applications: &[ApplicationId]) -> Vec<(ApplicationId, ServiceName)> {
    let applications: BTreeSet<&ApplicationId> = applications.iter().collect();
    let mut databases: Vec<_> = sql_databases(state)
        .filter(|(id, service)| applications.contains(id) && !is_borrowed(state, *id, service))
        .map(|(id, service)| (id, service.clone()))
        .collect();

    databases.sort_by_cached_key(|(id, _)| {
        state.applications().get(id).is_none_or(|application| !condition(state, application).state.is_problem())
    });
    databases.truncate(DATABASES_MAX);
    databases
}

/// The sessions of an attached database are shown only with the application that it belongs to.
fn is_borrowed(state: &State, id: ApplicationId, service: &ServiceName) -> bool {
    state.applications().get(&id).is_some_and(|application| application.borrowed.contains_key(service))
}

/// Only developers see the text of queries, because it may contain data.
fn hide_queries(state: &State, caller: &Caller, observed: &mut Observations) {
    for ((id, _), check) in &mut observed.databases {
        if let DatabaseCheck::Sessions(sessions) = check
            && !caller.has_role(state, UserRole::Developer, Scope::Application(*id))
        {
            for session in sessions {
                session.query.clear();
            }
        }
    }
}
