//! Asks the cluster which versions a build can fetch, so that the plan shows exact numbers.

use std::time::Duration;

use common::api::runtimes::VERSIONS;
use common::application::VersionSpec;
use common::toolchain::{ToolView, range};

use crate::connection::Connection;

/// The longest wait for all answers. The node may be busy with another toolchain, and the build chooses anyway.
const WAIT: Duration = Duration::from_secs(45);

/// Lists the available versions of each tool that the `current` release lacks. Stops after [`WAIT`].
pub(super) async fn look_up(
    connection: &Connection,
    spec: &VersionSpec,
    current: &[ToolView],
) -> Vec<(String, Vec<Vec<u32>>)> {
    let deadline = tokio::time::Instant::now() + WAIT;
    let mut available = Vec::new();
    for tool in spec.tools() {
        if current
            .iter()
            .any(|used| !used.is_installed && used.name == tool.name && used.wanted == tool.wanted)
        {
            continue;
        }
        let Ok(Some(versions)) =
            tokio::time::timeout_at(deadline, list(connection, &tool.name)).await
        else {
            break;
        };
        available.push((
            tool.name.clone(),
            versions
                .iter()
                .map(|version| range::numbers(version))
                .collect(),
        ));
    }
    available
}

/// None if the cluster does not answer, which the deployment itself will report.
async fn list(connection: &Connection, name: &str) -> Option<Vec<String>> {
    loop {
        let listing = connection
            .get(&VERSIONS, name.to_owned(), "list the versions of a tool")
            .await
            .ok()?;
        if listing.is_finished {
            return Some(listing.versions);
        }
    }
}
