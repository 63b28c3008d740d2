//! Looks once a day for newer patch releases of the toolchains that this node's instances use.

use std::collections::BTreeMap;
use std::time::Duration;

use common::assignment::{AssignedInstance, NewerTool};
use common::toolchain::{Tool, range};
use host::Interval;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior};

use super::listing::list_versions;
use crate::cluster::follow::Assignments;
use crate::config::ToolchainChannel;
use crate::instances::execute::Executor;

/// The time between two checks. Fixes for languages appear about once a month.
const INTERVAL: Interval = Interval::new("tool_updates", Duration::from_hours(24));
/// The time before the first check, so that it does not compete with the instances after a reboot.
const FIRST_DELAY: Duration = Duration::from_mins(15);

/// Publishes the newer releases until the heart shuts down.
pub(crate) fn watch_updates(executor: &Executor, assignments: Assignments) -> watch::Receiver<Vec<NewerTool>> {
    let (sender, receiver) = watch::channel(Vec::new());
    if executor.toolchain_channel == ToolchainChannel::Off {
        return receiver;
    }
    let heart = executor.clone();
    executor.spawn(async move {
        let first = Instant::now() + FIRST_DELAY.min(INTERVAL.get());
        let mut ticker = tokio::time::interval_at(first, INTERVAL.get());
        ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while heart.shutdown.run_until_cancelled(ticker.tick()).await.is_some() {
            let assignment = assignments.borrow().clone();
            let instances = assignment.as_ref().map_or(&[][..], |assignment| &assignment.instances);
            let known = sender.borrow().clone();
            sender.send_replace(find_newer(&heart, instances, &known).await);
        }
    });
    receiver
}

async fn find_newer(heart: &Executor, instances: &[AssignedInstance], known: &[NewerTool]) -> Vec<NewerTool> {
    let (mut listed, mut found) = (BTreeMap::new(), Vec::new());
    for instance in instances {
        for spec in &instance.runtime.tools {
            let Some((tool, toolchain)) = Tool::find(&spec.name).zip(spec.toolchain.as_ref()) else {
                continue;
            };
            if !listed.contains_key(tool.name) {
                let mut versions = list_versions(heart, tool, Some(&instance.runtime)).await;
                // An origin that does not answer has not withdrawn its releases.
                if versions.is_empty() {
                    let earlier = known.iter().filter(|update| update.name == tool.name);
                    versions.extend(earlier.map(|update| range::numbers(&update.newer)));
                }
                listed.insert(tool.name, versions);
            }
            let newer = tool.newer(&spec.wanted, &range::numbers(&toolchain.version), &listed[tool.name]);
            let newer = newer.map(|newer| NewerTool {
                name: spec.name.clone(),
                wanted: spec.wanted.clone(),
                version: toolchain.version.clone(),
                newer,
            });
            found.extend(newer.filter(|newer| !found.contains(newer)));
        }
    }
    found
}
