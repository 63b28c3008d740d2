//! Catalogs' extensions to compose files: generated secrets, public addresses and files.

mod coolify;
mod dokploy;

use std::collections::BTreeMap;

use super::scope::Scope;
use super::service::{Service, Site, SiteParent};
use crate::draft::label;
use crate::source::{DetectionError, Source};

/// The parts of a catalog's template that are not variables.
#[derive(Debug, Default)]
pub(super) struct Template {
    /// The services that get requests; none if the compose file must say.
    pub(super) sites: Option<Vec<Site>>,
    /// The templates of files, by the paths under which the compose file mounts them.
    pub(super) files: BTreeMap<String, String>,
    /// True if the template stands for the file `.env`.
    pub(super) has_env_file: bool,
}

/// Reads the conventions that a project follows, and adds their variables to `scope` and the services.
pub(super) fn read(
    file: &str,
    source: &Source<'_>,
    services: &mut [Service],
    scope: &mut Scope,
) -> Result<Template, DetectionError> {
    match source.text(dokploy::FILE) {
        Some(text) => dokploy::read(&text, source, services, scope),
        None => Ok(coolify::read(&source.text(file).unwrap_or_default(), source, services, scope)),
    }
}

/// A hostname, a path and a port that a template gives to a service.
#[derive(Debug)]
struct Domain {
    /// Any text that is the same for the same hostname.
    host: String,
    path: String,
    service: String,
    port: Option<u16>,
}

/// The domain that stands for a whole hostname: the domain with the shortest path.
fn owner<'a>(domains: &'a [Domain], host: &str) -> Option<&'a Domain> {
    domains.iter().filter(|domain| domain.host == host).min_by_key(|domain| domain.path.trim_end_matches('/').len())
}

fn sites(domains: &[Domain]) -> Vec<Site> {
    let sites = domains.iter().map(|domain| {
        let parent =
            owner(domains, &domain.host).filter(|owner| owner.service != domain.service && domain.path.len() > 1);
        Site {
            service: domain.service.clone(),
            port: domain.port,
            parent: parent.map(|owner| SiteParent {
                service: owner.service.clone(),
                path: domain.path.trim_end_matches('/').to_owned(),
            }),
        }
    });
    let mut sites: Vec<Site> = sites.collect();
    sites.dedup();
    sites
}

/// The reference to the `url` or the `hostname` of a domain's service, or of the application if the service is not
/// public.
fn address(domain: Option<&Domain>, key: &str, source: &Source<'_>) -> String {
    let name = domain.map(|domain| label(&domain.service)).filter(|name| {
        if source.compose.public.is_empty() {
            let running = source.existing.types.get(name);
            running.is_none_or(|running| running.is_public)
        } else {
            source
                .compose
                .public
                .iter()
                .filter_map(|choice| choice.split(':').next())
                .any(|service| label(service) == *name)
        }
    });

    match name {
        Some(name) => format!("${{{{types.{name}.{key}}}}}"),
        None => format!("${{{{app.{key}}}}}"),
    }
}
