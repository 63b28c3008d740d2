//! Projects that connect, migrate and start in their own way.

use project::{Existing, Generation};

use super::{FLASK, Files, assert_has, check, django, plan_for};

#[track_caller]
fn check_deployed(files: &Files<'_>, expected: &[&str]) {
    let deployed = Existing {
        generation: Generation::Second,
        ..Existing::default()
    };
    assert_has(&plan_for(files, &deployed), expected);
}

#[test]
fn variant_of_psycopg2_gets_a_database() {
    let settings = "DATABASES = {'default': {'ENGINE': 'django.db.backends.postgresql'}}\n";
    let files = django("Django\npsycopg2cffi\n", settings);

    check(&files, &["is a PostgreSQL"]);
    check_deployed(&files, &["!is a PostgreSQL"]);
}

#[test]
fn code_that_names_pghost_in_a_table_gets_the_variables() {
    let files = [
        ("package.json", r#"{"dependencies": {"pg": "8"}}"#),
        ("server.js", "const names = {server: 'PGHOST'};\n"),
    ];

    check(&files, &["PGHOST, PGPASSWORD, PGPORT"]);
    check_deployed(&files, &["!PGPASSWORD"]);
}

#[test]
fn start_with_a_migration_script_gets_no_second_migration() {
    let files = [
        ("package.json", r#"{"dependencies": {"knex": "3"}}"#),
        ("Procfile", "web: node db/migrate.js && node server.js\n"),
        ("db/knexfile.js", ""),
        ("db/migrations/1.js", ""),
    ];

    check(&files, &["!migrate:latest"]);
    check_deployed(&files, &["migrate:latest"]);
}

#[test]
fn application_in_wsgi_file_is_preferred_whatever_its_name() {
    let files = [
        ("requirements.txt", "flask"),
        ("wsgi.py", "shop = create_app('production')\n"),
        ("shop/app.py", "def create_app(mode='debug'):\n    pass\n"),
    ];

    check(&files, &["wsgi:shop"]);
    check_deployed(&files, &["shop.app:create_app()"]);
}

#[test]
fn fixed_session_key_is_reported_unless_a_variable_replaces_it() {
    for (more, expected) in [
        ("", "config.py has a fixed SECRET_KEY"),
        ("SECRET_KEY = os.getenv('SECRET_KEY')\n", "!has a fixed"),
    ] {
        let config = format!("class Base:\n    SECRET_KEY = 'swordfish'\n{more}");
        let files = [
            ("requirements.txt", "flask"),
            ("app.py", FLASK),
            ("config.py", &config),
        ];

        check(&files, &[expected, "!swordfish"]);
    }
}
