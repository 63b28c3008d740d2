//! The workers and schedulers of Celery and RQ.

use common::launch::quoted;
use common::pattern::{capture, pattern};

use super::broker::Broker;
use super::celery_queues::{self, WrittenWorkers};
use super::queue_names::QueueNames;
use super::{BackgroundProgram, BackgroundRole, Work, distinct_queues};
use crate::draft::Draft;
use crate::evidence::code::{File, Match};
use crate::needs::Survey;
use crate::needs::variables::Variables;

/// The processes of a worker of Celery or Dramatiq. Their default is one for each core of the node, whatever the memory allows.
pub(super) const WORKER_PROCESSES: u32 = 2;
/// The most characters of `RQ_QUEUES` that are read.
const RQ_SETTING_MAX_CHARACTERS: usize = 4000;

/// A file of the project as Python imports it.
pub(super) struct PythonModule {
    /// The directory that must be in Python's path; none for the top of the project.
    pub(super) directory: Option<String>,
    pub(super) name: String,
}

impl PythonModule {
    pub(super) fn new(survey: &Survey<'_>, path: &str) -> Self {
        let django_directory = survey.uses("Django").and_then(|django| django.file.strip_suffix("/manage.py"));
        let directory = django_directory.or_else(|| (!survey.source.has("src/__init__.py")).then_some("src"));
        let inside = directory.and_then(|directory| path.strip_prefix(directory)?.strip_prefix('/'));

        let name = inside.unwrap_or(path).trim_end_matches(".py").trim_end_matches("/__init__").replace('/', ".");
        Self { directory: inside.and(directory).map(str::to_owned), name }
    }

    /// The beginning of a command that imports the module.
    pub(super) fn environment(&self) -> String {
        self.directory.as_ref().map(|directory| format!("env PYTHONPATH={} ", quoted(directory))).unwrap_or_default()
    }
}

