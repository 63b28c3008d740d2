//! Decides which A and AAAA records the cluster's hostname needs, so that visitors reach only live routers.

use std::collections::BTreeSet;
use std::net::IpAddr;

use common::network::is_private;
use pacemaker_core::State;
use pacemaker_core::network::address_records::AddressChange;
use pacemaker_core::records::network::AddressRecords;

/// The next change of the records. The last address of a family is never removed while a
/// router has it: a cluster that is cut off must not make its name vanish.
pub fn due_address_change(state: &State) -> Option<AddressChange> {
    let AddressRecords { name, published, .. } = state.network().records.as_ref()?;

    let mut wanted: BTreeSet<IpAddr> = state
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
        let is_gone = state.node_records().values().all(|record| !record.node.visitor_addresses().contains(old));
        wanted.intersection(published).any(|new| is_gone || new.is_ipv4() == old.is_ipv4())
    };

    let address = *published.difference(&wanted).filter(is_replaced).chain(wanted.difference(published)).next()?;
    Some(AddressChange { name: name.clone(), address, is_wanted: wanted.contains(&address) })
}

/// The failure of a change that is still due, as a sentence.
pub(crate) fn problem_of_address_records(state: &State) -> Option<String> {
    let reason = state.network().records.as_ref()?.failure.as_ref()?;
    let name = due_address_change(state)?.name;
    Some(format!(
        "Could not update the address records of {name}: {reason}. The cluster keeps trying; \
         `pm domain cert dns` sets the provider and its secret."
    ))
}
