//! Stock WordPress: a database and its connection settings.

use common::manifest::service::MYSQL;

use crate::draft::Draft;
use crate::draft::database::Database;
use crate::source::Source;

/// The file that identifies WordPress.
pub(super) const SAMPLE: &str = "wp-config-sample.php";

const CONFIG_FILE: &str = "wp-config.php";

/// Without keys in its settings, WordPress generates them and stores them in the database.
const SETTINGS: &str = concat!(
    r#"<?php foreach (["HOST", "NAME", "USER", "PASSWORD"] as $key) define("DB_$key", getenv("WORDPRESS_DB_$key")); "#,
    r#"define("DB_CHARSET", "utf8mb4"); $table_prefix = "wp_"; require_once ABSPATH . "wp-settings.php";"#,
);

/// Adds the database and the settings of WordPress. Adds nothing if the project has its own settings.
pub(super) fn add(source: &Source<'_>, draft: &mut Draft) {
    let is_ignored = source
        .text(".gitignore")
        .is_some_and(|text| text.lines().any(|line| line.trim().trim_start_matches('/') == CONFIG_FILE));
    let has_own_settings = source.has(CONFIG_FILE) && !is_ignored;
    if !source.has(SAMPLE) || has_own_settings {
        return;
    }

    let position = draft.databases.iter().position(|database| database.plugin == MYSQL);
    let mut database =
        position.map_or_else(|| Database::new("db", MYSQL, SAMPLE), |index| draft.databases.remove(index));
    database.is_used = true;
    database.set_parts("WORDPRESS_DB_", &["NAME", "USER", "PASSWORD"]);
    database.set("WORDPRESS_DB_HOST", "{hostname}:{port}");
    draft.databases.insert(0, database);

    for process in &mut draft.processes {
        let write =
            format!("[ -z \"${{WORDPRESS_DB_HOST:-}}\" ] || [ -e wp-config.php ] || echo '{SETTINGS}' > wp-config.php");
        process.startup(write, SAMPLE);
    }
    draft.notice(
        "themes and plugins that WordPress installs are lost at the next deployment, unless you run \
         `pm keep APP wp-content/themes wp-content/plugins`",
    );
}

/// The extension of PHP that WordPress needs, unless the site has its own code for the database.
pub(super) fn extension(source: &Source<'_>) -> Option<&'static str> {
    (source.has(SAMPLE) && !source.has("wp-content/db.php")).then_some("mysqli")
}
