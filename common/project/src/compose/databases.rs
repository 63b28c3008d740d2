//! Replaces the database servers of a compose file with services of the cluster, which have other credentials.

use std::collections::BTreeSet;

use common::manifest::service::{POSTGRES, REDIS};

use super::super::Unknown;
use super::super::draft::Draft;
use super::service::{Service, relative};
use crate::draft::database::{Database, PARTS};

/// The publishers whose images are the plain servers. Others add extensions, so their images run as they are.
const PUBLISHERS: [&str; 4] = ["", "library", "bitnami", "valkey"];

/// Parts of the names of variables that belong to an SQL database …
const SQL_KEYWORDS: [&str; 6] = ["DB", "DATABASE", "POSTGRES", "PG", "SQL", "MARIA"];

/// … unless they have one of these.
const NON_SQL_KEYWORDS: [&str; 10] = [
    "ROOT", "PGADMIN", "REDIS", "MONGO", "INFLUX", "LDAP", "SMTP", "TEST", "HOST", "TABLE",
];

/// The endings of the variables that are set even if the file leaves them to their defaults.
const IMPLIED: [&str; 6] = ["USER", "USERNAME", "PASS", "PASSWORD", "NAME", "DATABASE"];

/// The plugin that replaces a service, if it is a database server.
pub(super) fn plugin(service: &Service<'_>) -> Option<&'static str> {
    let image = service
        .text("image")
        .filter(|_| service.node.get("build").is_none())?;
    let (publisher, name) = image
        .split('@')
        .next()?
        .rsplit_once('/')
        .unwrap_or(("", &image));
    let publisher = publisher
        .trim_start_matches("docker.io")
        .trim_start_matches('/');
    Database::plugin_of(name.split([':', '@']).next()?).filter(|_| PUBLISHERS.contains(&publisher))
}

/// Adds the `servers`, each with the variables by which the other services find it.
pub(super) fn add(
    servers: &[Service<'_>],
    users: &[Service<'_>],
    draft: &mut Draft,
) -> Result<(), Unknown> {
    let has_one_sql_server = servers
        .iter()
        .filter(|one| plugin(one) != Some(REDIS))
        .count()
        == 1;
    for (server, plugin) in servers
        .iter()
        .filter_map(|server| Some((server, plugin(server)?)))
    {
        let mut database = Database::new(server.name, plugin, &server.cause);
        for user in users {
            let values: Vec<_> = user
                .values()
                .map(|(name, value)| (name.to_owned(), Some(value)))
                .collect();
            for host in server.names().into_iter().rev() {
                database.name = host;
                database.adopt(&values);
            }
            let uses_it =
                user.condition_for(server.name).is_some() || !user.mentions(server).is_empty();
            if uses_it && has_one_sql_server && plugin != REDIS {
                adopt_by_name(&mut database, user);
            }
        }
        add_implied(&mut database);
        check_addresses(&database, server, users, draft)?;
        let (name, reason) = (server.name, &server.cause);
        if !database
            .env
            .values()
            .any(|template| template.contains("{password}") || template == "{url}")
        {
            draft.warn(format!(
                "{reason}: `{name}` gets another password, and no variable seems to pass it on: run `pm init`, and name the application's variables under `env` of the service"
            ));
        }
        if super::application::names_in(server.node.get("volumes"))
            .iter()
            .any(|one| one.contains("initdb"))
        {
            draft.warn(format!("{reason}: the scripts that initialize `{name}` do not run: use `pm service import APP {name}`"));
        }
        if plugin == POSTGRES {
            report_unused_data(server, draft);
        }
        draft.databases.push(database);
    }
    Ok(())
}

/// Explains how to carry over the data that a replaced PostgreSQL has in a directory of this machine.
fn report_unused_data(server: &Service<'_>, draft: &mut Draft) {
    let mounts = server.items("volumes").filter_map(|node| {
        let field = |key: &str| server.interpolate(node.get(key)?);
        server
            .interpolate(node)
            .or_else(|| Some(format!("{}:{}", field("source")?, field("target")?)))
    });
    for mount in mounts {
        let (source, target) = mount.split_once(':').unwrap_or_default();
        let is_data = target.starts_with("/var/lib/postgresql") || target.starts_with("/bitnami");
        if !is_data || !source.starts_with(['.', '/', '~']) {
            continue;
        }
        let (name, cause) = (server.name, &server.cause);
        let text = format!(
            "{cause}: `{name}` does not use any data in {source}: to carry it over, run `docker compose exec -T {name} pg_dump -U USER DATABASE | pm service import APP {name}`"
        );
        // A directory that seems empty may have data too: usually only the container's user can read it.
        if relative(source).is_some_and(|path| (server.source.has_entries)(&path)) {
            draft.warn(text);
        } else {
            draft.notice(text);
        }
    }
}

/// The variables of a database apply to all types, so none of them may use one for another server.
fn check_addresses(
    database: &Database,
    server: &Service<'_>,
    users: &[Service<'_>],
    draft: &mut Draft,
) -> Result<(), Unknown> {
    let addresses = database
        .env
        .iter()
        .filter(|(_, template)| template.contains("{hostname}") || *template == "{url}");
    let mut paths = BTreeSet::new();
    for (variable, user) in
        addresses.flat_map(|(variable, _)| users.iter().map(move |user| (variable, user)))
    {
        let Some(value) = user.value(variable).filter(|value| !value.is_empty()) else {
            continue;
        };
        let address = value
            .split_once("://")
            .map_or(&*value, |(_, rest)| rest)
            .rsplit('@')
            .next()
            .unwrap_or_default();
        let mut parts = address.split(['/', '?']);
        let host = parts
            .next()
            .and_then(|host| host.split(':').next())
            .unwrap_or_default()
            .trim_end_matches('.');
        if !server
            .names()
            .iter()
            .any(|name| name.eq_ignore_ascii_case(host))
        {
            return Err(Unknown(format!(
                "{}: `{variable}` of `{}` leads to another server than `{}`, but an application has one value for it: deploy that service from a separate compose file",
                user.cause, user.name, server.name
            )));
        }
        paths.extend(parts.next().map(str::to_owned));
    }
    if paths.len() > 1 {
        draft.warn(format!("{}: all URLs of `{}` lead to one database, although they name several: clearing one clears all", server.cause, server.name));
    }
    Ok(())
}

/// Takes over variables such as `DB_USER` or `database__connection__password`.
fn adopt_by_name(database: &mut Database, user: &Service<'_>) {
    for (variable, _) in user.values() {
        let name = variable.to_ascii_uppercase();
        let has = |parts: &[&str]| parts.iter().any(|part| name.contains(part));
        // `TMDB_USER` is not about a database.
        let is_sql = name.split('_').any(|word| {
            SQL_KEYWORDS
                .iter()
                .any(|part| word.starts_with(part) || word == "MYSQL")
        });
        let part = PARTS.iter().find(|(suffix, _)| name.ends_with(suffix));
        if let Some((_, template)) =
            part.filter(|(suffix, _)| is_sql && !has(&NON_SQL_KEYWORDS) && name != *suffix)
        {
            database.set(variable, template);
        }
    }
}

/// Sets the credentials that go with a variable for the host. The application's defaults would not work.
fn add_implied(database: &mut Database) {
    let hosts = database
        .env
        .iter()
        .filter(|(_, template)| template.starts_with("{hostname}"));
    let prefixes = hosts.filter_map(|(name, _)| {
        ["HOSTNAME", "HOST", "SERVER"]
            .iter()
            .find_map(|end| name.strip_suffix(end))
    });
    for prefix in prefixes
        .filter(|prefix| !prefix.is_empty())
        .map(str::to_owned)
        .collect::<Vec<_>>()
    {
        if database.plugin == REDIS {
            database.set(&format!("{prefix}HOST_PASSWORD"), "{password}");
            continue;
        }
        for (suffix, template) in PARTS.iter().filter(|(suffix, _)| IMPLIED.contains(suffix)) {
            database.set(&format!("{prefix}{suffix}"), template);
        }
    }
}
