//! Replaces a database server of a compose file with a managed one, where that changes nothing but the credentials.
//!
//! The uses of the credentials are found by their values. If there is any doubt, the server's image runs.

use std::collections::{BTreeMap, BTreeSet};

use common::application::image::Capability;
use common::manifest::service::{self, MYSQL, POSTGRES, REDIS};
use common::manifest::tree::Node;

use super::service::Service;
use super::translation::{Replacements, Translation};
use crate::draft::Draft;
use crate::draft::database::Database;
use crate::source::DetectionError;

/// An official image that a managed server can replace.
struct Product {
    image: &'static str,
    plugin: &'static str,
    port: u16,
    /// The number of leading parts of a version that are its major version.
    major_parts: usize,
    /// The prefixes of its variables, and the endings of the variables with the user, the password and the database.
    prefixes: &'static [&'static str],
    endings: [&'static str; 3],
    /// The directory of the database's data; none if a managed server does not back it up.
    data: Option<&'static str>,
}

impl Product {
    /// The major version in a tag or a version.
    fn major(&self, version: &str) -> String {
        version.trim_start_matches(':').split(['.', '-', '@']).take(self.major_parts).collect::<Vec<_>>().join(".")
    }
}

const PRODUCTS: [Product; 3] = [
    Product {
        image: "postgres",
        plugin: POSTGRES,
        port: 5432,
        major_parts: 1,
        prefixes: &["POSTGRES_"],
        endings: ["USER", "PASSWORD", "DB"],
        data: Some("/var/lib/postgresql"),
    },
    Product {
        image: "mariadb",
        plugin: MYSQL,
        port: 3306,
        major_parts: 2,
        prefixes: &["MARIADB_", "MYSQL_"],
        endings: ["USER", "PASSWORD", "DATABASE"],
        data: Some("/var/lib/mysql"),
    },
    Product { image: "redis", plugin: REDIS, port: 6379, major_parts: 1, prefixes: &[], endings: [""; 3], data: None },
];

/// The keys of a server that do not change how it works.
const PLAIN_KEYS: &str =
    "container_name environment expose healthcheck image labels logging networks ports restart volumes";

/// The keys of a service's credentials, in the order of [`Product::endings`].
const CREDENTIAL_KEYS: [&str; 3] = ["username", "password", "database"];

/// A server, with the templates of its user, password and database.
struct Server<'a> {
    service: &'a Service,
    product: &'static Product,
    credentials: [String; 3],
}

