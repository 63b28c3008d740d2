//! The certificates that an ACME authority signs for previews: one wildcard, or else one for each batch of hostnames.
//!
//! An order is known by its first name, whether or not a preview has that name.

use std::collections::BTreeSet;

use common::previews::hostnames::{hostname, number_in, wildcard};
use common::protocol::Feature;

use crate::records::certificates::Authority;
use crate::state::State;

/// The hostnames in one certificate. Thirty previews a day then take nine of the 50 that Let's Encrypt signs in a week.
const BATCH_SIZE: u64 = 25;
/// The next batch is ordered while this many hostnames are left, so that no preview waits for it.
const RESERVE: u64 = 5;

/// True if previews share their certificates. The cluster's own authority has no limits, and signs each name.
pub fn are_shared(state: &State) -> bool {
    state.supports(Feature::SafePreviews) && matches!(state.certificates.authority, Some(Authority::Acme(_)))
}

/// The first name of each certificate that today's previews and the next ones need.
pub fn needed_orders(state: &State) -> BTreeSet<String> {
    let Some(cluster) = state.cluster() else { return BTreeSet::new() };
    if !are_shared(state) {
        return BTreeSet::new();
    }

    let applications = || state.applications.values();
    let mut numbers: BTreeSet<u64> =
        applications().flat_map(|application| application.preview_records.hostnames.values().copied()).collect();
    if applications().any(|application| application.repository.as_ref().is_some_and(|origin| origin.has_previews)) {
        numbers.extend([1, RESERVE].map(|ahead| state.counters.preview_hostname.saturating_add(ahead)));
    }

    let wildcard = wildcard(cluster.hostname);
    if !numbers.is_empty() && state.dns_zone_of(&wildcard).is_some() {
        return BTreeSet::from([wildcard]);
    }
    numbers.into_iter().map(|number| hostname(first_of_batch(number), cluster.hostname)).collect()
}

/// True for the short hostname of a preview, and for the wildcard of all of them.
pub fn is_for_previews(state: &State, name: &str) -> bool {
    state
        .cluster()
        .is_some_and(|cluster| number_in(name, cluster.hostname).is_some() || name == wildcard(cluster.hostname))
}

/// The names that an ACME authority is asked to sign together with this name, beginning with it.
pub fn names_in_order(state: &State, name: &str) -> Vec<String> {
    let batch = state.cluster().and_then(|cluster| Some((number_in(name, cluster.hostname)?, cluster.hostname)));
    match batch {
        Some((first, cluster)) if are_shared(state) => {
            (first..first.saturating_add(BATCH_SIZE)).map(|number| hostname(number, cluster)).collect()
        }
        Some(_) | None => vec![name.to_owned()],
    }
}

const fn first_of_batch(number: u64) -> u64 {
    number.saturating_sub(number.saturating_sub(1) % BATCH_SIZE)
}
