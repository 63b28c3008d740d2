//! The workers, schedulers, brokers and keys of frameworks, and the files of Kamal and Vercel.

use common::api::runtimes::RuntimeView;
use common::application::{Overlap, VersionSpec};
use common::manifest::{self, service::REDIS};
use project::{Approach, ComposeOptions, ExistingApplication, ExistingType};

use super::{FLASK, Files, assert_has, check, django, plan_for};
use crate::projects::{detect_compose, detect_with};

pub(super) const CELERY_SETTINGS: &str =
    "CELERY_BROKER_URL = os.environ.get('CELERY_BROKER_URL', 'redis://localhost:6379/0')
CELERY_BEAT_SCHEDULE = {'invoices': {'task': 'shop.tasks.send_invoices', 'schedule': 3600}}
";
const RAILS_IMAGE: (&str, &str) = (
    "Dockerfile",
    "FROM ruby:3.4\nWORKDIR /rails\nCOPY . .\nENTRYPOINT [\"/rails/bin/docker-entrypoint\"]\n\
     CMD [\"./bin/rails\", \"server\"]\n",
);
pub(super) const SIDEKIQ: &str = "config.active_job.queue_adapter = :sidekiq\n";
const SOLID_QUEUE: &str = "config.active_job.queue_adapter = :solid_queue\n";
const KAMAL: &str = "service: shop
image: shop
servers:
  web: [192.0.2.1]
  job: {hosts: [192.0.2.1], cmd: bin/jobs}
env:
  secret: [RAILS_MASTER_KEY, STRIPE_KEY]
  clear: {JOB_CONCURRENCY: 3, DB_HOST: shop-db}
volumes: ['shop_files:/rails/invoices', '/etc/ssl:/etc/ssl:ro']
";
const VERCEL: (&str, &str) =
    ("vercel.json", r#"{"crons": [{"path": "/api/digest", "schedule": "0 8 * * *"}], "regions": ["fra1"]}"#);

pub(super) fn celery<'a>(requirements: &'a str, settings: &'a str) -> Vec<(&'a str, &'a str)> {
    let mut files = django(requirements, settings);
    files.push(("shop/celery.py", "app = Celery('shop')\n"));
    files
}

pub(super) fn rails<'a>(gems: &'a str, production: &'a str, others: &Files<'a>) -> Vec<(&'a str, &'a str)> {
    let mut files = vec![("Gemfile", gems), ("bin/rails", ""), ("config/environments/production.rb", production)];
    files.extend(others);
    files
}

