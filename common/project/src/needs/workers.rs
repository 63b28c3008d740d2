//! Adds the workers and the schedulers that a project's frameworks need, but that none of its files declares.
//!
//! `find` asks the file of the project's language for its work. `broker` then gets that work a Redis, and `add` runs
//! each program, or says why it does not. A worker that crashes fails the deployment, so any doubt leaves the worker at
//! zero instances.

pub(super) mod broker;
mod laravel;
mod node;
mod python;
mod ruby;

use common::manifest::runtime;
use common::pattern::{compile, pattern};

use self::broker::{Broker, BrokerState};
use super::variables::Variables;
use super::{Survey, slow_visitors};
use crate::draft::cron::{Cron, CronAction};
use crate::draft::programs::{image_of, program};
use crate::draft::{Draft, Keys, Process, Program, StopSettings};
use crate::evidence::dockerfile;
use crate::evidence::frameworks::{TaskQueue, UsedFramework};

/// The most queues that a command names. Large applications have about a dozen.
const QUEUES_MAX: usize = 30;
/// The grace period of a worker in an image. The default of images is shorter than the 25 seconds that Sidekiq takes.
const IMAGE_GRACE_SECONDS: u32 = 30;
/// The time limit of a scheduler's cron. Its runs overlap, so a task that always hangs leaves one more command running
/// each minute. With this limit, they stay below the 32 commands that a node runs for all applications together.
const SCHEDULER_TIMEOUT: &str = "30m";

/// The background work of a project.
pub(super) struct Work {
    /// The file that shows the work.
    place: String,
    broker: Broker,
    programs: Vec<BackgroundProgram>,
}

/// A worker or a scheduler.
struct BackgroundProgram {
    role: BackgroundRole,
    command: String,
    /// A pattern for the project's own commands that do the same.
    equivalent_pattern: String,
    /// The file that it comes from.
    place: String,
    /// The reason not to start it. It completes "because …".
    doubt: Option<&'static str>,
}

/// The way in which a program runs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum BackgroundRole {
    /// Takes tasks from a queue, in any number of instances.
    Worker,
    /// Keeps running, and must never run in two releases at once.
    Scheduler,
    /// Runs the tasks that are due in this minute, and exits.
    MinutelyCron,
}

impl BackgroundProgram {
    fn new(role: BackgroundRole, command: impl Into<String>, equivalent_pattern: &str, place: &str) -> Self {
        Self {
            role,
            command: command.into(),
            equivalent_pattern: equivalent_pattern.to_owned(),
            place: place.to_owned(),
            doubt: None,
        }
    }

    /// Records a reason not to start the program if the condition holds. The first reason counts.
    fn doubt_if(&mut self, condition: bool, reason: &'static str) {
        if condition {
            self.doubt.get_or_insert(reason);
        }
    }
}

impl BackgroundRole {
    /// The name of the instance type or of the cron.
    const fn name(self) -> &'static str {
        match self {
            Self::Worker => "worker",
            Self::Scheduler | Self::MinutelyCron => "scheduler",
        }
    }

    /// True if the name of a declared process suggests this role.
    fn is_suggested_by(self, name: &str) -> bool {
        match self {
            Self::Worker => pattern!(r"work|queue|job|celery$|sidekiq|horizon").is_match(name),
            Self::Scheduler | Self::MinutelyCron => pattern!(r"beat|clock|cron|schedul").is_match(name),
        }
    }
}

/// The work of the first task queue that the project uses.
pub(super) fn find(survey: &Survey<'_>, variables: &Variables, draft: &mut Draft) -> Option<Work> {
    if survey.language == runtime::NODE {
        return node::find(survey, draft);
    }

    survey.frameworks.iter().find_map(|used| match used.framework.queue? {
        TaskQueue::Celery => python::celery(survey, variables, draft),
        TaskQueue::Rq => python::rq(survey),
        TaskQueue::Sidekiq => ruby::sidekiq(survey),
        TaskQueue::SolidQueue => ruby::solid_queue(survey, draft),
        TaskQueue::GoodJob => ruby::good_job(survey, draft),
        TaskQueue::Laravel => laravel::find(survey, variables, draft),
        TaskQueue::Unchecked(template) => Some(unchecked_work(used, template)),
    })
}

/// A worker that is only named. The last word of its command identifies it among the project's own commands.
fn unchecked_work(used: &UsedFramework, template: &str) -> Work {
    let subcommand = template.rsplit(' ').next().unwrap_or_default();
    let worker = BackgroundProgram {
        doubt: Some("the settings of its queue are not checked"),
        ..BackgroundProgram::new(BackgroundRole::Worker, used.command(template), subcommand, &used.file)
    };
    Work { place: used.file.clone(), broker: Broker::Unchecked, programs: vec![worker] }
}

/// Adds the programs, once the databases are known.
pub(super) fn add(survey: &Survey<'_>, work: Work, draft: &mut Draft) {
    let state = broker::conclude(survey, &work, draft);
    let declares_workers = draft.processes.iter().any(|process| process.is_worker);
    let is_image_unsuitable = draft.is_image() && !runs_any_command(survey, draft);

    for mut background in work.programs {
        let name = background.role.name();
        let uses_broker = background.role != BackgroundRole::MinutelyCron;
        let is_worker = background.role == BackgroundRole::Worker;
        background.doubt_if(uses_broker && state != BrokerState::Ready, "no broker is known to be connected");
        background.doubt_if(is_image_unsuitable, "the image may need another command for it");

        if adopt_declared(survey, &background, draft) || is_declared_otherwise(survey, &background, draft) {
            if let BrokerState::Missing(remedy) = &state {
                draft.warn(format!("{}: the project's worker cannot take tasks, because {remedy}", work.place));
            }
            continue;
        }
        background.doubt_if(is_worker && declares_workers, "the project declares other workers");

        // Without a type, the deployment after the remedy starts the program. A type at zero would stay there.
        if let BrokerState::Missing(remedy) = &state
            && uses_broker
            && !survey.existing.types.contains_key(name)
        {
            draft.warn(format!("{}: `{}` does not run, because {remedy}", background.place, background.command));
        } else if draft.is_member {
            draft.notice(format!(
                "{}: `{}` does not run, because a member has only one process: add it to the manifest that `pm init` \
                 writes",
                background.place, background.command
            ));
        } else if background.role == BackgroundRole::MinutelyCron {
            add_cron(&background, draft);
        } else {
            add_process(&background, draft);
        }
    }
}

