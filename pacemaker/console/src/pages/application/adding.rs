//! Adds a service to an application: either a new service, or a service of another application.

use common::api::applications::LIST;
use common::api::services::{ATTACH, AttachRequest, Origin};
use common::api::{ApplicationFilter, NoQuery, offers};
use common::id::{ApplicationId, PluginName, ServiceName};
use common::manifest::service::{FILESYSTEM, KINDS};
use common::rights::UserRole;
use maud::{Html, html};
use serde::Deserialize;

use super::{ApplicationPage, redirect_to_job};
use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::page::FormResponse;

/// The services that need no offer, or are offered under their own name, with their titles.
fn standard_kinds() -> impl Iterator<Item = (&'static str, &'static str)> {
    let databases = KINDS.iter().filter_map(|kind| Some((kind.plugin, kind.database.as_ref()?.title)));
    databases.chain([(FILESYSTEM, "File storage")])
}

/// The forms that add a service.
pub(super) async fn forms(visitor: &Visitor, app: &ApplicationPage) -> PageResult<Html> {
    let filter = ApplicationFilter::default();
    let (offers, applications) =
        tokio::join!(visitor.get(&offers::LIST, (), &NoQuery {}), visitor.get(&LIST, (), &filter));
    let offers = offers.inspect_err(|refusal| refusal.log_if_unexpected("offers")).unwrap_or_default();
    let applications = applications?;

    let mut shareable = Vec::new();
    // Database servers that the cluster runs have no services to share.
    let owners = applications.iter().filter(|view| view.id != app.view.id && !view.name.contains('.'));
    for view in owners {
        if app.rights.in_application(UserRole::Developer, view) {
            let owned = view.services.iter().filter(|service| service.belongs_to.is_none());
            shareable.extend(owned.map(|service| (view, &service.name)));
        }
    }

    let other_offers =
        offers.iter().filter(|offer| standard_kinds().all(|(standard, _)| standard != offer.name.as_str()));

    Ok(html! {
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
        @if !shareable.is_empty() {
            h2 { "Use a service of another application" }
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
    })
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
