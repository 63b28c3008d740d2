//! Gets the certificate of one hostname.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use common::api::certificates::ROUTERS_NOT_READY;
use common::secret::Secret;
use common::time::{Span, Timestamp};
use host::error_chain;
use node::tls::wall_clock;
use pacemaker_core::certificates::previews::names_in_order;
use pacemaker_core::command::{Command, KeepCertificate, RecordCertificateFailure};
use pacemaker_core::records::certificates::{Acme, Authority, OwnAuthority};
use pacemaker_views::certificates::due::{DueCertificate, due_certificate, router_addresses};
use tokio::time::timeout;

use super::dns::DnsEditor;
use super::http::Http;
use super::lanes::{LookupKind, OrderKind, recently_signed};
use super::lookup::{LookupResult, Resolution, resolve};
use super::pem::ParsedCertificate;
use super::sealed::{KEY_SEAL_NAME, seal_certificate};
use super::{ACCOUNT_SEAL_NAME, CertificateIssuer, acme, limits, own};

/// The pauses after each refusal, in minutes. Not a `Backoff`: doubling from a minute would exceed the five failures of
/// a name per hour that Let's Encrypt allows.
const RETRY_DELAY_MINUTES: [u64; 5] = [1, 15, 60, 6 * 60, 12 * 60];
/// The shortest pause for a certificate that expires soon.
const DELAY_MIN: Span = Span::seconds(15 * 60);
/// The pause if an authority cannot be reached, or has a problem of its own.
const OUTAGE_DELAY: Span = Span::seconds(5 * 60);
/// The longest time for the authority and the DNS together.
const ISSUANCE_TIMEOUT: Duration = Duration::from_secs(600);
/// The reason of a hostname that must wait for its share of the authority's limit.
const WAITS_FOR_LIMIT: &str = "it waits for its turn, because the authority accepts only 300 orders in three hours";

/// Why a hostname got no certificate.
struct IssueFailure {
    cause: String,
    retry: RetryRule,
}

/// How long to wait after a failure.
enum RetryRule {
    /// The authority refused: wait longer each time.
    Refusal,
    /// Wait because of the authority's rate limit.
    Limit(Span),
    /// Wait because the authority does not answer, or has a problem of its own.
    Outage(Span),
    /// Wait this long, because the new certificate would otherwise be renewed at once.
    DueAgain(Span),
}

/// Whether an authority would find a router at a hostname.
enum DnsStatus {
    /// The authority can be asked.
    Open,
    /// The name is a wildcard, or leads elsewhere, such as to a proxy. A record in its zone proves control of it.
    Provable(DnsEditor),
    /// Nothing answers from here. From outside, a router may still be reachable.
    Unreachable { is_router: bool },
    /// Asking the authority is useless, for this reason.
    Closed(String),
}

impl From<String> for IssueFailure {
    fn from(cause: String) -> Self {
        Self { cause, retry: RetryRule::Refusal }
    }
}

impl CertificateIssuer {
    /// Gets the certificate of a hostname, or records why that failed. Returns false if the hostname must be looked up
    /// again.
    pub(super) async fn ensure_certificate(&self, name: &str) -> bool {
        let now = wall_clock();
        let needed =
            self.context.read(|state| state.certificates().authority.clone().zip(due_certificate(state, name, now)));
        let Some((authority, due)) = needed else {
            return true;
        };

        let dns_status = match &authority {
            Authority::Own(_) => DnsStatus::Open,
            Authority::Acme(acme) => self.dns_status(acme, &due).await,
        };
        let kind = match &dns_status {
            DnsStatus::Closed(reason) => {
                self.record_lookup(name, reason.clone(), due.paused_until).await;
                return false;
            }
            // The authority's last answer is still the reason.
            DnsStatus::Unreachable { .. } if due.paused_until.is_some() => return false,
            DnsStatus::Unreachable { is_router: false } if due.ends.is_none() || due.failures > 0 => {
                OrderKind::Doubtful
            }
            _ if due.ends.is_some() => OrderKind::Renewal,
            _ => OrderKind::First,
        };

        let _turn = self.lanes.order(kind).await;
        // The wait may have been long.
        let now = wall_clock();
        if self.context.read(|state| due_certificate(state, name, now).is_none()) {
            return true;
        }
        if let Some(until) = self.limited_until(&authority, now) {
            self.postpone(name, until).await;
            return true;
        }
        if !self.take_share(&authority, kind, now) {
            self.record_lookup(name, WAITS_FOR_LIMIT.to_owned(), due.paused_until).await;
            return false;
        }

        self.obtain(&authority, &due, &dns_status).await;
        true
    }

    /// False if an order must wait, so that the cluster stays within the limit of its authority.
    fn take_share(&self, authority: &Authority, kind: OrderKind, now: Timestamp) -> bool {
        let Authority::Acme(acme) = authority else {
            return true;
        };
        let signed = self.context.read(|state| recently_signed(state, acme, now));
        signed.is_none_or(|signed| self.lanes.take_share(kind, signed, now))
    }

