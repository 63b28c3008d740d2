//! Every queue and scheduler of a project runs, or is named with a warning.

use super::workers::{CELERY_SETTINGS, SIDEKIQ, celery, laravel, planned_quantities, rails};
use super::{FLASK, SETTINGS, check, django};

const DRAMATIQ: &str = "dramatiq.set_broker(RedisBroker(url=os.environ['REDIS_URL']))\n";
const ACTOR: (&str, &str) = ("mail.py", "@dramatiq.actor\ndef send(): pass\n");

#[test]
fn jobs_of_procrastinate_do_not_wait_forever() {
    let settings = format!("{SETTINGS}INSTALLED_APPS += ['procrastinate.contrib.django']\n");
    let tasks = "app = App(connector=PsycopgConnector(conninfo=os.environ['DATABASE_URL']))\n";
    let alone = [("requirements.txt", "flask\npsycopg\nprocrastinate\n"), ("app.py", FLASK), ("tasks.py", tasks)];

    check(&django("django\npsycopg\nprocrastinate\n", &settings), &["manage.py procrastinate worker`", "!quantity"]);
    check(&alone, &["procrastinate --app tasks.app worker`", "schema --apply", "!quantity"]);
}

#[test]
fn dramatiq_in_flask_gets_a_worker_unless_its_address_is_fixed() {
    let files =
        |broker| [("requirements.txt", "flask\ndramatiq[redis]\n"), ("app.py", FLASK), ("broker.py", broker), ACTOR];

    check(&files(DRAMATIQ), &["`dramatiq broker mail --processes 2`", "`queue` is a Redis", "!quantity"]);
    check(&files("dramatiq.set_broker(RedisBroker())\n"), &["no worker runs for Dramatiq", "quantity: 0"]);
    check(&files(""), &["no worker runs for Dramatiq", "`worker: dramatiq MODULE` to a Procfile"]);
}

#[test]
fn other_queues_with_a_clear_command_run() {
    let flask = |requirements, jobs| [("requirements.txt", requirements), ("app.py", FLASK), ("jobs.py", jobs)];
    let arq = "class WorkerSettings:\n    redis_settings = RedisSettings.from_dsn(os.environ['REDIS_URL'])\n";
    let taskiq = "broker = ListQueueBroker(os.environ['REDIS_URL'])\n@broker.task\nasync def send(): pass\n";
    let tasks = "TASKS = {'default': {'BACKEND': 'django_tasks_db.DatabaseBackend'}}\n";
    let django_q = "INSTALLED_APPS = ['django_q']\nQ_CLUSTER = {'orm': 'default'}\n";

    check(&flask("flask\narq\n", arq), &["`arq jobs.WorkerSettings`", "!quantity"]);
    check(&flask("flask\ntaskiq-redis\n", taskiq), &["`taskiq worker jobs:broker`", "!quantity"]);
    check(&django("django\ndjango-tasks-db\n", tasks), &["db_worker --queue-name '*'`", "!quantity"]);
    check(&django("django\ndjango-q2\n", django_q), &["qcluster`", "!quantity"]);
    check(&rails("gem 'resque'\n", "config.active_job.queue_adapter = :resque\n", &[]), &["resque:work`", "!quantity"]);
}

#[test]
fn second_queue_is_not_hidden_by_the_first() {
    let mut files = celery("django\ncelery[redis]\ndjango-tasks-db\nsaq\n", CELERY_SETTINGS);
    files.push(("shop/queues.py", "TASKS = {'default': {'BACKEND': 'django_tasks_db.DatabaseBackend'}}\n"));
    let declared = [&files[..], &[("Procfile", "web: serve\nworker: celery -A shop worker\n")]].concat();

    assert_eq!(planned_quantities(&files), "web=1 worker=1 scheduler=1 django-tasks-worker=1");
    check(
        &declared,
        &["`worker` runs the tasks of Celery", "no worker runs for django-tasks", "no worker runs for SAQ"],
    );
}

