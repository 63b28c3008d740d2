//! Explanations of the state of applications, instances and jobs.

use std::sync::Arc;
use std::time::Duration;

use common::api::standby::DatabaseActivity;
use common::api::why::EXPLAIN;
use common::api::{Explanation, ReasonQuery};
use common::id::{ApplicationId, ServiceName};
use common::rights::UserRole;
use futures_util::future::join_all;
use pacemaker_core::State;
use pacemaker_core::lookups::scopes::job_scope;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::records::users::Scope;
use pacemaker_views::health::condition::condition;
use pacemaker_views::instances::explain::explain_instance;
use pacemaker_views::jobs::explain::explain_job;
use pacemaker_views::scaling::autoscale;
use pacemaker_views::{users, why};

use crate::duties::autoscaling::backlog;
use crate::http::applications::held_commit;
use crate::http::authentication::Caller;
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::{Api, problems};
use crate::services;

/// The wait for one reading of a database. People ask for an explanation when something hangs.
const DATABASE_TIMEOUT: Duration = Duration::from_secs(2);

/// The time between two readings of a database's statistics. PostgreSQL updates its counts of scans once a second.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);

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
    let explanation = match application {
        Some(id) => explain_application(&api, &call.caller, id, &reports).await,
        None => api.read(|state| {
            let for_instance = instance.and_then(|id| explain_instance(state, id, &reports));
            for_instance.or_else(|| explain_job(state, job?, &reports))
        }),
    };
    explanation.ok_or_else(not_found)
}

async fn explain_application(
    api: &Arc<Api>,
    caller: &Caller,
    id: ApplicationId,
    reports: &NodeReports,
) -> Option<Explanation> {
    let applications = [id];
    let (problems, findings) =
        tokio::join!(problems::find(api, caller, &applications), database_findings(api, caller, id));
    let mut explanation = api.read(|state| why::explain_application(state, id, reports, &problems))?;

    let mut types = api.read(autoscale::scaled_types);
    types.retain(|scaled| scaled.application == id);
    let failures = backlog::describe_failures(&types, &api.one_offs.waker()).await;
    explanation.lines.extend(failures);

    let commit = api.read(|state| held_commit(state, caller, id));
    explanation.lines.extend(commit.map(|commit| commit.to_string()));
    explanation.lines.extend(findings);
    Some(explanation)
}

/// The sessions, queries and limits in an application's databases that may slow it down.
async fn database_findings(api: &Api, caller: &Caller, id: ApplicationId) -> Vec<String> {
    // Only developers see the findings, because the text of queries may contain data.
    if !api.read(|state| caller.has_role(state, UserRole::Developer, Scope::Application(id))) {
        return Vec::new();
    }
    let Some((specs, is_in_trouble)) = api.read(|state| {
        let application = state.applications().get(&id)?;
        Some((application.services.clone(), condition(state, application).state.is_problem()))
    }) else {
        return Vec::new();
    };

    let findings = specs.into_iter().map(|spec| async move {
        let Some(activity) = read_activity(api, id, &spec.name).await else {
            return Vec::new();
        };

        let mut lines = activity.findings();
        // The statistics are totals that stay after a query is fixed. A second reading shows which are still slow.
        let needs_explanation = is_in_trouble || activity.has_slow_query();
        if needs_explanation && !activity.findings_in_statistics().is_empty() {
            lines.extend(recent_findings(api, id, &spec.name, &activity).await);
        }

        let label = |line: String| format!("database `{}`: {line}", spec.name);
        Vec::from_iter(lines.into_iter().map(label))
    });
    join_all(findings).await.concat()
}

/// The slow queries and full scans in the moments after a first reading.
#[expect(clippy::disallowed_methods, reason = "the measurement covers a fixed time")]
async fn recent_findings(api: &Api, id: ApplicationId, service: &ServiceName, first: &DatabaseActivity) -> Vec<String> {
    tokio::time::sleep(SAMPLE_INTERVAL).await;
    let second = read_activity(api, id, service).await;
    second.map(|second| second.since(first).findings_in_statistics()).unwrap_or_default()
}

/// None if the service is not a database, or is asleep, or is down or silent, which the problems say already.
async fn read_activity(api: &Api, id: ApplicationId, service: &ServiceName) -> Option<DatabaseActivity> {
    if services::sleep::may_wake(&api.leader, &api.context.replica, id, service).await {
        return None;
    }

    let activity = services::activity(id, service, &api.context);
    tokio::time::timeout(DATABASE_TIMEOUT, activity).await.ok()?.ok()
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
