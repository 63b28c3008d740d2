//! Decides which certificates are due.

use std::collections::BTreeSet;
use std::net::IpAddr;

use common::api::network::TRIAL_APPLICATION;
use common::time::{Span, Timestamp};

use crate::records::applications::Application;
use crate::records::certificates::{Authority, ByName, Certificates, KnownCertificate, Origin};
use crate::state::State;

/// How long before an administrator's certificate expires the authority replaces it. By then, the administrator has
/// had enough time to add a new one.
const TAKEOVER_BEFORE: Span = Span::seconds(3 * 24 * 3600);

/// How long before its expiry a certificate is replaced by another in the routers, because clocks differ.
const REPLACED_BEFORE: Span = Span::seconds(3600);

/// The number of first certificates per week for generated hostnames. Let's Encrypt signs 50 a week for the hostnames
/// of a domain, and this leaves some for hostnames that users chose.
const GENERATED_PER_WEEK: usize = 25;
const WEEK: Span = Span::seconds(7 * 24 * 3600);

/// The longest pause after a refusal. If one seems longer, the clock that recorded it was ahead.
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

/// A hostname for which the authority is not asked yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct WaitingHostname {
    pub(super) name: String,
    pub(super) reason: &'static str,
    /// When its turn comes, if known.
    pub(super) until: Option<Timestamp>,
}

impl State {
    /// The certificates, and how they are obtained.
    pub fn certificates(&self) -> &Certificates {
        &self.certificates
    }

    /// The hostnames that people use: the API's, and those of current versions without the ones that name a version.
    pub(crate) fn certified_hostnames(&self) -> BTreeSet<String> {
        let applications = self.applications.values();
        let names = applications.flat_map(|one| self.certified_hostnames_of(one));
        names.chain(self.api_hostnames()).collect()
    }

    fn certified_hostnames_of(&self, application: &Application) -> impl Iterator<Item = String> {
        let current = application.current_version().into_iter();
        current.flat_map(|version| {
            let routed = version.types();
            let routed = routed.filter(|instance_type| instance_type.is_public());
            routed.flat_map(|one| self.current_hostnames(application, version, one))
        })
    }

    /// The addresses of routers that the cluster knows. A load balancer in front of them may have others.
    pub fn router_addresses(&self) -> Vec<IpAddr> {
        let routers = self.live_routers();
        routers.flat_map(|node| node.node.visitor_addresses()).copied().collect()
    }

    /// The addresses at which other nodes reach the live routers.
    pub fn router_node_addresses(&self) -> Vec<IpAddr> {
        let routers = self.live_routers();
        routers.map(|node| node.node.description.address).collect()
    }

    /// The certificates to request now, those of chosen hostnames first.
    pub fn due_certificates(&self, now: Timestamp) -> Vec<DueCertificate> {
        self.due_and_deferred(now).0
    }

    /// The certificates to request now, and those that must wait until the authority may sign more.
    fn due_and_deferred(&self, now: Timestamp) -> (Vec<DueCertificate>, Vec<DueCertificate>) {
        let certificates = &self.certificates;
        let known = certificates.by_name();
        let names = self.certified_hostnames().into_iter();
        let due = names.filter_map(|name| self.due(name, &known, now));
        let (mut due, generated): (Vec<_>, Vec<_>) = due.partition(|one| !one.is_generated);
        let mut remaining = match &certificates.authority {
            None | Some(Authority::Own(_)) => usize::MAX,
            Some(Authority::Acme(_)) => {
                let recent = certificates.first_signed.values();
                let recent = recent.filter(|at| is_within_week(**at, now)).count();
                GENERATED_PER_WEEK.saturating_sub(recent)
            }
        };
        let (next, deferred): (Vec<_>, Vec<_>) = generated.into_iter().partition(|one| {
            let is_first = known.of(&one.name).is_none_or(|best| best.has_old_signer);
            let is_allowed = !is_first || remaining > 0;
            remaining = remaining.saturating_sub(usize::from(is_first));
            is_allowed
        });
        due.extend(next);
        (due, deferred)
    }

