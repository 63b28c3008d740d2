//! Decides which domain becomes the URL of an application, and how the application gets that URL.

use std::collections::BTreeMap;

use common::api::documents::DomainDocument;
use common::api::domains::UrlUpdate;
use common::api::outdated::{Outdated, OutdatedKind};
use common::application::InstanceTypeSpec;
use common::credentials::references::refers_to_url;
use common::id::{HostPattern, InstanceTypeName};
use common::protocol::Feature;
use pacemaker_core::State;
use pacemaker_core::command::AddDomain;
use pacemaker_core::lookups::definitions::definition_of;
use pacemaker_core::records::applications::{Application, Version};
use pacemaker_core::records::definitions::Definition;
use pacemaker_core::routes::hostnames::{routed_types, type_that_answers};

use crate::services;

/// True if a command adds the first domain of its type, which becomes the primary domain by default.
pub fn adds_first_domain(state: &State, command: &AddDomain) -> bool {
    let Some(application) = state.applications().get(&command.application) else {
        return false;
    };
    let Ok(instance_type) = command.serving_type(application) else {
        return false;
    };

    // This spares the definition of an application with many domains.
    if application.primary_domains().contains_key(&instance_type) {
        return false;
    }

    let domain = DomainDocument { instance_type, redirect_to: command.redirect_to.clone(), primary: None };
    state.supports(Feature::PrimaryDomains) && is_first(&definition_of(state, application), &command.name, &domain)
}

/// Fills in which domains are primary where a document does not say so. The result has only `true` and none.
pub(crate) fn with_primary_domains(
    before: &Definition,
    mut domains: BTreeMap<HostPattern, DomainDocument>,
) -> BTreeMap<HostPattern, DomainDocument> {
    let mut candidates: BTreeMap<&InstanceTypeName, Vec<(Claim, &HostPattern)>> = BTreeMap::new();
    let was_primary =
        |name: &HostPattern| before.domains.get(name).is_some_and(|present| present.primary == Some(true));
    let former = Vec::from_iter(domains.iter().filter(|(name, _)| was_primary(name)).map(|(_, domain)| domain));
    for (name, domain) in &domains {
        let is_successor = former
            .iter()
            .any(|other| other.redirect_to.as_ref() == Some(name) && other.instance_type == domain.instance_type);
        let was_primary = was_primary(name) || is_successor;
        let claim = match domain.primary {
            Some(true) if !was_primary => Claim::Chosen,
            Some(true) | None if was_primary && can_be_url(name, domain) => Claim::Present,
            None if is_first(before, name, domain) => Claim::First,
            Some(_) | None => continue,
        };
        candidates.entry(&domain.instance_type).or_default().push((claim, name));
    }

    let primary: Vec<HostPattern> = candidates
        .into_values()
        .filter_map(|claims| match claims.iter().min()? {
            // A document has no order, so none of several new domains is the first.
            (Claim::First, _) if claims.len() > 1 => None,
            (_, name) => Some((*name).clone()),
        })
        .collect();
    for (name, domain) in &mut domains {
        domain.primary = primary.contains(name).then_some(true);
    }
    domains
}

/// The reasons to be the primary domain, the strongest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Claim {
    Chosen,
    Present,
    First,
}

fn can_be_url(name: &HostPattern, domain: &DomainDocument) -> bool {
    !name.is_wildcard() && domain.redirect_to.is_none()
}

/// True for a domain whose type has had no other name that could be its URL.
fn is_first(before: &Definition, name: &HostPattern, domain: &DomainDocument) -> bool {
    let declared = before.instance_type(&domain.instance_type).into_iter().flat_map(|spec| &spec.hostnames);
    let added = before
        .domains
        .iter()
        .filter(|(_, other)| other.instance_type == domain.instance_type && other.redirect_to.is_none())
        .map(|(name, _)| name);
    let present = declared.chain(added);
    if !can_be_url(name, domain) || present.clone().any(|name| !name.is_wildcard()) {
        return false;
    }
    let wildcards = Vec::from_iter(present);

    // A product with a wildcard gives each customer a name, so a name outside of it is a customer's own domain.
    let is_own = |wildcard: &&HostPattern| format!(".{name}").ends_with(wildcard.as_str().trim_start_matches('*'));
    wildcards.is_empty() || wildcards.iter().any(is_own)
}

/// The primary domain with which a type has started. None once the application no longer serves that domain.
pub(crate) fn primary_domain<'a>(
    application: &Application,
    version: &'a Version,
    spec: &InstanceTypeSpec,
) -> Option<&'a HostPattern> {
    let is_served = |name: &&HostPattern| {
        let answering = application.domains.get(*name).and_then(|wanted| type_that_answers(version, wanted));
        answering == Some(&spec.name)
    };
    // The domain of a type that was renamed leads to the default type.
    version.primary_domains.get(&spec.name).into_iter().chain(version.primary_domains.values()).find(is_served)
}

/// The way to a release that uses a primary domain. None if the current release does.
pub(crate) fn url_update(application: &Application, name: &str) -> Option<UrlUpdate> {
    let current = application.current_version()?;
    let mut env = current.spec.prepare.as_ref().map(|prepare| prepare.env.clone()).unwrap_or_default();
    services::add_variables(current, &mut env, None);
    let is_built_in = current.spec.build_names("PM_URLS")
        || env.iter().any(|(name, value)| refers_to_url(value) && current.spec.build_reads(name));

    if is_built_in && current.built_domains.iter().all(|used| used.as_str() != name) {
        return Some(UrlUpdate::Rebuild);
    }
    current.primary_domains.values().all(|used| used.as_str() != name).then_some(UrlUpdate::Restart)
}

/// A row for each type that has domains, but whose variables refer to its generated URL.
pub(crate) fn generated_urls(state: &State, application: &Application, version: &Version) -> Vec<Outdated> {
    if !state.supports(Feature::PrimaryDomains) {
        return Vec::new();
    }

    let chosen = application.primary_domains();
    let outdated = |spec: &InstanceTypeSpec| {
        let has_url = chosen.contains_key(&spec.name) || spec.hostnames.iter().any(|name| !name.is_wildcard());
        if has_url {
            return None;
        }
        let (domain, _) = application
            .domains
            .iter()
            .filter(|(name, _)| !name.is_wildcard() && !application.rules.redirects.contains_key(*name))
            .filter(|(_, instance_type)| **instance_type == spec.name)
            .min_by_key(|(name, _)| name.as_str().len())?;

        let mut env = spec.env.clone();
        services::add_variables(version, &mut env, Some(&spec.name));
        let (variable, _) = env.iter().find(|(_, value)| refers_to_url(value))?;
        Some(Outdated {
            kind: OutdatedKind::Url,
            node: None,
            subject: application.name.to_string(),
            reason: format!("{variable} has the generated URL, because none of its domains is primary"),
            command: format!("pm domain add {} {domain} --primary", state.application_argument(application.id)),
            script: None,
        })
    };
    routed_types(version).filter_map(outdated).collect()
}
