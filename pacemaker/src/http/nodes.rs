//! Nodes: registration, assignments, and the logs that they keep.

mod administration;
mod secrets;

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{RawQuery, State};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use common::api::logs::LOG_TIMES;
use common::api::nodes::{API_PROXY_KEY, ASSIGNMENT, LIST, REGISTER};
use common::api::{LOG_END, LOG_OFFSET, NoQuery, NodeEntry, NodeRegistered, WATCH_SECONDS, WatchQuery, instances};
use common::id::{Generation, InstanceId, NodeId};
use common::node::{Node, NodeDescription};
use host::error_chain;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, StatusCode};
use pacemaker_core::command::{Command, DescribeNode, Outcome, RegisterNode};
use pacemaker_core::records::users::Scope;
use pacemaker_views::instances::assignment;
use pacemaker_views::problems::nodes::outage_of;
use pacemaker_views::routes::addresses;
use pacemaker_views::users::instance_scope;

use crate::http::authentication::{Caller, removed};
use crate::http::endpoint::{Call, Route, raw_route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::extract::{Path, Query};
use crate::http::protocol::{check_registering, protocol_of};
use crate::http::watch::{watch, watcher};
use crate::http::workspaces::unexpected_outcome;
use crate::http::{Api, unmasked_secrets, visitor};

/// How long a heart may take to answer, in addition to the time that it waits on purpose.
const HEART_TIMEOUT: Duration = Duration::from_secs(WATCH_SECONDS + 5);

pub(crate) fn endpoints() -> Vec<Route> {
    let mut routes = administration::endpoints();
    routes.extend([
        typed_route(&LIST, list),
        typed_route(&REGISTER, register),
        typed_route(&API_PROXY_KEY, visitor::proxy_key),
        raw_route(&ASSIGNMENT, get(assignment)),
        raw_route(&instances::LOG, get(instance_log)),
    ]);
    routes
}

async fn list(api: Arc<Api>, _: Call) -> ApiResult<Vec<NodeEntry>> {
    let nodes = api.read(pacemaker_core::State::nodes);
    // Without a leader, asking for the reports would only wait in vain, and the nodes can be listed anyway.
    let reports = if api.proposer.has_leader() { api.leader.node_reports().await.ok() } else { None };
    let entry = |node: Node| NodeEntry {
        protocol: protocol_of(&api, reports.as_ref(), node.id),
        outage: api.read(|state| outage_of(state, node.id)),
        node,
    };
    Ok(nodes.into_iter().map(entry).collect())
}

async fn register(api: Arc<Api>, call: Call<(), NoQuery, NodeDescription>) -> ApiResult<NodeRegistered> {
    let description = call.body;
    check_registering(&api, &call.headers, &description)?;
    let command = match call.caller.node() {
        // The machine has already joined, and its certificate says which node it is.
        Some(node) => Command::DescribeNode(DescribeNode { node, description }),
        None => Command::RegisterNode(RegisterNode { description }),
    };

    let Outcome::Node(node) = api.propose(call.key.attach_to(command)).await? else {
        return Err(unexpected_outcome());
    };
    Ok(NodeRegistered { node })
}

async fn assignment(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(node): Path<NodeId>,
    Query(query): Query<WatchQuery>,
) -> ApiResult<Response> {
    caller.check_acts_for(node)?;

    // A heart that was silent asks from the beginning, and takes the answer for the truth. If this pacemaker were
    // behind, the heart would start an exclusive instance that already runs elsewhere.
    if query.after == Generation(0) {
        api.proposer.barrier().await?;
    }

    watch(&api, &query, |api, after| {
        let term = api.proposer.status().term;
        let assignment = api.read(|state| {
            if state.was_removed(node) {
                return Err(removed(state, node));
            }
            let generation = state.assignment_generation(node).ok_or_else(|| missing(node))?;
            if generation <= after {
                return Ok(None);
            }

            let mut assignment =
                assignment::assignment_changes(state, node, term, watcher(api, &query)).ok_or_else(|| missing(node))?;
            let addresses = addresses::addresses(state, api.routers);
            for instance in assignment.all_instances_mut() {
                addresses.complete_urls(&mut instance.subject);
            }
            for build in &mut assignment.builds {
                addresses.complete_urls(&mut build.subject);
            }
            Ok(Some(assignment))
        })?;

        assignment.map(|assignment| secrets::disclose(assignment, &caller, &api.context.sealer)).transpose()
    })
    .await
}

/// The failure for an unknown node.
pub(crate) fn missing(node: NodeId) -> Failure {
    Failure::not_found("node_not_found", format!("There is no node {node}; `pm node list` lists all nodes."))
}

async fn instance_log(
    State(api): State<Arc<Api>>,
    Path(instance): Path<InstanceId>,
    RawQuery(query): RawQuery,
    request_headers: HeaderMap,
) -> ApiResult<Response> {
    read_instance_log(&api, instance, &query.unwrap_or_default(), request_headers).await
}

/// Forwards a request to the heart that has the log, and streams the answer back.
pub(super) async fn read_instance_log(
    api: &Api,
    instance: InstanceId,
    query: &str,
    mut request_headers: HeaderMap,
) -> ApiResult<Response> {
    let node = api.read(|state| {
        let node = state.log_node(instance).ok_or_else(|| {
            Failure::not_found(
                "instance_not_found",
                format!(
                    "There is no instance {instance}, or it was removed long ago; \
                     `pm status APP` lists the instances, and `pm logs APP --since 1d` finds older logs."
                ),
            )
        })?;
        state.node(node).cloned().ok_or_else(|| {
            Failure::not_found(
                "node_gone",
                format!(
                    "Instance {instance} was on node {node}, which has left the cluster; \
                     `pm logs APP --instance {instance} --since 1d` reads the copy of its log."
                ),
            )
        })
    })?;

    let path = instances::HEART_LOG.path_to(&instance);
    let base = node.description.api.trim_end_matches('/');
    let mut request = api
        .nodes
        .get(&node, &format!("{path}?{query}"))
        .map_err(|reason| Failure::internal("making a client for a node", &std::io::Error::other(reason)))?
        .timeout(HEART_TIMEOUT);
    if let Some(limit) = request_headers.remove(LOG_TIMES) {
        request = request.header(LOG_TIMES, limit);
    }

    let answer = request.send().await.map_err(|error| {
        tracing::debug!(node = node.id.0, error = %error_chain(&error), "could not reach a heart");
        Failure::bad_gateway(
            "node_unreachable",
            "The node does not answer.",
            format!(
                "Instance {instance} is on node {} ({}), which does not answer at {base}; \
                 `pm node list` shows its state, and `pm logs APP --since 1h` reads the copy of its logs.",
                node.id, node.description.name
            ),
        )
    })?;

    let status = answer.status();
    if matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
        // The heart refuses this pacemaker, not the caller.
        return Err(Failure::bad_gateway(
            "node_refused",
            "The node refused the pacemaker.",
            format!(
                "Node {} ({}) does not accept this pacemaker's certificate or node token.",
                node.id, node.description.name
            ),
        ));
    }

    let headers: Vec<_> = [CONTENT_TYPE.as_str(), LOG_OFFSET, LOG_END, LOG_TIMES]
        .into_iter()
        .filter_map(|name| Some((HeaderName::from_static(name), answer.headers().get(name)?.clone())))
        .collect();
    let mut response = masked_body(api, instance, answer).await?.into_response();
    *response.status_mut() = status;
    response.headers_mut().extend(headers);
    Ok(response)
}

/// The body of a heart's response, without the secrets that an older instance has left in its log.
async fn masked_body(api: &Api, instance: InstanceId, answer: reqwest::Response) -> ApiResult<Body> {
    let secrets = api.read(|state| {
        let Scope::Application(id) = instance_scope(state, instance)? else { return None };
        Some(unmasked_secrets::texts_of(state, state.applications().get(&id)?, &api.context.sealer))
    });
    let secrets = secrets.unwrap_or_default();
    if secrets.is_empty() || !answer.status().is_success() {
        return Ok(Body::from_stream(answer.bytes_stream()));
    }

    // A heart sends one chunk of a limited size.
    let chunk = answer.bytes().await.map_err(|error| {
        tracing::debug!(%instance, error = %error_chain(&error), "could not read a log from a heart");
        let detail = format!("The node of instance {instance} stopped sending the log; try again.");
        Failure::bad_gateway("node_unreachable", "The node does not answer.", detail)
    })?;
    Ok(Body::from(unmasked_secrets::mask_chunk(&chunk, &secrets)))
}
