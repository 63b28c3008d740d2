//! Concludes a project's databases from its drivers, and gives each the variables by which the project finds it.

pub(super) mod connection;
mod credentials;

use std::collections::BTreeMap;

use common::credentials::default_variables;
use common::manifest::runtime;
use common::manifest::service::{self, MONGODB, MYSQL, POSTGRES, REDIS};
use common::pattern::{compile, pattern};
use common::suggestions::QUEUE_SERVICE;

use self::credentials::{templates, url_template};
use super::django::Settings;
use super::variables::{Variable, Variables, is_remote};
use super::{Storage, Survey, environments};
use crate::draft::Draft;
use crate::draft::database::Database;

/// A kind of database, and the signs of it in a project.
struct Product {
    plugin: &'static str,
    /// The name of its service.
    name: &'static str,
    /// The packages that connect to it.
    drivers: &'static str,
    /// A pattern for its names in variables, schemes and settings.
    words: &'static str,
}

const SQL_PRODUCTS: [Product; 2] = [
    Product {
        plugin: POSTGRES,
        name: "db",
        drivers: "psycopg2|psycopg2-binary|psycopg|psycopg-binary|psycopg-c|asyncpg|pg8000|django-heroku|\
            django-on-heroku|pg|postgres|pg-promise|@prisma/adapter-pg|@prisma/orm-postgres",
        words: r"(?i)postg|pgsql|^PG",
    },
    Product {
        plugin: MYSQL,
        name: "db",
        drivers: "mysqlclient|pymysql|mysql-connector-python|mysql-connector|aiomysql|asyncmy|flask-mysqldb|mysql|\
            mysql2|mariadb|trilogy",
        words: r"(?i)mysql|maria|trilogy",
    },
];
const OTHER_PRODUCTS: [Product; 2] = [
    Product {
        plugin: MONGODB,
        name: "mongo",
        drivers: "mongoose|mongodb|pymongo|motor|mongoengine|flask-pymongo|beanie|mongoid",
        words: r"(?i)mongo|atlas",
    },
    Product {
        plugin: REDIS,
        name: "cache",
        drivers: "redis|django-redis|channels-redis|rq|django-rq|ioredis|bull|bullmq|sidekiq",
        words: r"(?i)redis",
    },
];

/// Adds the databases, and removes their variables from the variables that are still to be decided.
pub(super) fn add(
    survey: &Survey<'_>,
    variables: &mut Variables,
    django: Option<&Settings>,
    draft: &mut Draft,
) -> Storage {
    let sql = sql_product(survey, variables, django);
    let others = OTHER_PRODUCTS.iter().filter_map(|product| Some((product, evidence(survey, product)?)));

    let mut storage = Storage::Files;
    for (index, (product, reason)) in sql.clone().into_iter().chain(others).enumerate() {
        let is_sql = sql.is_some() && index == 0;
        let mut env = templates(survey, variables, product, index == 0 && product.plugin != REDIS);
        env.retain(|name, _| !is_taken(survey, name, variables, draft));
        let addresses: Vec<(&String, &Variable)> = env
            .iter()
            .filter(|(_, template)| pattern!(r"\{(hostname|url)\}").is_match(template))
            .filter_map(|(name, _)| variables.get_key_value(name))
            .collect();
        let has_remote_host = is_sql && django.is_some_and(|settings| settings.has_remote_host);
        if is_external(survey, product, &addresses) || has_remote_host {
            if is_sql {
                storage = Storage::Elsewhere;
            }
            continue;
        }

        // An example can be older than the code.
        let has_code = addresses.iter().any(|(_, variable)| !variable.line.is_empty());
        let is_adapted = is_sql && environments::find(survey, draft).is_some();
        let is_read = has_code || is_adapted || (is_sql && add_implicit(survey, django, &mut env));
        let is_doubtful = addresses.is_empty() || survey.packages.has("sqlite3|better-sqlite3");
        let has_service = survey.existing.services.contains_key(product.plugin);
        let is_declared = draft.databases.iter().any(|database| database.plugin == product.plugin && database.is_used);
        let needs_check = !has_service && !is_declared;

        let gap = if !is_read && !report_fixed_address(survey, product, draft) && is_doubtful {
            Some("no variable is known to lead to it".to_owned())
        } else if needs_check && is_omitted(product, &addresses, draft) {
            Some("the compose file does not use one".to_owned())
        } else if needs_check && !is_adapted && !django.is_some_and(|settings| is_sql && settings.is_adaptable) {
            connection::complete(survey, product, &mut env);
            connection::gap(survey, product, variables, &env)
        } else {
            None
        };
        if let Some(gap) = gap {
            if needs_check {
                connection::report(product.plugin, &gap, &reason, draft);
            }
            continue;
        }

        if is_sql && (has_service || survey.existing.kept.is_none()) {
            storage = Storage::Service(product.plugin);
        }
        if is_sql && django.is_none() {
            add_port(product, &mut env, &reason, draft);
        }
        variables.retain(|name, _| !env.contains_key(name));
        let database = Database::new(service_name(survey, product), product.plugin, &reason);
        provide_database(survey, Database { env, ..database }, draft);
    }
    storage
}

