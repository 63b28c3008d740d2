//! What a new application gets. Each small project stands for a kind of project that has failed.

use common::manifest;
use project::{Approach, Existing};

use crate::projects::{detect_files, detect_with};

type Files<'a> = [(&'a str, &'a str)];

/// The manifest, the reasons, the notices and the needs of a project, as one text.
fn plan_for(files: &Files<'_>, existing: &Existing) -> String {
    let found = detect_with(files, &[], Approach::LanguageWithPort, Some(existing)).unwrap();
    let text = &found.manifest;
    manifest::parse(text).unwrap_or_else(|faults| panic!("{faults:?}\n{text}"));
    let generated = found
        .needs
        .generated
        .keys()
        .map(|name| format!("generate {name}"));
    let required = found
        .needs
        .required
        .iter()
        .map(|(name, place)| format!("ask {name} {place}"));
    let lines = found.reasons.iter().chain(&found.notices).cloned();
    let lines: Vec<String> = lines.chain(generated).chain(required).collect();
    format!("{text}\n{}", lines.join("\n"))
}

/// Checks that the plan has each text, or lacks it if it begins with `!`.
#[track_caller]
fn assert_has(plan: &str, expected: &[&str]) {
    for text in expected {
        let is_met = text
            .strip_prefix('!')
            .map_or_else(|| plan.contains(text), |text| !plan.contains(text));
        assert!(is_met, "expected `{text}` in:\n{plan}");
    }
}

#[track_caller]
fn check(files: &Files<'_>, expected: &[&str]) {
    assert_has(&plan_for(files, &Existing::default()), expected);
}

/// A `package.json` that starts `server.js`, with these packages and further scripts.
fn package(names: &str, scripts: &str) -> String {
    let names: Vec<String> = names
        .split(' ')
        .map(|name| format!("\"{name}\": \"*\""))
        .collect();
    format!(
        r#"{{"dependencies": {{{}}}, "scripts": {{{scripts} "start": "node server.js"}}}}"#,
        names.join(", ")
    )
}

fn django<'a>(requirements: &'a str, settings: &'a str) -> Vec<(&'a str, &'a str)> {
    vec![
        ("requirements.txt", requirements),
        ("manage.py", "import django\n"),
        (
            "shop/wsgi.py",
            "os.environ.setdefault('DJANGO_SETTINGS_MODULE', 'shop.settings')\n",
        ),
        ("shop/settings.py", settings),
    ]
}

const FLASK: &str = "from flask import Flask\napp = Flask(__name__)\n";
const SETTINGS: &str = "SECRET_KEY = os.environ['SECRET_KEY']
DEBUG = True
STRIPE_SECRET_KEY = os.environ['STRIPE_SECRET_KEY']
DATABASES = {'default': {'ENGINE': 'django.db.backends.postgresql',
    'HOST': os.getenv('DB_HOST', 'localhost'), 'USER': os.getenv('DB_USER')}}
INSTALLED_APPS = ['django.contrib.staticfiles']
STATIC_URL = 'static/'
MEDIA_ROOT = BASE_DIR / 'uploads'
";

#[test]
fn django_gets_its_database_secret_files_and_migrations() {
    check(
        &django("Django\npsycopg2-binary", SETTINGS),
        &[
            "shop/settings.py:4: `db` is a PostgreSQL",
            "DB_HOST, DB_USER",
            "manage.py migrate",
            "generate SECRET_KEY",
            "ask STRIPE_SECRET_KEY shop/settings.py:3",
            "!generate STRIPE",
            "shop/settings.py:2 turns on debug mode",
            "served at /static",
            "data in `uploads",
            "shop.settings_paasmaker",
        ],
    );
}

#[test]
fn an_application_from_before_plans_gets_none_of_it() {
    let text = detect_files(&django("Django\npsycopg2-binary", SETTINGS))
        .unwrap()
        .manifest;
    assert_has(&text, &["!postgres", "!_paasmaker", "!PAASMAKER_PLAN"]);
}

