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

impl State {
    /// The certificates, and how they are obtained.
    pub fn certificates(&self) -> &Certificates {
        &self.certificates
    }

    /// The hostnames that people use: those of the API and of current versions, except hostnames that name a version.
    pub(crate) fn certified_hostnames(&self) -> BTreeSet<String> {
        self.applications
            .values()
            .flat_map(|application| self.certified_hostnames_of(application))
            .chain(self.api_hostnames())
            .collect()
    }

    fn certified_hostnames_of(&self, application: &Application) -> impl Iterator<Item = String> {
        application.current_version().into_iter().flat_map(|version| {
            version
                .types()
                .filter(|spec| spec.is_public())
                .flat_map(|spec| self.current_hostnames(application, version, spec))
        })
    }

    /// The addresses of routers that the cluster knows. A load balancer in front of them may have others.
    pub fn router_addresses(&self) -> Vec<IpAddr> {
        self.live_routers().flat_map(|router| router.node.visitor_addresses()).copied().collect()
    }

    /// The addresses at which other nodes reach the live routers.
    pub fn router_node_addresses(&self) -> Vec<IpAddr> {
        self.live_routers().map(|router| router.node.description.address).collect()
    }

    /// The certificates to request now, beginning with the hostnames that users chose.
    pub fn due_certificates(&self, now: Timestamp) -> Vec<DueCertificate> {
        self.needed_certificates(now).due
    }

    fn needed_certificates(&self, now: Timestamp) -> NeededCertificates {
        let certificates = &self.certificates;
        let by_name = certificates.by_name();
        let (mut due, generated): (Vec<_>, Vec<_>) = self
            .certified_hostnames()
            .into_iter()
            .filter_map(|name| self.due(name, &by_name, now))
            .partition(|certificate| !certificate.is_generated);

        // Only the first certificates of generated hostnames are rationed, not their renewals.
        let mut remaining = match &certificates.authority {
            None | Some(Authority::Own(_)) => usize::MAX,
            Some(Authority::Acme(_)) => {
                let recent = certificates.first_signed.values().filter(|at| is_within_week(**at, now)).count();
                GENERATED_PER_WEEK.saturating_sub(recent)
            }
        };
        let (allowed, deferred): (Vec<_>, Vec<_>) = generated.into_iter().partition(|certificate| {
            let is_first = by_name.of(&certificate.name).is_none_or(|best| best.has_old_signer);
            let is_allowed = !is_first || remaining > 0;
            remaining = remaining.saturating_sub(usize::from(is_first));
            is_allowed
        });

        due.extend(allowed);
        NeededCertificates { due, deferred }
    }

    /// Hostnames without a certificate for which the authority is not asked yet, with the reason.
    pub(super) fn waiting_certificates(&self, now: Timestamp) -> Vec<WaitingHostname> {
        let certificates = &self.certificates;
        let Some(authority) = &certificates.authority else {
            return Vec::new();
        };

        let by_name = certificates.by_name();
        let unsignable =
            self.certified_hostnames().into_iter().filter(|name| by_name.of(name).is_none()).filter_map(|name| {
                let reason = authority.refusal_reason(&name)?;
                Some(WaitingHostname { name, reason, until: None })
            });

        let until = certificates
            .first_signed
            .values()
            .filter(|at| is_within_week(**at, now))
            .min()
            .map(|first| first.after(WEEK));
        let deferred = self.needed_certificates(now).deferred.into_iter().map(|certificate| WaitingHostname {
            name: certificate.name,
            reason: "the authority signs only a few new certificates per week for generated hostnames, and \
                 others came first",
            until,
        });

        unsignable.chain(deferred).collect()
    }

    /// The certificate to request now for one hostname, if any.
    pub fn due_certificate(&self, name: &str, now: Timestamp) -> Option<DueCertificate> {
        if !self.is_certified(name) {
            return None;
        }
        self.due(name.to_owned(), &self.certificates.by_name(), now)
    }

    /// True for a hostname that people use, which therefore gets a certificate.
    pub(crate) fn is_certified(&self, name: &str) -> bool {
        match self.claims.get(name).and_then(|owner| self.applications.get(owner)) {
            Some(owner) => self.certified_hostnames_of(owner).any(|hostname| hostname == name),
            None => self.api_hostnames().any(|api| api == name),
        }
    }

