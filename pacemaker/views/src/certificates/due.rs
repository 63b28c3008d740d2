//! Decides which certificates are due.

use std::collections::BTreeSet;
use std::net::IpAddr;

use common::api::network::TRIAL_APPLICATION;
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::certificates::hostnames::{self, WEEK, certified_hostnames_of, is_within_week};
use pacemaker_core::certificates::previews;
use pacemaker_core::records::certificates::{Authority, ByName, KnownCertificate, Origin};
use pacemaker_core::routes::table::api_hostnames;

/// How long before an administrator's certificate expires the authority replaces it. By then, the administrator has
/// had enough time to add a new one.
const TAKEOVER_BEFORE: Span = Span::seconds(3 * 24 * 3600);

/// How long before its expiry a certificate is replaced by another in the routers, because clocks differ.
const REPLACED_BEFORE: Span = Span::seconds(3600);

/// The number of first certificates per week for generated hostnames. Let's Encrypt signs 50 a week for the hostnames
/// of a domain, and this leaves some for hostnames that users chose.
const GENERATED_PER_WEEK: usize = 25;

/// The number of certificates per week for previews, which is enough for 375 of them. Together with the generated
/// hostnames, this leaves ten for hostnames that users chose.
const PREVIEW_ORDERS_PER_WEEK: usize = 15;

/// The longest pause after a refusal. If a pause seems longer, the clock that recorded it was ahead.
const DELAY_MAX: Span = Span::seconds(24 * 3600);

/// A hostname that needs a certificate now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DueCertificate {
    /// The hostname or wildcard.
    pub name: String,
    /// How many times in a row an authority has refused it.
    pub failures: u32,
    /// True if the cluster generated the hostname.
    pub is_generated: bool,
    /// The end of the pause after a failure. If no router answered at the hostname, the pause also ends when one does.
    pub paused_until: Option<Timestamp>,
    /// When its present certificate expires.
    pub ends: Option<Timestamp>,
}

/// The certificates that hostnames need, split by when they may be requested.
struct NeededCertificates {
    /// The certificates to request now.
    due: Vec<DueCertificate>,
    /// The certificates that must wait until the authority may sign more.
    deferred: Vec<DueCertificate>,
}

/// A hostname for which the authority is not asked yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct WaitingHostname {
    pub(super) name: String,
    pub(super) reason: &'static str,
    /// When its turn comes, if known.
    pub(super) until: Option<Timestamp>,
}

/// The hostnames that people use: those of the API and of current versions, except hostnames that name a version.
pub(crate) fn certified_hostnames(state: &State) -> BTreeSet<String> {
    state
        .applications()
        .values()
        .flat_map(|application| certified_hostnames_of(state, application))
        .chain(api_hostnames(state))
        .chain(previews::needed_orders(state))
        .collect()
}

/// The addresses of routers that the cluster knows. A load balancer in front of them may have others.
pub fn router_addresses(state: &State) -> Vec<IpAddr> {
    state.live_routers().flat_map(|router| router.node.visitor_addresses()).copied().collect()
}

/// The addresses at which other nodes reach the live routers.
pub fn router_node_addresses(state: &State) -> Vec<IpAddr> {
    state.live_routers().map(|router| router.node.description.address).collect()
}

/// The certificates to request now, beginning with the hostnames that users chose.
pub fn due_certificates(state: &State, now: Timestamp) -> Vec<DueCertificate> {
    needed_certificates(state, now).due
}

