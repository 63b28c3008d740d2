//! Finds a scheduler or a queue inside a process that gets requests.
//!
//! The previous release of such a process normally stays warm, where it would keep running tasks with its old code and
//! settings. `workers` finds the libraries in its table. This module finds the queues of Rails and Go's schedulers.

use common::pattern::{capture, pattern};

use crate::draft::{BackgroundWork, Draft, Process, Program};
use crate::evidence::code::File;
use crate::source::Source;

const PUMA_FILE: &str = "config/puma.rb";
/// The files that can set the mode of `GoodJob` in production.
const GOOD_JOB_FILES: [&str; 3] =
    ["config/initializers/good_job.rb", "config/environments/production.rb", "config/application.rb"];
const GOOD_JOB_VARIABLE: &str = "GOOD_JOB_EXECUTION_MODE";

/// Records in each process what it probably runs in the background.
pub(super) fn find(source: &Source<'_>, draft: &mut Draft) {
    let Some(found) = rails_queue_in_server(source, draft).or_else(|| in_go_modules(source, draft)) else { return };

    for process in &mut draft.processes {
        process.add_background_work(&found.library, &found.reason);
    }
}

/// Solid Queue or `GoodJob`, if it is set up to run inside the web server.
pub(super) fn rails_queue_in_server(source: &Source<'_>, draft: &Draft) -> Option<BackgroundWork> {
    // A user's settings override the manifest.
    let variable = |name: &str| {
        let of_server =
            || draft.processes.iter().filter(|process| is_server(process)).find_map(|web| web.env.get(name));
        source.existing.variables.get(name).or_else(of_server).or_else(|| draft.env.get(name)).cloned()
    };
    solid_queue(source, &variable).or_else(|| good_job(source, variable(GOOD_JOB_VARIABLE).as_deref()))
}

/// Turns `keep_warm` off if a process that gets requests has background work, and says why.
pub(crate) fn conclude(draft: &mut Draft) {
    let busy_server = draft
        .processes
        .iter()
        .filter(|process| is_server(process))
        .find_map(|process| Some((process.name.clone(), process.background_work.clone()?)));
    let Some((name, BackgroundWork { library, reason })) = busy_server else { return };

    let finding = format!("`{name}` probably runs background tasks with {library}");
    draft.explain(&reason, format!("{finding}, so the previous release is stopped instead of being kept warm"));
    draft.stops_previous_release = Some(reason);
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

fn in_go_modules(source: &Source<'_>, draft: &Draft) -> Option<BackgroundWork> {
    if scheduler_process(draft).is_some() {
        return None;
    }

    // An indirect dependency has a comment after its version.
    let requirement = pattern!(r"(?m)github\.com/(robfig/cron|go-co-op/gocron)(?:/v\d+)? +v\S+\s*$");
    let text = source.text("go.mod")?;
    Some(BackgroundWork::new(capture(requirement, &text)?, "go.mod"))
}

/// Puma's plugin. The file that Rails generates loads it only if a variable is set.
fn solid_queue(source: &Source<'_>, variable: &dyn Fn(&str) -> Option<String>) -> Option<BackgroundWork> {
    let file = File::new(PUMA_FILE, &source.text(PUMA_FILE)?);
    let plugin = file.matches(pattern!(r#"\bplugin[ (]+[:'"]solid_queue\b(.*)"#)).next()?;

    let condition = plugin.group(1);
    let is_loaded = match capture(pattern!(r#"\bif\b.*?ENV(?:\[|\.fetch\()['"](\w+)"#), condition) {
        Some(name) => variable(name).is_some(),
        None => !pattern!(r"\bif\b.*development").is_match(condition),
    };
    is_loaded.then(|| BackgroundWork::new("Solid Queue", &plugin.place()))
}

/// The modes of `GoodJob` whose names begin with `async`.
fn good_job(source: &Source<'_>, mode_variable: Option<&str>) -> Option<BackgroundWork> {
    let assignment = pattern!(r"\bexecution_mode(?: *=|:) *:(\w+)");
    let configured = GOOD_JOB_FILES.into_iter().find_map(|path| {
        let file = File::new(path, &source.text(path)?);
        let mode = file.matches(assignment).next()?;
        Some((mode.group(1).to_owned(), mode.place()))
    });

    let (mode, place) = configured.or_else(|| Some((mode_variable?.to_owned(), GOOD_JOB_VARIABLE.to_owned())))?;
    mode.starts_with("async").then(|| BackgroundWork::new("GoodJob", &place))
}
