//! The SQL databases of projects whose variables are not searched: a framework's conventions connect them, or else the
//! plan says that none is added.

use common::manifest::service::{MYSQL, POSTGRES};
use common::pattern::{compile, pattern};

use super::databases::connection::report;
use crate::draft::database::Database;
use crate::draft::{Command, Draft};
use crate::source::Source;

/// The files that list packages, or that call PHP's own drivers.
const FILES: &str = concat!(
    r"^(go\.mod|Cargo\.toml|mix\.exs|pom\.xml|([\w-]+/)?build\.gradle(\.kts)?|[^/]+\.csproj|composer\.json|",
    r"([\w-]+/)?[\w.-]+\.php)$",
);
/// The most of the [`FILES`] that are read. A PHP application without Composer can have hundreds in one directory.
const FILES_MAX: usize = 1000;
/// The drivers of each database.
const DRIVERS: [(&str, &str); 2] = [
    (
        POSTGRES,
        concat!(
            r#"lib/pq|jackc/pgx|"postgres"|tokio-postgres|:postgrex|org\.postgresql|Npgsql|"#,
            r#"ext-(pdo_)?pgsql|pg_connect\(|['"]pgsql:"#,
        ),
    ),
    (
        MYSQL,
        concat!(
            r"go-sql-driver/mysql|:myxql|mysql-connector|mariadb-java-client|MySqlConnector|",
            r#"ext-(mysqli|pdo_mysql)|mysqli_(connect|init|real_connect)\(|new mysqli\(|['"]mysql:"#,
        ),
    ),
];

pub(super) fn add(source: &Source<'_>, draft: &mut Draft) {
    let is_sql = |plugin: &str| [POSTGRES, MYSQL].contains(&plugin);
    let is_elsewhere =
        ["DATABASE_URL", "SPRING_DATASOURCE_URL"].iter().any(|name| source.existing.variables.contains_key(*name));
    if is_elsewhere || source.has("artisan") {
        return;
    }

    let files = compile(FILES);
    let drivers = DRIVERS.map(|(plugin, driver)| (plugin, compile(driver)));
    let first_driver = source
        .find(|path| files.is_match(path))
        .take(FILES_MAX)
        .filter_map(|file| Some((file, source.text(file)?)))
        .find_map(|(file, text)| {
            let (plugin, _) = drivers.iter().find(|(_, driver)| driver.is_match(&text))?;
            Some((*plugin, file, text))
        });
    let Some((plugin, file, text)) = first_driver else {
        return;
    };

    let mut database = Database::new("db", plugin, file);
    if text.contains(":ecto_sql") {
        if draft.release_commands.is_empty() && !draft.is_image() {
            draft.release_commands.push(Command::new("mix ecto.migrate --no-compile --no-deps-check", file));
        }
    } else if text.contains("springframework.boot") && !pattern!(r"h2database|hsqldb").is_match(&text) {
        let scheme = match plugin {
            POSTGRES => "postgresql",
            _ if text.contains("mariadb-java-client") => "mariadb",
            _ => "mysql",
        };
        database.set("SPRING_DATASOURCE_URL", &format!("jdbc:{scheme}://{{hostname}}:{{port}}/{{database}}"));
        database.set("SPRING_DATASOURCE_USERNAME", "{username}");
        database.set("SPRING_DATASOURCE_PASSWORD", "{password}");
    } else {
        database.is_used = plugin == POSTGRES && !text.contains("sqlite") && reads_url(source);
    }

    if source.existing.services.keys().any(|plugin| is_sql(plugin)) {
        return;
    }
    match draft.databases.iter_mut().find(|other| is_sql(other.plugin)) {
        Some(declared) if declared.plugin == plugin => {
            declared.is_used |= database.is_used;
            declared.env.extend(database.env);
        }
        Some(_) => {}
        None if database.is_used => draft.databases.push(database),
        None => report(plugin, "no variable is known to lead to it", file, draft),
    }
}

/// True if a program in Go or Rust names the usual variable. Their drivers for PostgreSQL take its URL as it is.
fn reads_url(source: &Source<'_>) -> bool {
    let code = source.paths.iter().filter(|path| {
        pattern!(r"(^|/)(main|(config|settings|db|database)[\w/]*)\.(go|rs)$").is_match(path) && !path.contains("test")
    });
    code.take(FILES_MAX).any(|path| source.text(path).is_some_and(|text| text.contains("\"DATABASE_URL\"")))
}
