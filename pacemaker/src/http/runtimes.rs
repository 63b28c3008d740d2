//! Runtimes that nodes offer, the versions of tools that they can fetch, and the installation of software.

use std::sync::Arc;
use std::time::Duration;

use common::api::NoQuery;
use common::api::runtimes::{
    INSTALL, INSTALL_HERE, InstallRequest, Installation, LIST, RuntimeView, ToolVersions, VERSIONS, VERSIONS_HERE,
};
use common::id::NodeId;
use common::node::Node;
use common::software::Software;
use common::toolchain::Tool;
use http::Method;
use pacemaker_core::command::{Command, RecordInstallation};
use pacemaker_core::lookups::suitable_nodes;
use serde::de::DeserializeOwned;

use crate::http::Api;
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::nodes::missing;

/// Longer than a node waits for its package manager, and shorter than clients wait for us.
const NODE_TIMEOUT: Duration = Duration::from_secs(12);

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed_route(&LIST, list), typed_route(&VERSIONS, versions), typed_route(&INSTALL, install)]
}

async fn list(api: Arc<Api>, _: Call) -> ApiResult<Vec<RuntimeView>> {
    Ok(api.read(suitable_nodes::runtimes))
}

async fn versions(api: Arc<Api>, call: Call<String>) -> ApiResult<ToolVersions> {
    let tool = Tool::find(&call.path)
        .ok_or_else(|| Failure::bad_request("tool_unknown", format!("there is no tool `{:.40}`", call.path)))?;
    let Some(node) = api.read(|state| suitable_nodes::toolchain_builder(state).cloned()) else {
        return Ok(ToolVersions { is_finished: true, versions: Vec::new() });
    };

    let path = format!("{VERSIONS_HERE}/{}", tool.name);
    let request = api.nodes.request(&node, Method::GET, &path).map_err(|reason| unreachable(&node, &reason))?;
    forward(&node, request).await
}

async fn install(api: Arc<Api>, call: Call<NodeId, NoQuery, InstallRequest>) -> ApiResult<Installation> {
    let node = api.read(|state| state.node(call.path).cloned()).ok_or_else(|| missing(call.path))?;
    for name in &call.body.names {
        Software::find(name).map_err(|reason| Failure::bad_request("software_unknown", reason))?;
    }

    let request = api.nodes.request(&node, Method::POST, INSTALL_HERE).map_err(|reason| unreachable(&node, &reason))?;
    let installation: Installation = forward(&node, request.json(&call.body)).await?;

    if !installation.packages.is_empty() {
        let record =
            Command::RecordInstallation(RecordInstallation { node: node.id, packages: installation.packages.clone() });
        if let Err(error) = api.propose(call.key.without_key().attach_to(record)).await {
            tracing::warn!(node = %node.id, ?error, "could not add an installation to the audit log");
        }
    }
    Ok(installation)
}

async fn forward<T: DeserializeOwned>(node: &Node, request: reqwest::RequestBuilder) -> ApiResult<T> {
    let response = async { request.timeout(NODE_TIMEOUT).send().await?.error_for_status()?.json().await };
    response.await.map_err(|error: reqwest::Error| unreachable(node, &host::error_chain(&error)))
}

fn unreachable(node: &Node, reason: &str) -> Failure {
    Failure::bad_gateway(
        "node_unreachable",
        "The node does not answer.",
        format!("Could not ask node {}: {reason}.", node.id),
    )
}
