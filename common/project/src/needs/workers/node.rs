//! The scripts of `package.json` that run a worker or a scheduler.

use serde_json::Value;

use super::broker::Broker;
use super::{BackgroundProgram, BackgroundRole, Work};
use crate::draft::Draft;
use crate::languages::node::{FILE, SCHEDULER_SCRIPTS, WORKER_SCRIPTS, background_script, script, script_words};
use crate::needs::Survey;

/// The queues that store their tasks in a Redis.
const REDIS_QUEUES: &str = "bullmq|bull|bee-queue";
/// The queues that store their tasks in the application's database.
const DATABASE_QUEUES: &str = "pg-boss|graphile-worker|agenda";

pub(super) fn find(survey: &Survey<'_>, draft: &Draft) -> Option<Work> {
    let package: Value = serde_json::from_str(&survey.source.text(FILE)?).ok()?;
    let uses_redis = survey.packages.has(REDIS_QUEUES);
    let has_queue = uses_redis || survey.packages.has(DATABASE_QUEUES);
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
        background.doubt_if(!has_queue, "the project has no known library for queues");
        background.doubt_if(has_separate_build(&package), "the script `build` does not build it");
        programs.push(background);
    }

    let broker = if uses_redis { Broker::Redis(Vec::new()) } else { Broker::Unchecked };
    Some(Work { place: FILE.to_owned(), broker, programs })
}

/// True if the worker has a build script that the script `build` does not call.
fn has_separate_build(package: &Value) -> bool {
    let built = script_words(package, vec!["build"]);
    ["build:worker", "worker:build"].into_iter().any(|name| script(package, name).is_some() && !built.contains(name))
}
