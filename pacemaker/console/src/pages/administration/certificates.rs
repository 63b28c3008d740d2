//! The cluster's hostname, the certificates of all hostnames, and the authority that signs them.

use std::sync::Arc;

use axum::Router;
use maud::{Html, html};
use serde::Deserialize;

use super::{CERTIFICATES_PATH, dns, frame};
use crate::Console;
use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::fields::{action, field, fields_form, joined, optional, parse, table};
use crate::labels::{Tone, state, time, wrapping};
use crate::page::{FormResponse, Page, form, page, redirect, sentence};
use common::api::certificates::{ADD, AuthorityRequest, LIST, NewAuthority, NewCertificate, REMOVE, SET_AUTHORITY};
use common::api::{NoQuery, cluster};
use common::rights::UserRole;

const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route(CERTIFICATES_PATH, page(show).merge(form(add)))
        .route("/admin/certificates/remove", form(remove))
        .route("/admin/certificates/authority", form(set_authority))
        .route("/admin/dns", form(dns::set))
        .route("/admin/dns/remove", form(dns::remove))
        .route("/admin/hostname", form(set_hostname))
}

async fn show(visitor: Visitor, (): (), _: NoQuery) -> PageResult<Page> {
    let (rights, list, cluster, zones) = tokio::join!(
        visitor.rights(),
        visitor.get(&LIST, (), &NoQuery {}),
        visitor.get(&cluster::VIEW, (), &NoQuery {}),
        visitor.get(&common::api::dns::LIST, (), &NoQuery {}),
    );
    let rights = rights?;
    if !rights.everywhere(UserRole::Admin) {
        return Err(Refusal::no_such_page());
    }
    let list = list?;
    let cluster = cluster?;

    let missing = list.missing.iter().map(|certificate| {
        html! {
            th scope="row" .value { (wrapping(&certificate.name)) }
            td { (state(Tone::Odd, "Missing")) small { (sentence(&certificate.why)) } }
            td .actions {}
        }
    });
    let present = list.certificates.iter().map(|certificate| {
        html! {
            @let names = Vec::from_iter(&certificate.names);
            th scope="row" .value { (wrapping(&joined(&names, ", "))) }
            td {
                (state(Tone::Good, if certificate.is_renewed { "Renewed automatically" } else { "Added" }))
                small { "expires " (time(certificate.until)) }
            }
            td .actions {
                @if let Some(name) = names.first() {
                    @let question = format!("Remove the certificate of {name}?");
                    (action("/admin/certificates/remove", "Remove", &question, &[("hostname", name)]))
                }
            }
        }
    });

    let directory = list.authority.as_ref().and_then(|authority| authority.directory.as_deref());
    let certificates = html! {
        h2 { "Certificates" }
        (table(&["Hostnames", "State", ""], &missing.chain(present).collect::<Vec<_>>(), "No certificates yet."))
        h2 { "Automatic certificates" }
        p .hint {
            @if list.authority.is_some() {
                "They are signed by " (directory.unwrap_or("the cluster itself")) "."
            } @else {
                "They are off."
            }
        }
    };

    Ok(frame(&rights, CERTIFICATES_PATH)
        .live("hostname", html! { p { "Applications get hostnames below " code { (cluster.hostname) } "." } })
        .part(hostname_form())
        .live("certificates", certificates)
        .part(certificate_forms(directory))
        .live("zones", dns::zones(&zones?))
        .part(dns::provider_form()))
}

fn hostname_form() -> Html {
    let domain = field("Domain", "hostname")
        .placeholder("apps.example.com")
        .required()
        .hint("First point a wildcard record for it to the routers. The old hostnames keep working.");
    fields_form("/admin/hostname", "Use this domain", &[domain])
}

/// The forms that set the authority and add a certificate. `directory` is the current authority's ACME directory.
fn certificate_forms(directory: Option<&str>) -> Html {
    html! {
        (fields_form("/admin/certificates/authority", "Use this authority", &[
            field("ACME directory", "directory")
                .value(directory.unwrap_or(LETS_ENCRYPT))
                .required()
                .hint("By using it, you accept its terms."),
            field("Email address", "email").hint("Optional: for the authority's messages."),
        ]))
        h2 { "Add your own" }
        (fields_form(CERTIFICATES_PATH, "Add certificate", &[
            field("Certificate chain (PEM)", "chain").lines(4).required(),
            field("Private key (PEM)", "key").lines(4).required(),
        ]))
    }
}

#[derive(Deserialize)]
struct HostnameForm {
    hostname: String,
}

async fn set_hostname(visitor: Visitor, (): (), form: HostnameForm) -> PageResult<FormResponse> {
    visitor.change(&cluster::SET_HOSTNAME, parse(&form.hostname)?, &()).await?;
    redirect(CERTIFICATES_PATH)
}

async fn add(visitor: Visitor, (): (), certificate: NewCertificate) -> PageResult<FormResponse> {
    visitor.change(&ADD, (), &certificate).await?;
    redirect(CERTIFICATES_PATH)
}

async fn remove(visitor: Visitor, (): (), form: HostnameForm) -> PageResult<FormResponse> {
    visitor.change(&REMOVE, parse(&form.hostname)?, &()).await?;
    redirect(CERTIFICATES_PATH)
}

#[derive(Deserialize)]
struct AuthorityForm {
    directory: String,
    email: String,
}

async fn set_authority(visitor: Visitor, (): (), form: AuthorityForm) -> PageResult<FormResponse> {
    let authority = NewAuthority::Acme {
        directory: form.directory.trim().to_owned(),
        email: optional(&form.email),
        roots: None,
        port: None,
        customer: None,
    };
    visitor.change(&SET_AUTHORITY, (), &AuthorityRequest { authority: Some(authority) }).await?;
    redirect(CERTIFICATES_PATH)
}
