//! Gets the certificate of one hostname.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use common::api::certificates::ROUTERS_NOT_READY;
use common::protocol::Feature;
use common::secret::Secret;
use common::time::{Span, Timestamp};
use host::error_chain;
use node::tls::wall_clock;
use pacemaker_core::certificates::DueCertificate;
use pacemaker_core::command::{Command, KeepCertificate, RecordCertificateFailure};
use pacemaker_core::records::certificates::{Acme, Authority, OwnAuthority};
use tokio::time::timeout;

use super::dns::DnsEditor;
use super::http::Http;
use super::lookup::{LookupResult, Resolution, resolve};
use super::pem::Read;
use super::sealed::{KEY, seal_certificate};
use super::{ACCOUNT, CertificateIssuer, acme, limits, own};

/// The pauses after each refusal, in minutes. Not a `Backoff`: doubling from a minute would exceed the five failures of
/// a name per hour that Let's Encrypt allows.
const DELAYS: [u64; 5] = [1, 15, 60, 6 * 60, 12 * 60];
/// The shortest pause for a certificate that expires soon.
const DELAY_MIN: Span = Span::seconds(15 * 60);
/// The pause if an authority cannot be reached, or has a problem of its own.
const OUTAGE_DELAY: Span = Span::seconds(5 * 60);
/// The longest time for the authority and the DNS together.
const TIMEOUT: Duration = Duration::from_secs(600);

/// Why a hostname got no certificate.
struct IssueFailure {
    cause: String,
    reason: Reason,
}

/// What to do after a failure.
enum Reason {
    /// Wait longer each time.
    Refusal,
    /// Wait because of the authority's rate limit.
    Limit(Span),
    /// Wait because the authority does not answer, or has a problem of its own.
    Away(Span),
    /// Wait this long, because the new certificate would otherwise be renewed at once.
    Short(Span),
}

/// Whether an authority would find a router at a hostname.
enum DnsStatus {
    Open,
    /// It is a wildcard, or leads elsewhere, as to a proxy. A record in its zone proves it.
    Provable(DnsEditor),
    /// Nothing answers from here. From outside, a router may still be reachable.
    Unreachable,
    /// Asking the authority is useless, for this reason.
    Closed(String),
}

impl From<String> for IssueFailure {
    fn from(cause: String) -> Self {
        Self { cause, reason: Reason::Refusal }
    }
}

impl CertificateIssuer {
    /// Gets the certificate of a hostname, or records why that failed. Returns false if the hostname must be looked up
    /// again.
    pub(super) async fn ensure_certificate(&self, name: &str) -> bool {
        let now = wall_clock();
        let (authority, due) = self.context.read(|state| {
            let authority = state.certificates().authority.clone();
            (authority, state.due_certificate(name, now))
        });
        let (Some(authority), Some(due)) = (authority, due) else {
            return true;
        };
        let Ok(_permit) = self.permits.acquire().await else {
            return true;
        };
        if let Some(until) = self.limited_until(&authority, now) {
            self.postpone(name, until).await;
            return true;
        }
        let dns_status = match &authority {
            Authority::Own(_) => DnsStatus::Open,
            Authority::Acme(acme) => self.dns_status(acme, name).await,
        };
        match dns_status {
            DnsStatus::Open | DnsStatus::Provable(_) => {
                self.obtain(&authority, &due, &dns_status).await;
            }
            DnsStatus::Unreachable if due.paused_until.is_none() => {
                self.obtain(&authority, &due, &dns_status).await;
            }
            // The authority's last answer is still the reason.
            DnsStatus::Unreachable => return false,
            DnsStatus::Closed(reason) => {
                self.record_lookup(name, reason, due.paused_until).await;
                return false;
            }
        }
        true
    }

    fn limited_until(&self, authority: &Authority, now: Timestamp) -> Option<Timestamp> {
        self.limits.lock().limited_until(&authority.name(), now)
    }

    /// Postpones a hostname together with all others. What the authority said about it before is kept.
    async fn postpone(&self, name: &str, until: Timestamp) {
        let last_reason = self.context.read(|state| {
            let failure = state.certificates().failures.get(name);
            failure.map(|failure| failure.why.clone())
        });
        let reason = last_reason.unwrap_or_else(|| "the authority's rate limit was reached".to_owned());
        self.record_failure(RecordCertificateFailure {
            name: name.to_owned(),
            why: reason,
            again: until,
            is_refusal: false,
            is_unreachable: false,
            limited_at: Some(wall_clock()),
        })
        .await;
    }

