//! Decides which of a database's credentials a variable takes.

use std::collections::BTreeMap;

use common::manifest::runtime;
use common::manifest::service::{MYSQL, POSTGRES, REDIS};
use common::pattern::{capture, compile, pattern};

use super::Product;
use crate::needs::Survey;
use crate::needs::variables::{Variable, Variables};

/// The variables of a database, with their credentials. Names such as `DB_HOST` belong to the main database.
pub(super) fn templates(
    survey: &Survey<'_>,
    variables: &Variables,
    product: &Product,
    is_main: bool,
) -> BTreeMap<String, String> {
    let product_words = compile(product.words);
    let any_product = pattern!(r"(?i)redis|mongo|elastic|mysql|maria|postg|influx|vector");
    let is_own = |name: &str, variable: &Variable| {
        product_words.is_match(name)
            || variable.samples().filter_map(scheme).any(|scheme| product_words.is_match(scheme))
    };

    // Unless all three are read, `HOST` and `PASSWORD` may be for anything.
    let has_bare_names = ["HOST", "PASSWORD", "DATABASE"].iter().all(|name| variables.contains_key(*name));
    // Next to the usual name, `GEO_DATABASE_URL` is for something else, unless its example says otherwise.
    let is_second = |name: &str| {
        let is_alias = pattern!(r"^(DIRECT|SQLALCHEMY|PRISMA|APP|DJANGO|PROD|PRODUCTION|A?SYNC)_").is_match(name);
        variables.contains_key("DATABASE_URL") && name.ends_with("_DATABASE_URL") && !is_alias
    };
    let is_general = |name: &str| is_main && !any_product.is_match(name) && !is_second(name);

    variables
        .iter()
        .filter_map(|(name, variable)| {
            let template = template(survey, product, name, variable, has_bare_names)?;
            (is_own(name, variable) || is_general(name)).then(|| (name.clone(), template))
        })
        .collect()
}

/// The credentials that a variable takes, if its name or its values are those of a database.
fn template(
    survey: &Survey<'_>,
    product: &Product,
    name: &str,
    variable: &Variable,
    has_bare_names: bool,
) -> Option<String> {
    // Tests drop their tables, browsers get public variables, and the other words name second databases.
    let unrelated = pattern!(
        r"TEST|SHADOW|REPLICA|LEGACY|PGADMIN|_EXPRESS_|UPSTASH|FIREBASE|PUBLIC_|^(VITE|REACT_APP|VUE_APP|GATSBY)_"
    );
    if unrelated.is_match(name) {
        return None;
    }

    let product_words = compile(product.words);
    let sample_scheme = variable.samples().filter_map(scheme).find(|scheme| product_words.is_match(scheme));
    let parts = pattern!(
        r"(?:^|_)(?:DB|DATABASE|PG|POSTGRES(?:QL)?|MYSQL|MARIADB|SQL|RDS|TYPEORM|MONGO(?:DB)?|ATLAS|REDIS)_?(?:DB_|ROOT_|DATABASE_|PROD(?:UCTION)?_?)?((?:CONNECTION_)?[A-Z]+)$"
    );
    let is_other_url =
        || variable.samples().filter_map(scheme).any(|scheme| !pattern!(r"sqlite|file|postg|mysql").is_match(scheme));
    let part = match capture(parts, name).unwrap_or_default() {
        _ if sample_scheme.is_some() => "URL",
        _ if is_other_url() => return None,
        // `host: process.env.HOST`, next to a connection's other parts.
        "" if has_bare_names && ["HOST", "USER", "USERNAME", "PASSWORD", "DATABASE"].contains(&name) => name,
        part => part,
    };

    let is_mysql = product.plugin == MYSQL;
    let is_redis = product.plugin == REDIS;
    let template = match part {
        "URL" | "URI" | "DSN" | "CONNECTION_STRING" | "CONNECTION_URL" | "CONNECTION_URI" => {
            return Some(url_template(survey, product, sample_scheme));
        }
        "HOST" | "HOSTNAME" | "SERVER" => "{hostname}",
        "PORT" => "{port}",
        "USER" | "USERNAME" | "LOGIN" => "{username}",
        "PASSWORD" | "PASSWD" | "PASS" | "PWD" => "{password}",
        "NAME" | "DATABASE" | "DB" | "DBNAME" if !is_redis => "{database}",
        "ENGINE"
            if survey.uses("Django").is_some()
                && variable.samples().all(|value| value.is_empty() || value.contains('.')) =>
        {
            if is_mysql {
                "django.db.backends.mysql"
            } else {
                "django.db.backends.postgresql"
            }
        }
        "CONNECTION" if survey.language == runtime::PHP && is_mysql => "mysql",
        "CONNECTION" if survey.language == runtime::PHP => "pgsql",
        "DIALECT" | "TYPE" if variable.default.as_ref().is_none_or(|value| !product_words.is_match(value)) => {
            if is_mysql {
                "mysql"
            } else {
                "postgres"
            }
        }
        _ => return None,
    };
    Some(template.to_owned())
}

/// A URL whose scheme names the driver, for libraries that choose their driver by the scheme.
pub(super) fn url_template(survey: &Survey<'_>, product: &Product, sample: Option<&str>) -> String {
    let has = |names| survey.packages.has(names);
    let is_alchemy = has("sqlalchemy|flask-sqlalchemy|sqlmodel|alembic");
    let is_async = || survey.code.find(pattern!(r"create_async_engine")).is_some();

    let scheme = match (product.plugin, sample) {
        (POSTGRES | MYSQL, Some(scheme)) if scheme.contains('+') => scheme,
        (POSTGRES, _) if is_alchemy && has("asyncpg") && is_async() => "postgresql+asyncpg",
        (POSTGRES, _) if is_alchemy && has("psycopg2|psycopg2-binary") => "postgresql+psycopg2",
        (POSTGRES, _) if is_alchemy && has("psycopg") => "postgresql+psycopg",
        (MYSQL, _) if is_alchemy && has("aiomysql") && is_async() => "mysql+aiomysql",
        (MYSQL, _) if is_alchemy && has("pymysql") => "mysql+pymysql",
        (MYSQL, _) if is_alchemy && has("mysql-connector-python") => "mysql+mysqlconnector",
        (MYSQL, _) if survey.language == runtime::RUBY && has("trilogy") => "trilogy",
        (MYSQL, _) if survey.language == runtime::RUBY => "mysql2",
        _ => return "{url}".to_owned(),
    };
    format!("{scheme}://{{username}}:{{password}}@{{hostname}}:{{port}}/{{database}}")
}

fn scheme(value: &str) -> Option<&str> {
    capture(pattern!(r"^([\w+]+)://"), value)
}
