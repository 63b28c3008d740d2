//! Databases that a project's files reference, which become services of the cluster.

use std::collections::{BTreeMap, BTreeSet};

use common::manifest::service::{MONGODB, MYSQL, POSTGRES, POSTGRES_VERSIONS, REDIS, server};
use common::manifest::variable_name;
use common::pattern::{capture, pattern};
use common::suggestions::SERVICES_MAX;

use super::{Draft, label};
use crate::source::Source;
use crate::source::existing::ExistingApplication;
use crate::source::pins::PlanRecord;

/// The endings of variables that belong to a host's variable, and their credentials. Longer endings come first.
pub(crate) const PARTS: [(&str, &str); 10] = [
    ("PORT", "{port}"),
    ("USERNAME", "{username}"),
    ("USER", "{username}"),
    ("LOGIN", "{username}"),
    ("PASSWORD", "{password}"),
    ("PASSWD", "{password}"),
    ("PASS", "{password}"),
    ("DATABASE", "{database}"),
    ("NAME", "{database}"),
    ("DB", "{database}"),
];

/// A database.
#[derive(Clone, Debug)]
pub(crate) struct Database {
    /// The database's name in the project's file, which is also its host there.
    pub(crate) name: String,
    pub(crate) plugin: &'static str,
    /// Variables made from its credentials.
    pub(crate) env: BTreeMap<String, String>,
    /// The major version of PostgreSQL, if the project names one.
    pub(crate) version: Option<u32>,
    /// The extensions of PostgreSQL that the project needs.
    pub(crate) extensions: BTreeSet<&'static str>,
    /// False if the file does not show that the application uses it.
    pub(crate) is_used: bool,
    /// The file that it comes from.
    pub(crate) reason: String,
}

impl Database {
    pub(crate) fn new(name: &str, plugin: &'static str, reason: &str) -> Self {
        Self {
            name: name.to_owned(),
            plugin,
            env: BTreeMap::new(),
            version: None,
            extensions: BTreeSet::new(),
            is_used: true,
            reason: reason.to_owned(),
        }
    }

    /// Takes the version of PostgreSQL from the tag of its image, such as `16-alpine` or `pg17`.
    pub(crate) fn with_image(mut self, image: &str, source: &Source<'_>) -> Self {
        let is_postgres = server(self.plugin).is_some_and(|kind| kind.shared == POSTGRES);
        if is_postgres && source.toolchains.is_some() {
            self.version = capture(pattern!(r":(?:pg)?(\d{1,2})(?:[.@-][^/]*)?$"), image)
                .and_then(|major| major.parse::<u32>().ok())
                .map(|major| major.max(*POSTGRES_VERSIONS.start()));
        }
        self
    }

