//! Finds the queues of Rails that run inside the web server, and the worker that runs a scheduler. Such tasks need no
//! further process.

use common::pattern::{capture, pattern};

use crate::draft::{Draft, Process, Program};
use crate::evidence::code::File;
use crate::source::Source;

const PUMA_FILE: &str = "config/puma.rb";
/// The files that can set the mode of `GoodJob` in production.
const GOOD_JOB_FILES: [&str; 3] =
    ["config/initializers/good_job.rb", "config/environments/production.rb", "config/application.rb"];
const GOOD_JOB_VARIABLE: &str = "GOOD_JOB_EXECUTION_MODE";

/// The name of Solid Queue or `GoodJob`, if it is set up to run inside the web server.
pub(super) fn rails_queue_in_server(source: &Source<'_>, draft: &Draft) -> Option<&'static str> {
    // A user's settings override the manifest.
    let variable = |name: &str| {
        let of_server =
            || draft.processes.iter().filter(|process| is_server(process)).find_map(|web| web.env.get(name));
        source.existing.variables.get(name).or_else(of_server).or_else(|| draft.env.get(name)).cloned()
    };
    solid_queue(source, &variable).or_else(|| good_job(source, variable(GOOD_JOB_VARIABLE).as_deref()))
}

/// True for a program that keeps running and gets requests.
fn is_server(process: &Process) -> bool {
    !process.is_worker && matches!(process.program, Program::Shell(_) | Program::Image(_))
}

/// The worker that is named like a scheduler, such as Heroku's usual `clock`.
pub(super) fn scheduler_process(draft: &Draft) -> Option<&Process> {
    let scheduler = pattern!(r"(?i)agenda|clock|cron|schedul");
    draft.processes.iter().filter(|process| process.is_worker).find(|worker| {
        scheduler.is_match(&worker.name) || matches!(&worker.program, Program::Shell(text) if scheduler.is_match(text))
    })
}

/// Puma's plugin. The file that Rails generates loads it only if a variable is set.
fn solid_queue(source: &Source<'_>, variable: &dyn Fn(&str) -> Option<String>) -> Option<&'static str> {
    let file = File::new(PUMA_FILE, &source.text(PUMA_FILE)?);
    let plugin = file.matches(pattern!(r#"\bplugin[ (]+[:'"]solid_queue\b(.*)"#)).next()?;

    let condition = plugin.group(1);
    let is_loaded = match capture(pattern!(r#"\bif\b.*?ENV(?:\[|\.fetch\()['"](\w+)"#), condition) {
        Some(name) => variable(name).is_some(),
        None => !pattern!(r"\bif\b.*development").is_match(condition),
    };
    is_loaded.then_some("Solid Queue")
}

/// The modes of `GoodJob` whose names begin with `async`.
fn good_job(source: &Source<'_>, mode_variable: Option<&str>) -> Option<&'static str> {
    let assignment = pattern!(r"\bexecution_mode(?: *=|:) *:(\w+)");
    let configured = GOOD_JOB_FILES.into_iter().find_map(|path| {
        let file = File::new(path, &source.text(path)?);
        let mode = file.matches(assignment).next()?;
        Some(mode.group(1).to_owned())
    });

    configured.as_deref().or(mode_variable)?.starts_with("async").then_some("GoodJob")
}
