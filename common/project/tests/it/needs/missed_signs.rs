//! A sign that the plan misses or does not understand never selects a harmful fallback.

use super::{Files, check, django};

const UNCLEAR: &str = "their command is not clear";

#[track_caller]
fn check_flask(packages: &str, files: &Files<'_>, expected: &[&str]) {
    let requirements = format!("flask\nflask-sqlalchemy\npsycopg\n{packages}");
    let code =
        "db = SQLAlchemy()\ndef create_app():\n    url = os.environ['DATABASE_URL']\n    return Flask(__name__)\n";

    check(&[&[("requirements.txt", requirements.as_str()), ("rota/__init__.py", code)], files].concat(), expected);
}

#[test]
fn create_all_does_not_replace_the_migrations_in_a_package() {
    let flask = [("rota/migrations/env.py", ""), ("rota/migrations/versions/1.py", "")];
    let alembic = [("rota/alembic.ini", "script_location = %(here)s/db"), ("rota/db/versions/1.py", "")];

    check_flask("flask-migrate", &flask, &["flask db upgrade --directory rota/migrations", "!create_all"]);
    check_flask("alembic", &alembic, &["alembic -c rota/alembic.ini upgrade heads", "!create_all"]);
    check_flask("", &[], &["create_all"]);
}

#[test]
fn create_all_does_not_replace_migrations_with_an_unclear_command() {
    let two = [("a/migrations/env.py", ""), ("a/migrations/versions/1.py", ""), ("b/migrations/env.py", "")];
    let expected = [UNCLEAR, "!create_all", "!upgrade"];

    check_flask("flask-migrate", &two, &expected);
    check_flask("flask-migrate", &[], &expected);
    check_flask("alembic", &[("rota/alembic.ini", "script_location = db"), ("rota/db/versions/1.py", "")], &expected);
    check_flask("", &[("sql/migrations/1.sql", "")], &expected);
}

#[test]
fn schema_is_not_pushed_over_the_migrations_of_another_tool() {
    for (tool, file) in [
        (r#""prisma": "6""#, ("prisma/schema.prisma", "provider = \"postgresql\"")),
        (r#""prisma": "8""#, ("prisma/contract.prisma", "")),
        (r#""drizzle-kit": "0.31.0""#, ("drizzle.config.ts", "")),
        (r#""drizzle-kit": "0.20.0""#, ("drizzle.config.ts", "")),
        (r#""ms": "2""#, ("README.md", "")),
    ] {
        let scripts = r#"{"start": "node main.js", "db:push": "prisma db push"}"#;
        let package = format!(r#"{{"scripts": {scripts}, "dependencies": {{"pg": "8", {tool}}}}}"#);
        let files = [
            ("package.json", package.as_str()),
            ("main.js", "new Pool({connectionString: process.env.DATABASE_URL})"),
            ("db/migrations/1.sql", "create table shifts ()"),
            file,
        ];

        check(&files, &[UNCLEAR, "!push", "!db init", "!pg_tables"]);
    }
}

#[track_caller]
fn check_settings(settings: &str, expected: &[&str]) {
    let database = "DATABASES = {'default': {'ENGINE': 'django.db.backends.sqlite3', 'NAME': BASE_DIR / 'db.sqlite3'}}";
    let settings = format!("BASE_DIR = Path(__file__).resolve().parent.parent\n{database}\n{settings}\n");

    check(&django("Django", &settings), expected);
}

#[test]
fn keys_and_arguments_do_not_become_the_media_root() {
    for value in [
        "options.get('bogus', 'photos', fallback=BASE_DIR / 'media')",
        "options.get('PATHS', 'bogus', fallback='media')",
        "BASE_DIR / options['bogus'] / 'media'",
        "locate('bogus')",
        "'bogus' if DEBUG else 'media'",
        "os.path.join(os.environ['STORE'], 'bogus')",
        "f'{bogus}/media'",
        "DATA_DIR / 'media'\nDATA_DIR = options.get('bogus', 'data')",
    ] {
        check_settings(
            &format!("MEDIA_ROOT = {value}"),
            &["!bogus", "only known at run time", r#"if \"\" and"#, "`db.sqlite3`"],
        );
    }
}

#[test]
fn media_root_with_a_default_is_still_kept() {
    for (value, directory) in [
        ("os.getenv('MEDIA_DIR', os.path.join(BASE_DIR, 'var', 'photos'))", "`var/photos"),
        ("os.environ.get('MEDIA_DIR') or BASE_DIR / 'photos'", "`photos"),
        ("f'{BASE_DIR}/photos'", "`photos"),
        ("os.getenv('MEDIA_ROOT')", "`media"),
        ("'/var/www/photos'", "`media"),
    ] {
        check_settings(&format!("MEDIA_ROOT = {value}"), &[directory, "!only known at run time"]);
    }
}

#[test]
fn names_of_modules_and_keys_do_not_become_databases() {
    for line in [
        "SESSION_ENGINE = 'django.contrib.bogus.backends.db'",
        "LEVELS = {'bogus.db': 'INFO'}",
        "SIZE = options['bogus.db']",
        "SIZE = options.get('bogus.db')",
    ] {
        check_settings(line, &["!bogus", "`db.sqlite3`"]);
    }
}
