//! Finds the process in which a project already runs a worker or a scheduler.

use common::pattern::compile;

use super::table::{self, Placement};
use super::{BackgroundProgram, BackgroundRole, UsedQueue};
use crate::draft::member::MemberQueue;
use crate::draft::{Draft, Process, Program};
use crate::needs::{Survey, slow_visitors};

/// Lets a declared worker with the same command take the program's place. Returns its name.
pub(super) fn adopt(
    survey: &Survey<'_>,
    background: &BackgroundProgram,
    command_pattern: &str,
    draft: &mut Draft,
) -> Option<String> {
    let equivalent = compile(command_pattern);
    let is_equivalent = |process: &Process| {
        process.is_worker && equivalent.is_match(&slow_visitors::start_text(survey.source, &process.program))
    };
    let process = draft.processes.iter_mut().find(|process| is_equivalent(process))?;

    if background.role != BackgroundRole::Worker {
        process.keys.insert("exclusive", true.into());
    }

    let declares_numbers = survey.source.text("app.json").is_some_and(|text| text.contains("\"formation\""));
    let waits_for_scaling = process.quantity == Some(0) && process.reason.starts_with("Procfile") && !declares_numbers;
    // This command exits after one run, which would count as a crash.
    let exits = matches!(&process.program, Program::Shell(command) if command.contains("schedule:run"));
    if waits_for_scaling && background.doubt.is_none() && !exits {
        process.quantity = None;
    }
    Some(process.name.clone())
}

/// The name of the process that probably runs a program: in its command, in a cron, or next to its server.
pub(super) fn find(survey: &Survey<'_>, role: BackgroundRole, command_pattern: &str, draft: &Draft) -> Option<String> {
    let source = survey.source;
    let equivalent = compile(command_pattern);
    let start_text = |process: &Process| slow_visitors::start_text(source, &process.program);

    let has_command = |process: &&Process| {
        equivalent.is_match(&start_text(process))
            || process.crons.iter().any(|cron| equivalent.is_match(cron.action.text()))
    };
    // A name such as `worker` says nothing if the command belongs to another library.
    let runs_other_library = |process: &Process| {
        table::used(survey.language, &survey.packages).any(|(other, _)| {
            other.placement == Placement::Worker && compile(other.command_pattern).is_match(&start_text(process))
        })
    };
    let has_name = |process: &&Process| role.is_suggested_by(&process.name) && !runs_other_library(process);
    let is_supervised = || {
        source
            .find(|path| path.contains("supervisor") || path.contains("crontab"))
            .filter_map(|path| source.text(path))
            .any(|text| equivalent.is_match(&text))
    };

    let processes = || draft.processes.iter();
    let process = processes()
        .find(has_command)
        .or_else(|| processes().find(has_name))
        .or_else(|| processes().next().filter(|_| draft.is_image() && is_supervised()))?;
    Some(process.name.clone())
}

/// Says that a declared process runs a library's tasks, or warns that the process has no instances.
pub(super) fn report(survey: &Survey<'_>, used: &UsedQueue, runner: &str, draft: &mut Draft) {
    let library = used.queue.name;
    let is_stopped = draft.processes.iter().any(|process| process.name == runner && process.quantity == Some(0));

    if draft.is_member {
        draft.member_queues.push(MemberQueue::new(library, &used.file, None));
    } else if is_stopped && !is_scaled(survey, runner) {
        draft.warn(format!(
            "{}: the tasks of {library} do not run, because `{runner}` has no instances: run `pm scale APP {runner}=1`",
            used.file
        ));
    } else {
        draft.explain(&used.file, format!("`{runner}` runs the tasks of {library}"));
    }
}

/// True if a user has given the type instances.
pub(super) fn is_scaled(survey: &Survey<'_>, name: &str) -> bool {
    survey.existing.types.get(name).is_some_and(|current| current.has_instances)
}
