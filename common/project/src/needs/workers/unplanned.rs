//! The libraries for which the plan adds no process: says which process runs their tasks, or warns that none does.

use common::pattern::{compile, pattern};

use super::table::{self, Placement, QueuePackage};
use super::{BackgroundRole, UsedQueue, declared, node};
use crate::draft::Draft;
use crate::draft::member::MemberQueue;
use crate::needs::{Survey, background, language};
use crate::source::Source;

pub(super) fn report(survey: &Survey<'_>, used: &UsedQueue, draft: &mut Draft) {
    let queue = used.queue;
    let role = role_of(queue);
    let runner = match queue.placement {
        Placement::Web => None,
        Placement::WebOrScheduler => background::scheduler_process(draft).map(|process| process.name.clone()),
        Placement::Worker | Placement::Consumer(_) | Placement::Scheduler => {
            declared::find(survey, role, queue.command_pattern, draft)
        }
    };
    if let Some(runner) = runner {
        return declared::report(survey, used, &runner, draft);
    }

    let is_inside_web = match queue.placement {
        Placement::Web | Placement::WebOrScheduler => true,
        Placement::Consumer(code_pattern) => {
            loads_consumer(survey, code_pattern) || node::starts_worker_with_server(survey)
        }
        Placement::Worker | Placement::Scheduler => false,
    };
    if is_inside_web {
        report_inside_web(used, draft);
    } else {
        warn(queue, &used.file, queue.example, draft);
    }
}

const fn role_of(queue: &QueuePackage) -> BackgroundRole {
    match queue.placement {
        Placement::Worker | Placement::Consumer(_) => BackgroundRole::Worker,
        Placement::Scheduler | Placement::WebOrScheduler | Placement::Web => BackgroundRole::Scheduler,
    }
}

/// True if the code takes tasks from the queue, other than in a worker's program that no other file loads.
fn loads_consumer(survey: &Survey<'_>, code_pattern: &str) -> bool {
    let consumer = compile(code_pattern);
    let import = pattern!(r#"(?i)(from|import|require)[ (]+['"][.@~#][^'"\n]*worker"#);
    let imports_worker = survey.code.find(import).is_some();
    survey.code.matches(&consumer).any(|call| imports_worker || !pattern!(r"(?i)worker").is_match(&call.file.path))
}

/// Says which process runs a library's tasks: the first that gets requests, or else the first worker.
fn report_inside_web(used: &UsedQueue, draft: &mut Draft) {
    let name = used.queue.name;
    if draft.is_member {
        draft.member_queues.push(MemberQueue::new(name, &used.file, None));
    } else if let Some(process) = draft.processes.iter().min_by_key(|process| process.is_worker) {
        let runner = process.name.clone();
        explain_runner(&runner, name, &used.file, draft);
    }
}

/// Warns that no process runs a library's tasks. The warning of a member waits for the other members.
pub(super) fn warn(queue: &QueuePackage, place: &str, command: &str, draft: &mut Draft) {
    let role = role_of(queue).name();
    let remedy = if draft.is_member || draft.has_members || draft.is_image() {
        format!("add a type with a command such as `{command}` to the manifest that `pm init` writes")
    } else {
        format!("add a line such as `{role}: {command}` to a Procfile")
    };
    let warning = format!("no {role} runs for {}, so its tasks do not run: {remedy}", queue.name);

    if draft.is_member {
        draft.member_queues.push(MemberQueue::new(queue.name, place, Some(warning)));
    } else {
        draft.warn(format!("{place}: {warning}"));
    }
}

pub(super) fn warn_about_crontabs(survey: &Survey<'_>, draft: &mut Draft) {
    for (language, package) in table::CRONTAB_WRITERS {
        if language == survey.language
            && let Some(dependency) = survey.packages.get(package)
        {
            draft.warn(format!(
                "{}: no scheduler runs for {package}, which only writes a crontab: add its tasks with `pm cron add APP`",
                dependency.file
            ));
        }
    }
}

/// Reports the libraries of a workspace. One member often adds the tasks that another member runs.
pub(in crate::needs) fn report_workspace(source: &Source<'_>, draft: &mut Draft) {
    let queues = std::mem::take(&mut draft.member_queues);
    let worker = draft.processes.iter().find(|process| process.is_worker).map(|process| process.name.clone());

    for queue in &queues {
        let uses = || queues.iter().filter(|other| other.name == queue.name);
        let is_in_library = uses().any(|other| other.process.is_none());
        let runner = uses()
            .find_map(|other| other.process.as_ref().filter(|_| other.warning.is_none()))
            .or_else(|| worker.as_ref().filter(|_| is_in_library));

        match (runner, &queue.warning) {
            (Some(runner), _) => explain_runner(runner, queue.name, &queue.place, draft),
            (None, Some(warning)) if uses().all(|other| other.warning.is_some()) => {
                draft.warn(format!("{}: {warning}", queue.place));
            }
            (None, _) => {
                draft.explain(
                    &queue.place,
                    format!("the members that load it probably run the tasks of {}", queue.name),
                );
            }
        }
    }

    // Every member can import the packages at the top.
    let Some((language, packages)) = language(source, draft) else { return };
    for (queue, file) in table::used(language, &packages) {
        if queues.iter().any(|other| other.name == queue.name) {
            continue;
        }
        let first = || draft.processes.first().filter(|_| queue.example.is_empty()).map(|first| first.name.clone());
        match worker.clone().or_else(first) {
            Some(runner) => explain_runner(&runner, queue.name, file, draft),
            None => warn(queue, file, queue.example, draft),
        }
    }
}

fn explain_runner(runner: &str, library: &str, place: &str, draft: &mut Draft) {
    draft.explain(place, format!("`{runner}` probably runs the tasks of {library}"));
}
