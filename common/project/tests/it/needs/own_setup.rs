//! Projects that connect, migrate and start in their own way.

use project::{Approach, ExistingApplication};

use super::{FLASK, assert_has, check, django};
use crate::projects::detect_with;

#[test]
fn variant_of_psycopg2_gets_a_database() {
    let settings = "DATABASES = {'default': {'ENGINE': 'django.db.backends.postgresql'}}\n";
    let files = django("Django\npsycopg2cffi\n", settings);

    check(&files, &["is a PostgreSQL"]);
}

#[test]
fn code_that_names_pghost_in_a_table_gets_the_variables() {
    let files =
        [("package.json", r#"{"dependencies": {"pg": "8"}}"#), ("server.js", "const names = {server: 'PGHOST'};\n")];

    check(&files, &["PGHOST, PGPASSWORD, PGPORT"]);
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
}

#[test]
fn application_in_wsgi_file_is_preferred_whatever_its_name() {
    let files = [
        ("requirements.txt", "flask"),
        ("wsgi.py", "shop = create_app('production')\n"),
        ("shop/app.py", "def create_app(mode='debug'):\n    pass\n"),
    ];

    check(&files, &["wsgi:shop"]);
}

#[test]
fn fixed_session_key_is_reported_unless_a_variable_replaces_it() {
    for (more, expected) in
        [("", "config.py has a fixed SECRET_KEY"), ("SECRET_KEY = os.getenv('SECRET_KEY')\n", "!has a fixed")]
    {
        let config = format!("class Base:\n    SECRET_KEY = 'swordfish'\n{more}");
        let files = [("requirements.txt", "flask"), ("app.py", FLASK), ("config.py", &config)];

        check(&files, &[expected, "!swordfish"]);
    }
}

#[test]
fn key_that_a_helper_reads_is_generated() {
    for helper in ["get_from_env", "read_env"] {
        let settings = format!("SECRET_KEY = {helper}('SECRET_KEY', 'swordfish')\n");
        let files = django("Django\n", &settings);

        check(&files, &["generate SECRET_KEY"]);
    }
}

#[test]
fn ldap_package_gets_its_headers() {
    let files = django("Django\npython-ldap\n", "");

    check(&files, &["libldap-dev", "libsasl2-dev"]);
}

#[test]
fn imported_application_gets_gunicorn_unless_its_script_does_more() {
    for (body, expected) in [
        ("app.run(debug=True)", "main:app"),
        ("prepare()\r\n    app.run()", "python main.py"),
        ("sockets.run(app)", "python main.py"),
    ] {
        let script = format!("from shop import *\r\nif __name__ == '__main__':\r\n    {body}\r\n");
        let files = [("requirements.txt", "flask"), ("main.py", &script)];

        check(&files, &[expected]);
    }
}

#[test]
fn debug_switch_is_not_emptied_if_a_function_parses_it() {
    for (function, off) in [("strtobool", "False"), ("to_bool", "False"), ("bool", "")] {
        let code = format!("DEBUG = {function}(os.getenv('DEBUG', 'True'))\n");
        let files = [("requirements.txt", ""), ("server.py", &code)];

        check(&files, &[&format!("DEBUG is `{off}`")]);
    }
}

#[test]
fn fixed_session_key_of_django_is_reported() {
    let files = django("Django", "SECRET_KEY = 'swordfish'\n");

    check(&files, &["has a fixed SECRET_KEY", "!swordfish"]);
}

#[test]
fn factory_with_the_long_name_is_found_in_a_web_module() {
    let module = "def create_application(mode=None):\n    return Flask(__name__)\n";
    let files = [("requirements.txt", "flask"), ("main.py", "print('a tool')\n"), ("shop/web.py", module)];

    check(&files, &["shop.web:create_application()"]);
}

#[test]
fn database_in_the_temporary_directory_is_reported_instead_of_kept() {
    let store = "TEMP_DIR = os.path.join(tempfile.gettempdir(), 'shop')
orders = sqlite3.connect(os.path.join(TEMP_DIR, 'orders.db'))
";
    let files = [("requirements.txt", "flask"), ("app.py", FLASK), ("store.py", store)];

    check(&files, &["store.py:2 puts a database in", "!stores data"]);
}

fn with_app_json(text: &str) -> Vec<(&str, &str)> {
    vec![("requirements.txt", "flask"), ("app.py", FLASK), ("app.json", text)]
}

#[test]
fn app_json_does_not_replace_the_values_of_another_platform() {
    let mut files = with_app_json(r#"{"env": {"COLOR": "crimson", "SHAPE": "oval"}}"#);
    let render = "services:\n- type: web\n  envVars:\n  - {key: COLOR, value: indigo}\n";
    files.push(("render.yaml", render));

    check(&files, &["indigo", "oval", "!crimson", "value from render.yaml"]);
}

#[test]
fn app_json_does_not_turn_off_the_checks_of_certificates() {
    let files = with_app_json(r#"{"env": {"NODE_TLS_REJECT_UNAUTHORIZED": "0"}}"#);

    check(&files, &["so it is left out", "!UNAUTHORIZED:"]);
}

#[test]
fn address_at_heroku_is_replaced_or_reported() {
    for (name, value, expected) in [
        ("SERVER_URL", "a.herokuapp.com", "${{app.hostname}}"),
        ("SITE_URL", "https://a.herokuapp.com/b", "${{app.url}}/b"),
        ("PAYMENTS_URL", "a.herokuapp.com", "an address at Heroku"),
    ] {
        let text = format!(r#"{{"env": {{"{name}": "{value}"}}}}"#);
        let code = format!("address = os.getenv('{name}')\n");
        let mut files = with_app_json(&text);

        files.push(("links.py", &code));
        check(&files, &[expected]);
    }
}

#[test]
fn url_host_with_a_local_url_gets_the_address() {
    let settings = "LINKS = os.getenv('URL_HOST', 'http://localhost:7000')\n";
    let files = django("Django", settings);

    check(&files, &["URL_HOST is `${{app.url}}`"]);
}

#[test]
fn url_with_the_projects_own_prefix_gets_the_address_but_that_of_another_service_does_not() {
    let settings =
        "SITE_URL = os.getenv('SHOP_SITE_URL', 'http://localhost:8000')\nTICKETS = os.getenv('JIRA_SITE_URL')\n";

    check(&django("Django", settings), &["SHOP_SITE_URL is `${{app.url}}`", "!JIRA_SITE_URL is"]);
}

#[test]
fn media_root_counts_as_uploads_unless_the_database_is_in_it() {
    for (database, is_uploads) in [("db.sqlite3", true), ("attachments/db.sqlite3", false)] {
        let settings = format!(
            "BASE_DIR = Path(__file__).resolve().parent.parent\nMEDIA_ROOT = BASE_DIR / 'attachments'\n\
             DATABASES = {{'default': {{'ENGINE': 'django.db.backends.sqlite3', 'NAME': BASE_DIR / '{database}'}}}}\n"
        );
        let existing = ExistingApplication::default();

        let project = detect_with(&django("Django", &settings), &[], Approach::LanguageWithPort, &existing).unwrap();

        assert_eq!(project.needs.uploads.len(), usize::from(is_uploads), "{database}");
    }
}

#[test]
fn server_and_settings_come_from_the_same_django_project() {
    let entry = |package: &str| {
        format!("import django\nos.environ.setdefault('DJANGO_SETTINGS_MODULE', '{package}.settings')\n")
    };
    let shop = entry("shop.conf");
    let kiosk = entry("kiosk.conf");
    let files = [
        ("requirements.txt", "Django"),
        ("manage.py", &shop),
        ("kiosk/manage.py", &kiosk),
        ("kiosk/conf/wsgi.py", &kiosk),
        ("kiosk/conf/settings.py", "SECRET_KEY = os.getenv('KIOSK_SECRET_KEY')\n"),
        ("shop/conf/wsgi.py", &shop),
        ("shop/conf/settings.py", "SECRET_KEY = 'swordfish'\n"),
    ];

    check(&files, &["shop.conf.wsgi", "shop.conf.settings_paasmaker", "shop/conf/settings.py has a fixed SECRET_KEY"]);
}

#[test]
fn postinstall_of_a_python_project_gets_its_packages() {
    for (key, expected) in [("dependencies", "npm install"), ("devDependencies", "!npm install")] {
        let package = format!(r#"{{"{key}": {{"icons": "1"}}, "scripts": {{"postinstall": "sh link.sh"}}}}"#);
        let files = [("requirements.txt", "flask"), ("app.py", FLASK), ("package.json", &package)];

        check(&files, &[expected, "gunicorn"]);
    }
}

#[test]
fn notice_about_a_missing_volume_says_that_databases_stay() {
    let files = [("Dockerfile", "FROM busybox\nEXPOSE 80\nCMD httpd -f\n")];

    let project = detect_with(&files, &[], Approach::Dockerfile, &ExistingApplication::default()).unwrap();

    assert_has(&project.notices().join("\n"), &["only the databases, keys, settings and uploads"]);
}
