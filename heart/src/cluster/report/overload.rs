//! Finds instances that are too slow for their load.
//!
//! If connections arrive faster than a program accepts them, its queue fills up, and the kernel drops new connections.
//! To a router, that looks like a dead machine. Only this node can tell the difference.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use common::assignment::InstanceReport;
use common::id::InstanceId;
use common::instance::InstanceState;
use tokio::time::Instant;

use crate::machine::directories::Directories;
use crate::machine::listening::ports_with_full_queues;

/// An instance stays overloaded this long after its queue was last full. A queue has room for a moment after each
/// accepted connection, and routers take up to four seconds to notice that connecting works again.
const OVERLOAD_TTL: Duration = Duration::from_secs(10);

/// The shortest time between two looks at the queues, however many reports a deployment causes.
const CHECK_INTERVAL: Duration = Duration::from_millis(900);

/// The recent looks at the queues.
#[derive(Debug, Default)]
pub(super) struct Overloads {
    /// When the queue of each instance was last seen full.
    seen_full: BTreeMap<InstanceId, Instant>,
    last_check: Option<Instant>,
}

impl Overloads {
    /// Looks at the queues, and returns the instances that are overloaded.
    pub(super) fn check(&mut self, instances: &[InstanceReport], directories: &Directories) -> BTreeSet<InstanceId> {
        let running = || instances.iter().filter(|instance| instance.state == InstanceState::Running);
        let is_due = self.last_check.is_none_or(|at| at.elapsed() >= CHECK_INTERVAL);
        if is_due && running().any(|instance| instance.port.is_some()) {
            self.last_check = Some(Instant::now());
            match ports_with_full_queues() {
                Ok(ports) => {
                    // If an instance has its own network, its forwarder looks at the queue there, and leaves a marker.
                    let marked = marked_instances(instances, directories);
                    let full = running().filter(|instance| {
                        instance.port.is_some_and(|port| ports.contains(&port) || marked.contains(&instance.id))
                    });
                    self.seen_full.extend(full.map(|instance| (instance.id, Instant::now())));
                }
                Err(error) => tracing::debug!(%error, "could not read the queues of sockets"),
            }
        }

        self.seen_full.retain(|id, at| at.elapsed() < OVERLOAD_TTL && running().any(|instance| instance.id == *id));
        self.seen_full.keys().copied().collect()
    }
}

/// The instances that have a marker. Removes the markers of those that have no process.
fn marked_instances(instances: &[InstanceReport], directories: &Directories) -> BTreeSet<InstanceId> {
    let mut marked = BTreeSet::new();
    // Errors are ignored: routers still notice the slow responses.
    for marker in std::fs::read_dir(directories.overload_markers()).into_iter().flatten().flatten() {
        let is_named = |instance: &&InstanceReport| marker.file_name() == *instance.id.to_string();
        match instances.iter().filter(|instance| instance.pid.is_some()).find(is_named) {
            Some(instance) => _ = marked.insert(instance.id),
            None => drop(std::fs::remove_file(marker.path())),
        }
    }
    marked
}