#[test]
fn what_the_user_has_set_is_left_alone() {
    let variables =
        ["SECRET_KEY", "STRIPE_SECRET_KEY", "DB_HOST"].map(|name| (name.to_owned(), String::new()));
    let existing = Existing {
        variables: variables.into(),
        ..Existing::default()
    };
    let plan = plan_for(&django("Django\npsycopg2-binary", SETTINGS), &existing);
    assert_has(&plan, &["!generate ", "!ask ", "!is a PostgreSQL"]);
}

#[test]
fn an_existing_service_gets_the_variables() {
    let services = [("paasmaker.service.postgres".to_owned(), "main".to_owned())];
    let existing = Existing {
        services: services.into(),
        ..Existing::default()
    };
    let plan = plan_for(&django("Django\npsycopg2-binary", SETTINGS), &existing);
    assert_has(&plan, &["${{services.main.hostname}}", "!is a PostgreSQL"]);
}

#[test]
fn django_with_separate_settings_uses_those_for_production() {
    let mut files = django("Django", "");
    files.pop();
    files.extend([
        ("shop/settings/__init__.py", ""),
        ("shop/settings/base.py", "A = os.environ['FROM_BASE']\n"),
        (
            "shop/settings/local.py",
            "from .base import *\nB = os.environ['ONLY_LOCAL']\n",
        ),
        ("shop/settings/production.py", "from .base import *\n"),
    ]);
    check(
        &files,
        &[
            "shop.settings.production_paasmaker",
            "ask FROM_BASE",
            "!ONLY_LOCAL",
        ],
    );
}

#[test]
fn an_unused_driver_does_not_replace_sqlite() {
    let settings = "DATABASES = {'default': {'ENGINE': 'django.db.backends.sqlite3', 'NAME': BASE_DIR / 'db.sqlite3'}}\n";
    check(
        &django("Django\npsycopg2", settings),
        &["data in `db.sqlite3`", "!PostgreSQL"],
    );
}

#[test]
fn the_sqlite_file_of_flask_is_in_its_instance_directory() {
    let app = format!(
        "{FLASK}app.config['SQLALCHEMY_DATABASE_URI'] = 'sqlite:///shop.db'\ndb = SQLAlchemy(app)\n"
    );
    check(
        &[
            ("requirements.txt", "Flask\nFlask-SQLAlchemy"),
            ("app.py", &app),
        ],
        &["`instance/shop.db`", "create_all"],
    );
}

#[test]
fn flask_gets_its_url_and_its_migrations() {
    let app = format!("{FLASK}url = os.environ.get('SQLALCHEMY_DATABASE_URI')\n");
    check(
        &[
            ("requirements.txt", "Flask\nFlask-Migrate\npsycopg2"),
            ("app.py", &app),
            ("migrations/env.py", ""),
            ("migrations/versions/1.py", ""),
        ],
        &["by SQLALCHEMY_DATABASE_URI", "flask db upgrade"],
    );
}

#[test]
fn fastapi_gets_the_fields_of_its_settings_and_its_driver() {
    let config = "class Settings(BaseSettings):\n    database_url: str\n    jwt_secret: str\n    maps_key: str\n    page: int = 20\n";
    check(
        &[
            ("requirements.txt", "fastapi\nalembic\nasyncpg\n"),
            (
                "app/main.py",
                "app = FastAPI()\nengine = create_async_engine(settings.database_url)\n",
            ),
            ("app/config.py", config),
            ("alembic.ini", ""),
            ("alembic/versions/1.py", ""),
        ],
        &[
            "postgresql+asyncpg://",
            "alembic upgrade heads",
            "generate JWT_SECRET",
            "ask MAPS_KEY",
            "!PAGE",
        ],
    );
}