#[test]
fn queue_with_an_unknown_command_gets_a_warning() {
    let symfony = |transports| {
        [
            ("composer.json", r#"{"require": {"symfony/messenger": "^7"}}"#),
            ("public/index.php", ""),
            ("config/packages/messenger.yaml", transports),
        ]
    };
    let procfile = ("Procfile", "web: puma\nsqs: bundle exec shoryuken\n");

    check(&symfony("async: '%env(MESSENGER_TRANSPORT_DSN)%'\n"), &["no worker runs for Symfony Messenger"]);
    check(&symfony("sync: 'sync://'\n"), &["inside requests", "!no worker"]);
    check(
        &rails("gem 'whenever'\ngem 'clockwork'\n", "", &[]),
        &["runs for whenever", "no scheduler runs for clockwork"],
    );
    check(&rails("gem 'shoryuken'\n", "", &[procfile]), &["Shoryuken do not run, because `sqs` has no instances"]);
}

#[test]
fn worker_file_that_nothing_loads_is_not_said_to_run_inside_web() {
    let package = r#"{"scripts": {"start": "node app.js"}, "dependencies": {"bullmq": "5", "node-cron": "3"}}"#;
    let files = |server| [("package.json", package), ("app.js", server), ("worker.js", "new Worker('mail', send)")];

    check(&files(""), &["no worker runs for bullmq", "runs the tasks of node-cron"]);
    check(&files("require('./worker')"), &["!no worker", "`web` probably runs the tasks of bullmq"]);
}

#[test]
fn queue_of_a_workspace_gets_a_warning_unless_a_member_runs_it() {
    let member = r#"{"scripts": {"start": "node index.js"}, "dependencies": {"bullmq": "5"}}"#;
    let files = [("package.json", r#"{"workspaces": ["apps/*"]}"#), ("apps/api/package.json", member)];
    let with_worker = [&files[..], &[("apps/worker/package.json", member)]].concat();

    check(&files, &["apps/api/package.json: no worker runs for bullmq"]);
    check(&with_worker, &["`worker` probably runs the tasks of bullmq", "!no worker"]);
}

#[test]
fn worker_of_laravel_does_not_miss_queues() {
    let code = "#[Queue('a')]\nfunction viaQueue(): string { return 'b'; }\n\
        function viaQueues(): array { return ['sms' => 'c']; }\nQueue::route(Job::class, queue: 'd');\n";
    let example = "QUEUE_CONNECTION=database\n";
    let files = [&laravel(example)[..], &[("app/Routes.php", code)]].concat();
    let only_table = [&laravel(example)[..5], &[("database/migrations/1_create_jobs_table.php", "")]].concat();

    check(&files, &["takes the queues `default`, `a`, `b`, `mail`, `c`, `d`"]);
    check(&only_table, &["queue:work`, and takes the queue `default`"]);
}

#[test]
fn worker_of_sidekiq_does_not_miss_queues() {
    let jobs = ("app/all.rb", "Job.set(queue: :low).perform_later\nself.deliver_later_queue_name = 'mail'\n");
    let procfile = ("Procfile", "worker: bundle exec sidekiq -q default -q low\n");

    check(&rails("gem 'sidekiq'\n", SIDEKIQ, &[jobs]), &["takes the queues `default`, `low`, `mail`"]);
    check(&rails("gem 'sidekiq'\n", SIDEKIQ, &[jobs, procfile]), &["sends tasks to `mail`, but no worker"]);
}

#[test]
fn intervals_of_celery_do_not_restart_with_each_release() {
    let files = celery("django\ncelery[redis]\n", CELERY_SETTINGS);
    let declared = [&files[..], &[("Procfile", "web: serve\nbeat: celery -A shop beat\n")]].concat();

    check(&files, &["--scheduler paasmaker_beat:Scheduler", "cat > ./paasmaker_beat.py", "!restarts the intervals"]);
    check(&declared, &["restarts the intervals", "!paasmaker_beat"]);
}
