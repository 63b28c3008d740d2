//! Asks the authority whether certificates must be renewed early, for example because it revokes them (RFC 9773).
//!
//! The usual renewal does not depend on these answers, so an authority that does not answer costs nothing.

use std::time::Duration;

use common::time::{Span, Timestamp};
use host::error_chain;
use node::tls::wall_clock;
use pacemaker_core::State;
use pacemaker_core::command::{Command, RenewEarly};
use pacemaker_core::records::certificates::{Acme, Authority, KnownCertificate};

use super::lanes::LookupKind;
use super::{CertificateIssuer, acme, limits};
use crate::duties::runner::{AttemptOutcome, Duty};

/// The longest time between two questions about a certificate.
const INTERVAL: Span = Span::seconds(12 * 3600);

/// The pause after a question that failed.
const RETRY_DELAY: Span = Span::seconds(3600);

/// The duty to ask about each certificate of the present authority.
#[derive(Clone, Debug)]
pub(crate) struct RenewalInformation(pub(crate) CertificateIssuer);

impl Duty for RenewalInformation {
    /// The hostname. Its task outlives its certificates, so an authority cannot cause a loop of renewals.
    type Key = String;
    type Task = String;

    const POLL_DELAY: Duration = Duration::from_secs(2);

    fn due(&mut self, state: &State) -> Vec<(String, String)> {
        let certificates = state.certificates();
        let Some(Authority::Acme(acme)) = &certificates.authority else {
            return Vec::new();
        };
        certificates
            .known
            .values()
            .filter(|certificate| certificate.signer.as_ref() == Some(&acme.directory))
            .filter_map(|certificate| certificate.names.first())
            .map(|name| (name.clone(), name.clone()))
            .collect()
    }

    async fn attempt(&self, name: &mut String) -> AttemptOutcome {
        let issued = self.0.context.read(|state| {
            let certificates = state.certificates();
            certificates.authority.clone().zip(certificates.signed_for(name).cloned())
        });
        let Some((Authority::Acme(acme), certificate)) = issued else {
            return AttemptOutcome::Done;
        };

        let _permit = self.0.lanes.lookup(LookupKind::Repeated).await;
        let delay = self.check(&acme, name, &certificate).await.unwrap_or_else(|reason| {
            tracing::debug!(hostname = name, reason, "could not get renewal information");
            RETRY_DELAY
        });
        AttemptOutcome::RetryAfter(delay.duration())
    }
}

impl RenewalInformation {
    /// Makes a certificate due if the window that its authority suggests has begun. Returns the next pause.
    async fn check(&self, acme: &Acme, name: &str, certificate: &KnownCertificate) -> Result<Span, String> {
        let (http, credentials) = self.0.access(acme)?;
        let id = acme::certificate_id(&certificate.chain).ok_or("the certificate does not name its issuer's key")?;
        let account = acme::open_account(&http, &credentials).await.map_err(|error| error_chain(&error))?;
        let (information, retry_after) = match account.renewal_info(&id).await {
            Err(instant_acme::Error::Unsupported(_)) => return Ok(INTERVAL),
            answer => answer.map_err(|error| error_chain(&error))?,
        };

        let start = u64::try_from(information.suggested_window.start.unix_timestamp()).unwrap_or(0);
        let remaining = Timestamp(start.saturating_mul(1000)).since(wall_clock());
        if remaining > Span(0) {
            return Ok(limits::clamp_delay(Span::seconds(retry_after.as_secs()).min(remaining).min(INTERVAL)));
        }

        tracing::info!(hostname = name, "renewing a certificate at the request of its authority");
        let command = Command::RenewEarly(RenewEarly { name: name.to_owned(), until: certificate.until });
        let proposed = self.0.proposer.propose(command).await.map_err(|error| error_chain(&error))?;
        proposed.map_err(|rejection| rejection.message)?;
        Ok(INTERVAL)
    }
}
