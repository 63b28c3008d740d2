//! How a service relates to other services: its names, port, start order and lifetime.

use common::id::ServiceName;
use serde_json::json;

use super::service::{COMPLETED, Service, Site};
use super::translation::Translation;
use crate::draft::{Draft, Keys, Process, label};
use crate::source::DetectionError;

/// The condition of `depends_on` that waits for a health check.
const HEALTHY_CONDITION: &str = "service_healthy";

/// The time for which a worker runs before those that depend on it start. Docker does not wait, but a crash must show.
const DEPENDENCY_WAIT: &str = "2s";

/// The time limit for a service that others wait to complete. They wait as long.
const COMPLETION_TIMEOUT: &str = "15m";

impl Translation<'_> {
    /// Decides whether a type is public, private or a worker, what it waits for, and whether it starts again.
    pub(super) fn connect(
        &self,
        service: &Service,
        process: &mut Process,
        keys: &mut Keys,
        draft: &mut Draft,
    ) -> Result<(), DetectionError> {
        let others = || self.running().filter(|other| other.name != service.name);
        let awaited_conditions: Vec<&str> = others().filter_map(|other| other.condition_for(&service.name)).collect();
        let after = others().filter(|other| service.condition_for(&other.name).is_some());
        let mut aliases = service.names(&self.document.services, &self.scope);
        aliases.retain(|name| *name != process.name && ServiceName::parse(name).is_ok());
        for (key, names) in [("after", after.map(Service::label).collect()), ("aliases", aliases)] {
            if !names.is_empty() {
                process.keys.insert(key, json!(names));
            }
        }

        let site = self.sites.iter().find(|site| site.service == service.name);
        let restart = self.restart_policy(service, draft);
        if awaited_conditions.contains(&COMPLETED) {
            process.is_worker = true;
            if self.shares_variables {
                return add_release_command(process, draft);
            }
            keys.extend([("ready", "completed".into()), ("start_timeout", COMPLETION_TIMEOUT.into())]);
        } else {
            let may_exit = restart.is_some_and(|policy| policy != "always");
            let port = match site {
                Some(site) => Some(site.port),
                None => self.private_port(service, !awaited_conditions.is_empty() && !may_exit),
            };
            process.is_worker = port.is_none();
            if let Some(port) = port.flatten() {
                process.keys.insert("port", port.into());
            }
            if port.is_some() && site.is_none_or(|site| site.parent.is_some()) {
                process.keys.insert("public", false.into());
            }

            if process.is_worker && !self.shares_variables && awaited_conditions.contains(&HEALTHY_CONDITION) {
                keys.insert("ready", "healthy".into());
            } else if process.is_worker && !awaited_conditions.is_empty() {
                keys.insert("standalone_wait", DEPENDENCY_WAIT.into());
            }
        }

        // Docker's default is never to restart, but a cluster must outlast a crash.
        let policy = restart.or_else(|| process.is_worker.then_some("on-failure"));
        if let Some(policy) = policy
            && policy != "always"
            && !self.shares_variables
        {
            keys.insert("restart", policy.into());
        }

        self.add_site(service, site, process, draft);
        Ok(())
    }

    /// Adds the routes to other services, and a notice for each port that is not published here.
    fn add_site(&self, service: &Service, site: Option<&Site>, process: &mut Process, draft: &mut Draft) {
        let routes: Vec<_> = self
            .sites
            .iter()
            .filter_map(|other| {
                let parent = other.parent.as_ref()?;
                (parent.service == service.name).then(|| json!({ "path": parent.path, "to": label(&other.service) }))
            })
            .collect();
        if !routes.is_empty() {
            process.keys.insert("routes", routes.into());
        }

        let published = service
            .ports("ports", &self.scope)
            .into_iter()
            .filter(|port| port.published.is_some())
            .map(|port| port.target);
        let site_ports = self
            .sites
            .iter()
            .filter(|candidate| candidate.service == service.name)
            .filter_map(|own_site| own_site.port);
        let wanted = published.chain(site_ports);
        for port in wanted.filter(|port| site.is_none_or(|site| site.port != Some(*port))) {
            draft.notice(format!(
                "{}: port {port} of `{}` is reachable only by the other services: \
                 `--public` chooses the services that get hostnames, each for one HTTP port",
                service.cause, service.name
            ));
        }
    }

    /// The port for which the start of a private service waits, or `Some(None)` to ask its image. `None` makes the
    /// service a worker, which others still reach on all its ports.
    #[expect(clippy::option_option, reason = "the three cases are documented")]
    fn private_port(&self, service: &Service, is_server: bool) -> Option<Option<u16>> {
        let names = service.names(&self.document.services, &self.scope);
        let others = self.running().filter(|other| other.name != service.name);
        let mentions: Vec<Option<u16>> = others.flat_map(|other| self.mentions(other, &names)).collect();

        let mut declared: Vec<u16> = ["expose", "ports"]
            .iter()
            .flat_map(|key| service.ports(key, &self.scope))
            .map(|port| port.target)
            .collect();
        declared.dedup();
        let only_port = match declared[..] {
            [port] => Some(port),
            _ => None,
        };

        let port = mentions.iter().copied().flatten().next().or(only_port);
        let is_single_port_server = is_server && only_port.is_some();
        (!mentions.is_empty() || is_single_port_server).then_some(port)
    }

    /// Each place where the variables or commands of a service use one of these names as a host, with its port.
    fn mentions(&self, service: &Service, names: &[String]) -> Vec<Option<u16>> {
        let variables = service.environment.iter().map(|(name, template)| (name.as_str(), template.as_str()));
        let commands = service.commands().into_iter().map(|command| ("", command));

        let mut ports = Vec::new();
        for (variable, template) in variables.chain(commands) {
            let value = self.scope.fill(template).text;
            let variable = variable.to_ascii_uppercase();
            let is_host = ["HOST", "SERVER", "ADDR"].iter().any(|part| variable.contains(part));
            let authorities =
                value.split("://").skip(1).filter_map(|url| url.split(['/', '?', ' ', ',']).next()?.rsplit('@').next());
            let pairs = value.split([' ', ',', ';', '=', '\'', '"']).filter(|word| word.contains(':'));

            for address in authorities.chain(pairs).chain(is_host.then_some(&*value)) {
                let (host, port) = match address.split_once(':') {
                    Some((host, port)) => match port.parse() {
                        Ok(port @ 1..) => (host, Some(port)),
                        _ => continue,
                    },
                    None => (address, None),
                };
                if names.iter().any(|name| name == host) {
                    ports.push(port);
                }
            }
        }

        ports
    }

    /// The restart policy that a service names, as a manifest spells it.
    fn restart_policy(&self, service: &Service, draft: &mut Draft) -> Option<&'static str> {
        let policy = service
            .text(&["deploy", "restart_policy", "condition"], &self.scope)
            .or_else(|| service.text(&["restart"], &self.scope))?;
        if policy.starts_with("on-failure:") {
            draft.notice(format!("{}: `{}` restarts after each failure, without a limit", service.cause, service.name));
        }

        Some(match policy.split(':').next()? {
            "no" | "none" | "false" => "never",
            "on-failure" => "on-failure",
            _ => "always",
        })
    }
}

/// Runs a service as the release command, as the first translation did.
fn add_release_command(process: &mut Process, draft: &mut Draft) -> Result<(), DetectionError> {
    process.quantity = Some(0);
    process.keys.remove("after");
    match draft.release_type.replace(process.name.clone()) {
        Some(first) => Err(DetectionError(format!(
            "{}: `{first}` and `{}` must both complete first, but only one can in this application: \
             join their commands, or deploy the manifest of `pm init --compose`",
            process.reason, process.name
        ))),
        None => Ok(()),
    }
}
