//! The duty that empties the outboxes: each channel gets its messages in order, and waits for no other channel.
//!
//! A message leaves the outbox only after its receiver has accepted it. If the leader dies between these two steps, the
//! next leader sends the message again, with the same ID.

use std::time::Duration;

use common::id::ChannelId;
use common::time::Span;
use host::Backoff;
use pacemaker_core::State;
use pacemaker_core::command::{Command, RecordDelivery};
use pacemaker_raft::Proposer;

use super::Sender;
use crate::duties::runner::{AttemptOutcome, Duty};

/// The timeout for a receiver. A receiver that accepts a message later gets it again.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The pauses between two attempts.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(5 * 60));
/// A message that could not be delivered for this long is given up, so that a message that the receiver refuses does
/// not block the others forever.
const GIVE_UP_AFTER: Span = Span::seconds(6 * 3_600);

/// Sends the queued messages.
#[derive(Clone, Debug)]
pub(crate) struct Deliveries {
    pub(crate) proposer: Proposer,
    pub(crate) sender: Sender,
}

/// The delivery of one channel's oldest message.
pub(crate) struct DeliveryTask {
    channel: ChannelId,
    /// The number of the message that the receiver has accepted, until the log has recorded that.
    sent: Option<u64>,
    backoff: Backoff,
}

impl Duty for Deliveries {
    type Key = ChannelId;
    type Task = DeliveryTask;

    fn due(&mut self, state: &State) -> Vec<(ChannelId, DeliveryTask)> {
        let task = |channel| DeliveryTask { channel, sent: None, backoff: RETRY_BACKOFF };
        state.channels().filter(|(_, channel)| !channel.outbox.is_empty()).map(|(id, _)| (id, task(id))).collect()
    }

    async fn attempt(&self, task: &mut DeliveryTask) -> AttemptOutcome {
        // A leader that was cut off may not know that its successor has sent the message.
        if self.proposer.barrier_as_leader().await.is_err() {
            return AttemptOutcome::RetryAfter(task.backoff.next_wait());
        }

        let replica = &self.sender.replica;
        let oldest = replica.read(|state| {
            let channel = state.channel(task.channel)?;
            Some((channel.subscription.clone(), channel.outbox.front()?.clone(), channel.failure.clone()))
        });
        let Some((to, delivery, recorded_failure)) = oldest else {
            return AttemptOutcome::Done;
        };

        let failure = if task.sent == Some(delivery.number) {
            None
        } else {
            self.sender.send(&to, &delivery, TIMEOUT).await.err()
        };
        task.sent = failure.is_none().then_some(delivery.number);
        let is_done = failure.is_none() || replica.now().since(delivery.at) > GIVE_UP_AFTER;
        if !is_done && recorded_failure.is_some() {
            return AttemptOutcome::RetryAfter(task.backoff.next_wait());
        }

        if let Some(failure) = &failure {
            tracing::warn!(channel = %task.channel, failure, "could not deliver a notification");
        }
        let record = Command::RecordDelivery(RecordDelivery {
            channel: task.channel,
            done: is_done.then_some(delivery.number),
            failure,
        });
        match self.proposer.propose(record).await {
            Ok(Ok(_)) if is_done => AttemptOutcome::Done,
            outcome => {
                tracing::debug!(channel = %task.channel, ?outcome, "trying a notification again");
                AttemptOutcome::RetryAfter(task.backoff.next_wait())
            }
        }
    }
}
