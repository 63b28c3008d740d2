//! Replaces a database server of a compose file with a managed one, where that changes nothing but the credentials.
//!
//! Their uses are found by value. In any doubt, the server's image runs.

use std::collections::{BTreeMap, BTreeSet};

use common::application::image::Capability;
use common::manifest::service::{self, MYSQL, POSTGRES, REDIS};
use common::manifest::tree::Node;

use super::service::Service;
use super::translation::{Replacements, Translation};
use crate::Unknown;
use crate::plan::draft::Draft;
use crate::plan::draft::database::Database;

/// An official image that a managed server can replace.
struct Product {
    image: &'static str,
    plugin: &'static str,
    port: u16,
    /// The number of leading parts of a version that are its major version.
    major_parts: usize,
    /// The prefixes of its variables, and the endings of those with the user, the password and the database.
    prefixes: &'static [&'static str],
    endings: [&'static str; 3],
    /// The directory of its data; none if a managed server does not back it up.
    data: Option<&'static str>,
}

impl Product {
    /// The major version in a tag or a version.
    fn major(&self, version: &str) -> String {
        let parts = version.trim_start_matches(':').split(['.', '-', '@']);
        parts.take(self.major_parts).collect::<Vec<_>>().join(".")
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
const CREDENTIALS: [&str; 3] = ["username", "password", "database"];

/// A server, with the templates of its user, password and database.
struct Server<'a> {
    service: &'a Service,
    product: &'static Product,
    credentials: [String; 3],
}

impl Translation<'_> {
    /// Adds the managed databases. Returns the names of the services that they replace, and the changes to the others.
    pub(super) fn replace_databases(&self, draft: &mut Draft) -> Result<(Vec<String>, Replacements), Unknown> {
        let (mut replaced, mut replacements) = (Vec::new(), Replacements::new());
        let existing = self.source.compose.existing;
        for service in self.running() {
            let name = service.label();
            if existing.is_some_and(|one| one.types.contains_key(&name)) {
                continue;
            }
            let is_kept = existing.is_some_and(|one| one.databases.contains(&name));
            let found = if is_kept && self.is_shared {
                // The first translation gave all types its variables.
                draft.explain(&service.cause, format!("`{name}` stays a service of the cluster"));
                Some(Replacements::new())
            } else {
                self.replace_database(service, is_kept, draft)?
            };
            replaced.extend(found.is_some().then(|| service.name.clone()));
            replacements.extend(found.into_iter().flatten());
        }
        Ok((replaced, replacements))
    }

