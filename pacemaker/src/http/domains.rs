//! Domains: the hostnames of applications.

use std::sync::Arc;

use common::api::NoQuery;
use common::api::domains::{ADD, AddDomain as AddDomainRequest, CHECK, DomainChecked, DomainView, LIST, REMOVE};
use common::id::{ApplicationId, HostPattern};
use pacemaker_core::command::{AddDomain, Command, RemoveDomain};
use pacemaker_core::records::certificates::Authority;
use pacemaker_core::routes::hostnames::in_manifest;
use pacemaker_views::certificates::due::router_addresses;
use pacemaker_views::certificates::view::domains_view;
use pacemaker_views::routes::addresses;
use pacemaker_views::routes::primary_domains::adds_first_domain;

use crate::duties::certificates::lookup::{Resolution, resolve};
use crate::http::Api;
use crate::http::authentication::Caller;
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::{ApiResult, Failure};

/// The port that browsers and authorities use.
const HTTP_PORT: u16 = 80;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed_route(&LIST, list), typed_route(&ADD, add), typed_route(&REMOVE, remove), typed_route(&CHECK, check)]
}

async fn list(api: Arc<Api>, call: Call<ApplicationId>) -> ApiResult<Vec<DomainView>> {
    find(&api, call.path)
}

fn find(api: &Api, application: ApplicationId) -> ApiResult<Vec<DomainView>> {
    api.read(|state| domains_view(state, application)).ok_or_else(|| {
        let reason = format!("There is no application {application}.");
        Failure::not_found("application_not_found", reason)
    })
}

async fn add(api: Arc<Api>, call: Call<(ApplicationId, HostPattern), NoQuery, AddDomainRequest>) -> ApiResult<()> {
    let (application, name) = call.path;
    let AddDomainRequest { instance_type, redirect_to, primary } = call.body;
    let is_for_domains = is_for_domains(&call.caller);
    if is_for_domains && (primary == Some(true) || is_primary(&api, application, &name)) {
        return Err(url_is_protected());
    }

    let mut command = AddDomain { application, name, instance_type, redirect_to, is_primary: primary };
    if primary.is_none() && !is_for_domains && api.read(|state| adds_first_domain(state, &command)) {
        command.is_primary = Some(true);
    }
    api.submit(call.key.attach_to(Command::AddDomain(command))).await
}

async fn remove(api: Arc<Api>, call: Call<(ApplicationId, HostPattern)>) -> ApiResult<()> {
    let (application, name) = call.path;
    if is_for_domains(&call.caller) && is_primary(&api, application, &name) {
        return Err(url_is_protected());
    }

    let command = Command::RemoveDomain(RemoveDomain { application, name });
    api.submit(call.key.attach_to(command)).await
}

pub(super) fn is_for_domains(caller: &Caller) -> bool {
    caller.user().is_some_and(|user| user.holder.domains_only)
}

/// True for a domain that may be the URL of one of the application's releases, or of its next release.
fn is_primary(api: &Api, application: ApplicationId, name: &HostPattern) -> bool {
    api.read(|state| {
        let Some(application) = state.applications().get(&application) else { return false };
        let mut in_use = application.current_version().into_iter().flat_map(|version| version.primary_domains.values());
        application.rules.primary_domains.contains(name)
            || in_use.any(|used| used == name)
            || application.versions.values().any(|version| in_manifest(version, name))
    })
}

/// The links in an application's mails lead to its URL, so a token for domains must not choose that.
fn url_is_protected() -> Failure {
    Failure::token_forbids(
        "A token for domains cannot choose or change a primary domain, or one of the manifest.".to_owned(),
    )
}

async fn check(api: Arc<Api>, call: Call<(ApplicationId, HostPattern)>) -> ApiResult<DomainChecked> {
    let (application, name) = call.path;
    let name = name.as_str();

    // The domain may have been added a moment ago, through another pacemaker.
    api.proposer.barrier().await?;
    // Only domains that were added are checked, so that callers cannot make this cluster look up other names.
    let Some(domain) = find(&api, application)?.into_iter().find(|domain| domain.name == name) else {
        let reason = format!("The application has no domain `{name}`.");
        return Err(Failure::not_found("domain_not_found", reason));
    };
    if domain.is_unanswered {
        return Ok(DomainChecked { addresses: Vec::new(), routers: Vec::new(), missing: domain.failure });
    }

    let (cluster, port, routers) = api.read(|state| {
        let port = match &state.certificates().authority {
            Some(Authority::Acme(acme)) => acme.port,
            Some(Authority::Own(_)) | None => HTTP_PORT,
        };
        let cluster = state.cluster().map(|cluster| cluster.id.to_owned());
        (cluster.unwrap_or_default(), port, router_addresses(state))
    });
    let router_port = api.read(|state| addresses::router_ports(state, api.routers)).http;

    // A lookup can take ten seconds, so clients would not wait for two in a row.
    let (lookup, is_at_other_port) = tokio::join!(resolve(name, port, &cluster), async {
        router_port != port && matches!(resolve(name, router_port, &cluster).await.resolution, Resolution::Here(_))
    });

    let mut missing = lookup.missing(name, port, &routers);
    if missing.is_some() && is_at_other_port {
        missing = Some(format!(
            "`{name}` leads to a router that listens on port {router_port}, but browsers use port {port}: \
             set `router_port: {port}` in paasmaker.yml, or put a proxy in front"
        ));
    }

    Ok(DomainChecked {
        addresses: lookup.addresses,
        routers: if missing.is_some() { routers } else { Vec::new() },
        missing,
    })
}