pub(super) fn celery(survey: &Survey<'_>, variables: &Variables, draft: &mut Draft) -> Option<Work> {
    let written = WrittenWorkers::find(survey.source);
    let application = celery_application(survey, &written)?;
    let place = application.place();
    let celery = celery_command(survey, &application);
    let schedule =
        survey.code.find(pattern!(r#"(?i)beat_schedule['"]?\]? *[=:]|add_periodic_task\(|['"]django_celery_beat['"]"#));

    let queues = celery_queues::find(survey, &written, draft);
    let mut programs = vec![celery_worker(survey, &celery, queues, &place)];
    programs.extend(schedule.as_ref().map(|schedule| celery_beat(survey, &application, &schedule.place(), draft)));

    let has_tasks = survey.code.find(pattern!(r"@(\w+\.)*(shared_task|task)\b")).is_some();
    let is_eager = survey.code.matches(pattern!(r"(?i)always_eager *= *True")).any(|eager| eager.is_unconditional());
    // Such an application has its settings only after the factory has run, which a worker would not do.
    let awaits_factory = survey.uses("Django").is_none()
        && application.group(2) == "Celery("
        && survey.code.find(pattern!(r"def create_app\(")).is_some();
    for background in &mut programs {
        background.doubt_if(!has_tasks && schedule.is_none(), "no task was found");
        background.doubt_if(is_eager, "the settings run tasks inside requests");
        background.doubt_if(awaits_factory, "`create_app` may have to configure Celery first");
    }

    name_conditional_eager(survey, variables, draft);
    Some(Work { place, broker: celery_broker(survey, variables), programs })
}

/// Names settings that may bypass the worker, unless the project reads a variable for its broker, which the plan sets.
fn name_conditional_eager(survey: &Survey<'_>, variables: &Variables, draft: &mut Draft) {
    let reads_broker = variables.iter().any(|(name, variable)| name.contains("BROKER") && !variable.line.is_empty());
    if reads_broker {
        return;
    }

    if let Some(eager) =
        survey.code.matches(pattern!(r"(?i)always_eager *= *True")).find(|eager| !eager.is_unconditional())
    {
        draft.notice(format!(
            "{}: under a condition, tasks run inside requests, and the worker gets none: check that this condition \
             does not hold in production",
            eager.place()
        ));
    }
}

/// The assignment or the import of the application. Its groups are the variable and the beginning of the value.
fn celery_application<'a>(survey: &'a Survey<'_>, written: &WrittenWorkers) -> Option<Match<'a>> {
    let configured = pattern!(
        r#"(?m)^(\w+)(?: *: *[\w.]+)? *= *([\w.()]+\.extensions\[['"]celery|(?:make|create|init)_celery\w*\(|celery_init_app\()"#
    );
    let constructed = pattern!(r"(?m)^(\w+)(?: *: *[\w.]+)? *= *(?:celery\.)?(Celery\()");
    if let Some(application) = survey.code.find(configured).or_else(|| celery_after_factory(survey)) {
        return Some(application);
    }

    let is_used = |candidate: &Match<'_>| written.use_module(&PythonModule::new(survey, &candidate.file.path).name);
    survey.code.matches(constructed).find(is_used).or_else(|| survey.code.find(constructed))
}

/// The import of the application in a module such as `celery_worker.py`, which runs Flask's factory to configure it.
fn celery_after_factory<'a>(survey: &'a Survey<'_>) -> Option<Match<'a>> {
    let is_for_workers = |file: &File| {
        pattern!(r"(celery|worker)\w*\.py$").is_match(&file.path)
            && pattern!(r"(?m)^(\w+ *= *)?create_app\(").is_match(&file.text)
    };
    let imports = pattern!(r"(?m)^from [\w.]+ import (?:\w+, *)*(celery(?:_app)?) *(?:[,#\r]|$)");
    survey.code.matches(imports).find(|import| is_for_workers(import.file))
}

/// The command up to Celery's subcommand.
fn celery_command(survey: &Survey<'_>, application: &Match<'_>) -> String {
    let module = PythonModule::new(survey, &application.file.path);
    format!("{}celery -A {}", module.environment(), quoted(&format!("{}:{}", module.name, application.group(1))))
}

fn celery_worker(survey: &Survey<'_>, celery: &str, queues: QueueNames, place: &str) -> BackgroundProgram {
    let mut command = format!("{celery} worker --loglevel INFO");
    if survey.code.find(pattern!(r"(?i)(worker|celeryd)_concurrency")).is_none() {
        command = format!("{command} --concurrency {WORKER_PROCESSES}");
    }

    // Without a list of queues in the settings, a worker takes only the default queue.
    if queues.names.len() > 1 && queues.configuration.is_none() {
        command = format!("{command} --queues {}", queues.names.join(","));
    }

    BackgroundProgram { queues, ..BackgroundProgram::worker(command, place) }
}

fn celery_beat(survey: &Survey<'_>, application: &Match<'_>, place: &str, draft: &Draft) -> BackgroundProgram {
    let uses_database = survey.code.find(pattern!(r#"['"]django_celery_beat['"]"#)).is_some();
    let names_scheduler = survey.code.find(pattern!(r"(?i)beat_scheduler\b")).is_some();
    let forgets_last_runs = !uses_database && !names_scheduler;
    // Nothing can be added to an image.
    let gets_own_scheduler = forgets_last_runs && !draft.is_image();

    let option = if uses_database && !names_scheduler {
        "--scheduler django_celery_beat.schedulers:DatabaseScheduler"
    } else if gets_own_scheduler {
        "--scheduler paasmaker_beat:Scheduler"
    } else {
        // In the application's directory, this file would look like data that must be kept.
        "--schedule /tmp/celerybeat-schedule"
    };

    // Celery searches the working directory for the application, but not for the scheduler.
    let directory = PythonModule::new(survey, &application.file.path).directory;
    let environment = if gets_own_scheduler && directory.is_none() { "env PYTHONPATH=.:$PYTHONPATH " } else { "" };
    let celery = celery_command(survey, application);
    let command = format!("{environment}{celery} beat --loglevel INFO {option}");
    let mut beat =
        BackgroundProgram::new(BackgroundRole::Scheduler, command, r"celery\b.*[ \x22](beat|--beat|-B)\b", place);
    if gets_own_scheduler {
        let path = quoted(&format!("{}/paasmaker_beat.py", directory.as_deref().unwrap_or(".")));
        beat.build = Some(format!("cat > {path} <<'END'\n{}END", include_str!("beat.py")));
    }

    let interval = pattern!(r#"(?:['"]schedule['"]: *|add_periodic_task\(\s*)(?:\d|[\w.]*timedelta\()"#);
    if forgets_last_runs && let Some(interval) = survey.code.find(interval) {
        beat.warning_without_build = Some(format!(
            "{}: each deployment restarts the intervals of Celery Beat, so a task with a long interval may never run: \
             use `crontab` for it, or the scheduler of `celery-redbeat`",
            interval.place()
        ));
    }
    beat
}

/// Celery prefers the variables `CELERY_BROKER_URL` and `CELERY_RESULT_BACKEND` to the project's settings.
fn celery_broker(survey: &Survey<'_>, variables: &Variables) -> Broker {
    let broker_lines = survey.code.matches(pattern!(r"(?i)broker.*")).map(|line| line.group(0));
    let broker_variables = variables.iter().filter(|(name, _)| name.contains("BROKER"));
    let samples = broker_variables.flat_map(|(_, variable)| variable.samples());
    let mentions = Vec::from_iter(broker_lines.chain(samples)).join("\n");

    if pattern!(r"(?i)amqp|rabbit|sqs://").is_match(&mentions) && !pattern!(r"(?i)redis").is_match(&mentions) {
        return Broker::Unavailable(
            "the cluster has no service for its broker, such as RabbitMQ: \
             run `pm env set APP CELERY_BROKER_URL`, and deploy again",
        );
    }
    if !survey.packages.has("redis|django-redis|channels-redis") {
        return Broker::Unavailable(
            "it has no broker: add the package `redis`, or run `pm env set APP CELERY_BROKER_URL`, and deploy again",
        );
    }

    let local_backend =
        pattern!(r#"(?i)(result_backend|\bbackend)['"]?\]? *[=:] *['"]redis://(localhost|127\.|redis\b)"#);
    let mut names = vec!["CELERY_BROKER_URL"];
    if survey.code.find(local_backend).is_some() {
        names.push("CELERY_RESULT_BACKEND");
    }
    Broker::Redis(names)
}

pub(super) fn rq(survey: &Survey<'_>, _: &Variables, _: &mut Draft) -> Option<Work> {
    django_rq(survey).or_else(|| plain_rq(survey))
}

fn django_rq(survey: &Survey<'_>) -> Option<Work> {
    let manage = &survey.uses("Django")?.file;
    let setting = survey.code.find(pattern!(r"(?m)^RQ_QUEUES\b.*?="))?;
    let text: String = setting.after().chars().take(RQ_SETTING_MAX_CHARACTERS).collect();
    // The setting ends where the next statement begins.
    let value = capture(pattern!(r"(?s)^(.*?)\n\w"), &text).unwrap_or(&text);

    let entries = pattern!(r#"['"]([a-z][\w.-]*)['"] *: *(?:\{|[A-Z_]{3})"#).captures_iter(value);
    let queues = distinct_queues(entries.filter_map(|entry| Some(entry.get(1)?.as_str())));
    let command = format!("python {} rqworker --with-scheduler {}", quoted(manage), queues.join(" "));

    let place = setting.place();
    let mut worker = BackgroundProgram::worker(command.trim_end(), &place);
    worker.queues = QueueNames::new(queues.iter().copied());
    worker.doubt_if(queues.is_empty(), "the names of its queues are computed");
    worker.doubt_if(
        pattern!(r#"['"](HOST|URL)['"] *: *['"]"#).is_match(value),
        "RQ_QUEUES has a fixed address instead of REDIS_URL",
    );
    Some(Work { place, broker: Broker::Redis(Vec::new()), programs: vec![worker] })
}

fn plain_rq(survey: &Survey<'_>) -> Option<Work> {
    let files = || survey.code.0.iter().filter(|file| pattern!(r"(?m)^\s*(from|import) rq\b").is_match(&file.text));
    let queues = Vec::from_iter(files().flat_map(|file| file.matches(pattern!(r"\bQueue\(\s*(?:name *= *)?([^,)]*)"))));
    let place = queues.first()?.place();

    let names = Vec::from_iter(queues.iter().map(|queue| queue_name(queue.group(1))));
    let own_program = files().find(|file| !file.path.contains('/') && file.text.contains(".work("));
    let command = match own_program {
        Some(file) => format!("python {}", quoted(&file.path)),
        None => {
            let known_names = distinct_queues(names.iter().flatten().copied());
            // With `--url`, the list of processes would show the password.
            format!("RQ_REDIS_URL=$REDIS_URL exec rq worker --with-scheduler {}", known_names.join(" "))
        }
    };

    let mut worker = BackgroundProgram::worker(command.trim_end(), &place);
    if own_program.is_none() {
        worker.queues = QueueNames::new(names.iter().flatten().copied());
    }
    worker.doubt_if(own_program.is_none() && names.contains(&None), "the names of its queues are computed");
    worker.doubt_if(survey.code.find(pattern!(r"\.enqueue\w*\(|\.delay\(")).is_none(), "no task was found");
    Some(Work { place, broker: Broker::Redis(Vec::new()), programs: vec![worker] })
}

/// The name of a queue, given the first argument of `Queue`. None if the name is computed.
fn queue_name(argument: &str) -> Option<&str> {
    if argument.is_empty() || argument.starts_with("connection") {
        return Some("default");
    }
    capture(pattern!(r#"^['"](\w[\w.-]*)['"]"#), argument)
}