    /// Adds the managed database for a service, unless its image must run. One that `is_kept` has data already.
    fn replace_database(
        &self,
        service: &Service,
        is_kept: bool,
        draft: &mut Draft,
    ) -> Result<Option<Replacements>, Unknown> {
        let (name, cause, image) = (service.label(), &service.cause, service.product(&self.scope));
        let plugin = Database::plugin_of(&image);
        let product = PRODUCTS.iter().find(|one| one.image == image || is_kept && Some(one.plugin) == plugin);
        let server = product.map(|product| self.server(service, product));
        let mut found = Replacements::new();
        let uses = server.as_ref().map_or(Ok(()), |server| self.find_uses(server, &mut found));
        let is_running = self.source.running_types().next().is_some();
        let checked = match &server {
            Some(_) if is_running && !is_kept => Err("the application is running already".to_owned()),
            Some(server) => self.check_server(server).and(uses),
            None => Err("only the official PostgreSQL, MariaDB and Redis can be replaced".to_owned()),
        };
        match checked {
            Ok(()) => {}
            Err(doubt) if !is_kept => {
                if plugin.is_some() {
                    draft.settings.has_database_image = true;
                    draft.explain(cause, format!("`{name}` is not a managed database: {doubt}"));
                }
                return Ok(None);
            }
            Err(doubt) if found.is_empty() => {
                return Err(Unknown(format!(
                    "{cause}: the managed database `{name}` has the application's data, but no service would get its credentials, and {doubt}: undo the change, or rename the service to run its image with no data"
                )));
            }
            Err(doubt) => {
                draft.warn(format!("{cause}: `{name}` stays a managed database, which has its data, although {doubt}"))
            }
        }
        for (user, variable) in found.keys() {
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
        Ok(Some(found))
    }

    fn server<'a>(&self, service: &'a Service, product: &'static Product) -> Server<'a> {
        let [user, password, database] = product.endings.map(|ending| {
            let mut names = product.prefixes.iter().map(|prefix| format!("{prefix}{ending}"));
            names.find_map(|name| Some(self.scope.expand(service.environment.get(&name)?)))
        });
        let user = user.unwrap_or_else(|| "postgres".to_owned());
        let database = database.unwrap_or_else(|| user.clone());
        Server { service, product, credentials: [user, password.unwrap_or_default(), database] }
    }

    /// The major versions that a managed server could get for an image. None are known without a cluster.
    fn offered_versions(&self, product: &Product, image: &str) -> Vec<String> {
        let fetched = Database::new("", product.plugin, "").with_image(image, self.source).version;
        if let Some(major) = fetched
            && !self.source.runtimes.is_empty()
        {
            return vec![major.to_string()];
        }
        let runtime = service::server(product.plugin).map(|server| server.runtime);
        let runtimes = self.source.runtimes.iter().filter(|offered| Some(&*offered.plugin) == runtime);
        let versions = runtimes.map(|offered| product.major(&offered.version));
        versions.filter(|version| version.starts_with(|first: char| first.is_ascii_digit())).collect()
    }

    /// Fails with the way in which a managed server would differ.
    fn check_server(&self, Server { service, product, .. }: &Server<'_>) -> Result<(), String> {
        let image = service.text(&["image"], &self.scope).unwrap_or_default();
        let name = image.trim_start_matches("docker.io/").trim_start_matches("library/");
        let tag = name.strip_prefix(product.image).ok_or("it is not the official image")?;
        let versions = self.offered_versions(product, &image);
        if self.is_shared || versions.is_empty() || !self.source.supports(Capability::Network) {
            return Err("no cluster with such a server is known".to_owned());
        } else if let Some(other) = versions.iter().find(|version| **version != product.major(tag)) {
            return Err(format!("the cluster has version {other}, and the file asks for {image}"));
        } else if service.name != service.label() {
            return Err("a managed one cannot have its name".to_owned());
        }
        let mut keys = service.entries().map(|(_, entry)| &entry.key);
        let is_credential = |name: &&String| {
            let mut endings = product.prefixes.iter().filter_map(|prefix| name.strip_prefix(prefix));
            endings.any(|ending| product.endings.contains(&ending) || ending.ends_with("ROOT_PASSWORD"))
        };
        let option = keys.find(|key| PLAIN_KEYS.split_whitespace().all(|plain| plain != *key));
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

    /// Finds the variables with the credentials of a server. Fails if a service may use it in another way.
    fn find_uses(&self, server: &Server<'_>, found: &mut Replacements) -> Result<(), String> {
        let names = server.service.names(&self.document.services, &self.scope);
        let [_, password, _] = &server.credentials;
        let is_trace = |text: &str| {
            let mut words = text.split(|one: char| !one.is_ascii_alphanumeric() && !"-_".contains(one));
            words.any(|word| names.iter().any(|name| name == word)) || !password.is_empty() && text.contains(password)
        };
        let mut result = Ok(());
        for user in self.running().filter(|one| one.name != server.service.name) {
            let values = user.environment.iter().map(|(name, template)| (name.as_str(), self.scope.expand(template)));
            let mut values: BTreeMap<&str, String> = values.collect();
            let replaced = server.replace_in(&mut values);
            let mounts = self.mounts(user, &mut Draft::new("")).unwrap_or_default();
            let files = mounts.files.values().filter_map(|path| (self.source.read)(path));
            let commands = user.commands().into_iter().map(|one| self.scope.expand(one));
            let mut others = values.into_values().chain(commands).chain(mounts.contents.values().cloned()).chain(files);
            if others.any(|text| is_trace(&text) || is_trace(&self.scope.fill(&text).text))
                || user.items("env_file").next().is_some() && !self.template.has_env_file
                || replaced.is_empty() && user.condition_for(&server.service.name).is_some()
            {
                result = Err(format!("`{}` may use it in a way that its variables do not show", user.name));
            }
            found.extend(replaced.into_iter().map(|(name, value)| ((user.name.clone(), name.to_owned()), value)));
        }
        if found.is_empty() {
            result = result.and_then(|()| Err("no variable has its credentials".to_owned()));
        }
        result
    }
}

impl Server<'_> {
    fn reference(&self, key: &str) -> String {
        format!("${{{{services.{}.{key}}}}}", self.service.name)
    }

    /// Takes the variables that lead to it from `values`, and returns those that change.
    fn replace_in<'a>(&self, values: &mut BTreeMap<&'a str, String>) -> BTreeMap<&'a str, String> {
        let urls = values.iter().filter_map(|(name, value)| Some((*name, self.replace_url(value)?)));
        let mut replaced: BTreeMap<&str, String> = urls.collect();
        let host = &self.service.name;
        let addresses = [host.clone(), format!("{host}:{}", self.product.port)];
        let only = |is_wanted: &dyn Fn(&String) -> bool| {
            let mut names = values.iter().filter(|(_, value)| is_wanted(value));
            names.next().filter(|_| names.next().is_none()).map(|(name, _)| *name)
        };
        // Each value must occur once, or a variable could have it by chance.
        let parts = self.credentials.each_ref().map(|part| only(&|value| value == part && !part.is_empty()));
        if let (Some(host), [Some(user), Some(password), Some(database)]) =
            (only(&|value| addresses.contains(value)), parts)
            && BTreeSet::from([host, user, password, database]).len() == 4
            && [user, password, database].iter().all(|name| name.split('_').next() == host.split('_').next())
        {
            // Its name and its usual port lead to a managed server too.
            values.remove(host);
            replaced.extend([user, password, database].into_iter().zip(CREDENTIALS.map(|key| self.reference(key))));
        }
        values.retain(|name, _| !replaced.contains_key(name));
        replaced
    }

    /// The template for a value that is a URL with exactly its credentials.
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
        let [user, password, database] = CREDENTIALS.map(|key| self.reference(key));
        let [host, port] = ["hostname", "port"].map(|key| self.reference(key));
        (options.is_empty() || options.starts_with('?'))
            .then(|| format!("{scheme}://{user}:{password}@{host}:{port}/{database}{options}"))
    }
}