pub(super) fn laravel(example: &str) -> [(&str, &str); 7] {
    [
        ("composer.json", r#"{"require": {"laravel/framework": "^12"}}"#),
        ("artisan", ""),
        ("public/index.php", ""),
        (".env.example", example),
        ("config/queue.php", "env('QUEUE_CONNECTION', 'sync')"),
        ("app/Jobs/Invoice.php", "class Invoice implements ShouldQueue { public $queue = 'mail'; }"),
        ("routes/console.php", "Schedule::command('invoices:send')->daily();"),
    ]
}

pub(super) fn spec_of(files: &Files<'_>, approach: Approach) -> VersionSpec {
    let project = detect_with(files, &[], approach, &ExistingApplication::default()).unwrap();
    let checked = manifest::parse(&project.manifest).unwrap_or_else(|faults| panic!("{faults:?}"));
    assert_eq!(checked.notices, [], "{}", project.manifest);
    checked.spec
}

/// The types with their quantities, as in `web=1 worker=0`.
fn quantities(spec: &VersionSpec) -> String {
    let types = spec.instance_types.iter().map(|spec| format!("{}={}", spec.name, spec.quantity));
    types.collect::<Vec<_>>().join(" ")
}

pub(super) fn planned_quantities(files: &Files<'_>) -> String {
    quantities(&spec_of(files, Approach::LanguageWithPort))
}

/// H3
#[test]
fn celery_gets_a_worker_one_scheduler_and_a_redis() {
    let files = celery("django\ncelery[redis]\n", CELERY_SETTINGS);

    let spec = spec_of(&files, Approach::LanguageWithPort);

    assert_eq!(quantities(&spec), "web=1 worker=1 scheduler=1");
    assert_eq!(Vec::from_iter(spec.instance_types.iter().map(|spec| spec.exclusive)), [false, false, true]);
    check(
        &files,
        &["celery -A shop.celery:app worker", "app beat", "`queue` is a Redis", "CELERY_BROKER_URL: \"{url}\""],
    );
}

#[test]
fn celery_gets_its_broker_and_its_queues_from_fixed_settings() {
    let settings = "CELERY_BROKER_URL = 'redis://localhost'\nCELERY_RESULT_BACKEND = 'redis://localhost'\n\
        CELERY_TASK_ROUTES = {'shop.tasks.*': {'queue': 'mail'}}\n";
    let mut files = celery("django\ncelery\nredis\n", settings);
    files.push(("shop/tasks.py", "@shared_task\ndef send(): pass\n"));

    check(&files, &["by CELERY_BROKER_URL, CELERY_RESULT_BACKEND", "--queues celery,mail", "!quantity", "!beat"]);
}

#[test]
fn worker_of_a_flask_factory_runs_the_module_that_calls_it() {
    let files = [
        ("requirements.txt", "flask\ncelery\nFlask-Redis\n"),
        ("app.py", FLASK),
        ("forum/factory.py", "def create_app(): pass\n"),
        ("forum/extensions.py", "celery = Celery('forum')\n@celery.task\ndef send(): pass\n"),
        ("celery_worker.py", "from forum.extensions import celery  # noqa\n\napp = create_app()\n"),
    ];

    check(&files, &["celery -A celery_worker:celery worker", "`queue` is a Redis", "!quantity"]);
}

#[test]
fn worker_without_its_broker_is_named_with_the_remedy() {
    let amqp = CELERY_SETTINGS.replace("redis://", "amqp://");
    let with_broker = ExistingApplication {
        variables: [("CELERY_BROKER_URL".to_owned(), String::new())].into(),
        ..ExistingApplication::default()
    };
    let files = celery("django\ncelery\n", &amqp);

    check(&files, &["!name: worker", "RabbitMQ", "`pm env set My-shop CELERY_BROKER_URL`"]);
    assert_has(&plan_for(&files, &with_broker), &["name: worker", "!quantity", "!RabbitMQ"]);
}

#[test]
fn without_redis_on_a_node_the_rest_is_deployed() {
    let files = celery("django\ncelery[redis]\n", CELERY_SETTINGS);
    let runtimes = [RuntimeView { plugin: manifest::runtime::PYTHON.to_owned(), version: "3.13".to_owned(), nodes: 1 }];
    let existing = ExistingApplication::default();

    let project = detect_with(&files, &runtimes, Approach::Language, &existing).unwrap();

    assert_eq!(quantities(&manifest::parse(&project.manifest).unwrap().spec), "web=1");
    assert_has(&project.notices().join("\n"), &["app worker", "app beat", "`pm runtime add redis`"]);
}

#[test]
fn running_application_gets_its_worker_once_it_has_a_redis() {
    let files = celery("django\ncelery[redis]\n", CELERY_SETTINGS);
    let running = ExistingApplication { kept: Some(Vec::new()), ..ExistingApplication::default() };
    let with_redis =
        ExistingApplication { services: [(REDIS.to_owned(), "queue".to_owned())].into(), ..running.clone() };

    assert_has(
        &plan_for(&files, &running),
        &["!name: worker", "`pm service create My-shop queue --plugin managedredis`"],
    );
    assert_has(&plan_for(&files, &with_redis), &["name: worker", "!quantity", "${{services.queue.url}}"]);
}

#[test]
fn likely_worker_is_named_with_the_command_that_starts_it() {
    let files = celery("django\ncelery[redis]\n", "");

    assert_eq!(planned_quantities(&files), "web=1 worker=0");
    check(&files, &["because no task was found", "`pm scale My-shop worker=1`"]);
}

#[test]
fn procfile_keeps_its_commands_and_its_scheduler_is_exclusive() {
    let mut files = celery("django\ncelery[redis]\n", CELERY_SETTINGS);
    files.push(("Procfile", "web: gunicorn shop.wsgi\ntasks: celery -A shop worker\nbeat: celery -A shop beat\n"));

    let spec = spec_of(&files, Approach::LanguageWithPort);

    assert_eq!(quantities(&spec), "web=1 tasks=1 beat=1");
    assert!(spec.instance_types[2].exclusive);
}

#[test]
fn rq_works_on_the_queues_that_the_code_names() {
    let settings = "RQ_QUEUES = {\n  'high': {'URL': os.getenv('REDIS_URL')},\n  'low': {'URL': REDIS},\n}\nA = 1\n";
    let fixed = "RQ_QUEUES = {'default': {'HOST': 'localhost'}}\n";
    let flask = format!(
        "{FLASK}from rq import Queue\nmail = Queue('mail', connection=from_url(os.getenv('REDIS_URL')))\n\
         mail.enqueue(send)\n"
    );

    check(&django("django\ndjango-rq\n", settings), &["rqworker --with-scheduler high low`", "!quantity"]);
    assert_eq!(planned_quantities(&django("django\ndjango-rq\n", fixed)), "web=1 worker=0");
    check(
        &[("requirements.txt", "flask\nrq\n"), ("app.py", &flask)],
        &["--with-scheduler mail`", "!--url", "!quantity"],
    );
}

/// M3
#[test]
fn sidekiq_gets_a_redis_although_no_code_names_its_variable() {
    check(
        &rails("gem 'sidekiq'\n", SIDEKIQ, &[]),
        &["`worker` runs `bundle exec sidekiq`", "`queue` is a Redis", "!quantity", "!no database is added"],
    );
}

#[test]
fn sidekiq_works_on_the_queues_of_the_jobs_unless_its_file_names_them() {
    let jobs = ("app/jobs/all.rb", "queue_as :mail\nsidekiq_options retry: 1, queue: 'reports'\n");
    let configuration = ("config/sidekiq.yml", ":queues: [mail]\n");

    check(&rails("gem 'sidekiq'\n", SIDEKIQ, &[jobs]), &["sidekiq --queue default --queue mail --queue reports`"]);
    check(&rails("gem 'sidekiq'\n", SIDEKIQ, &[jobs, configuration]), &["`bundle exec sidekiq`"]);
}

#[test]
fn queues_in_the_database_of_rails_get_a_worker_unless_they_run_in_the_server() {
    let schema = ("db/queue_schema.rb", "create_table 'solid_queue_jobs'\ncreate_table 'good_jobs'\n");
    let in_puma = ("config/puma.rb", "plugin :solid_queue\n");
    let good_job = "config.active_job.queue_adapter = :good_job\n";

    assert_eq!(planned_quantities(&rails("gem 'solid_queue'\n", SOLID_QUEUE, &[schema])), "web=1 worker=1");
    assert_eq!(planned_quantities(&rails("gem 'solid_queue'\n", SOLID_QUEUE, &[])), "web=1 worker=0");
    assert_eq!(planned_quantities(&rails("gem 'solid_queue'\n", SOLID_QUEUE, &[schema, in_puma])), "web=1");
    check(&rails("gem 'good_job'\n", good_job, &[schema]), &["good_job start", "!quantity", "!Redis"]);
}

#[test]
fn only_the_image_of_rails_starts_a_worker_by_itself() {
    let mut python = celery("django\ncelery[redis]\n", CELERY_SETTINGS);
    python.push(("Dockerfile", "FROM python:3.13\nCOPY . .\nCMD gunicorn shop.wsgi\n"));
    let ruby = rails("gem 'sidekiq'\n", SIDEKIQ, &[RAILS_IMAGE]);

    assert_eq!(quantities(&spec_of(&python, Approach::Dockerfile)), "web=1 worker=0 scheduler=0");
    assert_eq!(quantities(&spec_of(&ruby, Approach::Dockerfile)), "web=1 worker=1");
}

/// H3
#[test]
fn master_key_is_asked_for_only_if_rails_cannot_start_without_it() {
    let credentials = [("config/credentials.yml.enc", "c2VhbGVk")];

    check(&rails("", "config.require_master_key = true\n", &credentials), &["ask RAILS_MASTER_KEY"]);
    check(&rails("", "", &credentials), &["`pm env set My-shop RAILS_MASTER_KEY`", "!ask RAILS"]);

    let with_key = [credentials[0], ("config/master.key", "0123")];
    check(&rails("", "config.require_master_key = true\n", &with_key), &["!RAILS_MASTER_KEY"]);
}

/// M3
#[test]
fn procfile_with_only_a_worker_keeps_the_server_unless_that_worker_is_the_application() {
    let bot = r#"{"scripts": {"start": "node index.js"}, "dependencies": {"express": "5"}}"#;
    let ruby = rails("gem 'sidekiq'\n", SIDEKIQ, &[("Procfile", "worker: bundle exec sidekiq -c 2\n")]);

    assert_eq!(planned_quantities(&ruby), "web=1 worker=1");
    assert_eq!(planned_quantities(&[("package.json", bot), ("Procfile", "worker: node mail.js\n")]), "web=1 worker=0");
    assert_eq!(planned_quantities(&[("package.json", bot), ("Procfile", "worker: node index.js\n")]), "worker=0");
}

/// H3
#[test]
fn laravel_gets_a_worker_and_a_cron_for_each_minute() {
    let files = laravel("QUEUE_CONNECTION=database\n");

    let spec = spec_of(&files, Approach::LanguageWithPort);

    let web = &spec.instance_types[0];
    assert_eq!(quantities(&spec), "web=1 worker=1");
    assert_eq!(web.crons[0].command.as_deref(), Some("php artisan schedule:run"));
    assert_eq!(web.crons[0].overlap, Overlap::Allow);
    check(&files, &["queue:work --queue=default,mail", "QUEUE_CONNECTION: \"database\"", "!Redis"]);
}

#[test]
fn connection_of_laravel_decides_on_the_worker_and_the_redis() {
    check(&laravel("QUEUE_CONNECTION=redis\n"), &["`queue` is a Redis", "name: worker", "!quantity", "`ext-redis`"]);
    check(&laravel(""), &["jobs run inside requests", "!name: worker", "schedule:run"]);
}

#[test]
fn background_tasks_of_laravel_get_a_scheduler_that_keeps_running() {
    let mut files = laravel("").to_vec();
    files.push(("app/Console/Kernel.php", "$schedule->command('report')->daily()->runInBackground();"));

    let spec = spec_of(&files, Approach::LanguageWithPort);

    assert_eq!(quantities(&spec), "web=1 scheduler=1");
    assert!(spec.instance_types[0].crons.is_empty());
    assert!(spec.instance_types[1].exclusive);
}

#[test]
fn worker_script_runs_with_its_development_packages() {
    let package = r#"{"scripts": {"start": "node app.js", "worker": "tsx worker.ts"},
        "dependencies": {"bullmq": "5"}, "devDependencies": {"tsx": "4"}}"#;
    let code = ("app.js", "new Queue('mail', {connection: {url: process.env.REDIS_URL}})");
    let without_queue = package.replace("bullmq", "lodash");
    let started_together = package.replace("node app.js", "npm run worker & node app.js");

    check(
        &[("package.json", package), code],
        &["`worker` runs `npm run worker`", "`queue` is a Redis", "!quantity", "!for development are removed"],
    );
    assert_eq!(planned_quantities(&[("package.json", &without_queue)]), "web=1 worker=0");
    assert_eq!(planned_quantities(&[("package.json", &started_together), code]), "web=1");
}

