//! Asks hearts about the files that their instances have written.

use std::time::Duration;

use common::application::keep::{self, KeptPath};
use common::application::written::{WRITTEN_DATA, WrittenData};
use common::id::{InstanceId, NodeId};
use http::Method;
use pacemaker_core::deployment::found_data::SearchResult;
use pacemaker_views::kept_paths::written::WrittenFilesRule;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::http::Api;

/// Enough for a heart to list some hundred thousand files, and shorter than clients wait.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(5);

/// Asks the nodes of instances for the paths that would keep their databases and keys. With a `rule`, their settings
/// and uploads count too.
pub(crate) async fn search_instances(
    api: &Api,
    instances: Vec<(InstanceId, NodeId)>,
    rule: Option<&WrittenFilesRule>,
) -> Vec<SearchResult> {
    let mut results = Vec::new();
    for (id, node) in instances {
        let body = json!(id);
        let mut paths: Option<Vec<KeptPath>> = ask(api, node, keep::DATA_PATHS, &body).await;
        if paths.is_none() {
            // The node did not answer, so its last report is used, if there is one.
            let reports = api.leader.node_reports().await.unwrap_or_default();
            paths = reports.usage_of(id, node).and_then(|usage| usage.data_paths.clone());
        }
        if let Some(rule) = rule {
            let written = written_data(api, id, node).await;
            paths = paths.map(|data_paths| rule.paths_to_keep(data_paths, &written));
        }
        results.push((id, node, paths.filter(|paths| paths.len() <= keep::PATHS_MAX)));
    }
    results
}

/// Asks a node for the data that an instance has written. If it does not answer, its last report is used.
pub(super) async fn written_data(api: &Api, id: InstanceId, node: NodeId) -> WrittenData {
    let body = json!(id);
    if let Some(written) = ask::<WrittenData>(api, node, WRITTEN_DATA, &body).await {
        return written;
    }

    let reports = api.leader.node_reports().await.unwrap_or_default();
    reports.usage_of(id, node).map(|usage| usage.written.clone()).unwrap_or_default()
}

/// Asks a node; none if it is down, does not answer, or has no heart.
pub(crate) async fn ask<T: DeserializeOwned>(api: &Api, node: NodeId, route: &str, body: &Value) -> Option<T> {
    let node = api.read(|state| if state.is_silent(node) { None } else { state.node(node).cloned() })?;
    let request = api.nodes.request(&node, Method::POST, route).ok()?;
    request.json(body).timeout(MEASURE_TIMEOUT).send().await.ok()?.json().await.ok()
}
