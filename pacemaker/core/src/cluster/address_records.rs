//! Decides which A and AAAA records the cluster's hostname needs, so that visitors reach only live routers.

use std::collections::BTreeSet;
use std::net::IpAddr;

use common::network::is_private;
use common::protocol::Feature;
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
    const NEEDS: Option<Feature> = Some(Feature::PublicAddresses);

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

impl State {
    /// The records of the cluster's present hostname, if it has a DNS provider.
    pub(super) fn records_to_manage(&self) -> Result<AddressRecords, Rejection> {
        let hostname = self.cluster().map_or("", |cluster| cluster.hostname);
        let name = format!("*.{hostname}");
        if self.dns_zone_of(&name).is_none() {
            return Err(RejectionCode::Invalid
                .with(format!("`{name}` has no DNS provider: choose one with `pm domain cert dns`")));
        }

        let existing = self.network.records.clone().filter(|records| records.name == name);
        Ok(existing.unwrap_or(AddressRecords { name, published: BTreeSet::new(), failure: None }))
    }

    /// The next change of the records. The last address of a family is never removed while a
    /// router has it: a cluster that is cut off must not make its name vanish.
    pub fn due_address_change(&self) -> Option<AddressChange> {
        let AddressRecords { name, published, .. } = self.network.records.as_ref()?;

        let mut wanted: BTreeSet<IpAddr> = self
            .live_routers()
            .filter(|router| !router.is_draining)
            .flat_map(|router| router.node.visitor_addresses())
            .copied()
            .collect();
        // A node that has just joined a public cluster may not have its public address yet.
        if wanted.union(published).any(|address| address.is_ipv4() && !is_private(*address)) {
            wanted.retain(|address| !is_private(*address));
        }

        let is_replaced = |old: &&IpAddr| {
            let is_gone = self.nodes.values().all(|record| !record.node.visitor_addresses().contains(old));
            wanted.intersection(published).any(|new| is_gone || new.is_ipv4() == old.is_ipv4())
        };

        let address = *published.difference(&wanted).filter(is_replaced).chain(wanted.difference(published)).next()?;
        Some(AddressChange { name: name.clone(), address, is_wanted: wanted.contains(&address) })
    }

    /// The failure of a change that is still due, as a sentence.
    pub(crate) fn problem_of_address_records(&self) -> Option<String> {
        let reason = self.network.records.as_ref()?.failure.as_ref()?;
        let name = self.due_address_change()?.name;
        Some(format!(
            "Could not update the address records of {name}: {reason}. The cluster keeps trying; \
             `pm domain cert dns` sets the provider and its secret."
        ))
    }
}
