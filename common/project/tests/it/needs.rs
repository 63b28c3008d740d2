//! The plans of applications. Each small project stands for a kind of project that has failed.

mod background;
mod compose_plans;
mod container_files;
mod declared;
mod described_work;
mod development;
mod formats;
mod frontends;
mod guesses;
mod install_scripts;
mod limits;
mod migration_tools;
mod missed_signs;
mod node;
mod own_names;
mod own_setup;
mod packages;
mod php_sites;
mod platforms;
mod production;
mod queues;
mod results;
mod reuse;
mod slow_visitors;
mod start_scripts;
mod two_servers;
mod uploads;
mod workers;
mod workspaces;

use common::manifest;
use project::{Approach, ExistingApplication};

use crate::projects::detect_with;

type Files<'a> = [(&'a str, &'a str)];

/// The manifest, the reasons, the notices and the needs of a project, as one text.
fn plan_for(files: &Files<'_>, existing: &ExistingApplication) -> String {
    let project = detect_with(files, &[], Approach::LanguageWithPort, existing).unwrap();
    let text = &project.manifest;
    manifest::parse(text).unwrap_or_else(|faults| panic!("{faults:?}\n{text}"));

    let generated = project.needs.generated.keys().map(|name| format!("generate {name}"));
    let required = project.needs.required.iter().map(|(name, place)| format!("ask {name} {place}"));
    let lines: Vec<String> =
        project.reasons().into_iter().chain(project.notices()).chain(generated).chain(required).collect();
    format!("{text}\n{}", lines.join("\n"))
}

/// Checks that the plan has each text, or lacks it if it begins with `!`.
#[track_caller]
fn assert_has(plan: &str, expected: &[&str]) {
    for text in expected {
        let is_met = match text.strip_prefix('!') {
            Some(unwanted) => !plan.contains(unwanted),
            None => plan.contains(text),
        };
        assert!(is_met, "expected `{text}` in:\n{plan}");
    }
}

#[track_caller]
fn check(files: &Files<'_>, expected: &[&str]) {
    assert_has(&plan_for(files, &ExistingApplication::default()), expected);
}

fn django<'a>(requirements: &'a str, settings: &'a str) -> Vec<(&'a str, &'a str)> {
    vec![
        ("requirements.txt", requirements),
        ("manage.py", "import django\n"),
        ("shop/wsgi.py", "os.environ.setdefault('DJANGO_SETTINGS_MODULE', 'shop.settings')\n"),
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
fn plan_names_the_command_that_installs_packages_without_its_cache() {
    let files = [("requirements.txt", "flask\n"), ("Procfile", "web: python app.py\n")];

    let plan = plan_for(&files, &ExistingApplication::default());

    assert_has(&plan, &["requirements.txt: `.venv/bin/pip install -r requirements.txt`"]);
}

#[test]
fn what_the_user_has_set_is_left_alone() {
    let variables = ["SECRET_KEY", "STRIPE_SECRET_KEY", "DB_HOST"].map(|name| (name.to_owned(), String::new()));
    let existing = ExistingApplication { variables: variables.into(), ..ExistingApplication::default() };

    let plan = plan_for(&django("Django\npsycopg2-binary", SETTINGS), &existing);

    assert_has(&plan, &["!generate ", "!ask ", "!is a PostgreSQL"]);
}

#[test]
fn a_configured_command_counts_only_if_no_file_names_a_program() {
    let existing = ExistingApplication {
        start_command: Some("python serve.py %(port)d".to_owned()),
        ..ExistingApplication::default()
    };

    let unclear = plan_for(&[("requirements.txt", "bottle"), ("serve.py", "")], &existing);
    let clear = plan_for(&django("Django", SETTINGS), &existing);

    assert_has(&unclear, &["python serve.py $PORT", "requirements.txt"]);
    assert_has(&clear, &["!serve.py"]);

    let monorepo = [("README.md", ""), ("backend/requirements.txt", "bottle")];
    assert!(detect_with(&monorepo, &[], Approach::Best, &existing).is_err());
}

#[test]
fn an_existing_service_gets_the_variables() {
    let services = [("paasmaker.service.postgres".to_owned(), "main".to_owned())];
    let existing = ExistingApplication { services: services.into(), ..ExistingApplication::default() };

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
        ("shop/settings/local.py", "from .base import *\nB = os.environ['ONLY_LOCAL']\n"),
        ("shop/settings/production.py", "from .base import *\n"),
    ]);

    check(&files, &["shop.settings.production_paasmaker", "ask FROM_BASE", "!ONLY_LOCAL"]);
}

#[test]
fn an_unused_driver_does_not_replace_sqlite() {
    let settings =
        "DATABASES = {'default': {'ENGINE': 'django.db.backends.sqlite3', 'NAME': BASE_DIR / 'db.sqlite3'}}\n";

    check(&django("Django\npsycopg2", settings), &["data in `db.sqlite3`", "!PostgreSQL"]);
}

