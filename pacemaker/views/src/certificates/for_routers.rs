//! Chooses the certificates that a router must get.

use std::collections::BTreeSet;

use common::certificate::Certificates;
use common::changes::{Basis, Continuity};
use pacemaker_core::State;
use pacemaker_core::records::certificates::KnownCertificate;

use crate::changes::Watcher;

/// The certificates in use that a router lacks.
#[derive(Debug)]
pub struct MissingAtRouter<'a> {
    /// Each with its number, and the names that it serves.
    pub certificates: Vec<(u64, BTreeSet<String>, &'a KnownCertificate)>,
    /// The certificates that the router keeps.
    pub continuity: Continuity,
    /// The checksum of all certificates in use.
    pub checksum: u64,
}

/// The certificates for a router. Numbers only rise, so it lacks those after the last number of its basis.
pub fn missing_at_router(state: &State, router: Watcher) -> MissingAtRouter<'_> {
    let mut certificates = state.certificates().in_use();
    let checksum = Certificates::checksum_of(certificates.iter().map(|(number, names, _)| (*number, names)));

    let basis = Basis { position: state.certificates().last, context: router.source };
    let mut continuity = router.continuity(state, basis);
    certificates.retain(|(number, ..)| !continuity.leaves_out(*number, *number));
    MissingAtRouter { certificates, continuity, checksum }
}
