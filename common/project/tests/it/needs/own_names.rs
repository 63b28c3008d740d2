//! Projects that state a need in their own words: in a constant, a prefixed variable, a migration or a manual.

use super::{FLASK, Files, check, django};

const CELERY: &str = "from celery import Celery\napp = Celery('shop')\n";
const TASK: &str = "@app.task(queue=MAIL)\ndef send():\n    pass\n";

fn with_celery<'a>(settings: &'a str, files: &Files<'a>) -> Vec<(&'a str, &'a str)> {
    let mut project = django("django\ncelery\nredis\n", settings);
    project.extend([("shop/celery.py", CELERY), ("shop/tasks.py", TASK)]);
    project.extend_from_slice(files);
    project
}

fn express(code: &str) -> Vec<(&str, &str)> {
    let package = r#"{"scripts": {"start": "node app.js"}, "dependencies": {"express": "5"}}"#;
    vec![("package.json", package), ("app.js", code)]
}

#[test]
fn worker_takes_queues_that_constants_name() {
    check(&with_celery("", &[("shop/queues.py", "MAIL = 'mail'\n")]), &["--queues celery,mail", "!`MAIL` is computed"]);
    check(&with_celery("", &[]), &["the name of the queue `MAIL` is computed"]);
}

#[test]
fn worker_takes_the_application_and_the_queues_of_a_systemd_unit() {
    let unit = "ExecStart=/opt/venv/bin/celery -A tasks worker -Q mail,images\n";
    let files = with_celery("", &[("tasks/celery.py", CELERY), ("contrib/worker.service", unit)]);

    check(&files, &["-A tasks.celery:app worker", "--queues celery,mail,images", "!`MAIL` is computed"]);
}

#[test]
fn queue_gets_the_redis_that_is_named_for_it() {
    let compose = "services:\n  web:\n    build: .\n    ports: ['8000:8000']\n    depends_on: [activity, broker]\n  \
        activity:\n    image: redis\n  broker:\n    image: redis\n";
    let files = with_celery("", &[("docker-compose.yml", compose)]);

    let plan = super::plan_for(&files, &project::ExistingApplication::default());

    let (_, after_name) = plan.split_once("- name: \"broker\"").or_else(|| plan.split_once("- name: broker")).unwrap();
    let service = after_name.split("\n\n").next().unwrap();
    assert!(service.contains("CELERY_BROKER_URL:"), "{plan}");
}

#[test]
fn own_variables_for_the_broker_are_found_in_any_settings_package() {
    let config = "a = os.getenv('SHOP_CELERY_BROKER')\nb = os.getenv('SHOP_REDIS')\nc = os.getenv('USE_REDIS')\n";
    let files = with_celery("", &[("shop/common/settings/config.py", config)]);

    check(&files, &["SHOP_CELERY_BROKER, SHOP_REDIS", "!USE_REDIS"]);
}

#[test]
fn condition_that_bypasses_the_worker_is_named() {
    let settings = "if not broker:\n    CELERY_TASK_ALWAYS_EAGER = True\n";

    check(&with_celery(settings, &[]), &["under a condition, tasks run inside requests"]);
}

#[test]
fn dependency_groups_are_installed_and_read() {
    let groups = "[dependency-groups]\nmain = ['flask']\ndev = ['pytest']\n";

    check(&[("pyproject.toml", groups), ("app.py", FLASK)], &["--group main", "it uses Flask", "!--group dev"]);
}

#[test]
fn database_gets_the_privileged_extensions_of_migrations() {
    let settings = "DATABASES = {'default': {'ENGINE': 'django.db.backends.postgresql'}}\n";
    let migration = "operations = [BloomExtension(), TrigramExtension(), RunSQL('CREATE EXTENSION moddatetime')]\n";
    let mut files = django("django\npsycopg2\n", settings);
    files.push(("shop/migrations/0002_index.py", migration));

    check(&files, &["extensions: [bloom, moddatetime]"]);
}

#[test]
fn described_cron_may_run_a_module_of_the_project() {
    let manual = "*/10 * * * * /opt/venv/bin/python -m shop periodic\n0 0 * * * python -m certbot renew\n";
    let files = [("requirements.txt", "flask"), ("app.py", FLASK), ("src/shop/__main__.py", ""), ("README.md", manual)];

    check(&files, &["env PYTHONPATH=src python -m shop periodic", "!certbot"]);
}

#[test]
fn frontend_that_is_not_built_is_named() {
    let package = r#"{"scripts": {"build": "vite build"}}"#;
    let project = |path| [("requirements.txt", "flask"), ("app.py", FLASK), (path, package)];

    check(&project("src/shop/frontend/package.json"), &["does not run its script `build`"]);
    check(&project("frontend/package.json"), &["!does not run its script `build`"]);
}

#[test]
fn session_secret_with_a_random_fallback_is_generated() {
    let code = "const secret = process.env.SHOP_SESSION_SECRET ||\n  require('crypto').randomBytes(64);\n\
        const key = process.env.STRIPE_SECRET_KEY;\n";

    check(&express(code), &["generate SHOP_SESSION_SECRET", "!generate STRIPE"]);
}

#[test]
fn switch_for_proxies_is_turned_on() {
    let mut files = express("const trust = process.env.SHOP_TRUST_PROXY;\n");
    files.push((".env.example", "SHOP_TRUST_PROXY=false\n"));

    check(&files, &["SHOP_TRUST_PROXY is `true`"]);
}

#[test]
fn mysqli_init_is_a_driver() {
    check(&[("index.php", "<?php"), ("include/db.php", "<?php $db = mysqli_init();")], &["has a driver for MySQL"]);
}

#[test]
fn composer_runs_for_an_autoloader_alone() {
    let composer = r#"{"autoload": {"psr-4": {"Shop\\": "src/"}}}"#;

    check(&[("index.php", "<?php"), ("composer.json", composer)], &["composer dump-autoload"]);
}