impl Translation<'_> {
    /// Adds the managed databases. Returns the names of the services that they replace, and the changes to the other
    /// services.
    pub(super) fn replace_databases(&self, draft: &mut Draft) -> Result<(Vec<String>, Replacements), DetectionError> {
        let mut replaced = Vec::new();
        let mut replacements = Replacements::new();
        for service in self.running() {
            let name = service.label();
            if self.source.existing.types.contains_key(&name) {
                continue;
            }

            let is_managed = self.source.existing.databases.contains(&name);
            let changes = if is_managed && self.shares_variables {
                // The first translation gave all types its variables.
                draft.explain(&service.cause, format!("`{name}` stays a service of the cluster"));
                Some(Replacements::new())
            } else {
                self.replace_database(service, is_managed, draft)?
            };
            if let Some(changes) = changes {
                replaced.push(service.name.clone());
                replacements.extend(changes);
            }
        }
        Ok((replaced, replacements))
    }

    /// Adds the managed database for a service, unless its image must run. With `is_managed`, the database exists and
    /// has data already.
    fn replace_database(
        &self,
        service: &Service,
        is_managed: bool,
        draft: &mut Draft,
    ) -> Result<Option<Replacements>, DetectionError> {
        let name = service.label();
        let cause = &service.cause;
        let image = service.product(&self.scope);
        let plugin = Database::plugin_of(&image);
        let product = PRODUCTS.iter().find(|product| {
            let has_same_plugin = Some(product.plugin) == plugin;
            product.image == image || (is_managed && has_same_plugin)
        });
        let server = product.map(|product| self.server(service, product));

        let mut replacements = Replacements::new();
        let uses = match &server {
            Some(server) => self.find_uses(server, &mut replacements),
            None => Ok(()),
        };
        let is_running = self.source.running_types().next().is_some();
        let checked = match &server {
            Some(_) if is_running && !is_managed => Err("the application is running already".to_owned()),
            Some(server) => self.check_server(server).and(uses),
            None => Err("only the official PostgreSQL, MariaDB and Redis can be replaced".to_owned()),
        };

        match checked {
            Ok(()) => {}
            Err(doubt) if !is_managed => {
                if plugin.is_some() {
                    draft.settings.has_database_image = true;
                    draft.explain(cause, format!("`{name}` is not a managed database: {doubt}"));
                }
                return Ok(None);
            }
            Err(doubt) if replacements.is_empty() => {
                return Err(DetectionError(format!(
                    "{cause}: the managed database `{name}` has the application's data, but no service would get its \
                     credentials, and {doubt}: undo the change, or rename the service to run its image with no data"
                )));
            }
            Err(doubt) => {
                draft.warn(format!("{cause}: `{name}` stays a managed database, which has its data, although {doubt}"));
            }
        }

        for (user, variable) in replacements.keys() {
            draft.explain(cause, format!("{variable} of `{user}` gets the credentials of the managed `{name}`"));
        }
        if let Some(managed) = product.and_then(|product| service::server(product.plugin)) {
            draft.explain(
                cause,
                format!(
                    "the account of `{name}` is not a superuser; `x-managed: false` in a new application runs the image"
                ),
            );
            let reference = service.text(&["image"], &self.scope).unwrap_or_default();
            let database = Database::new(&name, managed.managed, cause);
            draft.databases.push(database.with_image(&reference, self.source));
        }

        Ok(Some(replacements))
    }

    fn server<'a>(&self, service: &'a Service, product: &'static Product) -> Server<'a> {
        let [user, password, database] = product.endings.map(|ending| {
            product
                .prefixes
                .iter()
                .map(|prefix| format!("{prefix}{ending}"))
                .find_map(|name| Some(self.scope.expand(service.environment.get(&name)?)))
        });
        let user = user.unwrap_or_else(|| "postgres".to_owned());
        let database = database.unwrap_or_else(|| user.clone());
        Server { service, product, credentials: [user, password.unwrap_or_default(), database] }
    }

    /// The major versions that a managed server could get for an image. None are known without a cluster.
    fn offered_versions(&self, product: &Product, image: &str) -> Vec<String> {
        let fetched_version = Database::new("", product.plugin, "").with_image(image, self.source).version;
        if let Some(major) = fetched_version
            && !self.source.runtimes.is_empty()
        {
            return vec![major.to_string()];
        }

        let runtime = service::server(product.plugin).map(|server| server.runtime);
        self.source
            .runtimes
            .iter()
            .filter(|offered| Some(&*offered.plugin) == runtime)
            .map(|offered| product.major(&offered.version))
            .filter(|version| version.starts_with(|first: char| first.is_ascii_digit()))
            .collect()
    }

    /// Fails with the way in which a managed server would differ.
    fn check_server(&self, Server { service, product, .. }: &Server<'_>) -> Result<(), String> {
        let image = service.text(&["image"], &self.scope).unwrap_or_default();
        let name = image.trim_start_matches("docker.io/").trim_start_matches("library/");
        let tag = name.strip_prefix(product.image).ok_or("it is not the official image")?;
        let versions = self.offered_versions(product, &image);
        if self.shares_variables || versions.is_empty() || !self.source.supports(Capability::Network) {
            return Err("no cluster with such a server is known".to_owned());
        }
        if let Some(version) = versions.iter().find(|version| **version != product.major(tag)) {
            return Err(format!("the cluster has version {version}, and the file asks for {image}"));
        }
        if service.name != service.label() {
            return Err("a managed database cannot have this service's name".to_owned());
        }

        let is_credential = |name: &&String| {
            product
                .prefixes
                .iter()
                .filter_map(|prefix| name.strip_prefix(prefix))
                .any(|ending| product.endings.contains(&ending) || ending.ends_with("ROOT_PASSWORD"))
        };
        let option = service
            .entries()
            .map(|(_, entry)| &entry.key)
            .find(|key| PLAIN_KEYS.split_whitespace().all(|plain| plain != *key));
        if let Some(option) = option.or_else(|| service.environment.keys().find(|name| !is_credential(name))) {
            return Err(format!("it has `{option}`"));
        }

        // A directory may have data already.
        let is_data_volume = |node: &Node| {
            let (source, target) = node.text().and_then(|text| text.split_once(':')).unwrap_or_default();
            !source.contains(['/', '.', '$']) && product.data.is_some_and(|data| target.starts_with(data))
        };
        if service.items("volumes").all(|(_, node)| is_data_volume(node)) {
            Ok(())
        } else {
            Err("it has scripts, settings or data in its mounts".to_owned())
        }
    }

    /// Finds the variables with the credentials of a server. Fails if a service may use the server in another way.
    fn find_uses(&self, server: &Server<'_>, replacements: &mut Replacements) -> Result<(), String> {
        let names = server.service.names(&self.document.services, &self.scope);
        let [_, password, _] = &server.credentials;
        let mentions_server = |text: &str| {
            let has_name = text
                .split(|character: char| !character.is_ascii_alphanumeric() && !"-_".contains(character))
                .any(|word| names.iter().any(|name| name == word));
            let has_password = !password.is_empty() && text.contains(password);
            has_name || has_password
        };

        let mut result = Ok(());
        for user in self.running().filter(|service| service.name != server.service.name) {
            let mut values: BTreeMap<&str, String> =
                user.environment.iter().map(|(name, template)| (name.as_str(), self.scope.expand(template))).collect();
            let replaced = server.replace_in(&mut values);

            // Invalid mounts are reported later, when the service's process is added.
            let mounts = self.mounts(user, &mut Draft::new("")).unwrap_or_default();
            let files = mounts.files.values().filter_map(|path| (self.source.read)(path));
            let commands = user.commands().into_iter().map(|command| self.scope.expand(command));
            let mut other_texts =
                values.into_values().chain(commands).chain(mounts.contents.values().cloned()).chain(files);
            let is_mentioned =
                other_texts.any(|text| mentions_server(&text) || mentions_server(&self.scope.fill(&text).text));
            let has_unknown_env_file = user.items("env_file").next().is_some() && !self.template.has_env_file;
            let depends_without_variables = replaced.is_empty() && user.condition_for(&server.service.name).is_some();
            if is_mentioned || has_unknown_env_file || depends_without_variables {
                result = Err(format!("`{}` may use it in a way that its variables do not show", user.name));
            }

            replacements
                .extend(replaced.into_iter().map(|(name, value)| ((user.name.clone(), name.to_owned()), value)));
        }

        if result.is_ok() && replacements.is_empty() {
            return Err("no variable has its credentials".to_owned());
        }
        result
    }
}

