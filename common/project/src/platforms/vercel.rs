//! The crons of `vercel.json`, which request paths of the application. The cluster adds `CRON_SECRET` to each request.

use std::collections::BTreeSet;

use common::cron::Schedule;
use common::pattern::pattern;

use crate::draft::cron::{self, Cron, CronAction};
use crate::draft::{Draft, Process, Program};
use crate::formats::document::Declaration;
use crate::platforms::reader;
use crate::source::{DetectionError, Source};

pub(crate) const FILE: &str = "vercel.json";
/// The most crons that are carried over, which leaves room for those of other files in the type's list.
const CRONS_MAX: usize = 50;

/// True if the file has crons.
pub(crate) fn has_crons(source: &Source<'_>) -> bool {
    Declaration::open(source, FILE).is_ok_and(|root| root.get("crons").is_some())
}

/// Adds the crons, once the processes and the secrets are known. The plan names the file's other keys.
///
/// # Errors
/// If the file is broken, because it may have crons.
pub(crate) fn add(source: &Source<'_>, draft: &mut Draft) -> Result<(), DetectionError> {
    // The services of a whole compose file run as that file declares them.
    if !source.has(FILE) || draft.is_whole_compose {
        return Ok(());
    }

    let root = Declaration::open(source, FILE).map_err(|fault| reader::refusal(FILE, &fault))?;
    if root.get("crons").is_some() {
        reader::apply(source, FILE, add_crons, draft);
    }
    Ok(())
}

fn add_crons(_source: &Source<'_>, root: &Declaration, draft: &mut Draft) {
    root.ignore("$schema version framework");

    let is_server = |process: &Process| !process.is_worker && !matches!(process.program, Program::Files(_));
    // The notice about unused keys names the crons in this case.
    if !draft.processes.iter().any(is_server) {
        return;
    }

    let mut used_names = BTreeSet::new();
    let mut crons = Vec::new();
    for (entry, number) in root.all("crons").into_iter().zip(1_usize..) {
        let path = entry.text("path").unwrap_or_default();
        let schedule = entry.text("schedule").unwrap_or_default();
        let is_valid = pattern!(r"^/[\w./?=&%:,+~-]{0,500}$").is_match(path) && Schedule::parse(schedule).is_ok();
        if !is_valid {
            draft.notice(format!(
                "{FILE}: cron {number} (`{path:.80}` at `{schedule:.80}`) is left out, because its `path` or \
                 `schedule` is not valid"
            ));
            continue;
        }
        if crons.len() == CRONS_MAX {
            draft.notice(format!(
                "{FILE}: the cron for {path} at `{schedule:.80}` is left out, because only {CRONS_MAX} crons are \
                 carried over: add it with `pm cron add APP`"
            ));
            continue;
        }

        let action = CronAction::Request(path.to_owned());
        let name = cron::unique_name(&cron::short_name(path), &mut used_names);
        draft.explain(FILE, format!("the cron `{name}` requests {path} at `{schedule}`"));
        crons.push(Cron { keys: [("name", name.into())].into(), ..Cron::new(schedule, action, FILE) });
    }

    let declared_count = root.all("crons").len();
    if crons.len() < declared_count {
        draft.warn(format!("{FILE}: only {} of its {declared_count} crons will run", crons.len()));
    }

    if let Some(web) = draft.processes.iter_mut().find(|process| is_server(process))
        && !crons.is_empty()
    {
        web.crons.extend(crons);
    }
}