    /// Whether the authority would find a router of this cluster.
    async fn dns_status(&self, acme: &Acme, name: &str) -> DnsStatus {
        let editor = DnsEditor::of(name, &self.context);
        if name.starts_with("*.") {
            return editor.map_or_else(DnsStatus::Closed, DnsStatus::Provable);
        }
        let (found, routers) = self.resolve(name, acme.port).await;
        let thumbprint = acme.account.as_ref().map(|account| &account.thumbprint);
        match &found.resolution {
            Resolution::Here(known) if known.as_ref() != thumbprint => DnsStatus::Closed(ROUTERS_NOT_READY.to_owned()),
            Resolution::Here(_) => DnsStatus::Open,
            // A hook may only know the zone of a wildcard.
            _ if let Ok(provider @ DnsEditor::Provider(_)) = editor => DnsStatus::Provable(provider),
            Resolution::Unreachable => DnsStatus::Unreachable,
            Resolution::Unknown | Resolution::Elsewhere | Resolution::Cloudflare => {
                let missing = found.missing(name, acme.port, &routers);
                missing.map_or(DnsStatus::Open, DnsStatus::Closed)
            }
        }
    }

    /// Looks a hostname up; also returns the routers' addresses.
    async fn resolve(&self, name: &str, port: u16) -> (LookupResult, Vec<IpAddr>) {
        let (cluster, routers) = self.context.read(|state| {
            let cluster = state.cluster().map(|(id, _)| id.to_owned());
            (cluster.unwrap_or_default(), state.router_addresses())
        });
        (resolve(name, port, &cluster).await, routers)
    }

    /// Records why a hostname is waiting, but only once, because it is looked up again and again. The authority's
    /// pause continues.
    pub(super) async fn record_lookup(&self, name: &str, reason: String, paused_until: Option<Timestamp>) {
        let is_known = self.context.read(|state| {
            let failure = state.certificates().failures.get(name);
            failure.is_some_and(|failure| failure.why == reason)
        });
        if !is_known {
            tracing::info!(hostname = name, reason, "cannot get a certificate for a hostname yet");
            self.record_failure(RecordCertificateFailure {
                name: name.to_owned(),
                why: reason,
                again: paused_until.unwrap_or_else(wall_clock),
                is_refusal: false,
                is_unreachable: paused_until.is_some(),
                limited_at: None,
            })
            .await;
        }
    }

    async fn obtain(&self, authority: &Authority, due: &DueCertificate, status: &DnsStatus) {
        let name = &due.name;
        let signed = match authority {
            Authority::Own(own) => self.sign(own, name),
            Authority::Acme(acme) => match timeout(TIMEOUT, self.order_from_acme(acme, name, status)).await {
                Ok(signed) => signed,
                Err(_) => Err("the authority or the DNS took too long".to_owned().into()),
            },
        };
        let stored = match signed {
            Ok(signed) => self.store(authority, name, signed).await,
            Err(refused) => Err(refused),
        };
        let Err(IssueFailure { cause, reason }) = stored else {
            self.limits.lock().clear();
            return;
        };
        tracing::warn!(hostname = name, cause, "could not get a certificate for a hostname");
        let now = wall_clock();
        let is_refusal = matches!(reason, Reason::Refusal);
        let delay = match reason {
            Reason::Refusal => {
                self.limits.lock().clear();
                let ends = due.ends.filter(|ends| now < *ends);
                delay_after(due.failures, ends.map(|ends| ends.since(now)))
            }
            Reason::Limit(delay) => {
                self.limits.lock().record_refusal(&authority.name(), name, now.after(delay.min(limits::DELAY)));
                delay
            }
            Reason::Away(delay) | Reason::Short(delay) => delay,
        };
        self.record_failure(RecordCertificateFailure {
            name: name.clone(),
            why: cause,
            again: now.after(delay),
            is_refusal,
            is_unreachable: is_refusal && matches!(status, DnsStatus::Unreachable),
            limited_at: matches!(reason, Reason::Limit(_)).then_some(now),
        })
        .await;
    }

    /// Records a certificate that an authority has signed.
    async fn store(&self, authority: &Authority, name: &str, signed: Read) -> Result<(), IssueFailure> {
        let (from, until) = (signed.from, signed.until);
        tracing::info!(hostname = name, %until, "got a new certificate for a hostname");
        let certificate = seal_certificate(&self.context.sealer, signed, Some(authority.name()));
        let at = wall_clock();
        let command = Command::KeepCertificate(KeepCertificate { certificate, at });
        let stored = self.propose(command).await;
        stored.map_err(|rejection| IssueFailure::from(rejection.message))?;
        let now = wall_clock();
        let is_due_again = self.context.read(|state| {
            state.certificates().authority.as_ref() == Some(authority) && state.due_certificate(name, now).is_some()
        });
        if is_due_again {
            let delay = Span(until.since(from).0 / 8);
            let longest = Span::seconds(60 * DELAYS[DELAYS.len() - 1]);
            return Err(IssueFailure {
                cause: format!(
                    "its new certificate expires at {until}, but this machine's clock says {now}: check the clock"
                ),
                reason: Reason::Short(delay.min(longest)),
            });
        }
        Ok(())
    }