    /// Certificates that routers should drop: those that are due for renewal but not needed by any hostname, and those
    /// that expire soon and have a replacement for all of their names. Returns one name of each, and its expiry.
    pub fn obsolete_certificates(&self, now: Timestamp) -> Vec<(String, Timestamp)> {
        let by_name = self.certificates.by_name();
        let is_replaced = |certificate: &KnownCertificate| {
            let has_successor = |name| by_name.of(name).is_some_and(|best| certificate.until < best.certificate.until);
            now.after(REPLACED_BEFORE) >= certificate.until && certificate.names.iter().all(|name| has_successor(name))
        };
        let is_unwanted = |certificate: &KnownCertificate| {
            certificate.origin == Origin::Authority
                && now >= renewal_time(certificate)
                && !certificate.names.iter().any(|name| self.is_certified(name))
        };

        self.certificates
            .known
            .values()
            .filter(|certificate| is_replaced(certificate) || is_unwanted(certificate))
            .filter_map(|certificate| Some((certificate.names.first()?.clone(), certificate.until)))
            .collect()
    }

    fn due(&self, name: String, by_name: &ByName<'_>, now: Timestamp) -> Option<DueCertificate> {
        let authority = self.certificates.authority.as_ref()?;
        let failure = self.certificates.failures.get(&name);
        let paused = failure.filter(|failure| now < failure.again && failure.again.since(now) <= DELAY_MAX);
        let is_deferred = paused.is_some_and(|failure| !failure.is_unreachable);

        let best = by_name.of(&name);
        let is_served =
            best.is_some_and(|best| !best.has_old_signer && !authority.needs_renewal(best.certificate, now));
        // First certificates are scarce, and nobody has a link to such a name.
        let is_unused = best.is_none() && matches!(authority, Authority::Acme(_)) && self.is_generated_from(&name, 1);

        let owner = self.claims.get(&name).and_then(|owner| self.applications.get(owner));
        let is_trial = owner.is_some_and(|owner| owner.name.as_str() == TRIAL_APPLICATION);
        let is_due = authority.refusal_reason(&name).is_none() && !is_trial && !is_deferred && !is_served && !is_unused;
        is_due.then(|| DueCertificate {
            failures: failure.map_or(0, |failure| failure.count),
            is_generated: self.is_generated(&name),
            paused_until: paused.map(|failure| failure.again),
            ends: best.map(|best| best.certificate.until),
            name,
        })
    }

    /// True for a hostname that the cluster generated for a type of an application.
    fn is_generated(&self, name: &str) -> bool {
        self.is_generated_from(name, 0)
    }

    /// Like `is_generated`, but skips the `first` hostnames of the cluster. Its present hostname comes first, so with
    /// 1, only former hostnames count.
    fn is_generated_from(&self, name: &str, first: usize) -> bool {
        let Some(owner) = self.claims.get(name).and_then(|owner| self.applications.get(owner)) else {
            return false;
        };

        owner
            .versions
            .values()
            .flat_map(|version| &version.spec.instance_types)
            .any(|spec| self.type_hostnames(owner, &spec.name).skip(first).any(|generated| generated == name))
    }

    /// The generated hostnames for which `new` is the first certificate from this authority.
    pub(super) fn names_signed_first(&self, new: &KnownCertificate) -> Vec<String> {
        let is_limited =
            matches!(self.certificates.authority, Some(Authority::Acme(_))) && new.origin == Origin::Authority;
        if !is_limited {
            return Vec::new();
        }

        let was_signed_before =
            |name: &str| self.certificates.known.values().any(|old| old.signer == new.signer && old.covers(name));
        new.names.iter().filter(|name| self.is_generated(name) && !was_signed_before(name)).cloned().collect()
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
    fn needs_renewal(&self, certificate: &KnownCertificate, now: Timestamp) -> bool {
        // The cluster's clock was ahead when it signed the certificate. Other authorities have their own clocks.
        let is_ahead = match self {
            Self::Own(_) => certificate.origin == Origin::Authority && now < certificate.from,
            Self::Acme(_) => false,
        };
        is_ahead || certificate.is_due_early || now >= renewal_time(certificate)
    }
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
    use crate::records::settings::Sealed;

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
