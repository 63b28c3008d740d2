//! Adds the workers and the schedulers that a project's frameworks need, but that none of its files declares.
//!
//! `table` lists the libraries. `find` asks the planner of each library that the project uses for its work. `broker`
//! then gets that work a Redis, and `add` runs each program, unless `declared` finds it among the project's processes.
//! `unplanned` accounts for the libraries whose command is not known, so the plan names every library. A worker that
//! crashes fails the deployment, so any doubt leaves the worker at zero instances, with a warning.

pub(super) mod broker;
mod celery_queues;
mod declared;
mod laravel;
mod node;
pub(super) mod other_lists;
mod python;
mod python_queues;
mod queue_names;
mod ruby;
mod symfony;
mod table;
pub(super) mod unplanned;

use common::manifest::runtime;
use common::pattern::pattern;

use self::broker::{Broker, BrokerState};
use self::queue_names::QueueNames;
use self::table::{Placement, QueuePackage};
use super::variables::Variables;
use super::{Survey, slow_visitors};
use crate::draft::cron::{Cron, CronAction};
use crate::draft::programs::{image_of, program};
use crate::draft::{Command, Draft, Keys, Process, label};
use crate::evidence::dockerfile;
use crate::languages::node::FILE as PACKAGE_FILE;

/// The most queues that a command names. Large applications have about a dozen.
const QUEUES_MAX: usize = 30;
/// The time limit of a scheduler's cron. Its runs overlap, so a task that always hangs leaves one more command running
/// each minute. With this limit, they stay below the 32 commands that a node runs for all applications together.
const SCHEDULER_TIMEOUT: &str = "30m";

/// A library of the table that a project depends on.
pub(super) struct UsedQueue {
    queue: &'static QueuePackage,
    /// The file that lists its package.
    file: String,
    /// None if its programs are not known.
    work: Option<Work>,
}

/// The programs of one library.
struct Work {
    /// The file that shows the work.
    place: String,
    broker: Broker,
    programs: Vec<BackgroundProgram>,
}

/// A worker or a scheduler.
struct BackgroundProgram {
    role: BackgroundRole,
    command: String,
    /// A pattern for the project's own commands that do the same; none if it is the library's pattern.
    equivalent_pattern: Option<String>,
    queues: QueueNames,
    /// A build command that writes a file for it.
    build: Option<String>,
    /// A warning that applies if it runs without that file.
    warning_without_build: Option<String>,
    /// A release command that it needs.
    setup: Option<String>,
    /// The file that it comes from.
    place: String,
    /// The reason not to start it. It completes "because …".
    doubt: Option<&'static str>,
    /// The reason why it has no broker, and the remedy.
    missing_broker: Option<String>,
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

impl Work {
    fn of(worker: BackgroundProgram, broker: Broker) -> Self {
        Self { place: worker.place.clone(), broker, programs: vec![worker] }
    }

    /// The work of a library that needs no process. The plan has another line that says why.
    const fn without_programs() -> Self {
        Self { place: String::new(), broker: Broker::Unchecked, programs: Vec::new() }
    }
}

impl BackgroundProgram {
    fn worker(command: impl Into<String>, place: &str) -> Self {
        Self {
            role: BackgroundRole::Worker,
            command: command.into(),
            equivalent_pattern: None,
            setup: None,
            build: None,
            warning_without_build: None,
            queues: QueueNames::default(),
            place: place.to_owned(),
            doubt: None,
            missing_broker: None,
        }
    }

