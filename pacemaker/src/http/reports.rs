//! Reports of nodes.

use std::sync::Arc;

use axum::extract::State;
use axum::response::{IntoResponse as _, Response};
use axum::routing::post;
use common::api::nodes::REPORT;
use common::api::{CUT_OFF, DRAINING, ProblemCode};
use common::assignment::Report;
use common::id::is_other_cluster;
use http::{HeaderValue, StatusCode};
use pacemaker_core::command::{Command, RecordRouterPorts};

use crate::http::Api;
use crate::http::authentication::Caller;
use crate::http::endpoint::{Route, raw_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::extract::{Json, REPORT_MAX_BYTES};
use crate::http::nodes::missing;
use crate::leader::ReportReceipt;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![raw_route(&REPORT, post(receive)).body_limit(REPORT_MAX_BYTES)]
}

async fn receive(State(api): State<Arc<Api>>, caller: Caller, Json(report): Json<Report>) -> ApiResult<Response> {
    let node = report.node;
    caller.check_acts_for(node)?;

    let (is_known, is_draining, id_if_mismatch) = api.read(|state| {
        let cluster_id = state.cluster().map_or("", |cluster| cluster.id);
        let id_if_mismatch = is_other_cluster(cluster_id, &report.cluster).then(|| cluster_id.to_owned());
        (state.is_node(node), state.is_draining(node), id_if_mismatch)
    });
    if let Some(cluster_id) = id_if_mismatch {
        return Err(wrong_cluster(&cluster_id, &report.cluster));
    }
    if !is_known {
        return Err(missing(node));
    }

    let record = api.read(|state| RecordRouterPorts::if_new(state, node, report.router.as_ref()?));
    let receipt =
        api.leader.report(report).await.map_err(|error| Failure::unavailable("no_leader", error.to_string()))?;
    if receipt == ReportReceipt::WholeNeeded {
        return Err(Failure::conflict(
            ProblemCode::WholeReportNeeded.as_str(),
            "The leader needs the whole report.",
            "The report has only the changes since a report that the leader lacks; send it again with all instances.",
        ));
    }
    if let Some(record) = record
        && let Err(failure) = api.propose(Command::RecordRouterPorts(record)).await
    {
        tracing::debug!(%node, ?failure, "could not record a router's ports: its next report tries again");
    }

    let mut answer = StatusCode::NO_CONTENT.into_response();
    if is_draining {
        answer.headers_mut().insert(DRAINING, HeaderValue::from_static("true"));
    }
    if receipt == ReportReceipt::RouterCutOff {
        answer.headers_mut().insert(CUT_OFF, HeaderValue::from_static("true"));
    }
    Ok(answer)
}

/// The node joined another cluster, or this cluster was created again. Either way, the node's number means a different
/// node here.
fn wrong_cluster(cluster_id: &str, reported_cluster_id: &str) -> Failure {
    Failure::conflict(
        "wrong_cluster",
        "The node belongs to another cluster.",
        format!(
            "This is cluster {cluster_id}, but the report is from a node of cluster {reported_cluster_id}. \
             Point that node at its own pacemakers, or let it join this cluster with a new data directory."
        ),
    )
}