    /// Hostnames without a certificate for which the authority is not asked yet, with the reason.
    pub(super) fn waiting_certificates(&self, now: Timestamp) -> Vec<WaitingHostname> {
        let certificates = &self.certificates;
        let Some(authority) = &certificates.authority else {
            return Vec::new();
        };
        let known = certificates.by_name();
        let names = self.certified_hostnames().into_iter();
        let uncovered = names.filter(|name| known.of(name).is_none());
        let unsigned = uncovered.filter_map(|name| {
            let reason = authority.refusal_reason(&name)?;
            let until = None;
            Some(WaitingHostname { name, reason, until })
        });
        let signed = certificates.first_signed.values();
        let signed = signed.filter(|at| is_within_week(**at, now));
        let until = signed.min().map(|first| first.after(WEEK));
        let deferred = self.due_and_deferred(now).1.into_iter().map(|one| WaitingHostname {
            name: one.name,
            reason: "the authority signs only a few new certificates per week for generated hostnames, and others came first",
            until,
        });
        unsigned.chain(deferred).collect()
    }

    /// The certificate to request now for one hostname, if any.
    pub fn due_certificate(&self, name: &str, now: Timestamp) -> Option<DueCertificate> {
        let known = self.certificates.by_name();
        self.is_certified(name).then(|| self.due(name.to_owned(), &known, now)).flatten()
    }

    /// True for a hostname that people use, which therefore gets a certificate.
    pub(crate) fn is_certified(&self, name: &str) -> bool {
        let owner = self.claims.get(name);
        match owner.and_then(|owner| self.applications.get(owner)) {
            Some(owner) => self.certified_hostnames_of(owner).any(|one| one == name),
            None => self.api_hostnames().any(|api| api == name),
        }
    }

    /// Certificates that routers should drop: those that are due for renewal but not needed by any hostname, and those
    /// that expire soon and have a replacement for all of their names. Each has one of its names, and its expiry.
    pub fn obsolete_certificates(&self, now: Timestamp) -> Vec<(String, Timestamp)> {
        let by_name = self.certificates.by_name();
        let is_replaced = |one: &KnownCertificate| {
            let lasts = |name| by_name.of(name).is_some_and(|best| one.until < best.known.until);
            now.after(REPLACED_BEFORE) >= one.until && one.names.iter().all(|name| lasts(name))
        };
        let is_unwanted = |one: &KnownCertificate| {
            one.origin == Origin::Authority
                && now >= renewal_time(one)
                && !one.names.iter().any(|name| self.is_certified(name))
        };
        let known = self.certificates.known.values();
        known
            .filter(|one| is_replaced(one) || is_unwanted(one))
            .filter_map(|one| Some((one.names.first()?.clone(), one.until)))
            .collect()
    }

    fn due(&self, name: String, known: &ByName<'_>, now: Timestamp) -> Option<DueCertificate> {
        let authority = self.certificates.authority.as_ref()?;
        let failure = self.certificates.failures.get(&name);
        let paused = failure.filter(|failure| now < failure.again && failure.again.since(now) <= DELAY_MAX);
        let is_deferred = paused.is_some_and(|failure| !failure.is_unreachable);
        let best = known.of(&name);
        let is_served = best.is_some_and(|best| !best.has_old_signer && !authority.needs_renewal(best.known, now));
        // First certificates are scarce, and nobody has a link to such a name.
        let is_unused = best.is_none() && matches!(authority, Authority::Acme(_)) && self.is_generated_from(&name, 1);
        let owner = self.claims.get(&name).and_then(|owner| self.applications.get(owner));
        let is_trial = owner.is_some_and(|owner| owner.name.as_str() == TRIAL_APPLICATION);
        let is_due = authority.refusal_reason(&name).is_none() && !is_trial && !is_deferred && !is_served && !is_unused;
        is_due.then(|| DueCertificate {
            failures: failure.map_or(0, |failure| failure.count),
            is_generated: self.is_generated(&name),
            paused_until: paused.map(|failure| failure.again),
            ends: best.map(|best| best.known.until),
            name,
        })
    }