fn needed_certificates(state: &State, now: Timestamp) -> NeededCertificates {
    let certificates = state.certificates();
    let by_name = certificates.by_name();
    let (for_previews, others): (Vec<_>, Vec<_>) = certified_hostnames(state)
        .into_iter()
        .filter_map(|name| due(state, name, &by_name, now))
        .partition(|certificate| previews::is_for_previews(state, &certificate.name));
    let (mut due, generated): (Vec<_>, Vec<_>) = others.into_iter().partition(|certificate| !certificate.is_generated);

    // Only the first certificates of generated hostnames are rationed, not their renewals.
    let mut remaining = match &certificates.authority {
        None | Some(Authority::Own(_)) => usize::MAX,
        Some(Authority::Acme(_)) => {
            let recent = certificates.first_signed.values().filter(|at| is_within_week(**at, now)).count();
            GENERATED_PER_WEEK.saturating_sub(recent)
        }
    };
    let (allowed, mut deferred): (Vec<_>, Vec<_>) = generated.into_iter().partition(|certificate| {
        let is_first = by_name.of(&certificate.name).is_none_or(|best| best.has_old_signer);
        let is_allowed = !is_first || remaining > 0;
        remaining = remaining.saturating_sub(usize::from(is_first));
        is_allowed
    });

    due.extend(allowed);
    if may_order_for_previews(state, now) { &mut due } else { &mut deferred }.extend(for_previews);
    NeededCertificates { due, deferred }
}

/// False once previews have used their share of an authority's weekly limit.
fn may_order_for_previews(state: &State, now: Timestamp) -> bool {
    let is_recent_order = |certificate: &&KnownCertificate| {
        is_within_week(certificate.from, now)
            && certificate.names.iter().any(|name| previews::is_for_previews(state, name))
    };
    !previews::are_shared(state)
        || state.certificates().known.values().filter(is_recent_order).count() < PREVIEW_ORDERS_PER_WEEK
}

/// Hostnames without a certificate for which the authority is not asked yet, with the reason.
pub(super) fn waiting_certificates(state: &State, now: Timestamp) -> Vec<WaitingHostname> {
    let certificates = state.certificates();
    let Some(authority) = &certificates.authority else {
        return Vec::new();
    };

    let by_name = certificates.by_name();
    let unsignable =
        certified_hostnames(state).into_iter().filter(|name| by_name.of(name).is_none()).filter_map(|name| {
            let reason = refusal_reason(authority, &name)?;
            Some(WaitingHostname { name, reason, until: None })
        });

    let until =
        certificates.first_signed.values().filter(|at| is_within_week(**at, now)).min().map(|first| first.after(WEEK));
    let deferred = needed_certificates(state, now).deferred.into_iter().map(|certificate| WaitingHostname {
        name: certificate.name,
        reason: "the authority signs only a few new certificates per week for generated hostnames, and \
             others came first",
        until,
    });

    unsignable.chain(deferred).collect()
}

/// The certificate to request now for one hostname, if any.
pub fn due_certificate(state: &State, name: &str, now: Timestamp) -> Option<DueCertificate> {
    if !hostnames::is_certified(state, name) {
        return None;
    }
    due(state, name.to_owned(), &state.certificates().by_name(), now)
}

/// Certificates that routers should drop: those that are due for renewal but not needed by any hostname, and those
/// that expire soon and have a replacement for all of their names. Returns one name of each, and its expiry.
pub fn obsolete_certificates(state: &State, now: Timestamp) -> Vec<(String, Timestamp)> {
    let by_name = state.certificates().by_name();
    let is_replaced = |certificate: &KnownCertificate| {
        let has_successor = |name| by_name.of(name).is_some_and(|best| certificate.until < best.certificate.until);
        now.after(REPLACED_BEFORE) >= certificate.until && certificate.names.iter().all(|name| has_successor(name))
    };
    let is_unwanted = |certificate: &KnownCertificate| {
        certificate.origin == Origin::Authority
            && now >= renewal_time(certificate)
            && !certificate.names.iter().any(|name| hostnames::is_certified(state, name))
    };

    state
        .certificates()
        .known
        .values()
        .filter(|certificate| is_replaced(certificate) || is_unwanted(certificate))
        .filter_map(|certificate| Some((certificate.names.first()?.clone(), certificate.until)))
        .collect()
}

