//! Explanations of the state of applications, instances and jobs.

use std::sync::Arc;

use common::api::why::EXPLAIN;
use common::api::{Explanation, WhyQuery};
use common::rights::UserRole;
use pacemaker_core::State;
use pacemaker_core::records::users::Scope;

use crate::http::Api;
use crate::http::endpoint::{Call, Route, typed};
use crate::http::error::{ApiResult, Failure};

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed(&EXPLAIN, explain)]
}

async fn explain(api: Arc<Api>, call: Call<(), WhyQuery>) -> ApiResult<Explanation> {
    let is_seen = api.replica.read(|state| {
        let place = place_of(state, call.query)?;
        ApiResult::Ok(place.is_some_and(|place| call.caller.may(state, UserRole::Viewer, place)))
    })?;
    if !is_seen {
        return Err(nothing());
    }
    let sightings = api
        .leader
        .sightings()
        .await
        .map_err(|error| Failure::unavailable("no_leader", format!("{error}.")))?;
    let WhyQuery {
        application,
        instance,
        job,
    } = call.query;
    let explanation = api.replica.read(|state| {
        let of_application = application.and_then(|id| state.explain_application(id, &sightings));
        let of_instance = instance.and_then(|id| state.explain_instance(id, &sightings));
        let of_job = job.and_then(|id| state.explain_job(id, &sightings));
        of_application.or(of_instance).or(of_job)
    });
    explanation.ok_or_else(nothing)
}

/// The place that the subject belongs to; none if the subject does not exist.
fn place_of(state: &State, query: WhyQuery) -> ApiResult<Option<Scope>> {
    let WhyQuery {
        application,
        instance,
        job,
    } = query;
    match (application, instance, job) {
        (Some(id), None, None) => {
            let is_there = state.applications().contains_key(&id);
            Ok(is_there.then_some(Scope::Application(id)))
        }
        (None, Some(id), None) => Ok(state.place_of_instance(id)),
        (None, None, Some(id)) => Ok(state.place_of_job(id)),
        _ => Err(Failure::bad_request(
            "query_invalid",
            "Give exactly one of `application`, `instance` and `job`.",
        )),
    }
}

fn nothing() -> Failure {
    Failure::not_found(
        "subject_not_found",
        "This does not exist, or was deleted; `pm status` and `pm job list` show what exists.",
    )
}
