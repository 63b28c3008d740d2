//! A guess never breaks what would have worked.

use super::{FLASK, assert_has, check, django, plan_for};

/// D6
#[test]
fn debug_mode_is_turned_off_in_the_spelling_of_its_default() {
    for (code, off) in [
        ("env_bool('DEBUG', 'True')", "False"),
        ("os.getenv('DEBUG', 'yes') == 'yes'", "no"),
        ("bool(int(os.getenv('DEBUG', True)))", "0"),
        ("os.getenv('DEBUG', 'True')", ""),
    ] {
        check(
            &[("requirements.txt", ""), ("server.py", &format!("DEBUG = {code}\n"))],
            &[&format!("DEBUG is `{off}` (a guess)")],
        );
    }
}

/// D5
#[test]
fn file_in_an_unknown_directory_is_left_to_the_first_start() {
    let files = |code| [("package.json", r#"{"main": "main.js"}"#), ("main.js", code)];
    let unknown = files("open({filename: app.tmpPath('db.sqlite3')})");

    check(&unknown, &["!stores data"]);
    check(&files("new Database('db.sqlite3')"), &["stores data in `db.sqlite3` (a guess)"]);
}

/// D7
#[test]
fn optional_driver_means_no_database() {
    let project = "[project]\ndependencies = [\"flask\"]\n[project.optional-dependencies]\npostgres = [\"psycopg\"]\n";
    let code = format!("{FLASK}url = os.getenv('DATABASE_URL')\n");

    check(&[("pyproject.toml", project), ("app.py", &code)], &["!PostgreSQL"]);
}

/// D7
#[test]
fn database_is_connected_completely_or_named_as_missing() {
    let package = ("package.json", r#"{"main": "main.js", "dependencies": {"pg": "8"}}"#);
    let host = "const {DB_HOST, DB_PORT} = process.env\n";
    let whole = format!("{host}const {{DB_USER, DB_PASSWORD, DB_CLIENT}} = process.env\n");

    check(&[package, ("main.js", &whole)], &["`db` is a PostgreSQL"]);
    check(&[package, ("main.js", host)], &["PGUSER: \"{username}\"", "PGPASSWORD"]);

    let mysql = ("package.json", r#"{"main": "main.js", "dependencies": {"mysql2": "3"}}"#);
    check(
        &[mysql, ("main.js", host)],
        &["!is a MySQL", "no variable is known to take its password", "pm service create My-shop mysql --plugin mysql"],
    );
    check(
        &[package, ("main.js", &whole), (".env.example", "DB_CLIENT=better-sqlite3")],
        &["!is a PostgreSQL", "DB_CLIENT chooses SQLite"],
    );

    check(&[("index.php", "<?php new mysqli('localhost');")], &["index.php has a driver for MySQL"]);
    check(
        &[("go.mod", "module a\nrequire github.com/jackc/pgx/v5 v5.7.0"), ("main.go", "package main\nfunc main() {}")],
        &["go.mod has a driver for PostgreSQL"],
    );
}

/// D9
#[test]
fn django_without_a_key_gets_one() {
    check(&django("Django", "DEBUG = False\n"), &["generate SECRET_KEY", "or os.getenv(\\\"SECRET_KEY"]);
    check(&django("Django", "SECRET_KEY = 'its own'\n"), &["!generate SECRET_KEY"]);
}

/// X6
#[test]
fn prisma_gets_the_commands_of_its_major_version() {
    let package = concat!(
        r#"{"main": "main.js", "dependencies": {"@prisma/orm-postgres": "8.0.1"}, "#,
        r#""devDependencies": {"prisma": "^8.0.1"}}"#,
    );
    let mut files = vec![
        ("package.json", package),
        ("main.js", ""),
        ("prisma/contract.prisma", ""),
        ("prisma.config.ts", "process.env['DATABASE_URL']"),
    ];

    check(&files, &["prisma contract emit", "prisma db init", "!prisma generate", "!db push", "`db` is a PostgreSQL"]);

    files.push(("migrations/app/1_start/migration.json", ""));
    check(&files, &["prisma contract emit", "prisma db migrate", "!db init"]);
}

/// X7
#[test]
fn each_database_of_rails_gets_a_service() {
    let databases = "production:\n  primary: &primary_production\n    <<: *default\n  cache:\n    <<: \
         *primary_production\n  queue:\n    <<: *primary_production\n  copy:\n    replica: true\n";

    check(
        &[
            ("Gemfile", "gem 'rails'\ngem 'pg'"),
            ("bin/rails", ""),
            ("config/database.yml", databases),
            ("db/queue_schema.rb", ""),
        ],
        &[
            "`db` is a PostgreSQL",
            "`db-cache` is a PostgreSQL",
            "QUEUE_DATABASE_URL: \"{url}\"",
            "!db-copy",
            "!db-primary",
            "rails db:prepare",
        ],
    );
}

#[test]
fn phoenix_and_spring_get_their_databases_by_convention() {
    check(
        &[("mix.exs", "{:phoenix, 1}, {:ecto_sql, 1}, {:postgrex, 1}")],
        &["`db` is a PostgreSQL", "mix ecto.migrate", "generate SECRET_KEY_BASE", "PHX_HOST"],
    );
    check(
        &[("pom.xml", "org.springframework.boot org.postgresql")],
        &["SPRING_DATASOURCE_URL: \"jdbc:postgresql://{hostname}", "SPRING_DATASOURCE_PASSWORD"],
    );
    check(
        &[("pom.xml", "org.springframework.boot org.postgresql com.h2database")],
        &["!is a PostgreSQL", "has a driver for PostgreSQL"],
    );
}

#[test]
fn usual_variable_leads_to_the_database_and_a_similar_one_does_not() {
    let code = "const {DATABASE_URL, DIRECT_DATABASE_URL, GEO_DATABASE_URL} = process.env";
    let module = ("go.mod", "module a\nrequire github.com/lib/pq v1.10.0");

    check(
        &[("package.json", r#"{"main": "main.js", "dependencies": {"pg": "8"}}"#), ("main.js", code)],
        &["by DATABASE_URL, DIRECT_DATABASE_URL (a guess)"],
    );
    check(
        &[module, ("main.go", "package main\nfunc main() { os.Getenv(\"DATABASE_URL\") }")],
        &["`db` is a PostgreSQL"],
    );
}

#[test]
fn base_url_with_an_empty_default_stays_unset() {
    check(
        &[
            ("package.json", r#"{"main": "main.js"}"#),
            ("main.js", "use(process.env.BASE_URL || '')"),
            (".env.example", "BASE_URL=http://localhost:3000"),
        ],
        &["!BASE_URL is"],
    );
}

#[test]
fn variables_that_a_schema_requires_are_asked_for() {
    let schema = "createEnv({server: {\nPARTNER_ID: z.string(),\nREGION: z.string().optional(),\n}})";

    check(
        &[("package.json", r#"{"main": "env.js"}"#), ("env.js", schema)],
        &["ask PARTNER_ID env.js:2", "!ask REGION"],
    );
}

#[test]
fn strapi_gets_its_secrets_and_keeps_its_own_database_file() {
    let package =
        r#"{"scripts": {"start": "strapi start"}, "dependencies": {"@strapi/strapi": "5", "better-sqlite3": "12"}}"#;
    let database = "url: env('DATABASE_URL'),\nfilename: env('DATABASE_FILENAME', '.tmp/data.db'),";

    check(
        &[("package.json", package), ("config/database.ts", database)],
        &["generate APP_KEYS", "`public/uploads`", "!DATABASE_URL is"],
    );
}

#[test]
fn variable_of_an_existing_service_is_not_asked_for() {
    let files = [("package.json", r#"{"main": "env.js"}"#), ("env.js", "DATABASE_URL: z.string(),")];
    let running = project::ExistingApplication {
        service_variables: ["DATABASE_URL".to_owned()].into(),
        ..project::ExistingApplication::default()
    };

    assert_has(&plan_for(&files, &running), &["!ask DATABASE_URL"]);
}

#[test]
fn key_of_a_dictionary_is_not_the_directory_of_a_database() {
    for (directory, expected) in [
        ("form['shelf']", "!shelf/books.db"),
        ("form.get(\"shelf\")", "!shelf/books.db"),
        ("'shelf'", "shelf/books.db"),
    ] {
        let code = format!("{FLASK}import sqlite3\nbooks = os.path.join({directory}, 'books.db')\n");

        check(&[("requirements.txt", "flask"), ("app.py", &code)], &[expected]);
    }
}
