//! Describes the results of rehearsals for people.

use common::air_gap::Refusal;
use common::api::rehearsals::{
    MigrationEffects, PageResult, Rehearsal, RehearsalProblem, RehearsedPage, RehearsedService, Verdict,
};
use common::error_line::error_line;
use common::id::ApplicationName;

use crate::terminal::output::{ago, table};

/// The most problems that are printed. A dropped column can break every page, and the table shows the rest.
const PROBLEMS_MAX: usize = 8;

/// All results of a rehearsal, with the verdict last.
pub(crate) fn describe(name: &ApplicationName, rehearsal: &Rehearsal) -> String {
    let Some(verdict) = rehearsal.verdict else {
        let job = rehearsal.job;
        return format!("Job {job} is rehearsing `{name}`; `pm job follow {job}` shows its progress.\n");
    };

    let paragraphs = [
        describe_facts(rehearsal),
        describe_pages(rehearsal),
        list("Refused, because the copy has no way out:", rehearsal.refused.iter().map(describe_refusal)),
        list("Not tried:", rehearsal.untried.iter().cloned()),
        describe_verdict(name, rehearsal, verdict),
    ];
    paragraphs.into_iter().filter(|paragraph| !paragraph.is_empty()).collect::<Vec<_>>().join("\n")
}

/// One row for each rehearsal.
pub(super) fn describe_all(rehearsals: &[Rehearsal]) -> String {
    if rehearsals.is_empty() {
        return "No rehearsals yet: `pm deploy --rehearse` starts one.\n".to_owned();
    }

    let rows = rehearsals.iter().map(|rehearsal| {
        let took = rehearsal.finished.map(|finished| finished.since(rehearsal.started).rounded());
        let age = rehearsal.data_time().map(|at| rehearsal.started.since(at).rounded());
        vec![
            rehearsal.job.to_string(),
            rehearsal.release.map_or_else(|| "recovery".to_owned(), |release| format!("release {release}")),
            rehearsal.verdict.map_or_else(|| "running".to_owned(), |verdict| verdict.to_string()),
            ago(rehearsal.started),
            took.unwrap_or_default(),
            age.unwrap_or_default(),
        ]
    });
    table(&["JOB", "OF", "VERDICT", "STARTED", "TOOK", "AGE OF DATA"], rows)
}

/// The data, the time of the recovery, and the migration.
fn describe_facts(rehearsal: &Rehearsal) -> String {
    let mut facts: Vec<(&str, String)> =
        rehearsal.data.iter().map(|data| ("data", describe_data(rehearsal, data))).collect();
    let current = rehearsal.current;
    if rehearsal.migrates_first {
        facts.push(("data", format!("older than release {current}, whose release commands ran first")));
    }
    if let Some(time) = rehearsal.recovery_time {
        facts.push(("recovery", format!("release {current} ran on the restored data after {}", time.rounded())));
    }

    if let Some(time) = rehearsal.release_command {
        let lock = rehearsal.lock.as_ref().filter(|lock| lock.duration.0 > 0).map_or_else(
            || "no lock that visitors would notice".to_owned(),
            |lock| format!("blocked {} of {} for {}", lock.blocks, lock.target, lock.duration.rounded()),
        );
        facts.push(("migration", format!("took {}; {lock}", time.rounded())));
    }
    let effects = rehearsal.migration.iter().flat_map(MigrationEffects::describe);
    facts.extend(effects.map(|text| ("schema", text)));

    facts.into_iter().map(|(label, text)| format!("{label:<10} {text}\n")).collect()
}

fn describe_data(rehearsal: &Rehearsal, data: &RehearsedService) -> String {
    let service = &data.service;
    match data.source().zip(data.at) {
        Some((source, at)) => format!("`{service}` from {source}, {} old", rehearsal.started.since(at).rounded()),
        None if data.is_cache => format!("`{service}` started empty, like any cache"),
        None => format!("`{service}` started EMPTY, because it has no backup: `pm service backup` makes one"),
    }
}

