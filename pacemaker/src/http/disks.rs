//! Disk usage: every node measures its data directory, and the state says whose the parts are.

use std::sync::Arc;
use std::time::Duration;

use common::api::disks::{DiskMeasurement, NodeDisk, OF_NODE, USAGE};
use common::node::Node;
use futures_util::{StreamExt as _, stream};
use pacemaker_core::State;
use tokio::time::Instant;

use crate::http::Api;
use crate::http::endpoint::{Call, Route, typed};
use crate::http::error::ApiResult;

/// The timeout for all nodes together: less than that of a request.
const PATIENCE: Duration = Duration::from_secs(8);
/// Nodes that are asked at once.
const ASKED_AT_ONCE: usize = 64;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed(&USAGE, usage)]
}

async fn usage(api: Arc<Api>, _: Call) -> ApiResult<Vec<NodeDisk>> {
    let (api, deadline) = (&api, Instant::now() + PATIENCE);
    let asked = stream::iter(api.replica.read(State::nodes)).map(|node| async move {
        let measured = measure(api, &node, deadline).await;
        (node, measured)
    });
    let measured = asked.buffered(ASKED_AT_ONCE).collect().await;
    Ok(api.replica.read(|state| state.disks(measured)))
}

/// An error says why the node has no measurement.
async fn measure(api: &Api, node: &Node, deadline: Instant) -> Result<DiskMeasurement, String> {
    let request = api.nodes.get(node, OF_NODE.path)?;
    let request = request.timeout(deadline.saturating_duration_since(Instant::now()));
    let answer = async { request.send().await?.error_for_status()?.json().await };
    answer.await.map_err(|error: reqwest::Error| {
        tracing::debug!(node = node.id.0, %error, "could not get the disk usage of a node");
        let why = if error.status() == Some(http::StatusCode::NOT_FOUND) {
            "its pm is too old"
        } else if error.is_timeout() && !error.is_connect() {
            "it is still counting files: try again in a moment"
        } else {
            "it does not answer"
        };
        why.to_owned()
    })
}
