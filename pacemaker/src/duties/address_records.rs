//! The duty that keeps the address records of the cluster's hostname pointing at the live routers.

use std::io;
use std::time::Duration;

use host::Backoff;
use pacemaker_core::State;
use pacemaker_core::command::{Command, RecordAddressChange};
use pacemaker_core::network::address_records::AddressChange;
use pacemaker_raft::Proposer;
use pacemaker_views::network::address_records;

use super::certificates::dns::{Change, Record, Zone};
use super::runner::{AttemptOutcome, Duty, propose_as_platform};
use crate::context::ClusterContext;

/// The time for which a removal must stay due. An agent restarts in less.
const REMOVAL_DELAY: Duration = Duration::from_secs(10);
/// The pauses after failures.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(5), Duration::from_secs(120));

/// Adds and removes records, one at a time.
#[derive(Clone)]
pub(crate) struct AddressRecordDuty {
    pub(crate) proposer: Proposer,
    pub(crate) context: ClusterContext,
}

impl Duty for AddressRecordDuty {
    type Key = ();
    /// The change, and the number of attempts so far.
    type Task = (AddressChange, u32);

    fn due(&mut self, state: &State) -> Vec<((), Self::Task)> {
        match address_records::due_address_change(state) {
            Some(change) => vec![((), (change, 0))],
            None => Vec::new(),
        }
    }

    async fn attempt(&self, (change, attempts): &mut Self::Task) -> AttemptOutcome {
        if self.context.read(address_records::due_address_change).as_ref() != Some(change) {
            return AttemptOutcome::Done;
        }

        *attempts += 1;
        if *attempts == 1 && !change.is_wanted {
            return AttemptOutcome::RetryAfter(REMOVAL_DELAY);
        }

        let failure = self.send(change).await.err().map(|error| error.to_string());
        let record = RecordAddressChange { change: change.clone(), failure: failure.clone() };
        let recorded = propose_as_platform(&self.proposer, Command::RecordAddressChange(record)).await;
        let Some(reason) = failure.or_else(|| recorded.err()) else {
            return AttemptOutcome::Done;
        };

        tracing::warn!(?change, reason, "could not change an address record: trying again");
        AttemptOutcome::RetryAfter(BACKOFF.wait_after(*attempts))
    }
}

impl AddressRecordDuty {
    async fn send(&self, change: &AddressChange) -> io::Result<()> {
        let zone = self.context.read(|state| {
            let (name, zone) =
                state.dns_zone_of(&change.name).ok_or_else(|| io::Error::other("its DNS provider was removed"))?;
            Zone::open(name, zone, &self.context.sealer)
        })?;
        let kind = if change.is_wanted { Change::Add } else { Change::Remove };
        zone.change(kind, &Record::address(&change.name, change.address)).await
    }
}