impl Server<'_> {
    fn reference(&self, key: &str) -> String {
        format!("${{{{services.{}.{key}}}}}", self.service.name)
    }

    /// Removes the variables that reference this server from `values`, and returns the variables that change.
    fn replace_in<'a>(&self, values: &mut BTreeMap<&'a str, String>) -> BTreeMap<&'a str, String> {
        let mut replaced: BTreeMap<&str, String> =
            values.iter().filter_map(|(name, value)| Some((*name, self.replace_url(value)?))).collect();

        let host = &self.service.name;
        let addresses = [host.clone(), format!("{host}:{}", self.product.port)];
        let only_variable = |is_wanted: &dyn Fn(&String) -> bool| {
            let mut candidates = values.iter().filter(|(_, value)| is_wanted(value));
            let (name, _) = candidates.next()?;
            candidates.next().is_none().then_some(*name)
        };
        // Each value must occur once, or a variable could have it by chance.
        let credential_variables =
            self.credentials.each_ref().map(|part| only_variable(&|value| value == part && !part.is_empty()));
        if let Some(host) = only_variable(&|value| addresses.contains(value))
            && let [Some(user), Some(password), Some(database)] = credential_variables
            && BTreeSet::from([host, user, password, database]).len() == 4
            && [user, password, database].iter().all(|name| name.split('_').next() == host.split('_').next())
        {
            // A managed server is also reachable by the service's name and default port, so the host can stay
            // unchanged.
            values.remove(host);
            replaced.extend([user, password, database].into_iter().zip(CREDENTIAL_KEYS.map(|key| self.reference(key))));
        }

        values.retain(|name, _| !replaced.contains_key(name));
        replaced
    }

    /// The template for a value that is a URL with exactly this server's credentials.
    fn replace_url(&self, value: &str) -> Option<String> {
        let (scheme, rest) = value.split_once("://")?;
        let [user, password, database] = &self.credentials;
        let is_redis = self.product.plugin == REDIS;
        let login = if is_redis { String::new() } else { format!("{user}:{password}@") };
        let rest = rest.strip_prefix(&login)?.strip_prefix(&self.service.name)?;
        let path = rest.strip_prefix(&format!(":{}", self.product.port)).unwrap_or(rest);
        if is_redis {
            return (scheme == "redis" && ["", "/", "/0"].contains(&path)).then(|| self.reference("url"));
        }

        let options = path.strip_prefix('/')?.strip_prefix(database)?;
        if !options.is_empty() && !options.starts_with('?') {
            return None;
        }

        let [user, password, database] = CREDENTIAL_KEYS.map(|key| self.reference(key));
        let [host, port] = ["hostname", "port"].map(|key| self.reference(key));
        Some(format!("{scheme}://{user}:{password}@{host}:{port}/{database}{options}"))
    }
}
