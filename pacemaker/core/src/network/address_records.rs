//! Records the changes to the A and AAAA records of the cluster's hostname, which lead visitors to live routers.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::records::network::AddressRecords;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// A record to add or to remove.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressChange {
    /// The wildcard.
    pub name: String,
    /// The address.
    pub address: IpAddr,
    /// True to add it.
    pub is_wanted: bool,
}

/// Records an attempt to change a record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordAddressChange {
    /// The change.
    pub change: AddressChange,
    /// The reason why it failed.
    pub failure: Option<String>,
}

impl LogCommand for RecordAddressChange {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let AddressChange { name, address, is_wanted } = &self.change;
        let verb = if *is_wanted { "added" } else { "removed" };
        self.failure.is_none().then(|| AuditMessage::cluster(format!("{verb} the DNS record from {name} to {address}")))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let AddressChange { name, address, is_wanted } = &self.change;
        if let Some(records) = &mut change.state.network.records
            && records.name == *name
        {
            records.failure = self.failure.as_deref().map(truncate_message);
            if self.failure.is_none() {
                if *is_wanted {
                    records.published.insert(*address);
                } else {
                    records.published.remove(address);
                }
            }
        }
        Ok(Outcome::Done)
    }
}

/// The records of the cluster's present hostname, if it has a DNS provider.
pub(super) fn records_to_manage(state: &State) -> Result<AddressRecords, Rejection> {
    let hostname = state.cluster().map_or("", |cluster| cluster.hostname);
    let name = format!("*.{hostname}");
    if state.dns_zone_of(&name).is_none() {
        return Err(
            RejectionCode::Invalid.with(format!("`{name}` has no DNS provider: choose one with `pm domain cert dns`"))
        );
    }

    let existing = state.network.records.clone().filter(|records| records.name == name);
    Ok(existing.unwrap_or(AddressRecords { name, published: BTreeSet::new(), failure: None }))
}
