//! Adding and removing certificates.

use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::certificates::hostnames::{self, is_within_week};
use crate::limits::CERTIFICATES_MAX;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::certificates::{CertificateFailure, KnownCertificate, Origin};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// Adds a certificate that an administrator provided or an authority signed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeepCertificate {
    /// The certificate. It replaces older certificates if it covers all of their names.
    pub certificate: KnownCertificate,
    /// The proposer's wall clock, because the log's time may be ahead.
    #[serde(default)]
    pub at: Timestamp,
}

/// Removes a certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveCertificate {
    /// One of the certificate's hostnames.
    pub name: String,
    /// If set, certificates that expire after this time are kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Timestamp>,
}

/// Makes a certificate due for renewal, because its authority asks for that.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenewEarly {
    /// One of the certificate's hostnames.
    pub name: String,
    /// The certificate's expiry, which distinguishes it from its successor.
    pub until: Timestamp,
}

/// Records that a hostname could not get a certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordCertificateFailure {
    /// The hostname, or the authority itself if it refused the cluster an account.
    pub name: String,
    /// The reason, for people.
    pub why: String,
    /// When to try again.
    pub again: Timestamp,
    /// True if an authority refused it, which makes the next pause longer.
    #[serde(default)]
    pub is_refusal: bool,
    /// True if nothing answered at the hostname. The pause ends when a router answers.
    #[serde(default)]
    pub is_unreachable: bool,
    /// The time of the failure, if its cause is a rate limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limited_at: Option<Timestamp>,
}

impl LogCommand for KeepCertificate {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        // Certificates from the authority are renewed automatically, and have no author.
        let names: Vec<&str> = self.certificate.names.iter().map(String::as_str).collect();
        let text = format!("added a certificate for {}", names.join(", "));
        Some(AuditMessage::cluster(text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let new = &self.certificate;
        let index = change.index();
        let now = self.at;
        if new.names.is_empty() || new.until <= now {
            let reason = "the certificate has no hostname, or has expired";
            return Err(RejectionCode::Invalid.with(reason));
        }

        let names_signed_first = hostnames::names_signed_first(change.state, new);
        let certificates = &mut change.state.certificates;
        // An administrator's certificate stays until an administrator replaces it.
        let is_replaceable =
            |old: &KnownCertificate| old.origin == Origin::Authority || new.origin == Origin::Administrator;
        let stays = |old: &KnownCertificate| {
            let keeps_name = |name: &String| !is_replaceable(old) || !new.covers(name);
            now < old.until && old.names.iter().any(keeps_name)
        };
        if certificates.known.values().filter(|old| stays(old)).count() >= CERTIFICATES_MAX {
            let reason = format!("the cluster has {CERTIFICATES_MAX} certificates, which is the limit");
            return Err(RejectionCode::LimitExceeded.with(reason));
        }

        certificates.known.retain(|_, old| stays(old));
        for old in certificates.known.values_mut() {
            if is_replaceable(old) {
                old.names.retain(|name| !new.covers(name));
            }
        }
        certificates.last = certificates.last.saturating_add(1);
        let number = certificates.last;
        certificates.known.insert(number, new.clone());

        certificates.failures.retain(|name, _| !new.covers(name));
        certificates.first_signed.retain(|_, at| is_within_week(*at, now));
        certificates.first_signed.extend(names_signed_first.into_iter().map(|name| (name, now)));
        certificates.generation = index;
        Ok(Outcome::Done)
    }
}

impl LogCommand for RemoveCertificate {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("removed the certificate of `{}`", self.name);
        Some(AuditMessage::cluster(text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let index = change.index();
        let certificates = &mut change.state.certificates;

        let count_before = certificates.known.len();
        let is_later = |certificate: &KnownCertificate| self.until.is_some_and(|until| until < certificate.until);
        certificates.known.retain(|_, certificate| !certificate.names.contains(&self.name) || is_later(certificate));
        if certificates.known.len() == count_before {
            let reason = format!("there is no certificate for `{}`: `pm domain cert list` shows them", self.name);
            return Err(RejectionCode::Invalid.with(reason));
        }

        certificates.generation = index;
        Ok(Outcome::Done)
    }
}

impl LogCommand for RenewEarly {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        for certificate in change.state.certificates.known.values_mut() {
            let is_named = certificate.until == self.until && certificate.names.contains(&self.name);
            if is_named && certificate.origin == Origin::Authority {
                certificate.is_due_early = true;
            }
        }
        Ok(Outcome::Done)
    }
}

impl LogCommand for RecordCertificateFailure {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let is_wanted = hostnames::is_certified(change.state, &self.name) || self.is_of_authority(change);
        let failures = &mut change.state.certificates.failures;
        if !is_wanted || failures.len() >= CERTIFICATES_MAX {
            failures.remove(&self.name);
            return Ok(Outcome::Done);
        }

        let before = failures.get(&self.name);
        let count = before.map_or(0, |before| before.count);
        let since = before.and_then(|before| before.limited_since);
        let failure = CertificateFailure {
            why: truncate_message(&self.why),
            count: count.saturating_add(u32::from(self.is_refusal)),
            again: self.again,
            is_unreachable: self.is_unreachable,
            limited_since: self.limited_at.map(|at| since.unwrap_or(at).min(at)),
        };
        failures.insert(self.name.clone(), failure);
        Ok(Outcome::Done)
    }
}

impl RecordCertificateFailure {
    /// True if the failure is about the cluster's account at the authority.
    fn is_of_authority(&self, change: &Transition<'_>) -> bool {
        change.state.certificates.authority.as_ref().is_some_and(|authority| authority.name() == self.name)
    }
}
