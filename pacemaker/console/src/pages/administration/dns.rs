//! The DNS providers that wildcard certificates need: a part of the page of certificates.

use common::api::dns::{DnsProvider, DnsZoneRequest, DnsZoneView, REMOVE, SET};
use common::secret::Secret;
use maud::{Html, html};
use serde::Deserialize;

use super::CERTIFICATES_PATH;
use crate::api_calls::{PageResult, Visitor};
use crate::fields::{action, field, fields_form, parse, table};
use crate::page::{FormResponse, redirect};

pub(super) fn zones(views: &[DnsZoneView]) -> Html {
    let rows = views.iter().map(|view| {
        let question = format!("Forget the provider of {}?", view.zone);
        html! {
            th scope="row" .value { (view.zone) }
            td { (view.provider) }
            td .actions { (action("/admin/dns/remove", "Remove", &question, &[("zone", &view.zone)])) }
        }
    });

    html! {
        h2 { "DNS providers" }
        (table(&["Zone", "Provider", ""], &rows.collect::<Vec<_>>(), "Only wildcard certificates need one."))
    }
}

pub(super) fn provider_form() -> Html {
    let providers = [
        ("cloudflare", "Cloudflare"),
        ("hetzner", "Hetzner"),
        ("route53", "Route 53"),
        ("rfc2136", "Name server (RFC 2136)"),
    ];

    fields_form(
        "/admin/dns",
        "Test and use this provider",
        &[
            field("Zone", "zone").placeholder("example.com").required(),
            field("Provider", "provider").choice(providers),
            field("Token or key", "secret").input("password").required(),
            field("Key's name", "key_id").hint("For Route 53 and name servers."),
            field("Name server", "server").placeholder("ns1.example.com").hint("Its key must use hmac-sha256."),
        ],
    )
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct ZoneForm {
    zone: String,
    provider: String,
    secret: String,
    key_id: String,
    server: String,
}

pub(super) async fn set(visitor: Visitor, (): (), form: ZoneForm) -> PageResult<FormResponse> {
    let key_id = form.key_id.trim().to_owned();
    let provider = match form.provider.as_str() {
        "cloudflare" => DnsProvider::Cloudflare {},
        "hetzner" => DnsProvider::Hetzner {},
        "route53" => DnsProvider::Route53 { key_id },
        _ => {
            DnsProvider::Rfc2136 { server: form.server.trim().to_owned(), key_id, algorithm: "hmac-sha256".to_owned() }
        }
    };

    let request = DnsZoneRequest { provider, secret: Secret::new(form.secret.trim().to_owned()), endpoint: None };
    visitor.change(&SET, parse(&form.zone)?, &request).await?;
    redirect(CERTIFICATES_PATH)
}

pub(super) async fn remove(visitor: Visitor, (): (), form: ZoneForm) -> PageResult<FormResponse> {
    visitor.change(&REMOVE, parse(&form.zone)?, &()).await?;
    redirect(CERTIFICATES_PATH)
}