    fn limited_until(&self, authority: &Authority, now: Timestamp) -> Option<Timestamp> {
        self.limits.lock().limited_until(&authority.name(), now)
    }

    /// Postpones a hostname together with all others. Keeps the reason for its previous failure.
    async fn postpone(&self, name: &str, until: Timestamp) {
        let last_reason =
            self.context.read(|state| state.certificates().failures.get(name).map(|failure| failure.why.clone()));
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
    async fn dns_status(&self, acme: &Acme, due: &DueCertificate) -> DnsStatus {
        let name = due.name.as_str();
        let editor = DnsEditor::of(name, &self.context);
        if name.starts_with("*.") {
            return editor.map_or_else(DnsStatus::Closed, DnsStatus::Provable);
        }

        let has_failed = self.context.read(|state| state.certificates().failures.contains_key(name));
        let _turn = self.lanes.lookup(if has_failed { LookupKind::Repeated } else { LookupKind::First }).await;
        let (lookup, routers) = self.resolve(name, acme.port).await;
        let thumbprint = acme.account.as_ref().map(|account| &account.thumbprint);

        match &lookup.resolution {
            Resolution::Here(reported) if reported.as_ref() != thumbprint => {
                DnsStatus::Closed(ROUTERS_NOT_READY.to_owned())
            }
            Resolution::Here(_) => DnsStatus::Open,
            // A hook may only know the zone of a wildcard.
            _ if let Ok(provider @ DnsEditor::Provider(_)) = editor => DnsStatus::Provable(provider),
            Resolution::Unreachable => {
                DnsStatus::Unreachable { is_router: lookup.addresses.iter().any(|address| routers.contains(address)) }
            }
            Resolution::Unknown | Resolution::Elsewhere | Resolution::Cloudflare => {
                lookup.missing(name, acme.port, &routers).map_or(DnsStatus::Open, DnsStatus::Closed)
            }
        }
    }

    /// Looks a hostname up; also returns the routers' addresses.
    async fn resolve(&self, name: &str, port: u16) -> (LookupResult, Vec<IpAddr>) {
        let (cluster, routers) = self.context.read(|state| {
            let cluster = state.cluster().map(|cluster| cluster.id.to_owned());
            (cluster.unwrap_or_default(), router_addresses(state))
        });
        (resolve(name, port, &cluster).await, routers)
    }

    /// Records why a hostname is waiting, but only once, because it is looked up again and again. The authority's
    /// pause continues.
    pub(super) async fn record_lookup(&self, name: &str, reason: String, paused_until: Option<Timestamp>) {
        let is_recorded = self
            .context
            .read(|state| state.certificates().failures.get(name).is_some_and(|failure| failure.why == reason));
        if !is_recorded {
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
            Authority::Acme(acme) => match timeout(ISSUANCE_TIMEOUT, self.order_from_acme(acme, name, status)).await {
                Ok(signed) => signed,
                Err(_) => Err("the authority or the DNS took too long".to_owned().into()),
            },
        };

        let stored = match signed {
            Ok(signed) => self.store(authority, name, signed).await,
            Err(failure) => Err(failure),
        };
        let Err(IssueFailure { cause, retry }) = stored else {
            self.limits.lock().clear();
            return;
        };

        tracing::warn!(hostname = name, cause, "could not get a certificate for a hostname");
        let now = wall_clock();
        let is_refusal = matches!(retry, RetryRule::Refusal);
        let delay = match retry {
            RetryRule::Refusal => {
                self.limits.lock().clear();
                let ends = due.ends.filter(|ends| now < *ends);
                delay_after(due.failures, ends.map(|ends| ends.since(now)))
            }
            RetryRule::Limit(delay) => {
                self.limits.lock().record_refusal(&authority.name(), name, now.after(delay.min(limits::DELAY)));
                delay
            }
            RetryRule::Outage(delay) | RetryRule::DueAgain(delay) => delay,
        };

        self.record_failure(RecordCertificateFailure {
            name: name.clone(),
            why: cause,
            again: now.after(delay),
            is_refusal,
            is_unreachable: is_refusal && matches!(status, DnsStatus::Unreachable { .. }),
            limited_at: matches!(retry, RetryRule::Limit(_)).then_some(now),
        })
        .await;
    }

    /// Records a certificate that an authority has signed.
    async fn store(&self, authority: &Authority, name: &str, signed: ParsedCertificate) -> Result<(), IssueFailure> {
        let from = signed.from;
        let until = signed.until;
        tracing::info!(hostname = name, %until, "got a new certificate for a hostname");
        let certificate = seal_certificate(&self.context.sealer, signed, Some(authority.name()));
        let at = wall_clock();
        let command = Command::KeepCertificate(KeepCertificate { certificate, at });
        self.propose(command).await.map_err(|rejection| IssueFailure::from(rejection.message))?;

        let now = wall_clock();
        let is_due_again = self.context.read(|state| {
            state.certificates().authority.as_ref() == Some(authority) && due_certificate(state, name, now).is_some()
        });
        if is_due_again {
            let delay = Span(until.since(from).0 / 8);
            let longest = Span::seconds(60 * RETRY_DELAY_MINUTES[RETRY_DELAY_MINUTES.len() - 1]);
            return Err(IssueFailure {
                cause: format!(
                    "its new certificate expires at {until}, but this machine's clock says {now}: check the clock"
                ),
                retry: RetryRule::DueAgain(delay.min(longest)),
            });
        }

        Ok(())
    }

    fn sign(&self, authority: &OwnAuthority, name: &str) -> Result<ParsedCertificate, IssueFailure> {
        let key = self.context.sealer.open(KEY_SEAL_NAME, &authority.key.0).map_err(|error| error.to_string())?;
        let names = self.own_names(name);
        own::sign(&authority.certificate, &key, &names, wall_clock()).map_err(|error| error.to_string().into())
    }

    /// A client for the authority, and the credentials of the cluster's account there.
    pub(super) fn access(&self, acme: &Acme) -> Result<(Http, Secret), String> {
        let account = acme.account.as_ref().ok_or("the cluster has no account at the authority")?;
        let credentials =
            self.context.sealer.open(ACCOUNT_SEAL_NAME, &account.credentials.0).map_err(|error| error.to_string())?;
        let http = Http::new(acme.roots.as_deref()).map_err(|error| error_chain(&error))?;
        Ok((http, Secret::new(credentials)))
    }

    async fn order_from_acme(
        &self,
        acme: &Acme,
        name: &str,
        status: &DnsStatus,
    ) -> Result<ParsedCertificate, IssueFailure> {
        let (http, credentials) = self.access(acme)?;
        let current_chain = self.context.read(|state| Some(state.certificates().signed_for(name)?.chain.clone()));
        let names = self.context.read(|state| names_in_order(state, name));
        let dns = match status {
            DnsStatus::Provable(editor) => Some(editor),
            DnsStatus::Open | DnsStatus::Unreachable { .. } | DnsStatus::Closed(_) => None,
        };

        let ordering = async {
            let account = acme::open_account(&http, &credentials).await?;
            acme::obtain(&account, &names, current_chain.as_deref(), dns).await
        };
        let signed = ordering.await;

        let delay = |default| http.retry_after().map_or(default, limits::clamp_delay);
        signed.map_err(|error| IssueFailure {
            cause: if error.is_limit() { limits::explain(name, error_chain(&error)) } else { error_chain(&error) },
            retry: match &error {
                error if error.is_limit() => RetryRule::Limit(delay(limits::DELAY)),
                error if error.is_unavailable() => RetryRule::Outage(delay(OUTAGE_DELAY)),
                _ => RetryRule::Refusal,
            },
        })
    }

    /// The names for the cluster's own authority, which also signs for the versions behind a generated hostname.
    fn own_names(&self, name: &str) -> BTreeSet<String> {
        let hostname =
            self.context.read(|state| state.cluster().map(|cluster| cluster.hostname.to_owned()).unwrap_or_default());
        let is_generated = name.ends_with(&format!(".{hostname}")) && !name.starts_with("*.");

        let mut names = BTreeSet::from([name.to_owned()]);
        if is_generated {
            names.insert(format!("*.{name}"));
        }
        names
    }

    async fn record_failure(&self, failure: RecordCertificateFailure) {
        if let Err(rejection) = self.propose(Command::RecordCertificateFailure(failure)).await {
            tracing::warn!(%rejection, "could not record why a hostname has no certificate");
        }
    }
}

/// How long to wait after an authority has refused once more. If the hostname's certificate expires soon, the
/// authority is asked more often.
fn delay_after(failures: u32, remaining: Option<Span>) -> Span {
    let index = usize::try_from(failures).unwrap_or(usize::MAX);
    let default = Span::seconds(60 * RETRY_DELAY_MINUTES[index.min(RETRY_DELAY_MINUTES.len() - 1)]);
    remaining.map_or(default, |remaining| default.min(Span(remaining.0 / 8).max(DELAY_MIN)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ca_that_refuses_for_a_week_is_retried_rarely_but_soon_after_it_recovers() {
        let hour = Span::seconds(3600);
        let week = Span::seconds(7 * 24 * 3600);
        let mut now = Timestamp(0);
        let mut attempts = Vec::new();
        while now.0 < week.0 {
            attempts.push(now);
            let failures = u32::try_from(attempts.len() - 1).unwrap();
            now = now.after(delay_after(failures, None));
        }

        let in_an_hour =
            |at: &Timestamp| attempts.iter().filter(|attempt| attempt.since(*at) < hour && *attempt >= at).count();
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
