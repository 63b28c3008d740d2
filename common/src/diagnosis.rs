//! Recognizes the usual failures of a first start in an application's output, and names the one step that fixes each.
//!
//! A pattern must leave no doubt: no advice is better than wrong advice.

mod page;

pub use self::page::{PageLinks, page_links};
use crate::credentials::default_variables;
use crate::manifest::service::{self, MONGODB, MYSQL, POSTGRES, REDIS};

use crate::pattern::{capture, pattern};

/// A kind of database that a diagnosis can recommend.
#[derive(Clone, Copy)]
struct Database {
    plugin: &'static str,
    /// The short name of its plugin.
    short_name: &'static str,
    usual_port: &'static str,
}

const DATABASES: [Database; 4] = [
    Database { plugin: POSTGRES, short_name: "postgres", usual_port: "5432" },
    Database { plugin: MYSQL, short_name: "mysql", usual_port: "3306" },
    Database { plugin: MONGODB, short_name: "mongodb", usual_port: "27017" },
    Database { plugin: REDIS, short_name: "redis", usual_port: "6379" },
];

/// Python modules whose packages have other names.
const PACKAGES_BY_PYTHON_MODULE: [(&str, &str); 8] = [
    ("psycopg2", "psycopg2-binary"),
    ("psycopg", "psycopg[binary]"),
    ("MySQLdb", "mysqlclient"),
    ("PIL", "Pillow"),
    ("jwt", "PyJWT"),
    ("yaml", "PyYAML"),
    ("dotenv", "python-dotenv"),
    ("decouple", "python-decouple"),
];

/// An application that failed.
#[derive(Clone, Copy, Debug)]
pub struct Failed<'a> {
    /// The application's name as an argument of `pm`.
    pub application: &'a str,
    /// The plugins of its services.
    pub services: &'a [String],
    /// The cluster's message, the application's output and its error page, as far as there are any.
    pub output: &'a str,
}

/// The reason for a failure and its remedy; none if the output does not show them.
pub fn diagnose(failed: &Failed<'_>) -> Option<String> {
    let rules = [
        result_of_build,
        missing_variables,
        database_on_localhost,
        missing_table,
        refused_host,
        missing_package,
        foreign_registry,
        own_code,
        missing_header,
    ];
    rules.iter().find_map(|rule| rule(failed))
}

/// The port that a program insists on, according to its output.
pub fn fixed_port(output: &str) -> Option<u16> {
    let refused = pattern!(r"listen E(?:ADDRINUSE|ACCES)[^\n]*:(\d+)\b");
    capture(refused, output)?.parse().ok()
}

/// True if a build could not get the image that its `Dockerfile` begins with.
pub fn lacks_base_image(output: &str) -> bool {
    output.contains("failed to resolve source metadata") || output.contains("creating build container")
}

/// True for a page that a framework shows in debug mode.
pub fn is_debug_page(page: &str) -> bool {
    pattern!(r"<code>DEBUG = True</code>|Werkzeug Debugger|/@vite/client|Rails\.root: |window\.ignite\(").is_match(page)
}

/// The message of our scripts that examine what a build has made.
fn result_of_build(failed: &Failed<'_>) -> Option<String> {
    capture(pattern!(r"(?m)^pm: (the build has made .*)"), failed.output).map(str::to_owned)
}

/// The variables that a user must set, according to a program's output. Empty if the program lacks a database, which
/// must be created first.
pub fn variables_to_set(output: &str) -> Vec<String> {
    let names = unset_variables(output);
    if database_of(&names).is_some() { Vec::new() } else { names }
}

/// The database whose URL is among these variables.
fn database_of(names: &[String]) -> Option<Database> {
    let is_listed = |variable: &str| names.iter().any(|name| name == variable);
    DATABASES.into_iter().find(|database| default_variables(database.plugin).any(is_listed))
}

