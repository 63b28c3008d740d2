//! Gets certificates from an authority with ACME (RFC 8555).
//!
//! Routers answer the authority's challenges over HTTP on their own, with the account's thumbprint. For wildcards, the
//! authority checks the DNS.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use common::secret::Secret;
use instant_acme::{
    Account, AccountCredentials, AuthorizationStatus, CertificateIdentifier, ChallengeType, ExternalAccountKey,
    Identifier, NewAccount, NewOrder, Order, OrderStatus, Problem, RetryPolicy,
};
use pacemaker_core::records::certificates::Acme;
use rcgen::{CertificateParams, DistinguishedName, KeyPair};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

use super::dns::{DnsEditor, Record};
use super::http::Http;
use super::pem::{self, ParsedCertificate, PemError};

/// How long an authority may take to check and to sign: some put requests into a queue.
const POLLING_POLICY: RetryPolicy = RetryPolicy::new().timeout(Duration::from_secs(120));

/// Why there is no certificate.
#[derive(Debug, thiserror::Error)]
pub(super) enum AcmeError {
    #[error("could not reach the authority")]
    Reach(#[from] reqwest::Error),
    #[error("the authority says: {}", describe_problem(.0))]
    Refused(Problem),
    #[error(transparent)]
    Protocol(instant_acme::Error),
    #[error("the authority does not offer to check the name {0}")]
    NoChallenge(&'static str),
    #[error(transparent)]
    Dns(#[from] std::io::Error),
    #[error("could not create the signing request")]
    Request(#[from] rcgen::Error),
    #[error("the authority's certificate cannot be used")]
    Signed(#[from] PemError),
    #[error("the cluster's account is damaged: create another with `pm domain cert authority`")]
    Account(#[from] serde_json::Error),
    #[error("the customer's key is not valid base64url: set it again with `pm domain cert authority`")]
    CustomerKey,
}

impl From<instant_acme::Error> for AcmeError {
    fn from(error: instant_acme::Error) -> Self {
        match error {
            instant_acme::Error::Api(problem) => Self::Refused(problem),
            error => Self::Protocol(error),
        }
    }
}

impl AcmeError {
    /// True if the authority has reported a rate limit.
    pub(super) fn is_limit(&self) -> bool {
        let Self::Refused(problem) = self else {
            return false;
        };
        problem.r#type.as_deref().is_some_and(|kind| kind.ends_with(":rateLimited"))
    }

    /// True if the authority cannot be reached or has a problem of its own, which says nothing about the hostname.
    pub(super) fn is_unavailable(&self) -> bool {
        match self {
            Self::Reach(_) => true,
            // A proxy in front of the authority answers without JSON.
            Self::Protocol(error) => matches!(error, instant_acme::Error::Other(_) | instant_acme::Error::Json(_)),
            Self::Refused(problem) => problem.status.is_some_and(|status| status >= 500),
            Self::NoChallenge(_)
            | Self::Dns(_)
            | Self::Request(_)
            | Self::Signed(_)
            | Self::Account(_)
            | Self::CustomerKey => false,
        }
    }
}

/// Decodes a customer's key from the text that authorities show, with or without padding.
pub(crate) fn read_eab_key(text: &str) -> Option<Vec<u8>> {
    let text = text.trim().trim_end_matches('=').replace('+', "-").replace('/', "_");
    let key = URL_SAFE_NO_PAD.decode(text).ok()?;
    (!key.is_empty()).then_some(key)
}

/// The problem in the authority's own words.
fn describe_problem(problem: &Problem) -> String {
    problem.detail.clone().or_else(|| problem.r#type.clone()).unwrap_or_else(|| "no reason given".to_owned())
}

/// A new account at an authority.
pub(super) struct CreatedAccount {
    /// The account in the form that is sealed.
    pub(super) credentials: String,
    pub(super) thumbprint: String,
}

/// Creates an account.
pub(super) async fn create_account(acme: &Acme, eab_key: Option<&Secret>) -> Result<CreatedAccount, AcmeError> {
    let mut external = None;
    if let Some(customer) = &acme.customer
        && let Some(key) = eab_key
    {
        let key = read_eab_key(key.reveal()).ok_or(AcmeError::CustomerKey)?;
        external = Some(ExternalAccountKey::new(customer.key_id.clone(), &key));
    }

    let contact = acme.email.as_ref().map(|email| format!("mailto:{email}"));
    let contact: Vec<&str> = contact.iter().map(String::as_str).collect();
    let new_account = NewAccount {
        contact: &contact,
        // Choosing the authority means agreeing: the command says so.
        terms_of_service_agreed: true,
        only_return_existing: false,
    };

    let builder = Account::builder_with_http(Box::new(Http::new(acme.roots.as_deref())?));
    let (account, credentials) = builder.create(&new_account, acme.directory.clone(), external.as_ref()).await?;
    let thumbprint = account.key_thumbprint().to_owned();
    Ok(CreatedAccount { credentials: serde_json::to_string(&credentials)?, thumbprint })
}

/// Opens the cluster's account.
pub(super) async fn open_account(http: &Http, credentials: &Secret) -> Result<Account, AcmeError> {
    let credentials: AccountCredentials = serde_json::from_str(credentials.reveal())?;
    Ok(Account::builder_with_http(Box::new(http.clone())).from_credentials(credentials).await?)
}

/// The ID by which an authority knows the first certificate of a chain (RFC 9773).
pub(super) fn certificate_id(chain: &str) -> Option<CertificateIdentifier<'static>> {
    let certificate = CertificateDer::from_pem_slice(chain.as_bytes()).ok()?;
    CertificateIdentifier::try_from(&certificate).ok().map(CertificateIdentifier::into_owned)
}

/// Orders a certificate. Naming the certificate that it replaces can exempt the order from rate limits.
async fn place_order(account: &Account, names: &[String], replaces: Option<&str>) -> Result<Order, AcmeError> {
    let identifiers = Vec::from_iter(names.iter().cloned().map(Identifier::Dns));
    if let Some(id) = replaces.and_then(certificate_id) {
        match account.new_order(&NewOrder::new(&identifiers).replaces(id)).await.map_err(AcmeError::from) {
            // The authority does not support `replaces`, or counts an earlier attempt as the replacement.
            Err(error) if !error.is_limit() => {
                tracing::debug!(hostname = names.first(), %error, "ordering without `replaces`");
            }
            ordered => return ordered,
        }
    }
    Ok(account.new_order(&NewOrder::new(&identifiers)).await?)
}

/// Gets one certificate for these hostnames. With `dns`, DNS records prove control of them. `replaces` is the chain of
/// their current certificate.
pub(super) async fn obtain(
    account: &Account,
    names: &[String],
    replaces: Option<&str>,
    dns: Option<&DnsEditor>,
) -> Result<ParsedCertificate, AcmeError> {
    let mut order = place_order(account, names, replaces).await?;
    let mut records = Vec::new();
    let validated = match start_challenges(&mut order, dns, &mut records).await {
        Ok(()) => order.poll_ready(&POLLING_POLICY).await.map_err(AcmeError::from),
        Err(error) => Err(error),
    };

    if let Some(dns) = dns {
        for record in &records {
            dns.remove(record).await;
        }
    }
    if validated? != OrderStatus::Ready {
        return Err(fetch_refusal_reason(&mut order).await?);
    }

    let key = KeyPair::generate()?;
    let mut parameters = CertificateParams::new(names)?;
    parameters.distinguished_name = DistinguishedName::new();
    let request = parameters.serialize_request(&key)?;
    order.finalize_csr(request.der()).await?;
    let chain = order.poll_certificate(&POLLING_POLICY).await?;
    Ok(pem::read(&chain, &key.serialize_pem())?)
}

/// Asks the authority to check who controls the names. `records` gets each DNS record before it is created.
async fn start_challenges(
    order: &mut Order,
    dns: Option<&DnsEditor>,
    records: &mut Vec<Record>,
) -> Result<(), AcmeError> {
    let (kind, location) = match dns {
        Some(_) => (ChallengeType::Dns01, "in the DNS"),
        None => (ChallengeType::Http01, "on port 80"),
    };

    let mut authorizations = order.authorizations();
    while let Some(authorization) = authorizations.next().await {
        let mut authorization = authorization?;
        if authorization.status == AuthorizationStatus::Valid {
            continue;
        }
        let mut challenge = authorization.challenge(kind.clone()).ok_or(AcmeError::NoChallenge(location))?;
        if let Some(dns) = dns {
            let value = challenge.key_authorization().dns_value();
            let name = challenge.identifier().to_string();
            let domain = name.strip_prefix("*.").unwrap_or(&name);
            dns.add(records.push_mut(Record::challenge(domain, &value))).await?;
        }
        challenge.set_ready().await?;
    }
    Ok(())
}

/// Why the authority refused.
async fn fetch_refusal_reason(order: &mut Order) -> Result<AcmeError, AcmeError> {
    let mut authorizations = order.authorizations();
    while let Some(authorization) = authorizations.next().await {
        let mut authorization = authorization?;
        let state = authorization.refresh().await?;
        if let Some(problem) = state.challenges.iter().find_map(|challenge| challenge.error.clone()) {
            return Ok(AcmeError::Refused(problem));
        }
    }

    let reason = "the authority refused the order without a reason";
    Ok(AcmeError::Protocol(instant_acme::Error::Str(reason)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn external_account_keys_are_accepted_in_any_base64_variant() {
        let key = Some(vec![0xfb, 0xff, 0x01, 0x02]);
        for text in ["-_8BAg", "-_8BAg==", "+/8BAg==", " -_8BAg\n"] {
            assert_eq!(read_eab_key(text), key, "{text}");
        }
        for text in ["", "=", "a key", "-_8BAgé"] {
            assert_eq!(read_eab_key(text), None, "{text}");
        }
    }
}
