//! The workers of Python's queues other than Celery and RQ.

use common::launch::quoted;
use common::pattern::pattern;
use regex::Regex;

use super::broker::Broker;
use super::python::{PythonModule, WORKER_PROCESSES};
use super::{BackgroundProgram, BackgroundRole, Work};
use crate::draft::Draft;
use crate::evidence::code::{Match, expression};
use crate::needs::Survey;
use crate::needs::variables::Variables;

const FIXED_ADDRESS: &str = "its broker's address does not come from a variable";
const UNCHECKED: &str = "the settings of its queue are not checked";

/// A worker that is a command of Django's `manage.py`.
fn django_worker(survey: &Survey<'_>, arguments: &str, place: Option<String>) -> Option<BackgroundProgram> {
    let django = survey.uses("Django")?;
    let command = django.command(&format!("python {{file}} {arguments}"));
    Some(BackgroundProgram::worker(command, &place.unwrap_or_else(|| django.file.clone())))
}

/// The text in the brackets that a match opens.
fn arguments<'a>(opening: &Match<'a>) -> &'a str {
    expression(opening.after(), &[])
}

/// True if the arguments of a connection have a literal address, or leave it to a default.
fn has_fixed_address(arguments: &str) -> bool {
    arguments.trim().is_empty()
        || pattern!(r#"(?i)^\s*['"]\w+://|\b(url|host|dsn|conninfo)['"]? *[=:] *['"]"#).is_match(arguments)
}

/// The other modules in which a pattern matches, each after a space.
fn other_modules(survey: &Survey<'_>, pattern: &Regex, main: &PythonModule) -> String {
    let files = survey.code.0.iter().filter(|file| pattern.is_match(&file.text));
    let modules = files.map(|file| PythonModule::new(survey, &file.path));
    modules
        .filter(|module| module.name != main.name && module.directory == main.directory)
        .flat_map(|module| [" ".to_owned(), quoted(&module.name)])
        .collect()
}

pub(super) fn django_q(survey: &Survey<'_>, _: &Variables, _: &mut Draft) -> Option<Work> {
    let setting = survey.code.find(pattern!(r"(?m)^Q_CLUSTER\b.*?= *\{"));
    let is_installed = survey.code.find(pattern!(r#"['"]django_q['".]"#)).is_some();
    let uses_database = setting.as_ref().is_some_and(|setting| pattern!(r#"['"]orm['"]"#).is_match(arguments(setting)));

    let mut worker = django_worker(survey, "qcluster", setting.as_ref().map(Match::place))?;
    worker.doubt_if(!is_installed || !uses_database, "Q_CLUSTER does not name the database as its broker");
    Some(Work::of(worker, Broker::Unchecked))
}

pub(super) fn huey(survey: &Survey<'_>, _: &Variables, _: &mut Draft) -> Option<Work> {
    let mut worker = django_worker(survey, "run_huey", None)?;
    worker.doubt_if(true, UNCHECKED);
    Some(Work::of(worker, Broker::Unchecked))
}

pub(super) fn django_tasks(survey: &Survey<'_>, _: &Variables, draft: &mut Draft) -> Option<Work> {
    let backend = pattern!(r#"['"]django_tasks(_db|\.backends\.database)[\w.]*\.DatabaseBackend"#);
    if let Some(backend) = survey.code.find(backend) {
        let worker = django_worker(survey, "db_worker --queue-name '*'", Some(backend.place()))?;
        return Some(Work::of(worker, Broker::Unchecked));
    }
    if survey.code.find(pattern!(r"(?m)^\s*TASKS\b")).is_some() {
        return None;
    }

    let conclusion = "django-tasks runs its tasks inside requests, because the settings have no TASKS";
    draft.explain(&survey.uses("Django")?.file, conclusion.to_owned());
    Some(Work::without_programs())
}

pub(super) fn dramatiq(survey: &Survey<'_>, _: &Variables, _: &mut Draft) -> Option<Work> {
    if survey.packages.has("django-dramatiq") {
        return django_dramatiq(survey);
    }

    let broker = survey.code.find(pattern!(r"\bRedisBroker\("))?;
    let module = PythonModule::new(survey, &broker.file.path);
    let actor = pattern!(r"(?m)^@(dramatiq\.)?actor\b");
    let actors = other_modules(survey, actor, &module);
    let command =
        format!("{}dramatiq {}{actors} --processes {WORKER_PROCESSES}", module.environment(), quoted(&module.name));

    let is_set_on_import = broker.file.matches(pattern!(r"\bset_broker\(")).any(|call| call.is_unconditional());
    let mut worker = BackgroundProgram::worker(command, &broker.place());
    worker.doubt_if(survey.code.find(actor).is_none(), "no task was found");
    worker.doubt_if(!is_set_on_import, "importing its module may not call `set_broker`");
    worker.doubt_if(has_fixed_address(arguments(&broker)), FIXED_ADDRESS);
    worker.doubt_if(survey.uses("Django").is_some(), "Django may have to be set up first");
    Some(Work::of(worker, Broker::Redis(Vec::new())))
}

fn django_dramatiq(survey: &Survey<'_>) -> Option<Work> {
    let setting = survey.code.find(pattern!(r"(?m)^DRAMATIQ_BROKER\b.*?= *\{"));
    let value = setting.as_ref().map(arguments).unwrap_or_default();
    let uses_redis = value.contains("RedisBroker");

    let command = format!("rundramatiq --processes {WORKER_PROCESSES}");
    let mut worker = django_worker(survey, &command, setting.as_ref().map(Match::place))?;
    worker.doubt_if(!uses_redis, "DRAMATIQ_BROKER does not name a Redis");
    worker.doubt_if(has_fixed_address(value) || !value.contains("url"), FIXED_ADDRESS);
    Some(Work::of(worker, if uses_redis { Broker::Redis(Vec::new()) } else { Broker::Unchecked }))
}

pub(super) fn procrastinate(survey: &Survey<'_>, _: &Variables, _: &mut Draft) -> Option<Work> {
    if let Some(installed) = survey.code.find(pattern!(r#"['"]procrastinate\.contrib\.django['"]"#)) {
        let worker = django_worker(survey, "procrastinate worker", Some(installed.place()))?;
        return Some(Work::of(worker, Broker::Postgres));
    }

    let constructed = pattern!(r"(?m)^(\w+) *= *(?:procrastinate\.)?App\(");
    let application = survey.code.matches(constructed).find(|call| arguments(call).contains("connector"))?;
    let module = PythonModule::new(survey, &application.file.path);
    let target = quoted(&format!("{}.{}", module.name, application.group(1)));
    let program = format!("{}python -m procrastinate --app {target}", module.environment());

    // The other connectors can only add jobs.
    let connector = application.file.matches(pattern!(r"\b(Psycopg|Aiopg)Connector\(")).next();
    let has_other_tasks = !other_modules(survey, pattern!(r"(?m)^@\w+\.task\b"), &module).is_empty();
    let imports_tasks = pattern!(r"import_paths|add_tasks_from").is_match(&application.file.text);

    let mut worker = BackgroundProgram::worker(format!("{program} worker"), &application.place());
    worker.doubt_if(connector.is_none(), "its connector may not be able to run a worker");
    worker.doubt_if(connector.is_some_and(|call| has_fixed_address(arguments(&call))), FIXED_ADDRESS);
    worker.doubt_if(has_other_tasks && !imports_tasks, "its application has no `import_paths` for the tasks");
    // Applying the schema fails if the tables exist, and the check fails if they do not.
    worker.setup = Some(format!("{program} healthchecks || {program} schema --apply"));
    Some(Work::of(worker, Broker::Postgres))
}

pub(super) fn arq(survey: &Survey<'_>, _: &Variables, _: &mut Draft) -> Option<Work> {
    let settings = survey.code.find(pattern!(r"(?m)^class (\w*WorkerSettings)\b"))?;
    let module = PythonModule::new(survey, &settings.file.path);
    let command = format!("{}arq {}", module.environment(), quoted(&format!("{}.{}", module.name, settings.group(1))));

    let connection = survey.code.find(pattern!(r"\bRedisSettings(\.from_dsn)?\("));
    let is_fixed = connection.is_none_or(|call| has_fixed_address(arguments(&call)));
    let mut worker = BackgroundProgram::worker(command, &settings.place());
    worker.doubt_if(is_fixed || !settings.after().contains("redis_settings"), FIXED_ADDRESS);
    Some(Work::of(worker, Broker::Redis(Vec::new())))
}

pub(super) fn taskiq(survey: &Survey<'_>, _: &Variables, _: &mut Draft) -> Option<Work> {
    let task = pattern!(r"(?m)^@\w*broker\.task\b");
    let command = |subcommand: &str, assignment: &Match<'_>| {
        let module = PythonModule::new(survey, &assignment.file.path);
        let target = quoted(&format!("{}:{}", module.name, assignment.group(1)));
        format!("{}taskiq {subcommand} {target}{}", module.environment(), other_modules(survey, task, &module))
    };

    let broker = survey.code.find(pattern!(r"(?m)^(\w+)(?: *: *\w+)? *= *(?:ListQueue|RedisStream)Broker\("))?;
    let mut programs = vec![BackgroundProgram::worker(command("worker", &broker), &broker.place())];
    if let Some(scheduler) = survey.code.find(pattern!(r"(?m)^(\w+) *= *TaskiqScheduler\(")) {
        let command = command("scheduler", &scheduler);
        programs.push(BackgroundProgram::new(
            BackgroundRole::Scheduler,
            command,
            r"taskiq\W+scheduler",
            &scheduler.place(),
        ));
    }
    for background in &mut programs {
        background.doubt_if(survey.code.find(task).is_none(), "no task was found");
        background.doubt_if(has_fixed_address(arguments(&broker)), FIXED_ADDRESS);
    }
    Some(Work { place: broker.place(), broker: Broker::Redis(Vec::new()), programs })
}
