//! Chooses the public services. The first source that says anything decides: the user, the running application, a
//! catalog's conventions, and then the published ports, of which only one service's count.

use common::application::image::is_http_port;

use super::service::{COMPLETED, Port, Service, Site};
use super::translation::Translation;
use crate::draft::Draft;
use crate::draft::database::Database;
use crate::source::DetectionError;

/// The choice that makes no service public.
const NO_SITE: &str = "none";

/// Images that are in a file for its developers, and show data or mail to whoever reaches them.
const DEVELOPER_TOOL_IMAGES: &str = "adminer mailcatcher maildev mailhog mailpit mongo mongo-express pgadmin4 pgweb phpmyadmin \
     redis-commander redisinsight";

impl Translation<'_> {
    /// The services that get requests. If that is unclear, there are none, and the draft has the choices.
    pub(super) fn choose_sites(&self, draft: &mut Draft) -> Result<Vec<Site>, DetectionError> {
        let (mut sites, reason) = if !self.source.compose.public.is_empty() {
            (self.requested_sites()?, "as requested")
        } else if let Some(sites) = self.running_sites() {
            (sites, "as before")
        } else if let Some(sites) = &self.template.sites {
            (sites.clone(), "as in the template")
        } else {
            (Vec::from_iter(self.guess_site(draft)), "by its ports")
        };

        sites.retain(|site| self.running().any(|service| service.name == site.service));
        let path_sites = self.template.sites.iter().flatten().filter(|site| {
            let Some(parent) = &site.parent else { return false };
            let is_parent_public = sites.iter().any(|parent_site| parent_site.service == parent.service);
            is_parent_public && self.running().any(|service| service.name == site.service) && !sites.contains(site)
        });
        sites.extend(path_sites.cloned().collect::<Vec<_>>());
        sites.sort_by_key(|site| site.parent.is_some());

        for service in self.running() {
            for site in sites.iter_mut().filter(|site| site.service == service.name) {
                site.port = site.port.or_else(|| self.likely_port(service));
                let at = match &site.parent {
                    Some(parent) => format!(" at {} of `{}`", parent.path, parent.service),
                    None => String::new(),
                };
                draft.explain(&service.cause, format!("`{}` is public{at}, {reason}", service.name));
            }
        }

        if sites.is_empty() && draft.settings.site_choices.is_empty() && reason != "as requested" {
            draft.notice(
                "no service is public, so the application has no address: `--public SERVICE:PORT` gives it one",
            );
        }
        Ok(sites)
    }

    fn requested_sites(&self) -> Result<Vec<Site>, DetectionError> {
        let requested = self.source.compose.public.iter().filter(|choice| *choice != NO_SITE);
        let sites = requested.map(|text| {
            let (name, port) =
                text.split_once(':').map_or((&**text, None), |(name, port)| (name, Some(port.parse().ok())));
            let is_port_invalid = matches!(port, Some(None | Some(0)));
            match self.running().find(|service| service.name == name || service.label() == name) {
                Some(service) if !is_port_invalid => Ok(site(service, port.flatten())),
                _ => {
                    let names: Vec<&str> = self.running().map(|service| &*service.name).collect();
                    Err(DetectionError(format!(
                        "`--public {text}` is not SERVICE, SERVICE:PORT or {NO_SITE}; the services are {}",
                        names.join(", ")
                    )))
                }
            }
        });
        sites.collect()
    }

    /// The sites of the running application, which keep their hostnames; none if no site of it is in the file.
    fn running_sites(&self) -> Option<Vec<Site>> {
        let types = &self.source.existing.types;
        let sites = self.running().filter_map(|service| {
            let running = types.get(&service.label())?;
            let ports = self.known_ports(service);

            // The first translation had no `--public`, so the file must still offer the service as a site.
            let is_offered =
                self.running().count() == 1 || self.is_proxied(service) || self.publishes_http_port(service, |_| true);
            let port = running.port.filter(|port| {
                ports.is_empty() || ports.contains(port) || !self.publishes_http_port(service, |_| true)
            });
            (running.is_public && (is_offered || !self.shares_variables)).then(|| site(service, port))
        });

        let sites: Vec<Site> = sites.collect();
        let has_site = types.values().any(|running| running.is_public);
        let is_private_application = !types.is_empty() && !has_site;
        (!sites.is_empty() || is_private_application).then_some(sites)
    }

    /// The services that are not databases, tools or one-shot services.
    fn possible_sites(&self) -> Vec<&Service> {
        let is_application = |service: &&Service| {
            let product = service.product(&self.scope);
            Database::plugin_of(&product).is_none()
                && DEVELOPER_TOOL_IMAGES.split_whitespace().all(|tool| tool != product)
                && self.running().all(|other| other.condition_for(&service.name) != Some(COMPLETED))
        };

        let mut services: Vec<&Service> = self.running().filter(is_application).collect();
        if services.is_empty() && self.running().count() == 1 {
            services.extend(self.running().filter(|service| self.publishes_http_port(service, |_| true)));
        }
        services
    }

    /// The one service that a file without a catalog's conventions means as its site.
    fn guess_site(&self, draft: &mut Draft) -> Option<Site> {
        let services = self.possible_sites();
        let has_dependency =
            |service: &Service| self.running().any(|other| service.condition_for(&other.name).is_some());
        let is_front = |service: &Service| {
            self.is_proxied(service)
                || self.publishes_http_port(service, |port| matches!(port.published, Some(80 | 443)) && !port.is_local)
        };
        let evidence: [&dyn Fn(&Service) -> bool; 4] = [
            &is_front,
            &|service| self.publishes_http_port(service, |port| port.published.is_some() && !port.is_local),
            &|service| self.publishes_http_port(service, |port| port.published.is_some() || has_dependency(service)),
            &|service| {
                services.len() == 1
                    && (service.ports("ports", &self.scope).is_empty() || self.publishes_http_port(service, |_| true))
            },
        ];

        let mut candidates = evidence
            .iter()
            .map(|applies| Vec::from_iter(services.iter().copied().filter(|service| applies(service))))
            .find(|matching| !matching.is_empty())
            .unwrap_or_default();
        let is_needed = |service: &Service| candidates.iter().any(|other| other.condition_for(&service.name).is_some());
        let top_level = Vec::from_iter(candidates.iter().copied().filter(|site| !is_needed(site)));

        // A search server may publish its port, while the site that needs it is behind a proxy.
        let is_backend = |service: &Service| {
            let mut users = services.iter().filter(|other| other.condition_for(&service.name).is_some());
            !is_front(service) && users.any(|user| !self.known_ports(user).is_empty())
        };
        let is_running = self.source.running_types().next().is_some();
        match top_level[..] {
            [only] if is_backend(only) => candidates.clear(),
            // It may be a site behind the machine's proxy, or a tool without a login. Only the user knows which.
            [only] if self.is_local_only(only) => {
                if !is_running {
                    draft.settings.site_choices = vec![only.name.clone()];
                    draft.warn(format!(
                        "{}: `{}` publishes its port only on the loopback interface, so it needs `--public` to get a \
                         hostname",
                        only.cause, only.name
                    ));
                }
                return None;
            }
            [only] => return Some(site(only, None)),
            _ => {}
        }

        let choices = if candidates.is_empty() { &services } else { &candidates };
        if let [first, _, ..] = choices[..]
            && !is_running
        {
            draft.settings.site_choices = choices.iter().map(|service| service.name.clone()).collect();
            let names = draft.settings.site_choices.join(", ");
            draft.warn(format!("{}: the file does not say which service is the site: {names}", first.cause));
        }
        None
    }

    /// True if a service publishes a port for HTTP that meets a condition.
    fn publishes_http_port(&self, service: &Service, condition: impl Fn(&Port) -> bool) -> bool {
        let ports = service.ports("ports", &self.scope);
        ports.iter().any(|port| is_http_port(port.target) && condition(port))
    }

    /// True if the file keeps other machines away from a service, by binding its ports to the loopback interface.
    fn is_local_only(&self, service: &Service) -> bool {
        self.publishes_http_port(service, |port| port.is_local)
            && !self.publishes_http_port(service, |port| !port.is_local)
            && !self.is_proxied(service)
    }

    /// True if labels or variables tell a proxy to send requests to a service.
    fn is_proxied(&self, service: &Service) -> bool {
        let labels = service.pairs(&["labels"]);
        labels.iter().any(|(name, _)| name.starts_with("traefik.http.routers") || name.starts_with("caddy"))
            || service.environment.contains_key("VIRTUAL_HOST")
    }

    /// The ports that the file names for a service, the most likely one for HTTP first.
    fn known_ports(&self, service: &Service) -> Vec<u16> {
        let number = |template: &String| -> Option<u16> {
            self.scope.fill(template).text.parse::<u16>().ok().filter(|port| *port != 0)
        };
        let proxied =
            service.pairs(&["labels"]).into_iter().filter(|(name, _)| name.ends_with("loadbalancer.server.port"));

        let sites = self.template.sites.iter().flatten().filter(|site| site.service == service.name);
        let mut ports: Vec<u16> = sites.filter_map(|site| site.port).collect();
        ports.extend(proxied.filter_map(|(_, port)| number(&port?)));
        ports.extend(service.environment.get("VIRTUAL_PORT").and_then(number));

        for key in ["ports", "expose"] {
            let mut declared: Vec<u16> = service.ports(key, &self.scope).iter().map(|port| port.target).collect();
            declared.sort_by_key(|port| *port != 80);
            ports.extend(declared.into_iter().filter(|port| is_http_port(*port)));
        }
        ports
    }

    fn likely_port(&self, service: &Service) -> Option<u16> {
        let variable = service.environment.get("PORT").and_then(|template| self.scope.fill(template).text.parse().ok());
        let first = self.known_ports(service).first().copied();
        first.or_else(|| variable.filter(|port| *port != 0 && is_http_port(*port)))
    }
}

fn site(service: &Service, port: Option<u16>) -> Site {
    Site { service: service.name.clone(), port, parent: None }
}
