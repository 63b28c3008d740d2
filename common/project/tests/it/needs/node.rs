//! The plans of new Node.js applications.

use super::{Files, check};

/// A `package.json` that starts `server.js`, with these packages and further scripts.
fn package(names: &str, scripts: &str) -> String {
    let names: Vec<String> = names.split(' ').map(|name| format!("\"{name}\": \"*\"")).collect();
    format!(r#"{{"dependencies": {{{}}}, "scripts": {{{scripts} "start": "node server.js"}}}}"#, names.join(", "))
}

#[test]
fn each_tool_migrates_before_the_release() {
    let tools: [(&str, &Files<'_>, &str); 7] = [
        (
            "prisma",
            &[
                ("prisma/schema.prisma", "datasource db {\n provider = \"postgresql\"\n}"),
                ("prisma/migrations/1/migration.sql", ""),
            ],
            "prisma migrate deploy",
        ),
        ("drizzle-kit", &[("drizzle.config.ts", ""), ("drizzle/meta/_journal.json", "")], "drizzle-kit migrate"),
        (
            "knex",
            &[("knexfile.js", "development: {}, production: {}"), ("migrations/1.js", "")],
            "--knexfile knexfile.js` runs",
        ),
        ("knex", &[("knexfile.js", "development: {}"), ("migrations/1.js", "")], "--env development"),
        ("sequelize", &[("config/config.js", ""), ("migrations/1.js", "queryInterface")], "sequelize-cli db:migrate"),
        (
            "typeorm",
            &[("src/data-source.ts", "new DataSource({})"), ("src/migrations/1.ts", "")],
            "migration:run -d src/data-source.ts",
        ),
        ("node-pg-migrate", &[("migrations/1.js", "")], "node-pg-migrate up"),
    ];

    for (tool, tool_files, command) in tools {
        let json = package(&format!("{tool} pg"), "");
        let common_files = [("package.json", json.as_str()), ("server.js", "connect(process.env.DATABASE_URL)\n")];

        check(&[&common_files, tool_files].concat(), &[command, "is a PostgreSQL"]);
    }
}

#[test]
fn a_script_migrates_only_if_it_does_nothing_else() {
    for (script, expected) in [
        ("knex migrate:latest", "npm run migrate"),
        ("npm run wipe && knex migrate:latest", "!npm run migrate"),
        ("knex migrate:latest --env staging", "!npm run migrate"),
        ("knex migrate:rollback && knex migrate:latest", "!npm run migrate"),
    ] {
        let json = package("knex pg", &format!(r#""migrate": "{script}", "wipe": "knex migrate:rollback","#));
        check(
            &[("package.json", &json), ("knexfile.js", "process.env.DATABASE_URL"), ("migrations/1.js", "")],
            &[expected],
        );
    }
}

#[test]
fn a_variable_for_tests_never_leads_to_the_database() {
    let server = "const { PGHOST, PGUSER } = process.env\nconnect(process.env.TEST_DATABASE_URL)\n";

    check(
        &[("package.json", &package("pg", "")), ("server.js", server)],
        &["by PGDATABASE, PGHOST, PGPASSWORD, PGPORT, PGUSER", "!TEST_DATABASE_URL:"],
    );
}

#[test]
fn an_address_in_the_code_is_reported_even_if_an_example_has_a_variable() {
    check(
        &[
            ("package.json", &package("pg", "")),
            ("server.js", "\nconnect('postgres://me@localhost/shop')\n"),
            (".env.example", "DATABASE_URL=\n"),
        ],
        &["server.js:2 connects to localhost", "DATABASE_URL"],
    );
}

#[test]
fn express_gets_mongodb_redis_its_port_and_its_uploads() {
    let server = "mongoose.connect(process.env.DB_URL)\nnew Redis(process.env.REDIS_URL)
multer({ dest: 'public/uploads' })\nsession({ secret: process.env.SESSION_SECRET })\nconst port = 3000;\n\
app.listen(port)\n";

    check(
        &[("package.json", &package("express mongoose ioredis", "")), ("server.js", server)],
        &[
            "its MongoDB by DB_URL",
            "`cache` is a Redis",
            "server.js:6: it listens on port 3000",
            "`public/uploads",
            "generate SESSION_SECRET",
        ],
    );
}

#[test]
fn an_example_gives_only_values_that_suit_production() {
    let server = "const { CURRENCY, SKIP_LOGIN, MAPS_KEY, APP_URL } = process.env\n";
    let example = "CURRENCY=EUR\nSKIP_LOGIN=true\nMAPS_KEY=your-key\nAPP_URL=http://localhost:3000\n";

    check(
        &[("package.json", &package("express", "")), ("server.js", server), (".env.example", example)],
        &["are used for CURRENCY\n", "may need MAPS_KEY, SKIP_LOGIN", "${{app.url}}", "!your-key"],
    );
}

#[test]
fn each_framework_runs_its_server_for_production() {
    for (name, config_file, expected) in [
        ("@sveltejs/kit", ("svelte.config.js", "import adapter from '@sveltejs/adapter-auto'"), "`node build`"),
        ("nuxt", ("nuxt.config.ts", ""), ".output/server/index.mjs"),
        ("next", ("next.config.js", ""), "`next start`"),
        ("@react-router/serve", ("react-router.config.ts", ""), "react-router-serve"),
        ("@astrojs/node", ("astro.config.mjs", ""), "dist/server/entry.mjs"),
        ("@nestjs/core", ("ormconfig.ts", ""), "dist/src/main.js"),
    ] {
        let json =
            format!(r#"{{"dependencies": {{"{name}": "*", "vite": "*"}}, "scripts": {{"build": "nest build"}}}}"#);
        check(&[("package.json", &json), config_file], &[expected]);
    }

    check(&[("requirements.txt", "streamlit"), ("app.py", "import streamlit as st")], &["streamlit run app.py"]);
}

#[test]
fn a_monorepo_with_a_compose_file_is_offered_that() {
    let compose = "services:\n  api:\n    build: api\n  web:\n    build: web\n";
    let files = [
        ("package.json", package("concurrently", "")),
        ("compose.yaml", compose.to_owned()),
        ("api/Dockerfile", "FROM node".to_owned()),
        ("web/Dockerfile", "FROM node".to_owned()),
    ];

    check(&files.each_ref().map(|(path, text)| (*path, text.as_str())), &["--compose"]);
}

#[test]
fn committed_packages_are_installed_again() {
    let json = package("express", "");
    let files = [("package.json", json.as_str()), ("node_modules/a/index.js", ""), (".gitignore", "node_modules")];

    check(&files[..2], &["rm -rf node_modules"]);
    check(&files, &["!rm -rf"]);
}

#[test]
fn sqlite_is_kept_although_an_example_names_a_server() {
    let server = "const path = require('path')\nconst dataDir = path.resolve(__dirname, 'data')
open(path.join(dataDir, 'shop.sqlite'))\nstore({ dir, db: 'sessions.sqlite' })\n";

    check(
        &[
            ("package.json", &package("sqlite3 mysql2", "")),
            ("server.js", server),
            ("var/sessions.sqlite", ""),
            (".env.example", "DB_HOST=localhost\n"),
        ],
        &["`data/shop.sqlite`", "`var/sessions.sqlite`", "!is a MySQL"],
    );
}

#[test]
fn an_application_that_listens_only_in_development_is_served() {
    let server = "\nif (process.env.NODE_ENV !== 'production') {\n  app.listen(3000)\n}\nmodule.exports = app\n";

    check(&[("package.json", &package("express", "")), ("server.js", server)], &["PORT)' ./server.js", "!port 3000"]);
}

#[test]
fn a_configuration_only_for_development_is_completed() {
    let json = package("sequelize pg", "");
    let development = r#"{"development": {"host": "127.0.0.1", "dialect": "postgres"}"#;

    for (rest, expected) in
        [("}", "all.production ="), (r#", "production": {"use_env_variable": "DATABASE_URL"}}"#, "!all.production")]
    {
        check(
            &[("package.json", &json), ("config/config.json", &format!("{development}{rest}"))],
            &[expected, "is a PostgreSQL"],
        );
    }
}

#[test]
fn credentials_and_addresses_go_only_where_they_belong() {
    let server = "const { DATABASE_URL, NEXT_PUBLIC_DATABASE_URL, PASSWORD } = process.env
const login = process.env.AUTH_URL || 'https://login.acme.com'\nconst salt = process.env.PASSWORD_SALT || 'old'\n";

    check(
        &[("package.json", &package("pg", "")), ("server.js", server)],
        &["by DATABASE_URL", "!NEXT_PUBLIC", "!AUTH_URL", "!{password}", "!SALT is"],
    );
}

#[test]
fn imports_in_another_letter_case_get_links() {
    let server =
        "require('./routes/Users')\nrequire('./Models/user.js')\nrequire('./routes/users')\nrequire('./none')\n";

    check(
        &[
            ("package.json", &package("express", "")),
            ("server.js", server),
            ("routes/users.js", ""),
            ("models/user.js", ""),
        ],
        &["ln -s -- users.js routes/Users.js", "ln -s -- models Models", "!none"],
    );
}

#[test]
fn the_variable_for_an_sqlite_file_gets_a_kept_one() {
    let server = "import Database from 'better-sqlite3'\nnew Database(process.env.DATABASE_URL)\n";
    let json = package("better-sqlite3", "");
    let files = [("package.json", json.as_str()), ("server.js", server), (".env.example", "DATABASE_URL=local.db")];

    check(&files[..2], &["data in `database.sqlite`"]);
    check(&files, &["data in `local.db`"]);
}

#[test]
fn a_pool_on_localhost_and_its_schema_are_reported() {
    let server = "const { Pool } = require('pg')\nnew Pool({ host: 'localhost', password: '1' })\n";

    check(
        &[
            ("package.json", &package("pg", "")),
            ("server.js", server),
            ("tables.sql", "CREATE TABLE a ()"),
            ("pnpm-lock.yaml", ""),
        ],
        &["server.js:2 connects to localhost", "tables.sql: it creates the tables", "--no-frozen-lockfile"],
    );
}

#[test]
fn a_script_with_the_tables_runs_unless_the_application_imports_it() {
    let seed = ("db/seed.js", "query(`CREATE TABLE a ()`, process.env.DATABASE_URL)");

    for (driver, server, expected) in [
        ("pg", "", "db/seed.js: it creates the tables"),
        ("pg", "require('./db/seed')", "!seed.js"),
        ("mysql2", "", "-- node ./db/seed.js`"),
    ] {
        check(&[("package.json", &package(driver, "")), ("server.js", server), seed], &[expected]);
    }
}

#[test]
fn nothing_in_a_build_or_a_release_waits_for_an_answer() {
    check(
        &[("package.json", &package("drizzle-kit", "")), ("drizzle.config.ts", "strict: true")],
        &["strict: false", "--legacy-peer-deps"],
    );
}

#[test]
fn release_fails_unless_drizzle_reports_that_it_has_pushed_the_schema() {
    check(
        &[("package.json", &package("drizzle-kit", "")), ("drizzle.config.ts", "")],
        &["npx drizzle-kit push 2>&1 | tee", "grep -qE 'Changes applied|No changes detected'"],
    );
}

#[test]
fn a_project_that_reads_no_port_gets_a_variable_for_it() {
    let server = ("server.js", "const { DB_PROD_HOST, DB_USER, DB_PASS, DB_NAME, ADMIN_PASSWORD } = process.env");

    check(
        &[("package.json", &package("pg", "")), server],
        &["DB_PROD_HOST, DB_USER, PGPORT", "may need ADMIN_PASSWORD", "pm env set My-shop ADMIN_PASSWORD"],
    );
    check(&[("package.json", &package("mysql2", "")), server], &["let it read DB_PORT"]);
}

#[test]
fn accounts_with_known_passwords_are_not_created() {
    let tables = ("tables.sql", "CREATE TABLE users (); INSERT INTO users DEFAULT VALUES");

    check(
        &[("package.json", &package("pg", "")), ("server.js", "process.env.DATABASE_URL"), tables],
        &["db < ./tables.sql`", "!it creates"],
    );
}

/// D16
#[test]
fn npm_runs_again_only_after_a_conflict() {
    check(&[("package.json", "{}"), ("index.js", "")], &["E(RESOLVE|USAGE)", "package.json: `npm install`"]);
}