#[test]
fn tables_of_a_flask_application_in_another_module_are_created() {
    let app = format!("{FLASK}app.config['SQLALCHEMY_DATABASE_URI'] = 'sqlite:///shop.db'\ndb = SQLAlchemy(app)\n");
    let files = [("requirements.txt", "Flask\nFlask-SQLAlchemy"), ("main.py", app.as_str())];

    check(&files, &["main.py:app", "ScriptInfo(os.getenv('FLASK_APP'))"]);
}

#[test]
fn the_sqlite_file_of_flask_is_in_its_instance_directory() {
    let app = format!("{FLASK}app.config['SQLALCHEMY_DATABASE_URI'] = 'sqlite:///shop.db'\ndb = SQLAlchemy(app)\n");

    check(&[("requirements.txt", "Flask\nFlask-SQLAlchemy"), ("app.py", &app)], &["`instance/shop.db`", "create_all"]);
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
    let config = "class Settings(BaseSettings):\n    database_url: str\n    jwt_secret: str\n    maps_key: str\n    \
         algorithm: str\n    page: int = 20\n";

    check(
        &[
            ("requirements.txt", "fastapi\nalembic\nasyncpg\n"),
            ("app/main.py", "app = FastAPI()\nengine = create_async_engine(settings.database_url)\n"),
            ("app/config.py", config),
            ("alembic.ini", ""),
            ("alembic/versions/1.py", ""),
        ],
        &[
            "postgresql+asyncpg://",
            "alembic upgrade heads",
            "generate JWT_SECRET",
            "ask MAPS_KEY",
            "ALGORITHM is `HS256`",
            "!PAGE",
        ],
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
        &["rails db:prepare", "is a PostgreSQL", "generate SECRET_KEY_BASE"],
    );
    check(
        &[
            ("composer.json", r#"{"require": {"laravel/framework": "^11"}}"#),
            ("artisan", ""),
            ("public/index.php", ""),
            ("config/database.php", "env('DB_CONNECTION', 'sqlite'), env('DB_HOST', '127.0.0.1')"),
            (".env.example", "DB_CONNECTION=mysql\n"),
        ],
        &[
            "artisan migrate --force",
            "by DB_CONNECTION, DB_DATABASE, DB_HOST, DB_PASSWORD",
            "generate APP_KEY",
            "`storage/app",
        ],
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
        check(&[("requirements.txt", requirements), ("app.py", FLASK)], &[expected]);
    }
}

#[test]
fn an_empty_package_of_settings_is_passed_over() {
    let mut files = django("Django", "");
    files.pop();
    files.extend([("shop/settings/__init__.py", ""), ("shop/settings/local.py", "DATABASES = {}\n")]);

    check(&files, &["shop.settings.local_paasmaker"]);
}

#[test]
fn tools_get_the_options_and_libraries_that_they_need() {
    check(&[("uv.lock", ""), ("app.py", FLASK)], &["--python .venv"]);
    check(&django("Django\nmysql", ""), &["libmariadb-dev"]);
    let json = r#"{"main": "a.js", "dependencies": {"pg": "8", "drizzle-kit": "^0.20.1"}}"#;
    check(&[("package.json", json), ("a.js", "process.env.DATABASE_URL")], &["push:pg"]);
}

#[test]
fn streamlit_serves_unless_the_project_has_another_server() {
    for (main, expected) in [("import pages", "streamlit run main.py"), ("import aiohttp", "`python main.py`")] {
        check(&[("requirements.txt", "streamlit"), ("main.py", main)], &[expected]);
    }
}

#[test]
fn a_running_application_keeps_its_sqlite_file_when_a_driver_is_added() {
    let kept = Some(vec!["shop.db".to_owned().try_into().unwrap()]);
    let mut existing = ExistingApplication { kept, ..ExistingApplication::default() };
    let app = format!("{FLASK}url = os.getenv('DATABASE_URL', 'sqlite:///shop.db')\n");
    let files = [("requirements.txt", "Flask\npsycopg2"), ("app.py", &app)];

    assert_has(&plan_for(&files, &existing), &["data in `shop.db`"]);

    existing.services.insert("paasmaker.service.postgres".to_owned(), "db".to_owned());
    assert_has(&plan_for(&files, &existing), &["data in `shop.db`"]);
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
        &["not this cluster's", "!runs before each release", "!is a PostgreSQL"],
    );
}

#[test]
fn django_keeps_settings_that_work() {
    let settings =
        "DATABASES = {}\nif CLOUD:\n    ENGINE = 'django.db.backends.postgresql'\nMEDIA_ROOT = '/data/uploads'\n";

    check(&django("Django", settings), &["!is a PostgreSQL", "!stores data"]);
}
