//! Reports the failures that leave no leader to report them: a pacemaker without a leader sends a message itself, and
//! an outside monitor notices when the heartbeat stops.

use std::collections::BTreeSet;
use std::time::Duration;

use common::api::notifications::Notification;
use common::id::ChannelId;
use common::time::Timestamp;
use futures_util::future::join_all;
use node::tls::wall_clock;
use pacemaker_core::records::notifications::{Delivery, Heartbeat};
use pacemaker_core::records::users::Scope;
use pacemaker_core::{State, notifications};
use pacemaker_raft::Proposer;
use pacemaker_views::notifications::channels;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::channels::{CHANNEL_SEAL_NAME, Sender, call};
use super::watching::SETTLED_TTLS;
use crate::duties::runner::{AttemptOutcome, Duty};

/// The time between two heartbeats: the shortest period of the usual monitors.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(60);
/// The timeout of a heartbeat or a message, which is less than the timeout of a request to the API. It is also the
/// delay after a failure.
const TIMEOUT: Duration = Duration::from_secs(8);
/// The time between two checks for a leader.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The duty to call the monitor, and the task of every pacemaker that reports a missing leader.
#[derive(Clone)]
pub(crate) struct OutageMonitor {
    pub(crate) proposer: Proposer,
    pub(crate) sender: Sender,
}

impl Duty for OutageMonitor {
    type Key = ();
    type Task = ();

    const POLL_DELAY: Duration = CHECK_INTERVAL;

    fn due(&mut self, state: &State) -> Vec<((), ())> {
        if channels::due_heartbeat(state).is_some() { vec![((), ())] } else { Vec::new() }
    }

    async fn attempt(&self, (): &mut ()) -> AttemptOutcome {
        // A leader that was cut off does not know it, so the group must confirm the leadership.
        if self.proposer.barrier_as_leader().await.is_err() {
            return AttemptOutcome::Done;
        }
        let Some(heartbeat) = self.sender.replica.read(|state| channels::due_heartbeat(state).cloned()) else {
            return AttemptOutcome::Done;
        };

        if let Err(reason) = self.sender.send_heartbeat(&heartbeat).await {
            tracing::warn!(receiver = heartbeat.receiver, reason, "could not send the heartbeat");
            return AttemptOutcome::RetryAfter(TIMEOUT);
        }
        AttemptOutcome::RetryAfter(HEARTBEAT_INTERVAL)
    }
}

impl Sender {
    /// Calls the monitor once.
    pub(crate) async fn send_heartbeat(&self, heartbeat: &Heartbeat) -> Result<(), String> {
        let address = self.sealer.open(CHANNEL_SEAL_NAME, &heartbeat.address.0).map_err(|error| error.to_string())?;
        call(&address, |client, url| client.get(url.clone()).timeout(TIMEOUT)).await
    }
}

impl OutageMonitor {
    /// Tells the cluster's channels when this pacemaker has had no leader for a while, and when it has a leader again.
    pub(crate) async fn report_missing_leader(self, shutdown: CancellationToken) {
        let watching = async {
            let mut leader_seen = Instant::now();
            let mut warned = BTreeSet::new();
            let mut delay = CHECK_INTERVAL;
            let mut outage_started = wall_clock();

            loop {
                host::delay(delay).await;
                // A pacemaker that is joining or was removed needs no leader.
                if self.proposer.has_leader() || !self.proposer.group().voters().contains(&self.proposer.local_id()) {
                    leader_seen = Instant::now();
                    if warned.is_empty() {
                        outage_started = wall_clock();
                    }
                }

                let threshold = self.sender.replica.read(|state| state.settings().node_ttl.duration() * SETTLED_TTLS);
                let delivery = self.message(outage_started, leader_seen.elapsed() < threshold);
                delay = if self.update(&mut warned, &delivery).await { CHECK_INTERVAL } else { TIMEOUT };
            }
        };
        shutdown.run_until_cancelled(watching).await;
    }

    /// Sends a message to the channels for which it is news. Returns false if a channel has not accepted it.
    async fn update(&self, warned: &mut BTreeSet<ChannelId>, delivery: &Delivery) -> bool {
        let due: Vec<_> = self.sender.replica.read(|state| {
            state
                .channels()
                .filter(|(id, channel)| {
                    let is_news = warned.contains(id) == delivery.notification.is_over;
                    is_news && notifications::channels::concerns(state, &channel.subscription, Scope::Cluster)
                })
                .map(|(id, channel)| (id, channel.subscription.clone()))
                .collect()
        });

        let outcomes = join_all(due.iter().map(|(_, to)| self.sender.send(to, delivery, TIMEOUT))).await;
        for ((channel, _), outcome) in due.iter().zip(&outcomes) {
            match outcome {
                Ok(()) if delivery.notification.is_over => {
                    warned.remove(channel);
                }
                Ok(()) => {
                    warned.insert(*channel);
                }
                Err(reason) => {
                    tracing::warn!(%channel, reason, "could not deliver a notification about the leader");
                }
            }
        }
        outcomes.iter().all(Result::is_ok)
    }

    fn message(&self, started: Timestamp, is_resolved: bool) -> Delivery {
        let node = self.proposer.local_id();
        let (title, text) = if is_resolved {
            (format!("Node {node} has a leader again"), "`pm cluster status` shows the present state.")
        } else {
            (
                format!("Node {node} finds no leader"),
                "Either most pacemakers are down, or this machine is cut off from them. Without a leader, nothing is \
                 replaced or changed, and databases with a standby may stop. Start the other machines; \
                 if they are lost for good, run `pm cluster recover` on this one.",
            )
        };

        let notification = Notification {
            cause: format!("leader/{node}"),
            is_over: is_resolved,
            title,
            text: text.to_owned(),
            output: String::new(),
        };
        Delivery { number: is_resolved.into(), at: started, notification }
    }
}