/// The file that shows that a project uses a database without SQL. A queue may bring its own driver.
fn evidence(survey: &Survey<'_>, product: &Product) -> Option<String> {
    match survey.packages.get(product.drivers) {
        Some(driver) => Some(driver.file.clone()),
        None if product.plugin == REDIS => survey.redis_queue.clone(),
        None => None,
    }
}

/// The name of a new service. The name of a queue's Redis gets it nightly backups.
fn service_name(survey: &Survey<'_>, product: &Product) -> &'static str {
    if product.plugin == REDIS && survey.redis_queue.is_some() { QUEUE_SERVICE } else { product.name }
}

/// True if a compose file has given a variable its value, or if its default is a constant with a web address.
fn is_taken(survey: &Survey<'_>, name: &str, variables: &Variables, draft: &mut Draft) -> bool {
    let fallback = variables.get(name).map_or("", |variable| &variable.fallback);
    let words = Vec::from_iter(fallback.split([' ', '.', '=', ',', '\n']));
    let mut assignments =
        survey.code.0.iter().flat_map(|file| file.text.lines()).filter_map(|line| line.split_once('='));
    let is_default = |(constant, value): (&str, &str)| {
        let value = value.trim_start_matches([' ', '"', '\'', '`']);
        value.starts_with("http") && constant.split([' ', ':']).any(|name| !name.is_empty() && words.contains(&name))
    };

    let is_web = name.contains("_UR") && assignments.any(is_default);
    let is_set_by_compose = draft.variables_without_value.is_some() && draft.env.contains_key(name);
    is_web || is_set_by_compose
}

/// True if the project's compose service runs without a kind of database.
fn is_omitted(product: &Product, addresses: &[(&String, &Variable)], draft: &Draft) -> bool {
    draft.variables_without_value.as_ref().is_some_and(|open| {
        let is_wanted = |(name, variable): &(&String, &Variable)| variable.is_required || open.contains(name);
        let is_listed = draft.databases.iter().any(|database| database.plugin == product.plugin);
        !is_listed && !addresses.iter().any(is_wanted)
    })
}

/// Adds a variable for the port if a project reads only the host. A managed server does not have the usual port.
fn add_port(product: &Product, env: &mut BTreeMap<String, String>, reason: &str, draft: &mut Draft) {
    let has = |part: &str| env.values().any(|template| template.contains(part));
    if !has("{hostname}") || has("{port}") || has("{url}") {
        return;
    }

    // The drivers for PostgreSQL read PGPORT themselves.
    let name = if product.plugin == POSTGRES { "PGPORT" } else { "DB_PORT" };
    if product.plugin == MYSQL {
        draft.warn(format!(
            "{reason}: the application reads no port for its MySQL, which is not on 3306: let it read {name}"
        ));
    }
    env.insert(name.to_owned(), "{port}".to_owned());
}

/// True if the user or the code has the address of a server that is not the cluster's.
fn is_external(survey: &Survey<'_>, product: &Product, addresses: &[(&String, &Variable)]) -> bool {
    let is_set = |name: &str| survey.existing.variables.contains_key(name);
    let has_server =
        |(name, variable): &(&String, &Variable)| is_set(name) || variable.default.as_deref().is_some_and(is_remote);
    let product_words = compile(product.words);
    let mut urls = survey.code.matches(pattern!(r#"['"`](([\w+]+)://[^'"`\s]+)"#));
    let is_in_code =
        addresses.is_empty() && urls.any(|url| product_words.is_match(url.group(2)) && is_remote(url.group(1)));

    !survey.existing.services.contains_key(product.plugin)
        && (is_in_code || addresses.iter().any(has_server) || default_variables(product.plugin).any(is_set))
}

/// The SQL server that a project uses, and the file that shows it. With several drivers, its settings decide.
fn sql_product(
    survey: &Survey<'_>,
    variables: &Variables,
    django: Option<&Settings>,
) -> Option<(&'static Product, String)> {
    let named = |text: &str| SQL_PRODUCTS.iter().find(|product| compile(product.words).is_match(text));
    // These tools have one kind of database, which the project states.
    let stated =
        survey.code.find(pattern!(r#"datasource \w+ *\{[^}]*provider *= *"(\w+)"|drizzle-orm/(pg|mysql|sqlite)-core"#));
    if let Some(statement) = stated {
        return Some((
            named(&[statement.group(1), statement.group(2)].concat().to_ascii_uppercase())?,
            statement.place(),
        ));
    }

    if let Some(variable) = variables.get("DB_CONNECTION")
        && survey.uses("Laravel").is_some()
    {
        return Some((named(variable.samples().next()?)?, variable.place.clone()));
    }
    if let Some(settings) = django {
        if let Some(engine) = &settings.engine {
            let product = named(&engine.name).filter(|product| survey.packages.has(product.drivers));
            return Some((product?, engine.place.clone()));
        } else if !variables.keys().any(|name| pattern!(r"DATABASE|DB_|SQL_").is_match(name)) {
            return None;
        }
    }

    let mentions = |product: &Product| {
        let words = compile(product.words);
        let texts = variables.iter().flat_map(|(name, variable)| variable.samples().chain([name.as_str()]));
        let in_code = survey.code.0.iter().filter(|file| words.is_match(&file.text)).count();
        (texts.filter(|text| words.is_match(text)).count(), in_code)
    };
    SQL_PRODUCTS
        .iter()
        .rev()
        .filter_map(|product| Some((product, survey.packages.get(product.drivers)?.file.clone())))
        .max_by_key(|(product, _)| mentions(product))
}

/// Adds the variables that a framework or a driver reads without the project naming them. Returns false if there are
/// none.
fn add_implicit(survey: &Survey<'_>, django: Option<&Settings>, env: &mut BTreeMap<String, String>) -> bool {
    // The name PGHOST can be in a table, where it is not recognized as a variable.
    let names_host = !survey.packages.has(SQL_PRODUCTS[1].drivers)
        && !survey.existing.variables.contains_key("PGHOST")
        && survey.code.0.iter().any(|file| file.text.contains("PGHOST"));
    let bare_client = pattern!(r"new (pg\.)?(Pool|Client)\((\{\s*\})?\)|\bpostgres\(\)");

    if survey.language == runtime::RUBY && survey.packages.has("mysql2|trilogy") {
        env.insert("DATABASE_URL".to_owned(), url_template(survey, &SQL_PRODUCTS[1], None));
    } else if names_host || survey.code.find(bare_client).is_some() {
        let parts = [
            ("PGHOST", "hostname"),
            ("PGPORT", "port"),
            ("PGUSER", "username"),
            ("PGPASSWORD", "password"),
            ("PGDATABASE", "database"),
        ];
        env.extend(parts.map(|(name, part)| (name.to_owned(), format!("{{{part}}}"))));
        return true;
    }

    survey.uses("Rails").is_some() || django.is_some_and(|settings| settings.is_adaptable)
}

/// Names the line with the address of a developer's own database. Returns false if there is none.
fn report_fixed_address(survey: &Survey<'_>, product: &Product, draft: &mut Draft) -> bool {
    let product_words = compile(product.words);
    let addresses = pattern!(
        r#"['"`]([\w+]+)://[^'"`\s]*?(?:localhost|127\.0\.0\.1)|(?i:host)['"]?\]? *[:=] *['"](?:localhost|127\.0\.0\.1)['"]"#
    );
    let is_about_product = |text: &str| {
        product_words.is_match(text) || (product.plugin == POSTGRES && pattern!(r#"['"]pg['"]|psycopg"#).is_match(text))
    };
    let address = survey.code.matches(addresses).find(|address| match address.group(1) {
        "" => {
            product.plugin != REDIS
                && pattern!(r"(?i)password").is_match(&address.file.text)
                && is_about_product(&address.file.text)
        }
        scheme => product_words.is_match(scheme),
    });
    let variable = default_variables(product.plugin).next();
    let Some((address, variable)) = address.zip(variable) else {
        return false;
    };

    draft.warn(format!(
        "{} connects to localhost, where there is no database: let it read the URL in {variable} instead",
        address.place()
    ));
    true
}

/// Adds a service with its variables. If the application has one already, the variables refer to that service.
fn provide_database(survey: &Survey<'_>, mut database: Database, draft: &mut Draft) {
    let names: Vec<&str> = database.env.keys().map(String::as_str).collect();
    if !names.is_empty() {
        let title = service::database(database.plugin).map_or("", |kind| kind.title);
        draft.guess(&database.reason, &format!("it finds its {title} by {}", names.join(", ")));
    }

    let is_default = |name: &str| default_variables(database.plugin).any(|default| default == name);
    database.env.retain(|name, template| !is_default(name) || template != "{url}");
    move_queue_variables(&mut database, draft);
    if let Some(service) = survey.existing.services.get(database.plugin) {
        for (name, template) in &database.env {
            let reference = format!("$${{{{services.{service}.$1}}}}");
            draft.replace(name, pattern!(r"\{(\w+)\}").replace_all(template, reference));
        }
    } else if let Some(declared) = draft.databases.iter_mut().find(|other| other.plugin == database.plugin) {
        declared.is_used = true;
        // The declared variables win.
        if draft.variables_without_value.is_some() {
            database.env.append(&mut declared.env);
        }
        declared.env.extend(database.env);
    } else {
        draft.databases.push(database);
    }
}

/// Gives the variables of a queue to the Redis that is named for it, if the project declares several.
fn move_queue_variables(database: &mut Database, draft: &mut Draft) {
    let redis_count = draft.databases.iter().filter(|declared| declared.plugin == REDIS).count();
    if database.plugin != REDIS || redis_count < 2 {
        return;
    }

    let queue_words = pattern!(r"(?i)broker|queue|celery|sidekiq");
    let is_for_queue = |declared: &&mut Database| declared.plugin == REDIS && queue_words.is_match(&declared.name);
    let Some(queue) = draft.databases.iter_mut().find(is_for_queue) else { return };

    for (name, template) in std::mem::take(&mut database.env) {
        if queue_words.is_match(&name) {
            queue.is_used = true;
            queue.env.entry(name).or_insert(template);
        } else {
            database.env.insert(name, template);
        }
    }
}