    /// The plugin for an image or an add-on, such as `postgres`, `heroku-redis` or `jawsdb`.
    pub(crate) fn plugin_of(product: &str) -> Option<&'static str> {
        match product.trim_start_matches("heroku-") {
            "postgres" | "postgresql" | "postgis" | "pgvector" => Some(POSTGRES),
            "mysql" | "mariadb" | "jawsdb" | "jawsdb-maria" | "cleardb" => Some(MYSQL),
            "redis" | "valkey" | "rediscloud" => Some(REDIS),
            "mongo" | "mongodb" | "mongolab" | "ormongo" => Some(MONGODB),
            _ => None,
        }
    }

    pub(crate) fn set(&mut self, variable: &str, template: &str) {
        if variable_name(variable).is_ok() && variable != "PORT" && !variable.starts_with("PM_") {
            self.env.insert(variable.to_owned(), template.to_owned());
        }
    }

    /// Sets `HOST`, `PORT` and these other endings after a prefix.
    pub(crate) fn set_parts(&mut self, prefix: &str, suffixes: &[&str]) {
        self.set(&format!("{prefix}HOST"), "{hostname}");
        for (suffix, template) in PARTS.iter().filter(|(suffix, _)| *suffix == "PORT" || suffixes.contains(suffix)) {
            self.set(&format!("{prefix}{suffix}"), template);
        }
    }

    /// Adopts a container's variables that reference this database by its hostname.
    pub(crate) fn adopt(&mut self, variables: &[(String, Option<String>)]) {
        for (variable, value) in variables {
            let value = value.as_deref().unwrap_or_default();
            // `${DB_HOST:-db}`
            let default = value.strip_prefix("${").and_then(|rest| rest.strip_suffix('}')?.split_once('-'));
            let value = default.map_or(value, |(_, default)| default);

            if let Some((scheme, rest)) = value.split_once("://") {
                let host = rest.rsplit('@').next().and_then(|rest| rest.split([':', '/', '?']).next());
                // A variable for tests must not point to the live database, because tests drop tables.
                if self.is_host(host) && !variable.contains("TEST") {
                    let keeps_options = self.plugin != REDIS && !scheme.starts_with("jdbc:") && !value.contains('$');
                    let options = match rest.split_once('?') {
                        Some((_, options)) if keeps_options => format!("?{options}"),
                        _ => String::new(),
                    };
                    self.set(variable, &(self.url_template(scheme) + &options));
                }
            } else if let Some(prefix) =
                ["HOSTNAME", "HOST", "SERVER"].iter().find_map(|end| variable.strip_suffix(end))
                && self.is_host(value.split(':').next())
            {
                self.adopt_parts(variable, value, prefix, variables);
            }
        }

        self.is_used |= !self.env.is_empty();
    }

    fn is_host(&self, host: Option<&str>) -> bool {
        host.is_some_and(|host| host.trim_end_matches('.').eq_ignore_ascii_case(&self.name))
    }

    fn adopt_parts(&mut self, host: &str, value: &str, prefix: &str, variables: &[(String, Option<String>)]) {
        let has_port = value.contains(':');
        self.set(host, if has_port { "{hostname}:{port}" } else { "{hostname}" });
        if prefix.is_empty() {
            return;
        }

        // The port is rarely the usual one here, and Redis has a password.
        self.set(&format!("{prefix}PORT"), "{port}");
        if self.plugin == REDIS {
            self.set(&format!("{prefix}PASSWORD"), "{password}");
        }

        for (variable, _) in variables {
            let part = PARTS.iter().find(|(suffix, _)| variable.strip_prefix(prefix) == Some(suffix));
            if let Some((_, template)) = part
                && (self.plugin != REDIS || *template != "{database}")
            {
                self.set(variable, template);
            }
        }
    }

    /// The scheme stays, because it may name a driver, as in `postgresql+asyncpg`.
    fn url_template(&self, scheme: &str) -> String {
        match self.plugin {
            REDIS => "{url}".to_owned(),
            _ if scheme.starts_with("jdbc:") => {
                format!("{scheme}://{{hostname}}:{{port}}/{{database}}?user={{username}}&password={{password}}")
            }
            _ => format!("{scheme}://{{username}}:{{password}}@{{hostname}}:{{port}}/{{database}}"),
        }
    }
}

/// An extension of PostgreSQL that a project needs.
pub(crate) struct RequiredExtension<'a> {
    pub(crate) name: &'static str,
    /// The name of the database.
    pub(crate) service: &'a str,
    /// The file that shows the need.
    pub(crate) place: &'a str,
}

/// Adds an extension to a new database. Only its owner changes an existing database, so that gets a warning instead.
pub(crate) fn require_extension(extension: &RequiredExtension<'_>, existing: &ExistingApplication, draft: &mut Draft) {
    let RequiredExtension { name, service, place } = *extension;
    if existing.extensions.contains(name) {
        return;
    }

    let existing_service = existing.services.get(POSTGRES);
    // Upgrade from format 7: its pacemakers refuse a suggested service with extensions.
    let can_add = existing_service.is_none() && existing.record != PlanRecord::Format7;
    if can_add && let Some(database) = draft.databases.iter_mut().find(|database| database.name == service) {
        database.extensions.insert(name);
        return;
    }

    let service = existing_service.cloned().unwrap_or_else(|| label(service));
    draft.warn(format!(
        "{place}: `{service}` needs the extension `{name}`: `pm service create APP {service} --extension {name}` \
         adds it"
    ));
}

/// Leaves out databases that would do harm, and gives the others the names of services.
pub(crate) fn finalize(draft: &mut Draft, existing: &ExistingApplication) {
    for mut database in std::mem::take(&mut draft.databases) {
        database.name = label(&database.name);
        let Database { name, plugin, reason, .. } = &database;
        // With a database, the application's files would not be kept, although it may never use the database.
        let has_own_data = !database.is_used && *plugin != REDIS && !draft.keep.is_empty();
        let is_surplus =
            draft.databases.len() == SERVICES_MAX || draft.databases.iter().any(|other| other.name == *name);
        if !has_own_data && !is_surplus {
            draft.databases.push(database);
        } else if existing.services.values().all(|service| service != name) {
            draft.notice(format!(
                "{reason}: `{name}` is left out; if the application needs it, run \
                 `pm service create APP {name} --plugin {plugin}`"
            ));
        }
    }
}
