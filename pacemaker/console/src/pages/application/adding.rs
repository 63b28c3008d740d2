//! Adds a service to an application: either a new service, or a service of another application.

use common::api::applications::LIST;
use common::api::services::{ATTACH, AttachRequest, Origin};
use common::api::{ApplicationFilter, ApplicationView, NoQuery, offers};
use common::id::{ApplicationId, PluginName, ServiceName};
use common::manifest::service::{FILESYSTEM, KINDS};
use common::rights::UserRole;
use maud::{Html, html};
use serde::Deserialize;

use super::{ApplicationPage, redirect_to_job};
use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::page::{FormResponse, Page};

/// The services that need no offer, or are offered under their own name, with their titles.
fn standard_kinds() -> impl Iterator<Item = (&'static str, &'static str)> {
    let databases = KINDS.iter().filter_map(|kind| Some((kind.plugin, kind.database.as_ref()?.title)));
    databases.chain([(FILESYSTEM, "File storage")])
}

/// The form that adds a new service.
pub(super) async fn form(visitor: &Visitor, app: &ApplicationPage) -> Html {
    let offers = visitor.get(&offers::LIST, (), &NoQuery {}).await;
    let offers = offers.inspect_err(|refusal| refusal.log_if_unexpected("offers")).unwrap_or_default();
    let other_offers =
        offers.iter().filter(|offer| standard_kinds().all(|(standard, _)| standard != offer.name.as_str()));

    html! {
        h2 { "Add a database or file storage" }
        form .fields .across method="post" action=(app.path("/services")) {
            label { "Name" input name="name" placeholder="cache" autocapitalize="none" required; }
            label { "Type" select name="plugin" {
                @for (plugin, name) in standard_kinds() { option value=(plugin) { (name) } }
                @for offer in other_offers {
                    option value=(offer.name) { (offer.name) }
                }
            } }
            div .actions {
                button .main { "Add" }
                span .hint { "The application restarts, and finds it through its variables." }
            }
        }
        p { a href=(app.path("/services-of")) { "Use a service of another application" } }
    }
}

/// The services of other applications. They have a page of their own, because it reads all applications.
pub(super) async fn show_shareable(visitor: Visitor, id: ApplicationId, _: NoQuery) -> PageResult<Page> {
    let filter = ApplicationFilter::default();
    let (app, applications) = tokio::join!(ApplicationPage::of(&visitor, id), visitor.get(&LIST, (), &filter));
    let app = app?;
    let applications = applications?;

    let is_owner = |view: &&ApplicationView| {
        view.id != id && !view.is_server && app.rights.in_application(UserRole::Developer, view)
    };
    let mut shareable = Vec::new();
    for view in applications.iter().filter(is_owner) {
        let owned = view.services.iter().filter(|service| service.belongs_to.is_none());
        shareable.extend(owned.map(|service| (view, &service.name)));
    }

    Ok(app.page("/data").without_updates().part(html! {
        h2 { "Use a service of another application" }
        @if shareable.is_empty() || !app.may_change() {
            p .empty { "You must be a developer of this application, and of another one that has a service." }
        } @else {
            form .inline method="post" action=(app.path("/services-of")) {
                select name="of" aria-label="Service" {
                    @for (view, service) in &shareable {
                        option value={ (view.id) "/" (service) } { (view.workspace) " / " (view.name) " / " (service) }
                    }
                }
                label { "as" input name="name" placeholder="shared" autocapitalize="none" required; }
                button { "Add" }
            }
        }
    }))
}

#[derive(Deserialize)]
pub(super) struct NewService {
    name: String,
    plugin: String,
}

#[derive(Deserialize)]
pub(super) struct SharedService {
    name: String,
    /// The application's ID and the name that it uses for the service, separated by a slash.
    #[serde(rename = "of")]
    origin: String,
}

fn bad_request(reason: impl Into<String>) -> Refusal {
    Refusal::invalid("Could not add the service.", reason)
}

fn service_name(name: &str) -> PageResult<ServiceName> {
    ServiceName::parse(name.trim()).map_err(|error| bad_request(error.to_string()))
}

/// Creates a service for the application.
pub(super) async fn create(visitor: Visitor, id: ApplicationId, form: NewService) -> PageResult<FormResponse> {
    let plugin = PluginName::parse(form.plugin.trim()).map_err(|error| bad_request(error.to_string()))?;
    let request = AttachRequest { plugin: Some(plugin), belongs_to: None, read_only: false };
    let names = (id, service_name(&form.name)?);
    redirect_to_job(&visitor.change(&ATTACH, names, &request).await?)
}

/// Adds a service of another application.
pub(super) async fn share(visitor: Visitor, id: ApplicationId, form: SharedService) -> PageResult<FormResponse> {
    let invalid = || bad_request("Choose a service from the list.");
    let (application, name) = form.origin.split_once('/').ok_or_else(invalid)?;
    let request = AttachRequest {
        plugin: None,
        belongs_to: Some(Origin {
            application: application.parse().map_err(|_| invalid())?,
            service: service_name(name)?,
        }),
        read_only: false,
    };

    let names = (id, service_name(&form.name)?);
    redirect_to_job(&visitor.change(&ATTACH, names, &request).await?)
}