fn unset_variables(output: &str) -> Vec<String> {
    let messages = pattern!(
        r#"(?x)
        (?:raise\ KeyError\(key\)|<frozen\ os>)[^\n]*\n(?:[\ ^~]*\n)?KeyError:\ '(NAME)'
        | (?:getenv|environ\.get)\(['"](NAME)['"]\)\.[^\n]*\n(?:[\ ^~]*\n)?AttributeError:\ 'NoneType'
        | Set\ the\ (NAME)\ environment\ variable
        | (NAME)\ not\ found\.\ Declare\ it
        | (?i:missing|required)\ (?i:required\ )?(?i:env|environment)\ var\w*:?\ ["'`]?(NAME)
        | variable\ not\ found:\ (NAME) | key\ not\ found:\ "(NAME)" | Configuration\ key\ "(NAME)"\ does\ not\ exist
        | Error:[^\n]*?\b([A-Z][A-Z0-9]*_[A-Z0-9_]+)["'`]?\ (?:or\ \S+\ )?(?:env\w*\ var\w*\ )?(?:is\ (?:not\ set|required|missing)|must\ be\ (?:set|defined))
        | The\ (SECRET_KEY)\ setting\ must\ not\ be\ empty"#
            .replace("NAME", "[A-Z][A-Z0-9_]+")
            .as_str()
    );

    let mut names: Vec<String> = messages
        .captures_iter(output)
        .filter_map(|groups| groups.iter().skip(1).flatten().next())
        .map(|name| name.as_str().to_owned())
        .collect();
    if let Some((_, errors)) = output.split_once(" for Settings\n") {
        let fields = pattern!(r"(?m)^(\w+)\n +[Ff]ield required").captures_iter(errors);
        names.extend(fields.map(|field| field[1].to_ascii_uppercase()));
    }

    names.sort();
    names.dedup();
    names
}

fn missing_variables(failed: &Failed<'_>) -> Option<String> {
    let names = unset_variables(failed.output);
    if let Some(database) = database_of(&names) {
        // Other databases use `DATABASE_URL` too, so PostgreSQL is only a guess.
        let doubt = if database.plugin == POSTGRES { "DATABASE_URL is not set. If it is for PostgreSQL, " } else { "" };
        return advise_creating(failed, &database).map(|advice| format!("{doubt}{advice}"));
    }

    let application = failed.application;
    let names = names.join(" ");
    let option =
        if pattern!(r"^(SECRET_KEY|JWT_SECRET|SESSION_SECRET)$").is_match(&names) { " --generate" } else { "" };
    if names.is_empty() {
        return None;
    }
    Some(format!("the application needs {names}: run `pm env set {application} {names}{option}`"))
}

/// The advice to create a database, unless the application has it.
fn advise_creating(failed: &Failed<'_>, database: &Database) -> Option<String> {
    let title = service::database(database.plugin)?.title;
    if failed.services.iter().any(|plugin| plugin == database.plugin) {
        return None;
    }

    let application = failed.application;
    let short_name = database.short_name;
    Some(format!(
        "the application needs a {title}: run `pm service create {application} {short_name} --plugin {short_name}`"
    ))
}

/// True if a program has looked for a database on its own machine.
pub fn lacks_database(output: &str) -> bool {
    local_database(output).is_some()
}

/// The database that a program has looked for on its own machine, and the port.
fn local_database(output: &str) -> Option<(&'static Database, &str)> {
    let refused = pattern!(
        r#"(?:ECONNREFUSED|connecting to) (?:127\.0\.0\.1|::1|localhost):(\d+)|"(?:localhost|127\.0\.0\.1)"[^\n]*, port (\d+) failed|\.s\.PGSQL\.(5432)|localhost:(27017): "#
    );
    let is_mysql = pattern!(
        r"Can't connect to (local (MySQL )?server|(MySQL )?server on '(localhost|127\.0\.0\.1)(:3306)?' \(\D*111)"
    )
    .is_match(output);
    let port = capture(refused, output).or_else(|| is_mysql.then_some("3306"))?;

    // Developers who have two servers change the last digit.
    let is_near = |usual_port: &str| usual_port.len() == port.len() && usual_port.get(..3) == port.get(..3);
    let database = DATABASES.iter().find(|database| is_near(database.usual_port))?;
    Some((database, port))
}

fn database_on_localhost(failed: &Failed<'_>) -> Option<String> {
    let (database, port) = local_database(failed.output)?;
    let title = service::database(database.plugin)?.title;
    let variable = default_variables(database.plugin).next()?;
    let advice = format!("let the application read the URL in {variable} instead of connecting to localhost");
    Some(match advise_creating(failed, database) {
        Some(create) => format!("{create}, and {advice}"),
        None => format!("its {title} is not on localhost:{port}: {advice}"),
    })
}

fn missing_table(failed: &Failed<'_>) -> Option<String> {
    let missing = pattern!(
        r#"(?:^|[^f] )relation \\?"([\w.]+)\\?" does not exist|no such table: ([\w.]+)|Table '\w+\.(\w+)' doesn't exist"#
    );
    let table = capture(missing, failed.output)?;

    let remedy = if failed.output.contains("django.db.utils") {
        "run `python manage.py makemigrations` and commit the result; code that runs on import must not query tables"
    } else {
        "create the tables once with `pm run`, and put only migrations into the `release:` line of a Procfile, \
         because that runs at every deployment, and a command that creates tables may erase them first; \
         if a release command should have created them, check its output and which database it uses"
    };
    Some(format!("the table `{table}` does not exist: {remedy}"))
}

fn refused_host(failed: &Failed<'_>) -> Option<String> {
    let find_host = |pattern| capture(pattern, failed.output);
    let (host, line) = if let Some(host) = find_host(pattern!(r"Invalid HTTP_HOST header: (?:'|&#x27;|&#39;)([\w.-]+)"))
    {
        (host, format!("`ALLOWED_HOSTS = [\"{host}\"]` in its settings"))
    } else if let Some(host) = find_host(pattern!(r"Blocked hosts?: ([\w.-]+)")) {
        (host, format!("`config.hosts << \"{host}\"` in config/environments/production.rb"))
    } else {
        let host = find_host(pattern!(r#"Blocked request\. This host \("([\w.-]+)"#))?;
        (
            host,
            "the command for production in a Procfile, as `web: COMMAND`, because this is Vite's server \
             for development"
                .to_owned(),
        )
    };

    Some(format!("the application refuses the hostname {host}: write {line}"))
}

fn missing_package(failed: &Failed<'_>) -> Option<String> {
    if let Some(module) = capture(pattern!(r"ModuleNotFoundError: No module named '(\w+)'"), failed.output) {
        return Some(match module {
            "cgi" | "distutils" | "imp" | "imghdr" => {
                format!("this version of Python has no `{module}`: write 3.11 in the file .python-version")
            }
            "pkg_resources" => "`pkg_resources` is not installed: add `setuptools<81` to the requirements".to_owned(),
            _ if let Some((_, package)) = PACKAGES_BY_PYTHON_MODULE.iter().find(|(name, _)| *name == module) => {
                format!("the module `{module}` is missing: add `{package}` to the requirements")
            }
            _ => format!("the module `{module}` is missing: add its package to the requirements, or commit it"),
        });
    }

    let package =
        capture(pattern!(r"Error[^\n]*: Cannot find (?:module|package) '((?:@[\w-]+/)?[a-z][\w-]*)'"), failed.output)?;
    Some(format!("the package `{package}` is not installed for production: run `npm install --save-prod {package}`"))
}

fn foreign_registry(failed: &Failed<'_>) -> Option<String> {
    let unknown_host = pattern!(r"request to https?://([\w.-]+)\S*\.tgz failed, reason: getaddrinfo ENOTFOUND");
    let host = capture(unknown_host, failed.output).filter(|host| !host.ends_with("npmjs.org"))?;
    Some(format!(
        "the lock file has packages from {host}, which the node cannot find: \
         if that is a mirror, run `pm env set {} NPM_CONFIG_REPLACE_REGISTRY_HOST=always`",
        failed.application
    ))
}

fn own_code(failed: &Failed<'_>) -> Option<String> {
    if failed.output.contains("SystemCheckError") {
        return Some("Django refuses the project's own code: fix what `python manage.py check` reports".to_owned());
    }

    let places = pattern!(r"(?m)^(?:/app|\.)/(\S+?:\d+):\d+(?:: ERROR: |\nType error: )");
    let place = capture(places, failed.output).filter(|place| !place.contains("node_modules"))?;
    Some(format!("the project's own code does not compile: fix {place}"))
}

fn missing_header(failed: &Failed<'_>) -> Option<String> {
    let (before, _) = failed.output.rsplit_once(".h: No such file")?;
    let (_, header) = before.lines().last()?.split_once("fatal error: ")?;
    // Packages that are too old for their Python ask for this header, which no Debian package adds.
    if header == "longintrepr" {
        return None;
    }

    Some(format!(
        "the C header `{header:.80}.h` is missing: name its Debian package, which usually ends with `-dev`, in a file \
         `Aptfile`, or in your manifest or Dockerfile if you deploy with one"
    ))
}