#[test]
fn each_tool_migrates_before_the_release() {
    let tools: [(&str, &Files<'_>, &str); 7] = [
        (
            "prisma",
            &[
                (
                    "prisma/schema.prisma",
                    "datasource db {\n provider = \"postgresql\"\n}",
                ),
                ("prisma/migrations/1/migration.sql", ""),
            ],
            "prisma migrate deploy",
        ),
        (
            "drizzle-kit",
            &[
                ("drizzle.config.ts", ""),
                ("drizzle/meta/_journal.json", ""),
            ],
            "drizzle-kit migrate",
        ),
        (
            "knex",
            &[
                ("knexfile.js", "development: {}, production: {}"),
                ("migrations/1.js", ""),
            ],
            "--knexfile knexfile.js` runs",
        ),
        (
            "knex",
            &[("knexfile.js", "development: {}"), ("migrations/1.js", "")],
            "--env development",
        ),
        (
            "sequelize",
            &[
                ("config/config.js", ""),
                ("migrations/1.js", "queryInterface"),
            ],
            "sequelize-cli db:migrate",
        ),
        (
            "typeorm",
            &[
                ("src/data-source.ts", "new DataSource({})"),
                ("src/migrations/1.ts", ""),
            ],
            "migration:run -d src/data-source.ts",
        ),
        (
            "node-pg-migrate",
            &[("migrations/1.js", "")],
            "node-pg-migrate up",
        ),
    ];
    for (tool, own, command) in tools {
        let json = package(&format!("{tool} pg"), "");
        let usual = [
            ("package.json", json.as_str()),
            ("server.js", "connect(process.env.DATABASE_URL)\n"),
        ];
        check(&[&usual, own].concat(), &[command, "is a PostgreSQL"]);
    }
}

#[test]
fn a_script_migrates_only_if_it_does_nothing_else() {
    for (script, expected) in [
        ("knex migrate:latest", "npm run migrate"),
        ("npm run wipe && knex migrate:latest", "!npm run migrate"),
        ("knex migrate:latest --env staging", "!npm run migrate"),
        (
            "knex migrate:rollback && knex migrate:latest",
            "!npm run migrate",
        ),
    ] {
        let json = package(
            "knex pg",
            &format!(r#""migrate": "{script}", "wipe": "knex migrate:rollback","#),
        );
        check(
            &[
                ("package.json", &json),
                ("knexfile.js", "process.env.DATABASE_URL"),
                ("migrations/1.js", ""),
            ],
            &[expected],
        );
    }
}

#[test]
fn a_variable_for_tests_never_leads_to_the_database() {
    let server = "const { PGHOST, PGUSER } = process.env\nconnect(process.env.TEST_DATABASE_URL)\n";
    check(
        &[("package.json", &package("pg", "")), ("server.js", server)],
        &["by PGHOST, PGUSER", "!TEST_DATABASE_URL"],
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
multer({ dest: 'public/uploads' })\nsession({ secret: process.env.SESSION_SECRET })\nconst port = 3000;\napp.listen(port)\n";
    check(
        &[
            ("package.json", &package("express mongoose ioredis", "")),
            ("server.js", server),
        ],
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
    let example =
        "CURRENCY=EUR\nSKIP_LOGIN=true\nMAPS_KEY=your-key\nAPP_URL=http://localhost:3000\n";
    check(
        &[
            ("package.json", &package("express", "")),
            ("server.js", server),
            (".env.example", example),
        ],
        &[
            "are used for CURRENCY\n",
            "may need MAPS_KEY, SKIP_LOGIN",
            "${{app.url}}",
            "!your-key",
        ],
    );
}

#[test]
fn each_framework_runs_its_server_for_production() {
    for (name, own, expected) in [
        (
            "@sveltejs/kit",
            (
                "svelte.config.js",
                "import adapter from '@sveltejs/adapter-auto'",
            ),
            "`node build`",
        ),
        ("nuxt", ("nuxt.config.ts", ""), ".output/server/index.mjs"),
        ("next", ("next.config.js", ""), "`next start`"),
        (
            "@react-router/serve",
            ("react-router.config.ts", ""),
            "react-router-serve",
        ),
        (
            "@astrojs/node",
            ("astro.config.mjs", ""),
            "dist/server/entry.mjs",
        ),
        ("@nestjs/core", ("ormconfig.ts", ""), "dist/src/main.js"),
    ] {
        let json = format!(
            r#"{{"dependencies": {{"{name}": "*", "vite": "*"}}, "scripts": {{"build": "nest build"}}}}"#
        );
        check(&[("package.json", &json), own], &[expected]);
    }
    check(
        &[
            ("requirements.txt", "streamlit"),
            ("app.py", "import streamlit as st"),
        ],
        &["streamlit run app.py"],
    );
}

#[test]
fn rails_and_laravel_get_their_keys_and_migrations() {
    check(
        &[
            ("Gemfile", "gem 'rails'\ngem 'pg'\n"),
            ("bin/rails", ""),
            ("config.ru", ""),
            ("config/database.yml", ""),
            ("db/schema.rb", ""),
        ],
        &[
            "rails db:prepare",
            "is a PostgreSQL",
            "generate SECRET_KEY_BASE",
        ],
    );
    check(
        &[
            (
                "composer.json",
                r#"{"require": {"laravel/framework": "^11"}}"#,
            ),
            ("artisan", ""),
            ("public/index.php", ""),
            (
                "config/database.php",
                "env('DB_CONNECTION', 'sqlite'), env('DB_HOST', '127.0.0.1')",
            ),
            (".env.example", "DB_CONNECTION=mysql\n"),
        ],
        &[
            "artisan migrate --force",
            "by DB_CONNECTION, DB_HOST",
            "generate APP_KEY",
            "`storage/app",
        ],
    );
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
    check(
        &files.each_ref().map(|(path, text)| (*path, text.as_str())),
        &["--compose"],
    );
}

#[test]
fn an_old_flask_gets_the_libraries_of_its_time() {
    for (requirements, expected) in [
        ("Flask==2.2.3\n", "werkzeug<2.3"),
        ("Flask==2.2.3\nWerkzeug>=2\n", "!werkzeug<"),
        ("Flask\n", "!werkzeug<"),
        ("Flask\npasslib[bcrypt]\n", "bcrypt<4.1"),
    ] {
        check(
            &[("requirements.txt", requirements), ("app.py", FLASK)],
            &[expected],
        );
    }
}

#[test]
fn committed_packages_are_installed_again() {
    let json = package("express", "");
    let files = [
        ("package.json", json.as_str()),
        ("node_modules/a/index.js", ""),
        (".gitignore", "node_modules"),
    ];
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
        &["`data/shop.sqlite`", "`var/sessions.sqlite`", "!MySQL"],
    );
}

#[test]
fn an_application_that_listens_only_in_development_is_served() {
    let server = "\nif (process.env.NODE_ENV !== 'production') {\n  app.listen(3000)\n}\nmodule.exports = app\n";
    check(
        &[
            ("package.json", &package("express", "")),
            ("server.js", server),
        ],
        &["PORT)' ./server.js", "!port 3000"],
    );
}

#[test]
fn a_configuration_only_for_development_is_completed() {
    let json = package("sequelize pg", "");
    let development = r#"{"development": {"host": "127.0.0.1", "dialect": "postgres"}"#;
    for (rest, expected) in [
        ("}", "all.production ="),
        (
            r#", "production": {"use_env_variable": "DATABASE_URL"}}"#,
            "!all.production",
        ),
    ] {
        check(
            &[
                ("package.json", &json),
                ("config/config.json", &format!("{development}{rest}")),
            ],
            &[expected, "is a PostgreSQL"],
        );
    }
}

#[test]
fn an_empty_package_of_settings_is_passed_over() {
    let mut files = django("Django", "");
    files.pop();
    files.extend([
        ("shop/settings/__init__.py", ""),
        ("shop/settings/local.py", "DATABASES = {}\n"),
    ]);
    check(&files, &["shop.settings.local_paasmaker"]);
}

#[test]
fn tools_get_the_options_and_libraries_that_they_need() {
    check(&[("uv.lock", ""), ("app.py", FLASK)], &["--python .venv"]);
    check(&django("Django\nmysql", ""), &["libmariadb-dev"]);
    let json = r#"{"main": "a.js", "dependencies": {"pg": "8", "drizzle-kit": "^0.20.1"}}"#;
    check(
        &[("package.json", json), ("a.js", "process.env.DATABASE_URL")],
        &["push:pg"],
    );
}

#[test]
fn streamlit_serves_unless_the_project_has_another_server() {
    for (main, expected) in [
        ("import pages", "streamlit run main.py"),
        ("import aiohttp", "`python main.py`"),
    ] {
        check(
            &[("requirements.txt", "streamlit"), ("main.py", main)],
            &[expected],
        );
    }
}

#[test]
fn a_running_application_keeps_its_sqlite_file_when_a_driver_is_added() {
    let kept = Some(vec!["shop.db".to_owned().try_into().unwrap()]);
    let mut existing = Existing {
        kept,
        ..Existing::default()
    };
    let app = format!("{FLASK}url = os.getenv('DATABASE_URL', 'sqlite:///shop.db')\n");
    let files = [("requirements.txt", "Flask\npsycopg2"), ("app.py", &app)];
    assert_has(&plan_for(&files, &existing), &["data in `shop.db`"]);
    existing
        .services
        .insert("paasmaker.service.postgres".to_owned(), "db".to_owned());
    assert_has(&plan_for(&files, &existing), &["data in `shop.db`"]);
}

#[test]
fn credentials_and_addresses_go_only_where_they_belong() {
    let server = "const { DATABASE_URL, NEXT_PUBLIC_DATABASE_URL, PASSWORD } = process.env
const login = process.env.AUTH_URL || 'https://login.acme.com'\nconst salt = process.env.PASSWORD_SALT || 'old'\n";
    check(
        &[("package.json", &package("pg", "")), ("server.js", server)],
        &["by DATABASE_URL", "!NEXT_PUBLIC", "!AUTH_URL", "!PASSWORD"],
    );
}

#[test]
fn a_database_elsewhere_is_not_migrated() {
    let app = format!("{FLASK}url = 'postgresql://me@db.acme.com/shop'\n");
    check(
        &[
            ("requirements.txt", "Flask\nFlask-Migrate\npsycopg2"),
            ("app.py", &app),
            ("migrations/env.py", ""),
            ("migrations/versions/1.py", ""),
        ],
        &[
            "not this cluster's",
            "!runs before each release",
            "!is a PostgreSQL",
        ],
    );
}

#[test]
fn django_keeps_settings_that_work() {
    let settings = "DATABASES = {}\nif CLOUD:\n    ENGINE = 'django.db.backends.postgresql'\nMEDIA_ROOT = '/data/uploads'\n";
    check(
        &django("Django", settings),
        &["!is a PostgreSQL", "!stores data"],
    );
}

#[test]
fn imports_in_another_letter_case_get_links() {
    let server = "require('./routes/Users')\nrequire('./Models/user.js')\nrequire('./routes/users')\nrequire('./none')\n";
    check(
        &[
            ("package.json", &package("express", "")),
            ("server.js", server),
            ("routes/users.js", ""),
            ("models/user.js", ""),
        ],
        &[
            "ln -s -- users.js routes/Users.js",
            "ln -s -- models Models",
            "!none",
        ],
    );
}

#[test]
fn the_variable_for_an_sqlite_file_gets_a_kept_one() {
    let server = "import Database from 'better-sqlite3'\nnew Database(process.env.DATABASE_URL)\n";
    let json = package("better-sqlite3", "");
    let files = [
        ("package.json", json.as_str()),
        ("server.js", server),
        (".env.example", "DATABASE_URL=local.db"),
    ];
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
        &[
            "server.js:2 connects to localhost",
            "tables.sql: it creates the tables",
            "--no-frozen-lockfile",
        ],
    );
}

#[test]
fn a_script_with_the_tables_runs_unless_the_application_imports_it() {
    let seed = (
        "db/seed.js",
        "query(`CREATE TABLE a ()`, process.env.DATABASE_URL)",
    );
    for (driver, server, expected) in [
        ("pg", "", "db/seed.js: it creates the tables"),
        ("pg", "require('./db/seed')", "!seed.js"),
        ("mysql2", "", "-- node ./db/seed.js`"),
    ] {
        check(
            &[
                ("package.json", &package(driver, "")),
                ("server.js", server),
                seed,
            ],
            &[expected],
        );
    }
}

#[test]
fn nothing_in_a_build_or_a_release_waits_for_an_answer() {
    check(
        &[
            ("package.json", &package("drizzle-kit", "")),
            ("drizzle.config.ts", "strict: true"),
        ],
        &["strict: false", "--legacy-peer-deps"],
    );
}