fn describe_pages(rehearsal: &Rehearsal) -> String {
    if rehearsal.pages.iter().all(|page| page.before.is_none()) {
        return String::new();
    }

    let current = format!("RELEASE {}", rehearsal.current);
    let Some(release) = rehearsal.release else {
        let rows = rehearsal.pages.iter().map(|page| vec![label(page), cell(page.before.as_ref())]);
        return table(&["PAGE", current.as_str()], rows);
    };

    let row = |page: &RehearsedPage| {
        vec![label(page), cell(page.before.as_ref()), cell(page.migrated.as_ref()), cell(page.new.as_ref())]
    };
    let new = format!("RELEASE {release}");
    table(&["PAGE", current.as_str(), "AFTER MIGRATION", new.as_str()], rehearsal.pages.iter().map(row))
}

fn label(page: &RehearsedPage) -> String {
    if page.is_logged_in { format!("{} (logged in)", page.path) } else { page.path.clone() }
}

fn cell(result: Option<&PageResult>) -> String {
    match result {
        Some(PageResult { status: Some(status), time, .. }) => format!("{status} in {}", time.rounded()),
        Some(PageResult { status: None, .. }) => "no response".to_owned(),
        None => "-".to_owned(),
    }
}

fn describe_refusal(refusal: &Refusal) -> String {
    let process = if refusal.is_command { "a command" } else { "an instance" };
    format!("{}, for {process} of release {}", refusal.destination, refusal.version)
}

fn describe_verdict(name: &ApplicationName, rehearsal: &Rehearsal, verdict: Verdict) -> String {
    let heading = match (rehearsal.release, verdict) {
        (Some(release), Verdict::Passed) => {
            return format!("Release {release} of `{name}` has passed its rehearsal.\n");
        }
        (None, Verdict::Passed) => return format!("`{name}` can be recovered from its backups.\n"),
        (Some(release), Verdict::Failed) => format!("Release {release} of `{name}` has FAILED its rehearsal:"),
        (None, Verdict::Failed) => format!("`{name}` could NOT be recovered from its backups:"),
        (_, Verdict::Inconclusive) => format!("The rehearsal of `{name}` is inconclusive:"),
    };

    let more = rehearsal.problems.len().saturating_sub(PROBLEMS_MAX);
    let problems = rehearsal.problems.iter().take(PROBLEMS_MAX).map(describe_problem);
    list(&heading, problems.chain((more > 0).then(|| format!("and {more} more"))))
}

/// A problem, with the line of its output that names the error.
fn describe_problem(problem: &RehearsalProblem) -> String {
    let last_line = || problem.output.lines().rfind(|line| !line.trim().is_empty()).map(str::to_owned);
    match error_line(&problem.output).or_else(last_line) {
        Some(line) => format!("{}\n    | {}", problem.message, host::render_line(line.as_bytes())),
        None => problem.message.clone(),
    }
}

/// A heading with its items; empty without items.
fn list(heading: &str, items: impl Iterator<Item = String>) -> String {
    let lines: String = items.map(|item| format!("  - {item}\n")).collect();
    if lines.is_empty() { lines } else { format!("{heading}\n{lines}") }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn failed_rehearsal_names_its_data_the_refused_connection_and_the_error() {
        let rehearsal: Rehearsal = from_value(json!({
            "job": 12, "release": 8, "current": 7, "started": 7_300_000, "verdict": "failed",
            "data": [
                {"service": "db", "at": 100_000, "backup": 3, "is_cache": false},
                {"service": "cache", "is_cache": true},
            ],
            "refused": [{"destination": {"name": "api.example.com"}, "version": 8, "is_command": true}],
            "problems": [{
                "kind": "release_command_failed",
                "message": "the migration fails",
                "output": "Applying shop.0008\nOSError: no such host\n",
            }],
        }))
        .unwrap();

        let text = describe(&"shop".parse().unwrap(), &rehearsal);

        assert_eq!(
            text,
            "data       `db` from backup 3, 2h old\n\
             data       `cache` started empty, like any cache\n\n\
             Refused, because the copy has no way out:\n  - api.example.com, for a command of release 8\n\n\
             Release 8 of `shop` has FAILED its rehearsal:\n  - the migration fails\n    | OSError: no such host\n"
        );
    }
}