/// H3
#[test]
fn kamal_gives_its_roles_variables_and_volumes() {
    let files = rails("gem 'solid_queue'\n", SOLID_QUEUE, &[("config/deploy.yml", KAMAL)]);
    let with_image = [files.as_slice(), &[RAILS_IMAGE]].concat();

    let image = spec_of(&with_image, Approach::Dockerfile);

    assert_eq!(quantities(&image), "web=1 job=1");
    for spec in &image.instance_types {
        let volumes = spec.runtime.image().unwrap().volumes.iter().map(|volume| volume.path.as_str());
        assert_eq!(Vec::from_iter(volumes), ["/rails/invoices"]);
    }
    assert_eq!(planned_quantities(&files), "web=1 job=1");
    check(
        &files,
        &["JOB_CONCURRENCY: \"3\"", "!shop-db", "`pm env set My-shop STRIPE_KEY`", "data in `invoices", "!192.0.2.1"],
    );
}

#[test]
fn role_of_kamal_with_the_cron_daemon_is_not_started() {
    let kamal = KAMAL.replace("bin/jobs", "cron -f");
    let files = rails("", "", &[("config/deploy.yml", kamal.as_str())]);

    assert_eq!(planned_quantities(&files), "web=1 job=0");
    check(&files, &["`pm cron add My-shop`"]);
}

