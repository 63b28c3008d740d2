//! The popular packages for queues and schedulers on PyPI, npm, RubyGems and Packagist.

use common::manifest::runtime;

use super::{Work, laravel, node, python, python_queues, ruby, symfony};
use crate::draft::Draft;
use crate::evidence::dependencies::Dependencies;
use crate::needs::Survey;
use crate::needs::variables::Variables;

/// Works out the programs of a queue from the project's code. Returns none if the code does not show them.
type Planner = fn(&Survey<'_>, &Variables, &mut Draft) -> Option<Work>;

/// A library that runs tasks in the background.
pub(super) struct QueuePackage {
    pub(super) name: &'static str,
    /// Its packages, with `|` between them.
    pub(super) packages: &'static str,
    /// The usual command of its process. Words in capitals are for the user to fill in.
    pub(super) example: &'static str,
    /// A pattern for the commands that run its process.
    pub(super) command_pattern: &'static str,
    pub(super) placement: Placement,
    pub(super) planner: Option<Planner>,
}

/// The process in which a library runs its tasks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Placement {
    /// A worker.
    Worker,
    /// A worker, or any process that loads the code that this pattern matches.
    Consumer(&'static str),
    /// A scheduler that has its own process.
    Scheduler,
    /// The web server, unless the project has a process for its scheduler.
    WebOrScheduler,
    /// The web server.
    Web,
}

impl QueuePackage {
    const fn planned(self, planner: Planner) -> Self {
        Self { planner: Some(planner), ..self }
    }
}

const fn worker(
    name: &'static str,
    packages: &'static str,
    example: &'static str,
    command_pattern: &'static str,
) -> QueuePackage {
    QueuePackage { name, packages, example, command_pattern, placement: Placement::Worker, planner: None }
}

const fn scheduler(package: &'static str, example: &'static str, command_pattern: &'static str) -> QueuePackage {
    QueuePackage { placement: Placement::Scheduler, ..worker(package, package, example, command_pattern) }
}

/// A scheduler that is only a library, without a command.
const fn library(package: &'static str, placement: Placement) -> QueuePackage {
    QueuePackage { placement, ..worker(package, package, "", "") }
}

/// A queue of Node.js, whose worker is the project's own program.
const fn consumer(name: &'static str, packages: &'static str, code_pattern: &'static str) -> QueuePackage {
    let queue = worker(name, packages, "node WORKER.js", r"\bworkers?(\.[cm]?[jt]s)?(\s|$)");
    QueuePackage { placement: Placement::Consumer(code_pattern), ..queue }.planned(node::find)
}

#[rustfmt::skip]
const PYTHON: &[QueuePackage] = &[
    worker("Celery", "celery|django-celery-beat|django-celery-results|celery-redbeat", "celery -A MODULE worker",
        r"celery\b.*[ \x22]worker\b").planned(python::celery),
    worker("RQ", "django-rq|rq|flask-rq|flask-rq2", "rq worker QUEUE", r"\brq ?worker").planned(python::rq),
    worker("Django Q", "django-q2|django-q", "python manage.py qcluster", r"\bqcluster\b")
        .planned(python_queues::django_q),
    worker("Huey", "huey", "huey_consumer MODULE.huey", r"run_huey|huey_consumer").planned(python_queues::huey),
    worker("Dramatiq", "dramatiq|django-dramatiq|flask-dramatiq|flask-melodramatiq", "dramatiq MODULE",
        r"dramatiq\b|\bflask\b.* worker\b").planned(python_queues::dramatiq),
    worker("Procrastinate", "procrastinate", "python -m procrastinate --app=MODULE.app worker",
        r"procrastinate\b.*\bworker\b").planned(python_queues::procrastinate),
    worker("django-tasks", "django-tasks-db|django-tasks", "python manage.py db_worker", r"\bdb_worker\b")
        .planned(python_queues::django_tasks),
    worker("arq", "arq", "arq MODULE.WorkerSettings", r"\barq\b").planned(python_queues::arq),
    worker("Taskiq", "taskiq|taskiq-redis|taskiq-aio-pika|taskiq-nats", "taskiq worker MODULE:broker",
        r"\btaskiq\W+worker\b").planned(python_queues::taskiq),
    worker("SAQ", "saq", "saq MODULE.settings", r"\bsaq\b"),
    worker("PgQueuer", "pgqueuer", "pgq run MODULE:FACTORY", r"\bpgq(ueuer)?\W+run\b"),
    worker("Docket", "pydocket", "docket worker --tasks MODULE:TASKS", r"\bdocket\W+worker\b"),
    worker("FastStream", "faststream", "faststream run MODULE:app", r"\bfaststream\W+run\b"),
    worker("django-background-tasks", "django-background-tasks|django4-background-tasks",
        "python manage.py process_tasks", r"\bprocess_tasks\b"),
    worker("Temporal", "temporalio", "python WORKER.py", r"worker\.py\b"),
    worker("Hatchet", "hatchet-sdk", "python WORKER.py", r"worker\.py\b"),
    scheduler("rq-scheduler", "rqscheduler", r"\brqscheduler\b"),
    scheduler("periodiq", "periodiq MODULE", r"periodiq\b"),
    scheduler("django-cron", "while sleep 60; do python manage.py runcrons; done", r"\bruncrons\b"),
    library("flask-apscheduler", Placement::Web),
    library("apscheduler", Placement::WebOrScheduler),
    library("django-apscheduler", Placement::WebOrScheduler),
    library("schedule", Placement::WebOrScheduler),
    library("aiocron", Placement::WebOrScheduler),
];

#[rustfmt::skip]
const NODE: &[QueuePackage] = &[
    consumer("bullmq", "bullmq|@nestjs/bullmq", r"\bnew (\w+\.)?Worker\b|@Processor\("),
    consumer("bull", "bull|@nestjs/bull", r"\.process\(|@Processor\("),
    consumer("bee-queue", "bee-queue", r"\.process\("),
    consumer("pg-boss", "pg-boss", r"\.work[(<]"),
    consumer("graphile-worker", "graphile-worker", r"\brun\(\s*\{"),
    consumer("agenda", "agenda|@hokify/agenda", r"(?i)agenda\w*\.start\("),
    consumer("kue", "kue", r"\.process\("),
    consumer("node-resque", "node-resque", r"\bnew (\w+\.)?(Multi)?Worker\b"),
    consumer("sqs-consumer", "sqs-consumer", r"\bConsumer\.create\("),
    consumer("Temporal", "@temporalio/worker", r"\bWorker\.create\("),
    consumer("Hatchet", "@hatchet-dev/typescript-sdk", r"\.worker\("),
    library("@nestjs/schedule", Placement::Web),
    library("@elysiajs/cron", Placement::Web),
    library("bree", Placement::WebOrScheduler),
    library("cron", Placement::WebOrScheduler),
    library("croner", Placement::WebOrScheduler),
    library("node-cron", Placement::WebOrScheduler),
    library("node-schedule", Placement::WebOrScheduler),
    library("toad-scheduler", Placement::WebOrScheduler),
];

#[rustfmt::skip]
const RUBY: &[QueuePackage] = &[
    worker("Sidekiq", "sidekiq|sidekiq-pro|sidekiq-ent|sidekiq-cron|sidekiq-scheduler", "bundle exec sidekiq",
        r"\bsidekiq(swarm)?\b").planned(ruby::sidekiq),
    worker("Solid Queue", "solid-queue", "bin/jobs", r"bin/jobs\b|solid_queue:start|SolidQueue::Supervisor")
        .planned(ruby::solid_queue),
    worker("GoodJob", "good-job", "bundle exec good_job start", r"\bgood_job\b").planned(ruby::good_job),
    worker("Delayed Job", "delayed-job-active-record|delayed-job|delayed-job-mongoid", "bundle exec rake jobs:work",
        r"jobs:work|\bdelayed_job\b").planned(ruby::delayed_job),
    worker("Resque", "resque", "QUEUE=* bundle exec rake environment resque:work", r"resque:work|resque-pool")
        .planned(ruby::resque),
    worker("Que", "que", "bundle exec que", r"\bque\b").planned(ruby::que),
    worker("delayed", "delayed", "bundle exec rake delayed:work", r"delayed:work"),
    worker("queue_classic", "queue-classic", "bundle exec rake qc:work", r"qc:work"),
    worker("Shoryuken", "shoryuken", "bundle exec shoryuken --rails --queues QUEUE", r"\bshoryuken\b"),
    worker("Sneakers", "sneakers|kicks", "bundle exec rake sneakers:run", r"\bsneakers\b"),
    worker("Karafka", "karafka", "bundle exec karafka server", r"\bkarafka\b"),
    worker("Racecar", "racecar", "bundle exec racecar CONSUMER", r"\bracecar\b"),
    worker("Faktory", "faktory-worker-ruby", "bundle exec faktory-worker", r"\bfaktory-worker\b"),
    worker("Backburner", "backburner", "bundle exec rake backburner:work", r"\bbackburner\b"),
    scheduler("resque-scheduler", "bundle exec rake environment resque:scheduler", r"resque[:-]scheduler"),
    scheduler("clockwork", "bundle exec clockwork CLOCK.rb", r"\bclockwork\b"),
    scheduler("ruby-clock", "bundle exec clock", r"exec clock\b"),
    scheduler("crono", "bundle exec crono", r"\bcrono\b"),
    library("sucker-punch", Placement::Web),
    library("rufus-scheduler", Placement::WebOrScheduler),
];

#[rustfmt::skip]
const PHP: &[QueuePackage] = &[
    worker("Laravel", "laravel/framework|laravel/lumen-framework", "php artisan queue:work",
        r"queue:(work|listen)|artisan\W+horizon").planned(laravel::find),
    worker("Symfony Messenger", "symfony/messenger|symfony/doctrine-messenger|symfony/redis-messenger|\
        symfony/amqp-messenger", "php bin/console messenger:consume TRANSPORT", r"messenger:consume")
        .planned(symfony::messenger),
    worker("Enqueue", "enqueue/enqueue-bundle", "php bin/console enqueue:consume", r"enqueue:consume"),
    worker("RabbitMqBundle", "php-amqplib/rabbitmq-bundle", "php bin/console rabbitmq:consumer NAME", r"rabbitmq:"),
    worker("yii2-queue", "yiisoft/yii2-queue", "php yii queue/listen", r"queue/(listen|run)"),
    worker("cakephp/queue", "cakephp/queue", "bin/cake queue worker", r"cake\S* (queue )?worker"),
    worker("cakephp-queue", "dereuromark/cakephp-queue", "bin/cake queue run", r"cake\S* queue run"),
    worker("codeigniter4/queue", "codeigniter4/queue", "php spark queue:work QUEUE", r"spark queue:work"),
    worker("think-queue", "topthink/think-queue", "php think queue:work", r"think queue:"),
    worker("php-resque", "resque/php-resque|chrisboulton/php-resque", "QUEUE=* vendor/bin/resque", r"\bresque\b"),
    scheduler("symfony/scheduler", "php bin/console messenger:consume scheduler_default",
        r"messenger:consume.*(scheduler_|--all)"),
    scheduler("crunzphp/crunz", "while sleep 60; do vendor/bin/crunz schedule:run; done", r"\bcrunz\b"),
];

/// The packages that only write a crontab, which nothing in a sandbox runs.
pub(super) const CRONTAB_WRITERS: [(&str, &str); 2] =
    [(runtime::RUBY, "whenever"), (runtime::PYTHON, "django-crontab")];

/// The libraries that a project depends on, each with the file that lists it.
pub(super) fn used<'a>(
    language: &str,
    packages: &'a Dependencies,
) -> impl Iterator<Item = (&'static QueuePackage, &'a str)> + use<'a> {
    let table = match language {
        runtime::PYTHON => PYTHON,
        runtime::NODE => NODE,
        runtime::RUBY => RUBY,
        runtime::PHP => PHP,
        _ => &[],
    };
    table.iter().filter_map(|queue| Some((queue, packages.get(queue.packages)?.file.as_str())))
}