    fn new(role: BackgroundRole, command: impl Into<String>, equivalent_pattern: &str, place: &str) -> Self {
        Self { role, equivalent_pattern: Some(equivalent_pattern.to_owned()), ..Self::worker(command, place) }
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

/// The names of the project's libraries that have their own worker, for the plan's list of frameworks.
pub(super) fn names<'a>(survey: &'a Survey<'_>) -> impl Iterator<Item = &'static str> + use<'a> {
    let queues = table::used(survey.language, &survey.packages).map(|(queue, _)| queue);
    queues.filter(|queue| queue.placement == Placement::Worker).map(|queue| queue.name)
}

/// The libraries that the project uses, with their work.
pub(super) fn find(survey: &Survey<'_>, variables: &Variables, draft: &mut Draft) -> Vec<UsedQueue> {
    table::used(survey.language, &survey.packages)
        .map(|(queue, file)| {
            draft.named_queues.insert(queue.name);
            let work = queue.planner.and_then(|planner| planner(survey, variables, draft));
            UsedQueue { queue, file: file.to_owned(), work }
        })
        .collect()
}

/// Adds the programs, once the databases are known.
pub(super) fn add(survey: &Survey<'_>, queues: Vec<UsedQueue>, draft: &mut Draft) {
    let declares_workers = draft.processes.iter().any(|process| process.is_worker);
    let mut has_queue = false;

    for mut used in queues {
        let Some(work) = used.work.take() else {
            unplanned::report(survey, &used, draft);
            continue;
        };

        let is_consumer = matches!(used.queue.placement, Placement::Consumer(_));
        let lacks_worker = work.programs.iter().all(|background| background.role != BackgroundRole::Worker);
        has_queue |= is_consumer;
        if is_consumer && lacks_worker {
            unplanned::report(survey, &used, draft);
        }

        let state = broker::conclude(survey, &work, draft);
        for mut background in work.programs {
            let uses_broker = background.role != BackgroundRole::MinutelyCron;
            let is_image_unsuitable = draft.is_image() && !runs_any_command(survey, draft);
            background.doubt_if(uses_broker && state != BrokerState::Ready, "no broker is known to be connected");
            background.doubt_if(is_image_unsuitable, "the image may need another command for it");

            if !leave_to_declared(survey, &used, &background, draft) {
                let is_worker = background.role == BackgroundRole::Worker;
                background.doubt_if(is_worker && declares_workers, "the project declares other workers");
                if let BrokerState::Missing(remedy) = &state
                    && uses_broker
                {
                    background.missing_broker = Some(remedy.clone());
                }
                add_program(survey, used.queue, &background, draft);
            } else if let BrokerState::Missing(remedy) = &state {
                let library = used.queue.name;
                draft.warn(format!("{}: the worker of {library} cannot take tasks, because {remedy}", work.place));
            }
        }
    }

    if !has_queue {
        add_scripts_without_queue(survey, draft);
    }
    unplanned::warn_about_crontabs(survey, draft);
}

/// Reports the declared process that runs the program. Returns false if there is none.
fn leave_to_declared(survey: &Survey<'_>, used: &UsedQueue, background: &BackgroundProgram, draft: &mut Draft) -> bool {
    let command_pattern = background.equivalent_pattern.as_deref().unwrap_or(used.queue.command_pattern);
    let runner = declared::adopt(survey, background, command_pattern, draft)
        .or_else(|| declared::find(survey, background.role, command_pattern, draft));
    let Some(runner) = runner else { return false };

    let names_scheduler = |process: &Process| {
        pattern!(r"--scheduler| -S ").is_match(&slow_visitors::start_text(survey.source, &process.program))
    };
    if let Some(warning) = &background.warning_without_build
        && !draft.processes.iter().any(names_scheduler)
    {
        draft.warn(warning.clone());
    }

    if background.role == BackgroundRole::Worker {
        declared::report(survey, used, &runner, draft);
        queue_names::warn_about_missed(survey, background, draft);
    }
    true
}

/// Adds a program that the project does not declare, or warns that it does not run.
fn add_program(survey: &Survey<'_>, queue: &QueuePackage, background: &BackgroundProgram, draft: &mut Draft) {
    let BackgroundProgram { command, place, .. } = background;
    let library = queue.name;
    let role = background.role.name();
    let is_taken = draft.processes.iter().any(|process| process.name == role);
    let name = if is_taken { label(&format!("{library}-{role}")) } else { role.to_owned() };

    // Without a type, the deployment after the remedy starts the program. A type at zero would stay there.
    if let Some(remedy) = &background.missing_broker
        && !survey.existing.types.contains_key(&name)
    {
        draft.warn(format!("{place}: no {role} runs for {library} (`{command}`), because {remedy}"));
    } else if draft.is_member && background.role == BackgroundRole::Worker {
        unplanned::warn(queue, place, command, draft);
    } else if draft.is_member {
        draft.warn(format!(
            "{place}: `{command}` does not run, because a member has only one process: add it to the manifest that \
             `pm init` writes"
        ));
    } else if background.role == BackgroundRole::MinutelyCron {
        add_cron(background, draft);
    } else {
        add_process(background, &name, draft);
        if background.queues.configuration.is_some() {
            queue_names::warn_about_missed(survey, background, draft);
        }
        if let Some(doubt) = background.doubt
            && !declared::is_scaled(survey, &name)
        {
            draft.warn(format!(
                "{place}: no {role} runs for {library}, because {doubt}: if its command is right, run \
                 `pm scale APP {name}=1`"
            ));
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

fn add_process(background: &BackgroundProgram, name: &str, draft: &mut Draft) {
    let image = image_of(draft);
    let mut process = Process::new(name, program(image.as_ref(), &background.command), &background.place);
    process.is_worker = true;
    process.queues = background.queues.describe();

    if let Some(web) = draft.processes.iter().find(|process| !process.is_worker) {
        process.env.clone_from(&web.env);
        process.language.clone_from(&web.language);
    }

    if background.role == BackgroundRole::Scheduler {
        process.keys.insert("exclusive", true.into());
    }

    if let Some(build) = &background.build {
        draft.arrange(build, &background.place);
    } else if let Some(warning) = &background.warning_without_build {
        draft.warn(warning.clone());
    }

    // The plan's line for an image does not show its command.
    if image.is_some() {
        draft.explain(&background.place, format!("the command of `{name}` is `{}`", background.command));
    }
    if background.doubt.is_some() {
        process.quantity = Some(0);
    } else if let Some(setup) = &background.setup {
        draft.release_commands.push(Command::script(
            setup.clone(),
            &background.place,
            "the queue's tables are created if they are missing",
        ));
    }
    draft.add_process(process);
}

fn add_cron(background: &BackgroundProgram, draft: &mut Draft) {
    let BackgroundProgram { command, place, .. } = background;
    let name = background.role.name();
    if let Some(doubt) = background.doubt {
        return draft.warn(format!(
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

/// Adds the scripts of a project that has no known queue, without instances.
fn add_scripts_without_queue(survey: &Survey<'_>, draft: &mut Draft) {
    if survey.language != runtime::NODE {
        return;
    }

    for background in node::scripts(survey, draft).unwrap_or_default() {
        let name = background.role.name();
        let command_pattern = background.equivalent_pattern.clone().unwrap_or_default();
        let runner = declared::adopt(survey, &background, &command_pattern, draft)
            .or_else(|| declared::find(survey, background.role, &command_pattern, draft));
        if runner.is_some() {
            continue;
        }

        if draft.is_member {
            draft.notice(format!(
                "{PACKAGE_FILE}: `{}` does not run, because a member has only one process: add it to the manifest that \
                 `pm init` writes",
                background.command
            ));
        } else {
            add_process(&background, name, draft);
            let doubt = background.doubt.unwrap_or_default();
            draft.explain(PACKAGE_FILE, format!("`{name}` runs only if you scale it, because {doubt}"));
        }
    }
}