    /// True for a hostname that the cluster generated for a type of an application.
    fn is_generated(&self, name: &str) -> bool {
        self.is_generated_from(name, 0)
    }

    /// The same, without the `first` hostnames of the cluster. All but one are former ones.
    fn is_generated_from(&self, name: &str, first: usize) -> bool {
        let owner = self.claims.get(name);
        let Some(owner) = owner.and_then(|owner| self.applications.get(owner)) else {
            return false;
        };
        let mut types = owner.versions.values().flat_map(|version| &version.spec.instance_types);
        types.any(|one| self.type_hostnames(owner, &one.name).skip(first).any(|uploaded| uploaded == name))
    }

    /// The generated hostnames that get their first certificate from this authority with this one.
    pub(super) fn names_signed_first(&self, new: &KnownCertificate) -> Vec<String> {
        let is_limited =
            matches!(self.certificates.authority, Some(Authority::Acme(_))) && new.origin == Origin::Authority;
        let is_known = |name: &str| {
            let mut known = self.certificates.known.values();
            known.any(|old| old.signer == new.signer && old.covers(name))
        };
        let names = new.names.iter();
        let first = names.filter(|name| is_limited && self.is_generated(name) && !is_known(name));
        first.cloned().collect()
    }
}

/// True for a time within the last week. If a time is in the future, the clock that recorded it was ahead.
pub(super) fn is_within_week(at: Timestamp, now: Timestamp) -> bool {
    at <= now && now.since(at) < WEEK
}

impl Authority {
    /// Why this authority can never sign a certificate for a name.
    fn refusal_reason(&self, name: &str) -> Option<&'static str> {
        match self {
            Self::Own(_) => None,
            Self::Acme(_) if name.contains('_') => {
                Some("only the cluster's own authority signs for a hostname with `_`")
            }
            Self::Acme(_) if !name.contains('.') || name.ends_with(".localhost") => {
                Some("only the cluster's own authority signs for a hostname that is not in the public DNS")
            }
            Self::Acme(_) => None,
        }
    }

    /// True if a certificate is due for renewal.
    fn needs_renewal(&self, known: &KnownCertificate, now: Timestamp) -> bool {
        // The cluster's clock was ahead when it signed this. Other authorities have their own clocks.
        let is_ahead = match self {
            Self::Own(_) => known.origin == Origin::Authority && now < known.from,
            Self::Acme(_) => false,
        };
        is_ahead || known.is_due_early || now >= renewal_time(known)
    }
}

/// When a certificate is due for renewal: after two thirds of its life, or up to a twentieth of it earlier, so that
/// certificates of the same day do not all expire together.
fn renewal_time(known: &KnownCertificate) -> Timestamp {
    let lifetime = known.until.since(known.from);
    let before = match known.origin {
        Origin::Administrator => TAKEOVER_BEFORE.min(lifetime),
        Origin::Authority => {
            let name = known.names.first().map(String::as_str).unwrap_or_default();
            let number = name.bytes().fold(0_u64, |number, byte| number.wrapping_mul(31).wrapping_add(u64::from(byte)));
            let early = lifetime.0 / 20;
            Span((lifetime.0 / 3).saturating_add(number.checked_rem(early).unwrap_or(0)))
        }
    };
    Timestamp(known.until.0.saturating_sub(before.0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::settings::Sealed;

    const DAY: u64 = 24 * 3600 * 1000;

    #[test]
    fn certificates_are_renewed_early_and_not_all_at_once() {
        let known = |name: &str| KnownCertificate {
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
            (0..100).map(|number| renewal_time(&known(&format!("app{number}.example.com"))).0 / DAY).collect();

        assert!(days.iter().all(|day| (55..=60).contains(day)) && days.len() > 3, "{days:?}");
        let uploaded = KnownCertificate { origin: Origin::Administrator, ..known("one.example.com") };
        assert_eq!(renewal_time(&uploaded).0 / DAY, 87);
    }
}
