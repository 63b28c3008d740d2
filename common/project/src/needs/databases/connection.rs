//! Checks that a project would really use a database with the variables that were found. Half a connection is worse
//! than none: the application fails, or writes to a file next to an unused database.

use std::collections::BTreeMap;

use common::manifest::service::{self, MONGODB, POSTGRES, REDIS};
use common::pattern::pattern;

use super::Product;
use crate::draft::Draft;
use crate::needs::Survey;
use crate::needs::variables::Variables;

/// Adds the credentials that a project is not seen to read, in the variables that its framework or driver reads itself.
pub(super) fn complete(survey: &Survey<'_>, product: &Product, env: &mut BTreeMap<String, String>) {
    let names = match (survey.uses("Laravel"), product.plugin) {
        (_, REDIS | MONGODB) => return,
        (Some(_), _) => ["DB_USERNAME", "DB_PASSWORD", "DB_DATABASE"],
        (None, POSTGRES) => ["PGUSER", "PGPASSWORD", "PGDATABASE"],
        (None, _) => return,
    };

    for (name, part) in names.into_iter().zip(["{username}", "{password}", "{database}"]) {
        if lacks_credential(env, part) {
            env.insert(name.to_owned(), part.to_owned());
        }
    }
}

/// True if these templates reference the hostname, but neither the URL nor this `part` of the credentials.
fn lacks_credential(env: &BTreeMap<String, String>, part: &str) -> bool {
    let has = |part: &str| env.values().any(|template| template.contains(part));
    has("{hostname}") && !has("{url}") && !has(part)
}

/// The reason why these templates of variables do not connect a database; none if they do.
pub(super) fn gap(
    survey: &Survey<'_>,
    product: &Product,
    variables: &Variables,
    env: &BTreeMap<String, String>,
) -> Option<String> {
    let selector_name = pattern!(r"(^|_)(DB|DATABASE|SQL)_(CLIENT|TYPE|DIALECT|ENGINE|DRIVER|CONNECTION|BACKEND)$");
    let selector = variables.iter().find(|(name, variable)| {
        let value = survey
            .existing
            .variables
            .get(*name)
            .map(String::as_str)
            .or_else(|| variable.samples().find(|value| !value.is_empty()));
        selector_name.is_match(name)
            && value.is_some_and(|value| value.contains("sqlite"))
            && !env.get(*name).is_some_and(|value| value.starts_with("django."))
    });

    if let Some((name, _)) = selector
        && ![REDIS, MONGODB].contains(&product.plugin)
    {
        Some(format!("{name} chooses SQLite"))
    } else if lacks_credential(env, "{password}") && survey.uses("Rails").is_none() {
        Some("no variable is known to take its password".to_owned())
    } else {
        None
    }
}

/// Says that a project has the driver of a database, but gets none.
pub(in super::super) fn report(plugin: &str, gap: &str, reason: &str, draft: &mut Draft) {
    let title = service::database(plugin).map_or("", |kind| kind.title);
    let short = plugin.rsplit('.').next().unwrap_or(plugin);
    draft.notice(format!(
        "{reason} has a driver for {title}, but no database is added, because {gap}: \
         if the application needs one, run `pm service create APP {short} --plugin {short}`, and set its variables"
    ));
}
