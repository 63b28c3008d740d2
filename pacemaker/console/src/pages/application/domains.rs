//! The hostnames of an application, and their certificates.

use std::sync::Arc;

use axum::Router;
use axum::extract::Path;
use axum::response::Redirect;
use common::api::NoQuery;
use common::api::applications::{REBUILD, RESTART, RebuildRequest};
use common::api::domains::{ADD, AddDomain, CHECK, DomainSource, DomainView, LIST, REMOVE, UrlUpdate};
use common::id::{ApplicationId, HostPattern};
use maud::{Html, html};
use node::hostname;
use node::tls::wall_clock;
use serde::Deserialize;

use super::{ApplicationPage, redirect_to_job};
use crate::Console;
use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::fields::{field, parse};
use crate::labels::{Tone, non_empty, state, time, wrapping};
use crate::page::{FormResponse, Page, confirmation, form, page, redirect, sentence};

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/apps/{application}/domains", page(show).merge(form(add)))
        .route("/apps/{application}/domains/check", form(check).get(redirect_to_list))
        .route("/apps/{application}/domains/primary", form(make_primary))
        .route("/apps/{application}/domains/update", form(update_url))
        .route("/apps/{application}/domains/remove", form(remove))
}

async fn show(visitor: Visitor, id: ApplicationId, _: NoQuery) -> PageResult<Page> {
    let (app, domains) = tokio::join!(ApplicationPage::of(&visitor, id), visitor.get(&LIST, id, &NoQuery {}));
    let app = app?;
    let domains = domains?;

    let list = html! {
        @if domains.is_empty() {
            p .empty { "No domains yet. The application receives no requests from outside." }
        } @else {
            table .rows {
                thead { tr {
                    th { "Hostname" }
                    th .wide { "HTTPS" }
                    th .wide { "Process" }
                    th { span .unseen { "Actions" } }
                } }
                tbody { @for domain in &domains { (row(&app, domain)) } }
            }
        }
    };
    let page = app.page("/domains").live("domains", list);
    if !app.may_change() {
        return Ok(page);
    }

    Ok(page.part(html! {
        h2 { "Add a domain" }
        form .fields .across method="post" action=(app.path("/domains")) {
            label {
                "Hostname"
                input name="domain" placeholder="www.example.com" autocapitalize="none" spellcheck="false" required;
            }
            (field("Redirect to", "redirect_to")
                .placeholder("example.com")
                .hint("Optional: sends its visitors to another hostname."))
            div .actions {
                button .main { "Add" }
                span .hint { "Its DNS records must point to the routers. The next page checks them." }
            }
        }
    }))
}

fn row(app: &ApplicationPage, domain: &DomainView) -> Html {
    let action_form = |action: &str, button: Html| {
        let question = format!("Remove {}? Requests to it will fail.", domain.name);
        html! {
            form method="post" action=(app.path(&format!("/domains/{action}"))) {
                @if action == "remove" { (confirmation(&question)) }
                input type="hidden" name="domain" value=(domain.name);
                (button)
            }
        }
    };

    html! {
        tr {
            th scope="row" {
                (wrapping(&domain.name))
                @if let Some(to) = &domain.redirect_to { small { "redirects to " (wrapping(&to.to_string())) } }
                @if domain.needs.is_some() {
                    small { "Primary: becomes the application's URL with the next release" }
                } @else if domain.is_primary {
                    small { "Primary: the application's URL" }
                }
                small .narrow {
                    @let is_certified = domain.certified_until.is_some_and(|until| until >= wall_clock());
                    @if is_certified { "HTTPS" } @else { "No certificate" }
                }
            }
            td .wide {
                @match domain.certified_until {
                    Some(until) if until < wall_clock() => {
                        (state(Tone::Bad, "Certificate expired")) small { (time(until)) }
                    }
                    Some(until) => { (state(Tone::Good, "Certificate")) small { "expires " (time(until)) } }
                    None => (state(Tone::Off, "No certificate")),
                }
                @if let Some(failure) = &domain.failure { small { (sentence(failure)) } }
            }
            td .wide {
                (domain.instance_type)
                @if domain.is_unanswered { small { "The current release has no such instance type: requests fail." } }
            }
            td .actions { @if app.may_change() && domain.source != DomainSource::Cluster {
                (action_form("check", html! { button .quiet { "Check" } }))
                @if domain.needs.is_some() {
                    (action_form("update", html! { button .quiet { "Use now" } }))
                }
                @if domain.source == DomainSource::Added {
                    @if !domain.is_primary && domain.redirect_to.is_none() && !domain.name.starts_with('*') {
                        (action_form("primary", html! { button .quiet { "Make primary" } }))
                    }
                    (action_form("remove", html! { button .quiet .danger { "Remove" } }))
                }
            } }
        }
    }
}

