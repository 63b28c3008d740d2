//! Certificates of hostnames.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use axum::routing::get;
use common::api::certificates::{
    ADD, AuthorityRequest, CertificateView, CertificatesView, FOR_ROUTERS, LIST, NewAuthority, NewCertificate,
    NewExternalAccount, REMOVE, SET_AUTHORITY,
};
use common::api::{NoQuery, WatchQuery};
use common::certificate::Certificates;
use common::id::HostPattern;
use common::secret::{MASK, Secret};
use common::time::Timestamp;
use node::tls::wall_clock;
use pacemaker_core::command::{Command, KeepCertificate, RemoveCertificate, SetAuthority};
use pacemaker_core::records::certificates::{Acme, Authority, ExternalAccount, OwnAuthority};
use pacemaker_views::certificates::view::{certificates_view, describe_certificate};

use crate::duties::certificates::{
    for_routers, generation_for_routers, own, pem, read_eab_key, seal_certificate, seal_eab_key, seal_key,
};
use crate::http::Api;
use crate::http::authentication::Caller;
use crate::http::endpoint::{Call, Route, raw_route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::extract::Query;
use crate::http::watch::{watch, watcher};

/// The port on which authorities check hostnames.
const HTTP_PORT: u16 = 80;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![
        raw_route(&FOR_ROUTERS, get(list_for_routers)),
        typed_route(&LIST, list),
        typed_route(&ADD, add),
        typed_route(&REMOVE, remove),
        typed_route(&SET_AUTHORITY, set_authority),
    ]
}

async fn list_for_routers(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Query(query): Query<WatchQuery>,
) -> ApiResult<Response> {
    watch(&api, &query, |api, after| {
        let certificates = api.read(|state| {
            let has_changed = generation_for_routers(state) > after;
            has_changed.then(|| for_routers(state, &api.context.sealer, watcher(api, &query)))
        });
        let is_user = caller.user().is_some();
        Ok(if is_user { certificates.map(without_keys) } else { certificates })
    })
    .await
}

/// The certificates as people may see them.
fn without_keys(mut certificates: Certificates) -> Certificates {
    let mask = || Secret::new(MASK.to_owned());
    certificates.tickets = mask();
    for certificate in &mut certificates.certificates {
        certificate.key = mask();
    }
    certificates
}

async fn list(api: Arc<Api>, _: Call) -> ApiResult<CertificatesView> {
    let now = wall_clock();
    Ok(api.read(|state| certificates_view(state, now)))
}

async fn add(api: Arc<Api>, call: Call<(), NoQuery, NewCertificate>) -> ApiResult<CertificateView> {
    let NewCertificate { chain, key } = call.body;
    let parsed = pem::read(&chain, key.reveal()).map_err(|error| unusable(&error.to_string()))?;
    let at = wall_clock();
    if let Some(reason) = validity_error(parsed.from, parsed.until, at) {
        return Err(unusable(&reason));
    }

    let certificate = seal_certificate(&api.context.sealer, parsed, None);
    let view = describe_certificate(&certificate);
    let command = Command::KeepCertificate(KeepCertificate { certificate, at });
    api.propose(call.key.attach_to(command)).await?;
    Ok(view)
}

/// Why browsers would refuse a certificate now.
fn validity_error(from: Timestamp, until: Timestamp, now: Timestamp) -> Option<String> {
    if now < from {
        return Some(format!("it is not valid before {from}"));
    }
    (until <= now).then(|| format!("it expired at {until}"))
}

fn unusable(reason: &str) -> Failure {
    Failure::unprocessable(
        "certificate_unusable",
        "The certificate cannot be used.",
        format!("The certificate cannot be used: {reason}."),
    )
}

async fn remove(api: Arc<Api>, call: Call<HostPattern>) -> ApiResult<()> {
    let name = call.path.to_string();
    let command = Command::RemoveCertificate(RemoveCertificate { name, until: None });
    api.submit(call.key.attach_to(command)).await
}

async fn set_authority(api: Arc<Api>, call: Call<(), NoQuery, AuthorityRequest>) -> ApiResult<()> {
    let authority = match call.body.authority {
        None => None,
        Some(NewAuthority::Acme { directory, email, roots, port, customer: new_account }) => {
            if !directory.starts_with("https://") {
                let reason = "The directory of an authority must be a URL that begins with https://.";
                return Err(Failure::bad_request("authority_invalid", reason));
            }
            Some(Authority::Acme(Acme {
                directory,
                email,
                roots,
                port: port.unwrap_or(HTTP_PORT),
                customer: new_account.map(|new_account| seal_account(&api, new_account)).transpose()?,
                account: None,
            }))
        }
        Some(NewAuthority::Cluster {}) => Some(Authority::Own(own_authority(&api)?)),
    };

    let at = wall_clock();
    let command = Command::SetAuthority(SetAuthority { authority, at });
    api.submit(call.key.attach_to(command)).await
}

fn seal_account(api: &Api, new_account: NewExternalAccount) -> ApiResult<ExternalAccount> {
    if read_eab_key(new_account.key.reveal()).is_none() {
        let reason = "The key is not valid base64url: copy it exactly as the authority shows it.";
        return Err(Failure::bad_request("authority_invalid", reason));
    }
    Ok(ExternalAccount { key_id: new_account.key_id, key: seal_eab_key(&api.context.sealer, &new_account.key) })
}

/// The cluster's current or earlier authority, so that browsers that trust it continue to do so, or a new one.
fn own_authority(api: &Api) -> ApiResult<OwnAuthority> {
    let (existing, hostname) = api.read(|state| {
        let hostname = state.cluster().map(|cluster| cluster.hostname.to_owned());
        let existing = state.certificates().own_authority().cloned();
        (existing, hostname.unwrap_or_default())
    });

    let now = wall_clock();
    // Browsers refuse an authority that begins in the future, which happens if a fast clock has dated it.
    if let Some(existing) = existing
        && existing.since <= now.after(own::BACKDATED)
    {
        return Ok(existing);
    }

    let (certificate, key) =
        own::create(&hostname, now).map_err(|error| Failure::internal("creating an authority", &error))?;
    Ok(OwnAuthority { since: now, certificate, key: seal_key(&api.context.sealer, &key) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_is_rejected_outside_its_validity_period() {
        let reason = |now: u64| validity_error(Timestamp(1_000), Timestamp(2_000), Timestamp(now));

        assert_eq!(reason(999).unwrap(), "it is not valid before 1970-01-01T00:00:01Z");
        assert_eq!(reason(1_000), None);
        assert_eq!(reason(2_000).unwrap(), "it expired at 1970-01-01T00:00:02Z");
    }
}
