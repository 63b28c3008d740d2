//! Looks once a day for newer patch releases of the toolchains that this node's instances use.

use std::collections::BTreeMap;
use std::time::Duration;

use common::assignment::{AssignedInstance, NewerTool};
use common::shared::Shared;
use common::toolchain::{Tool, range};
use host::Interval;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior};

use super::listing::list_versions;
use crate::cluster::follow::Assignments;
use crate::config::ToolchainChannel;
use crate::instances::execute::Executor;

/// The time between two checks. Fixes for languages appear about once a month.
const CHECK_INTERVAL: Interval = Interval::new("tool_updates", Duration::from_hours(24));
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
        let first_check = Instant::now() + FIRST_DELAY.min(CHECK_INTERVAL.get());
        let mut ticker = tokio::time::interval_at(first_check, CHECK_INTERVAL.get());
        ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);

        while heart.shutdown.run_until_cancelled(ticker.tick()).await.is_some() {
            let assignment = assignments.borrow().clone();
            let instances = assignment.as_ref().map_or(&[][..], |assignment| &assignment.instances);
            let earlier_updates = sender.borrow().clone();
            sender.send_replace(find_newer(&heart, instances, &earlier_updates).await);
        }
    });

    receiver
}

async fn find_newer(
    heart: &Executor,
    instances: &[Shared<AssignedInstance>],
    earlier_updates: &[NewerTool],
) -> Vec<NewerTool> {
    let mut versions_by_tool = BTreeMap::new();
    let mut updates = Vec::new();
    for instance in instances {
        for spec in &instance.runtime.tools {
            let Some((tool, toolchain)) = Tool::find(&spec.name).zip(spec.toolchain.as_ref()) else {
                continue;
            };

            if !versions_by_tool.contains_key(tool.name) {
                let mut versions = list_versions(heart, tool, Some(&instance.runtime)).await;
                // An origin that does not answer has not withdrawn its releases.
                if versions.is_empty() {
                    let earlier = earlier_updates.iter().filter(|update| update.name == tool.name);
                    versions.extend(earlier.map(|update| range::numbers(&update.newer)));
                }
                versions_by_tool.insert(tool.name, versions);
            }

            let installed = range::numbers(&toolchain.version);
            let Some(newer) = tool.newer_patch_release(&spec.wanted, &installed, &versions_by_tool[tool.name]) else {
                continue;
            };
            let update = NewerTool {
                name: spec.name.clone(),
                wanted: spec.wanted.clone(),
                version: toolchain.version.clone(),
                newer,
            };
            if !updates.contains(&update) {
                updates.push(update);
            }
        }
    }

    updates
}