#[derive(Deserialize)]
struct DomainForm {
    domain: String,
    #[serde(default)]
    redirect_to: String,
}

impl DomainForm {
    fn pattern(&self) -> PageResult<HostPattern> {
        hostname::read(&self.domain).ok_or_else(|| {
            Refusal::invalid(
                "This is not a hostname.",
                format!("`{}` is not a hostname like example.com or *.example.com.", self.domain),
            )
        })
    }
}

/// The result of a check is shown only once, so reloading its page redirects to the list.
async fn redirect_to_list(Path(id): Path<ApplicationId>) -> Redirect {
    Redirect::to(&format!("/apps/{id}/domains"))
}

async fn add(visitor: Visitor, id: ApplicationId, form: DomainForm) -> PageResult<FormResponse> {
    let domain = form.pattern()?;
    let request =
        AddDomain { redirect_to: non_empty(&form.redirect_to).map(parse).transpose()?, ..AddDomain::default() };
    visitor.change(&ADD, (id, domain), &request).await?;
    check(visitor, id, form).await
}

async fn make_primary(visitor: Visitor, id: ApplicationId, form: DomainForm) -> PageResult<FormResponse> {
    let request = AddDomain { primary: Some(true), ..AddDomain::default() };
    visitor.change(&ADD, (id, form.pattern()?), &request).await?;
    redirect(format!("/apps/{id}/domains"))
}

/// Makes the release that uses the primary domain.
async fn update_url(visitor: Visitor, id: ApplicationId, form: DomainForm) -> PageResult<FormResponse> {
    let domains = visitor.get(&LIST, id, &NoQuery {}).await?;
    let rebuild = RebuildRequest { confirms: visitor.consent.comparison(), ..RebuildRequest::PLAIN };
    match domains.iter().find(|domain| domain.name == form.domain).and_then(|domain| domain.needs) {
        Some(UrlUpdate::Restart) => redirect_to_job(&visitor.change(&RESTART, id, &()).await?),
        Some(UrlUpdate::Rebuild) => redirect_to_job(&visitor.change(&REBUILD, id, &rebuild).await?),
        None => redirect(format!("/apps/{id}/domains")),
    }
}

async fn check(visitor: Visitor, id: ApplicationId, form: DomainForm) -> PageResult<FormResponse> {
    let domain = form.pattern()?;
    let app = ApplicationPage::of(&visitor, id).await?;
    let result = visitor.change(&CHECK, (id, domain.clone()), &()).await?;

    let page = app.page("/domains").part(html! {
        h2 { (wrapping(&domain.to_string())) }
        @match &result.missing {
            None => p { (state(Tone::Good, "The domain points to the routers.")) },
            Some(missing) => p .trouble { (sentence(missing)) },
        }
        @if !result.routers.is_empty() {
            p { "The DNS records that lead to the routers:" }
            table .rows {
                thead { tr { th { "Name" } th { "Type" } th { "Value" } } }
                tbody { @for address in &result.routers { tr {
                    th scope="row" { code data-copy { (wrapping(&domain.to_string())) } }
                    td { @if address.is_ipv4() { "A" } @else { "AAAA" } }
                    td { code data-copy { (address) } }
                } } }
            }
            p .hint { "If the routers are behind a load balancer or NAT, use its public address instead." }
        }
        @if !result.addresses.is_empty() {
            p .hint { "Addresses in DNS: " @for address in &result.addresses { code { (address) } " " } }
        }
        form method="post" action=(app.path("/domains/check")) {
            input type="hidden" name="domain" value=(domain);
            button { "Check again" } " " a .button href=(app.path("/domains")) { "All domains" }
        }
    });

    Ok(FormResponse::Show(Box::new(page)))
}

async fn remove(visitor: Visitor, id: ApplicationId, form: DomainForm) -> PageResult<FormResponse> {
    visitor.change(&REMOVE, (id, form.pattern()?), &()).await?;
    redirect(format!("/apps/{id}/domains"))
}