fn due(state: &State, name: String, by_name: &ByName<'_>, now: Timestamp) -> Option<DueCertificate> {
    let authority = state.certificates().authority.as_ref()?;
    let failure = state.certificates().failures.get(&name);
    let paused = failure.filter(|failure| now < failure.again && failure.again.since(now) <= DELAY_MAX);
    let is_deferred = paused.is_some_and(|failure| !failure.is_unreachable);

    let best = by_name.of(&name);
    let is_served = best.is_some_and(|best| !best.has_old_signer && !needs_renewal(authority, best.certificate, now));
    // First certificates are scarce, and nobody has a link to such a name.
    let is_unused =
        best.is_none() && matches!(authority, Authority::Acme(_)) && hostnames::is_generated_from(state, &name, 1);

    let owner = state.claims().get(&name).and_then(|owner| state.applications().get(owner));
    let is_trial = owner.is_some_and(|owner| owner.name.as_str() == TRIAL_APPLICATION);
    let is_due = refusal_reason(authority, &name).is_none() && !is_trial && !is_deferred && !is_served && !is_unused;
    is_due.then(|| DueCertificate {
        failures: failure.map_or(0, |failure| failure.count),
        is_generated: hostnames::is_generated(state, &name),
        paused_until: paused.map(|failure| failure.again),
        ends: best.map(|best| best.certificate.until),
        name,
    })
}

/// Why this authority can never sign a certificate for a name.
fn refusal_reason(authority: &Authority, name: &str) -> Option<&'static str> {
    match authority {
        Authority::Own(_) => None,
        Authority::Acme(_) if name.contains('_') => {
            Some("only the cluster's own authority signs for a hostname with `_`")
        }
        Authority::Acme(_) if !name.contains('.') || name.ends_with(".localhost") => {
            Some("only the cluster's own authority signs for a hostname that is not in the public DNS")
        }
        Authority::Acme(_) => None,
    }
}

/// True if a certificate is due for renewal.
fn needs_renewal(authority: &Authority, certificate: &KnownCertificate, now: Timestamp) -> bool {
    // The cluster's clock was ahead when it signed the certificate. Other authorities have their own clocks.
    let is_ahead = match authority {
        Authority::Own(_) => certificate.origin == Origin::Authority && now < certificate.from,
        Authority::Acme(_) => false,
    };
    is_ahead || certificate.is_due_early || now >= renewal_time(certificate)
}

/// When a certificate is due for renewal: after two thirds of its life, or up to a twentieth of it earlier, so that
/// certificates of the same day do not all expire together.
fn renewal_time(certificate: &KnownCertificate) -> Timestamp {
    let lifetime = certificate.until.since(certificate.from);
    let before = match certificate.origin {
        Origin::Administrator => TAKEOVER_BEFORE.min(lifetime),
        Origin::Authority => {
            let name = certificate.names.first().map(String::as_str).unwrap_or_default();
            let hash = name.bytes().fold(0_u64, |hash, byte| hash.wrapping_mul(31).wrapping_add(u64::from(byte)));
            let spread = lifetime.0 / 20;
            Span((lifetime.0 / 3).saturating_add(hash.checked_rem(spread).unwrap_or(0)))
        }
    };
    Timestamp(certificate.until.0.saturating_sub(before.0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use pacemaker_core::records::settings::Sealed;

    const DAY: u64 = 24 * 3600 * 1000;

    #[test]
    fn certificates_are_renewed_early_and_not_all_at_once() {
        let certificate = |name: &str| KnownCertificate {
            names: [name.to_owned()].into(),
            chain: String::new(),
            key: Sealed(String::new()),
            from: Timestamp(0),
            until: Timestamp(90 * DAY),
            origin: Origin::Authority,
            signer: None,
            is_due_early: false,
        };

        let days: BTreeSet<u64> =
            (0..100).map(|number| renewal_time(&certificate(&format!("app{number}.example.com"))).0 / DAY).collect();

        assert!(days.iter().all(|day| (55..=60).contains(day)) && days.len() > 3, "{days:?}");
        let uploaded = KnownCertificate { origin: Origin::Administrator, ..certificate("one.example.com") };
        assert_eq!(renewal_time(&uploaded).0 / DAY, 87);
    }
}
