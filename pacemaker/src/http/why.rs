//! Explanations of the state of applications, instances and jobs.

use std::sync::Arc;
use std::time::Duration;

use common::api::why::EXPLAIN;
use common::api::{Explanation, ReasonQuery};
use common::id::ApplicationId;
use common::rights::UserRole;
use futures_util::future::join_all;
use pacemaker_core::State;
use pacemaker_core::lookups::scopes::job_scope;
use pacemaker_core::records::users::Scope;
use pacemaker_views::instances::explain::explain_instance;
use pacemaker_views::jobs::explain::explain_job;
use pacemaker_views::scaling::autoscale;
use pacemaker_views::{users, why};

use crate::duties::autoscaling::backlog;
use crate::http::Api;
use crate::http::applications::held_commit;
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::services;

/// The wait for all databases together. People ask for an explanation when something hangs.
const DATABASE_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed_route(&EXPLAIN, explain)]
}

async fn explain(api: Arc<Api>, call: Call<(), ReasonQuery>) -> ApiResult<Explanation> {
    let is_visible = api.read(|state| {
        let scope = scope_of(state, call.query)?;
        ApiResult::Ok(scope.is_some_and(|scope| call.caller.has_role(state, UserRole::Viewer, scope)))
    })?;
    if !is_visible {
        return Err(not_found());
    }

    let reports =
        api.leader.node_reports().await.map_err(|error| Failure::unavailable("no_leader", format!("{error}.")))?;
    let ReasonQuery { application, instance, job } = call.query;
    let explanation = api.read(|state| {
        let for_application = application.and_then(|id| why::explain_application(state, id, &reports));
        let for_instance = instance.and_then(|id| explain_instance(state, id, &reports));
        let for_job = job.and_then(|id| explain_job(state, id, &reports));
        for_application.or(for_instance).or(for_job)
    });
    let mut explanation = explanation.ok_or_else(not_found)?;

    if let Some(id) = application {
        let mut types = api.read(autoscale::scaled_types);
        types.retain(|scaled| scaled.application == id);
        let failures = backlog::describe_failures(&types, &api.one_offs.waker()).await;
        explanation.lines.extend(failures);
        let commit = api.read(|state| held_commit(state, &call.caller, id));
        explanation.lines.extend(commit.map(|commit| commit.to_string()));

        // Only developers see the findings, because the text of queries may contain data.
        let scope = Scope::Application(id);
        if api.read(|state| call.caller.has_role(state, UserRole::Developer, scope)) {
            explanation.lines.extend(database_findings(&api, id).await);
        }
    }

    Ok(explanation)
}

/// The locks, queries and limits in an application's databases that may slow it down.
async fn database_findings(api: &Api, id: ApplicationId) -> Vec<String> {
    let specs = api.read(|state| Some(state.applications().get(&id)?.services.clone())).unwrap_or_default();
    let findings = specs.into_iter().map(|spec| async move {
        let activity = services::activity(id, &spec.name, &api.context);
        let lines = match tokio::time::timeout(DATABASE_TIMEOUT, activity).await {
            Ok(Ok(activity)) => {
                let remedy = activity.unblocking_statement().map(|statement| {
                    format!(
                        "to end the blocking session and undo its transaction, enter `{statement}` in \
                         `pm service shell`"
                    )
                });
                activity.findings().into_iter().chain(remedy).collect()
            }
            // The service is not a database, or is down, which the explanation says already.
            Ok(Err(_)) => Vec::new(),
            Err(_) => vec![format!("no answer within {DATABASE_TIMEOUT:?}")],
        };
        let label = |line: String| format!("database `{}`: {line}", spec.name);
        Vec::from_iter(lines.into_iter().map(label))
    });
    join_all(findings).await.concat()
}

/// The scope that the subject belongs to; none if the subject does not exist.
fn scope_of(state: &State, query: ReasonQuery) -> ApiResult<Option<Scope>> {
    let ReasonQuery { application, instance, job } = query;
    match (application, instance, job) {
        (Some(id), None, None) => {
            let exists = state.applications().contains_key(&id);
            Ok(exists.then_some(Scope::Application(id)))
        }
        (None, Some(id), None) => Ok(users::instance_scope(state, id)),
        (None, None, Some(id)) => Ok(job_scope(state, id)),
        _ => Err(Failure::bad_request("query_invalid", "Give exactly one of `application`, `instance` and `job`.")),
    }
}

fn not_found() -> Failure {
    Failure::not_found(
        "subject_not_found",
        "This does not exist, or was deleted; `pm status` and `pm job list` show what exists.",
    )
}
