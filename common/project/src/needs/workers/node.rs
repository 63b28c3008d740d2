//! The scripts of `package.json` that run a worker or a scheduler.

use serde_json::Value;

use super::broker::Broker;
use super::{BackgroundProgram, BackgroundRole, Work};
use crate::draft::Draft;
use crate::languages::node::{FILE, SCHEDULER_SCRIPTS, WORKER_SCRIPTS, background_script, script, script_words};
use crate::needs::Survey;
use crate::needs::variables::Variables;

/// The queues that store their tasks in a Redis.
const REDIS_QUEUES: &str = "bullmq|bull|bee-queue|@nestjs/bullmq|@nestjs/bull|kue|node-resque";
/// The queues whose broker is a Redis or the application's database.
const CHECKED_QUEUES: &str =
    "bullmq|bull|bee-queue|@nestjs/bullmq|@nestjs/bull|pg-boss|graphile-worker|agenda|@hokify/agenda";

pub(super) fn find(survey: &Survey<'_>, _: &Variables, draft: &mut Draft) -> Option<Work> {
    let broker = if survey.packages.has(REDIS_QUEUES) { Broker::Redis(Vec::new()) } else { Broker::Unchecked };
    Some(Work { place: FILE.to_owned(), broker, programs: scripts(survey, draft)? })
}

pub(super) fn scripts(survey: &Survey<'_>, draft: &Draft) -> Option<Vec<BackgroundProgram>> {
    let package: Value = serde_json::from_str(&survey.source.text(FILE)?).ok()?;
    // The script `start` may run the worker next to the server.
    let started = script_words(&package, vec!["start"]);
    let is_started = |name: &str| {
        started.contains(name)
            || started.contains(&format!("npm:{name}"))
            || script(&package, name) == script(&package, "start")
    };

    let mut programs = Vec::new();
    for (role, names) in [(BackgroundRole::Worker, WORKER_SCRIPTS), (BackgroundRole::Scheduler, SCHEDULER_SCRIPTS)] {
        let Some(name) = background_script(&package, names).filter(|name| !is_started(name)) else {
            continue;
        };

        let command = draft.with_package_manager(&format!("npm run {name}"));
        let equivalent_pattern = format!(r"\b(run|yarn|pnpm) {name}(\s|$)");
        let mut background = BackgroundProgram::new(role, command, &equivalent_pattern, FILE);
        background.doubt_if(role == BackgroundRole::Scheduler, "the script may run once and exit");
        background.doubt_if(!survey.packages.has(CHECKED_QUEUES), "the project has no library whose broker is known");
        background.doubt_if(has_separate_build(&package), "the script `build` does not build it");
        programs.push(background);
    }

    Some(programs)
}

/// True if the worker has a build script that the script `build` does not call.
fn has_separate_build(package: &Value) -> bool {
    let built = script_words(package, vec!["build"]);
    ["build:worker", "worker:build"].into_iter().any(|name| script(package, name).is_some() && !built.contains(name))
}

/// True if the script `start` also runs a worker.
pub(super) fn starts_worker_with_server(survey: &Survey<'_>) -> bool {
    let package: Value = serde_json::from_str(&survey.source.text(FILE).unwrap_or_default()).unwrap_or_default();
    script_words(&package, vec!["start"]).iter().any(|word| word.contains("worker"))
}