/// H3
#[test]
fn crons_of_vercel_request_their_paths_with_the_secret_that_the_code_checks() {
    let package = ("package.json", r#"{"dependencies": {"next": "15"}}"#);
    let guarded = [package, VERCEL, ("app/api/digest/route.ts", "check(process.env.CRON_SECRET)")];

    let open = spec_of(&[package, VERCEL], Approach::LanguageWithPort);
    let with_secret = spec_of(&guarded, Approach::LanguageWithPort);

    assert_eq!(open.instance_types[0].crons[0].uri, "/api/digest");
    // A command would have to go through a router, which only waits for 60 seconds.
    assert_eq!(with_secret.instance_types[0].crons[0].uri, "/api/digest");
    check(&guarded, &["generate CRON_SECRET", "`regions` is not carried over", "!vercel.json is not read"]);
}

/// H11
#[test]
fn variable_of_an_example_is_used_or_named() {
    let example = (".env.example", "PORT=3000\nCURRENCY=EUR\nSHOP_NAME=Corner\n");
    let node = [("package.json", "{}"), ("server.js", "process.env.CURRENCY; load(schema)"), example];
    let go = [("go.mod", "module shop\n"), ("main.go", "package main\n"), example];

    check(&node, &["are used for CURRENCY\n", "reads them: SHOP_NAME;", "`pm env set My-shop SHOP_NAME`"]);
    check(&go, &["reads them: CURRENCY, SHOP_NAME;"]);
}

#[test]
fn file_of_kamal_is_read_despite_ruby_that_prepares_it_but_not_despite_a_condition() {
    let prepared = format!("<% require \"dotenv\"; Dotenv.load(\".env\") %>\n{KAMAL}");
    let conditional = format!("<% if ENV['STAGING'] %>\n{KAMAL}<% end %>\n");

    assert_eq!(planned_quantities(&rails("", "", &[("config/deploy.yml", prepared.as_str())])), "web=1 job=1");
    check(&rails("", "", &[("config/deploy.yml", conditional.as_str())]), &["variables and volumes are left out"]);
}

#[test]
fn queue_whose_settings_are_not_read_gets_a_worker_without_instances() {
    let django_q = django("django\ndjango-q2\n", "");
    let declared = [&django_q[..], &[("Procfile", "web: serve\nbackground: python manage.py qcluster\n")]].concat();

    assert_eq!(planned_quantities(&django_q), "web=1 worker=0");
    assert_eq!(planned_quantities(&declared), "web=1 background=0");
    check(&django_q, &["python manage.py qcluster", "`pm scale My-shop worker=1`"]);
    check(&rails("gem 'delayed_job_active_record'\n", "", &[]), &["bundle exec rake jobs:work"]);
}

#[test]
fn worker_that_a_user_has_scaled_gets_no_advice_to_scale_it() {
    let procfile = "web: python app.py\nmail: python mail.py\nreports: python reports.py\n";
    let files = [("requirements.txt", "flask"), ("app.py", FLASK), ("Procfile", procfile)];
    let worker = |has_instances| ExistingType { is_public: false, port: None, shares_variables: false, has_instances };
    let types = [("mail".to_owned(), worker(true)), ("reports".to_owned(), worker(false))];
    let existing = ExistingApplication { types: types.into(), ..ExistingApplication::default() };

    let notices = detect_compose(&files, &[], &existing, ComposeOptions::default()).unwrap().notices();

    assert_has(&notices.join("\n"), &["`pm scale My-shop reports=1`", "!mail=1"]);
}
