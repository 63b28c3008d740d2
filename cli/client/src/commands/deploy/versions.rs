//! Asks the cluster which versions a build can fetch, so that the plan shows exact numbers.

use std::time::Duration;

use common::api::runtimes::{RuntimeView, VERSIONS};
use common::application::VersionSpec;
use common::plan::{PlanItem, PlanTopic};
use common::toolchain::{ToolView, range};

use crate::connection::Connection;

/// The longest wait for all answers. The node may be busy with another toolchain, and the build chooses anyway.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(45);

/// Lists the available versions of each tool that the `current` release lacks. Stops after [`RESPONSE_TIMEOUT`].
pub(super) async fn look_up(
    connection: &Connection,
    spec: &VersionSpec,
    current: &[ToolView],
) -> Vec<(String, Vec<Vec<u32>>)> {
    let deadline = tokio::time::Instant::now() + RESPONSE_TIMEOUT;
    let mut available = Vec::new();

    for tool in spec.tools() {
        if current.iter().any(|used| !used.is_installed && used.name == tool.name && used.wanted == tool.wanted) {
            continue;
        }
        let Ok(Some(versions)) = tokio::time::timeout_at(deadline, list(connection, &tool.name)).await else {
            break;
        };
        available.push((tool.name.clone(), versions.iter().map(|version| range::numbers(version)).collect()));
    }

    available
}

/// Replaces a request such as `latest` or `3.12` in a plan with the version that the nodes choose for it.
pub(super) fn name_installed(plan: &mut [PlanItem], runtimes: &[RuntimeView]) {
    for item in plan {
        if item.topic == Some(PlanTopic::Language)
            && let Some((name, wanted)) = item.text.split_once(", version ")
        {
            let newest = runtimes
                .iter()
                .filter(|runtime| runtime.plugin.rsplit('.').next() == Some(name))
                .filter_map(|runtime| range::release(&runtime.version))
                .filter(|version| version.starts_with(&range::numbers(wanted)))
                .max();
            if let Some(version) = newest {
                item.text = format!("{name}, version {}", range::dotted(&version));
            }
        }
    }
}

/// None if the cluster does not answer, which the deployment itself will report.
async fn list(connection: &Connection, name: &str) -> Option<Vec<String>> {
    loop {
        let listing = connection.get(&VERSIONS, name.to_owned(), "list the versions of a tool").await.ok()?;
        if listing.is_finished {
            return Some(listing.versions);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// C7
    #[test]
    fn plan_names_the_version_that_runs_instead_of_latest() {
        let runtimes = ["latest", "3", "3.9", "3.9.18", "3.13", "3.13.0"].map(|version| RuntimeView {
            plugin: "paasmaker.runtime.python".to_owned(),
            version: version.to_owned(),
            nodes: 1,
        });

        for (wanted, expected) in [("latest", "3.13.0"), ("3.9", "3.9.18"), ("3.1", "3.1")] {
            let mut plan = [PlanItem {
                topic: Some(PlanTopic::Language),
                ..PlanItem::conclusion("app.py", format!("python, version {wanted}"))
            }];

            name_installed(&mut plan, &runtimes);

            assert_eq!(plan[0].text, format!("python, version {expected}"));
        }
    }
}