/// True for an image like the one that Rails generates, whose entry point runs the command that it is given.
///
/// With another platform's file, the types do not share their volumes. With a compose file, that file is the plan.
fn runs_any_command(survey: &Survey<'_>, draft: &Draft) -> bool {
    let entry_point = dockerfile::last_arguments(survey.source, "ENTRYPOINT");
    survey.uses("Rails").is_some()
        && draft.platform_file.is_none()
        && draft.variables_without_value.is_none()
        && entry_point.is_none_or(|entry_point| entry_point.contains("docker-entrypoint"))
}

/// Lets a declared worker with the same command take the program's place. Returns false if there is none.
fn adopt_declared(survey: &Survey<'_>, background: &BackgroundProgram, draft: &mut Draft) -> bool {
    let equivalent = compile(&background.equivalent_pattern);
    let is_equivalent = |process: &Process| {
        process.is_worker && equivalent.is_match(&slow_visitors::start_text(survey.source, &process.program))
    };
    let Some(process) = draft.processes.iter_mut().find(|process| is_equivalent(process)) else {
        return false;
    };

    if background.role != BackgroundRole::Worker {
        process.keys.insert("exclusive", true.into());
    }

    let declares_numbers = survey.source.text("app.json").is_some_and(|text| text.contains("\"formation\""));
    let waits_for_scaling = process.quantity == Some(0) && process.reason.starts_with("Procfile") && !declares_numbers;
    // This command exits after one run, which would count as a crash.
    let exits = matches!(&process.program, Program::Shell(command) if command.contains("schedule:run"));
    if waits_for_scaling && background.doubt.is_none() && !exits {
        process.quantity = None;
        process.skip_in_previews();
    }
    true
}

/// True if the project probably runs the program under its own name, in a cron, or next to its server.
fn is_declared_otherwise(survey: &Survey<'_>, background: &BackgroundProgram, draft: &Draft) -> bool {
    let source = survey.source;
    let equivalent = compile(&background.equivalent_pattern);

    let is_in_process = |process: &Process| {
        background.role.is_suggested_by(&process.name)
            || equivalent.is_match(&slow_visitors::start_text(source, &process.program))
            || process.crons.iter().any(|cron| equivalent.is_match(cron.action.text()))
    };
    let is_supervised = || {
        source
            .find(|path| path.contains("supervisor") || path.contains("crontab"))
            .filter_map(|path| source.text(path))
            .any(|text| equivalent.is_match(&text))
    };

    draft.processes.iter().any(is_in_process) || (draft.is_image() && is_supervised())
}

fn add_process(background: &BackgroundProgram, draft: &mut Draft) {
    let name = background.role.name();
    let image = image_of(draft);
    let mut process = Process::new(name, program(image.as_ref(), &background.command), &background.place);
    process.is_worker = true;

    if let Some(web) = draft.processes.iter().find(|process| !process.is_worker) {
        process.env.clone_from(&web.env);
        process.language.clone_from(&web.language);
    }
    process.skip_in_previews();

    if background.role == BackgroundRole::Scheduler {
        process.keys.insert("exclusive", true.into());
    }
    if image.is_some() && draft.stop.is_none() {
        process.stop = Some(StopSettings { signal: "TERM".to_owned(), grace_seconds: IMAGE_GRACE_SECONDS });
    }

    // The plan's line for an image does not show its command.
    if image.is_some() {
        draft.explain(&background.place, format!("the command of `{name}` is `{}`", background.command));
    }
    if let Some(doubt) = background.doubt {
        process.quantity = Some(0);
        draft.explain(&background.place, format!("`{name}` runs only if you scale it, because {doubt}"));
    }
    draft.add_process(process);
}

fn add_cron(background: &BackgroundProgram, draft: &mut Draft) {
    let BackgroundProgram { command, place, .. } = background;
    let name = background.role.name();
    if let Some(doubt) = background.doubt {
        return draft.notice(format!(
            "{place}: the scheduled tasks do not run, because {doubt}: \
             `pm cron add APP {name} '* * * * *' --command '{command}'` runs them"
        ));
    }
    let Some(web) = draft.processes.iter_mut().min_by_key(|process| process.is_worker) else {
        return;
    };

    // Each run is for another minute. Without overlaps, the tasks that are due during a long task would be skipped.
    let keys = Keys::from([("name", name.into()), ("overlap", "allow".into()), ("timeout", SCHEDULER_TIMEOUT.into())]);
    web.crons.push(Cron { keys, ..Cron::new("* * * * *", CronAction::Program(command.clone()), place) });
    web.skip_in_previews();
    draft.explain(place, format!("the cron `{name}` runs `{command}` every minute, for up to {SCHEDULER_TIMEOUT}"));
}

/// The names of queues without repetitions, in their first order, which is their priority for most workers.
fn distinct_queues<'a>(names: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
    let mut queues = Vec::new();
    for name in names {
        if !queues.contains(&name) && queues.len() < QUEUES_MAX {
            queues.push(name);
        }
    }
    queues
}