    fn sign(&self, authority: &OwnAuthority, name: &str) -> Result<Read, IssueFailure> {
        let key = self.context.sealer.open(KEY, &authority.key.0);
        let key = key.map_err(|error| error.to_string())?;
        let names = self.own_names(name);
        let signed = own::sign(&authority.certificate, &key, &names, wall_clock());
        signed.map_err(|error| error.to_string().into())
    }

    /// A client for the authority, and the credentials of the cluster's account there.
    pub(super) fn access(&self, acme: &Acme) -> Result<(Http, Secret), String> {
        let account = acme.account.as_ref().ok_or("the cluster has no account at the authority")?;
        let opened = self.context.sealer.open(ACCOUNT, &account.credentials.0);
        let credentials = Secret::new(opened.map_err(|error| error.to_string())?);
        Ok((Http::new(acme.roots.as_deref()).map_err(|error| error_chain(&error))?, credentials))
    }

    async fn order_from_acme(&self, acme: &Acme, name: &str, status: &DnsStatus) -> Result<Read, IssueFailure> {
        let (http, credentials) = self.access(acme)?;
        let current = self.context.read(|state| Some(state.certificates().signed_for(name)?.chain.clone()));
        let dns = match status {
            DnsStatus::Provable(editor) => Some(editor),
            DnsStatus::Open | DnsStatus::Unreachable | DnsStatus::Closed(_) => None,
        };
        let signed = async {
            let account = acme::open_account(&http, &credentials).await?;
            acme::obtain(&account, name, current.as_deref(), dns).await
        };
        let signed = signed.await;
        let delay = |default| http.retry_after().map_or(default, limits::clamp_delay);
        signed.map_err(|error| IssueFailure {
            cause: if error.is_limit() { limits::explain(name, error_chain(&error)) } else { error_chain(&error) },
            reason: match &error {
                error if error.is_limit() => Reason::Limit(delay(limits::DELAY)),
                error if error.is_unavailable() => Reason::Away(delay(OUTAGE_DELAY)),
                _ => Reason::Refusal,
            },
        })
    }

    /// The names for the cluster's own authority, which also signs for the versions behind a generated hostname.
    fn own_names(&self, name: &str) -> BTreeSet<String> {
        let hostname = self.context.read(|state| {
            let hostname = state.cluster().map(|(_, hostname)| hostname.to_owned());
            hostname.unwrap_or_default()
        });
        let is_generated = name.ends_with(&format!(".{hostname}")) && !name.starts_with("*.");
        let versions = is_generated.then(|| format!("*.{name}"));
        versions.into_iter().chain([name.to_owned()]).collect()
    }

    async fn record_failure(&self, mut failure: RecordCertificateFailure) {
        let feature = Feature::CertificateLimits;
        if !self.context.read(|state| state.supports(feature)) {
            failure.limited_at = None;
        }
        let recorded = self.propose(Command::RecordCertificateFailure(failure)).await;
        if let Err(rejection) = recorded {
            tracing::warn!(%rejection, "could not record why a hostname has no certificate");
        }
    }
}

/// How long to wait after an authority has refused once more. If the hostname's certificate expires soon, the
/// authority is asked more often.
fn delay_after(failures: u32, remaining: Option<Span>) -> Span {
    let index = usize::try_from(failures).unwrap_or(usize::MAX);
    let default = Span::seconds(60 * DELAYS[index.min(DELAYS.len() - 1)]);
    remaining.map_or(default, |remaining| default.min(Span(remaining.0 / 8).max(DELAY_MIN)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ca_that_refuses_for_a_week_is_retried_rarely_but_soon_after_it_recovers() {
        let (hour, week) = (Span::seconds(3600), Span::seconds(7 * 24 * 3600));
        let (mut now, mut attempts) = (Timestamp(0), Vec::new());
        while now.0 < week.0 {
            attempts.push(now);
            let failures = u32::try_from(attempts.len() - 1).unwrap();
            now = now.after(delay_after(failures, None));
        }

        let in_an_hour = |at: &Timestamp| attempts.iter().filter(|one| one.since(*at) < hour && *one >= at).count();
        // Let's Encrypt allows five failures of a name per hour.
        assert!(attempts.iter().all(|at| in_an_hour(at) < 5), "{attempts:?}");
        assert!(attempts.len() < 20, "{attempts:?}");
        // A certificate is first renewed when a third of its life is left.
        assert!(now.since(Timestamp(week.0)) <= Span::seconds(12 * 3600));
    }

    #[test]
    fn retry_delay_is_short_for_a_certificate_that_expires_soon() {
        let delay = |hours_left: u64| delay_after(9, Some(Span::seconds(hours_left * 3600)));

        assert_eq!(delay(30 * 24), Span::seconds(12 * 3600));
        assert_eq!(delay(8), Span::seconds(3600));
        assert_eq!(delay(1), DELAY_MIN);
        assert_eq!(delay_after(0, Some(Span(1))), Span::seconds(60));
    }
}
