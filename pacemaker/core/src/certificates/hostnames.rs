//! The hostnames that need certificates, and the generated names that an authority signs for the first time.

use common::time::{Span, Timestamp};

use crate::certificates::previews;
use crate::lookups::previews::original_of;
use crate::records::applications::Application;
use crate::records::certificates::{Authority, KnownCertificate, Origin};
use crate::routes::hostnames::{current_hostnames, type_hostnames};
use crate::routes::table::api_hostnames;
use crate::state::State;

/// The period in which newly signed names are counted.
pub const WEEK: Span = Span::seconds(7 * 24 * 3600);

/// The hostnames of the public instance types of an application's current version.
pub fn certified_hostnames_of(state: &State, application: &Application) -> impl Iterator<Item = String> {
    // The copy of a rehearsal has no routes, and would use up the authority's rate limit.
    let routed = if application.copy_of.is_none() { application.current_version() } else { None };
    let hostnames = routed.into_iter().flat_map(|version| {
        version
            .types()
            .filter(|spec| spec.is_public())
            .flat_map(|spec| current_hostnames(state, application, version, spec))
    });

    let shares_certificates = previews::are_shared(state) && original_of(state, application).is_some();
    hostnames.filter(move |name| !shares_certificates || needs_own_certificate(state, application, name))
}

/// True for a domain that a user has added to a preview, and for a long hostname that has had a certificate before.
fn needs_own_certificate(state: &State, preview: &Application, name: &str) -> bool {
    if previews::is_for_previews(state, name) {
        return false;
    }
    preview.domains.contains_key(name) || state.certificates.signed_for(name).is_some()
}

/// True for a hostname that people use, which therefore gets a certificate.
pub fn is_certified(state: &State, name: &str) -> bool {
    if previews::are_shared(state) && previews::is_for_previews(state, name) {
        return previews::needed_orders(state).contains(name);
    }

    match state.claims.get(name).and_then(|owner| state.applications.get(owner)) {
        Some(owner) => certified_hostnames_of(state, owner).any(|hostname| hostname == name),
        None => api_hostnames(state).any(|api| api == name),
    }
}

/// True for a hostname that the cluster generated for a type of an application.
pub fn is_generated(state: &State, name: &str) -> bool {
    is_generated_from(state, name, 0)
}

/// Like `is_generated`, but skips the `first` hostnames of the cluster. Its present hostname comes first, so with
/// 1, only former hostnames count.
pub fn is_generated_from(state: &State, name: &str, first: usize) -> bool {
    let Some(owner) = state.claims.get(name).and_then(|owner| state.applications.get(owner)) else {
        return false;
    };

    owner
        .versions
        .values()
        .flat_map(|version| &version.spec.instance_types)
        .any(|spec| type_hostnames(state, owner, &spec.name).skip(first).any(|generated| generated == name))
}

/// The generated hostnames for which `new` is the first certificate from this authority.
pub(super) fn names_signed_first(state: &State, new: &KnownCertificate) -> Vec<String> {
    let is_limited =
        matches!(state.certificates.authority, Some(Authority::Acme(_))) && new.origin == Origin::Authority;
    if !is_limited {
        return Vec::new();
    }

    let was_signed_before =
        |name: &str| state.certificates.known.values().any(|old| old.signer == new.signer && old.covers(name));
    new.names.iter().filter(|name| is_generated(state, name) && !was_signed_before(name)).cloned().collect()
}

/// True for a time within the last week. If a time is in the future, the clock that recorded it was ahead.
pub fn is_within_week(at: Timestamp, now: Timestamp) -> bool {
    at <= now && now.since(at) < WEEK
}
