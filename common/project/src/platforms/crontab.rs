//! Crontabs: those that hooks installed on older platforms, and those that nothing installs here.

pub(crate) mod import;

use common::cron::Schedule;
use common::pattern::pattern;

use super::described_crons;
use crate::draft::cron::{Cron, CronAction};
use crate::draft::{Draft, Process};
use crate::evidence::dockerfile;
use crate::source::Source;

/// Adds the crons that a hook installs with `crontab FILE`. `base` is the directory in which the hook runs, relative
/// to the source.
pub(crate) fn add(source: &Source<'_>, draft: &mut Draft, process: &mut Process, hook: &str, base: &str) {
    // A hook that does not exist installs nothing.
    let script = source.text(hook).unwrap_or_default();
    for file in script.lines().filter_map(installed_file) {
        // Hooks usually reach the source through one of these prefixes.
        let name = ["~/current/", "/home/dotcloud/current/", "/app/current/", "./"]
            .iter()
            .find_map(|prefix| file.strip_prefix(prefix))
            .unwrap_or(file);
        let path = format!("{base}{name}");

        match source.text(&path) {
            Some(text) => {
                read(&path, &text, draft, process);
                // The crontab is not used where instances run, but the hook must not fail.
                process.startup("crontab() { :; }; export -f crontab", hook);
            }
            None => draft.notice(format!(
                "{hook} installs the crontab `{file}`, which does not exist: write `crons` in the manifest"
            )),
        }
    }
}

/// Names a crontab of the project, or else the jobs that it describes, if the plan has no crons. Their commands have
/// the paths of another machine.
pub(crate) fn name_unused(source: &Source<'_>, draft: &mut Draft) {
    if draft.processes.iter().any(|process| !process.crons.is_empty()) {
        return;
    }

    let own_daemon = pattern!(r"(?m)^[^#\n]*\b(crond?|supercronic)(\s|$)");
    if draft.is_image() && own_daemon.is_match(&dockerfile::built_text(source)) {
        return draft.explain(&dockerfile::built_file(source), "the image probably runs its own cron jobs".to_owned());
    }

    let names = pattern!(r"^([\w-]+/){0,4}([\w-]*cron(tab|jobs)(\.txt)?|[\w-]+\.cron(tab)?)$");
    let is_job = |line: &str| split(line.trim(), 5).is_some_and(|(runspec, _)| Schedule::parse(&runspec).is_ok());
    let has_jobs = |file: &&String| source.text(file).is_some_and(|text| text.lines().any(is_job));
    if let Some(file) = source.find(|path| names.is_match(path)).find(has_jobs) {
        draft.notice(format!(
            "{file} is a crontab, which is not installed here: add its jobs with `pm cron import APP {file}`"
        ));
    } else {
        described_crons::name(source, draft);
    }
}

/// The argument of `crontab` in a line of a shell script, unless the line is a comment.
fn installed_file(line: &str) -> Option<&str> {
    let (before, after) = line.trim().split_once("crontab ")?;
    if before.trim_start().starts_with('#') {
        return None;
    }

    let argument = after.trim_start().split([' ', '\t', ';', '&', '|', ')', '>']).next().unwrap_or_default();
    Some(argument.trim_matches(['"', '\'']))
}

fn read(file: &str, text: &str, draft: &mut Draft, process: &mut Process) {
    for (number, line) in (1..).zip(text.lines()) {
        let line = line.trim();
        let reason = format!("{file}:{number}");
        if line.is_empty() || line.starts_with('#') {
            continue;
        }

        let field_count = if line.starts_with('@') { 1 } else { 5 };
        let Some((runspec, command)) = split(line, field_count) else {
            // MAILTO, PATH and the like. Output is kept anyway, and commands get the variables of their type.
            draft.notice(format!("{reason}: `{line}` is not carried over"));
            continue;
        };
        if Schedule::parse(&runspec).is_err() {
            draft.notice(format!(
                "{reason}: `{runspec}` is not a schedule here; put commands that run at each start under `startup`"
            ));
            continue;
        }

        // An unescaped percent sign ended the command, and began its standard input.
        let command = command.replace(r"\%", "%");
        process.crons.push(Cron::new(&runspec, CronAction::Shell(command), &reason));
    }
}

/// Splits a line into the fields of its schedule and the command.
fn split(line: &str, field_count: usize) -> Option<(String, &str)> {
    let mut rest = line;
    let mut runspec = Vec::new();
    for _ in 0..field_count {
        let (field, after) = rest.split_once([' ', '\t'])?;
        if field.contains('=') {
            return None;
        }
        runspec.push(field);
        rest = after.trim_start();
    }

    Some((runspec.join(" "), rest))
}
