//! Writes the cluster's one comment on a pull request.
//!
//! It has names from the schema, and statements without their values, but no output and no value from the data.

use common::api::rehearsals::{ProblemKind, Rehearsal, RehearsalProblem, Verdict};
use common::digest::Digest;
use common::id::ApplicationId;
use common::locks::BlockingLock;
use common::previews::PreviewStatus;
use common::time::Span;
use pacemaker_core::State;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::previews::{DataRecipe, PullRequestRecord};

use super::{templates, verdicts};
use crate::definition::previews::inheritance::lacking_variables;

/// The pull requests whose comments are missing or outdated.
pub fn due_comments(state: &State) -> Vec<(ApplicationId, u64)> {
    let mut due = Vec::new();
    for original in state.applications().values().filter(|original| original.repository.is_some()) {
        let numbers = original.preview_records.pull_requests.keys();
        due.extend(
            numbers.filter(|number| is_outdated(state, original, **number)).map(|number| (original.id, *number)),
        );
    }
    due
}

/// True if a pull request should have another comment than it has.
pub(super) fn is_outdated(state: &State, original: &Application, number: u64) -> bool {
    let written = original.preview_records.pull_requests.get(&number).and_then(|record| record.comment.as_ref());
    text_of(state, original, number)
        .is_some_and(|text| written.is_none_or(|old| old.text != Digest::of(text.as_bytes())))
}

/// The comment in Markdown. None while there is no result to report.
pub fn text_of(state: &State, original: &Application, number: u64) -> Option<String> {
    let record = original.preview_records.pull_requests.get(&number)?;
    record.forge?;
    let name = state.application_argument(original.id);
    let options = &original.previews.options;
    let way_back =
        format!("To get it back, push a commit, or run `pm repository fetch {name} --pull-request {number}`.");

    let body = match record.status {
        PreviewStatus::Deploying => return None,
        PreviewStatus::Untouched | PreviewStatus::Closed if record.comment.is_none() => return None,
        PreviewStatus::Untouched => {
            "There is no preview, because the pull request does not change its folder.".to_owned()
        }
        PreviewStatus::Closed => "The preview was removed, because the pull request is closed.".to_owned(),
        PreviewStatus::Displaced => format!(
            "The preview was removed to make room for another, because it had been unused the longest. {way_back}"
        ),
        PreviewStatus::Expired => {
            format!(
                "The preview was removed after {} without a push or a visit. {way_back}",
                options.expiry_or_default()
            )
        }
        PreviewStatus::Deployed | PreviewStatus::Failed => {
            let mut paragraphs = describe_preview(state, original, record);
            paragraphs.extend(describe_migrations(state, original, number, record));
            paragraphs.join("\n\n")
        }
    };
    Some(format!("### Preview of `{name}`\n\n{body}\n"))
}

fn describe_preview(state: &State, original: &Application, record: &PullRequestRecord) -> Vec<String> {
    let name = state.application_argument(original.id);
    let commit = record.commit.as_ref().map_or_else(|| "The branch".to_owned(), |commit| format!("Commit {commit:.7}"));
    let wants_data = templates::recipe_of(state, original) != DataRecipe::Empty;

    let mut paragraphs = vec![match (&record.url, record.status) {
        (Some(url), PreviewStatus::Deployed) => format!("{commit} runs at {url}"),
        (None, PreviewStatus::Deployed) => format!("{commit} is deployed."),
        _ => format!("{commit} could not be deployed. `pm repository show {name}` has the reason."),
    }];
    match record.data {
        Some(data) => paragraphs.push(format!("The preview started with {}.", data.describe())),
        None if wants_data && record.status == PreviewStatus::Failed => {
            paragraphs.push("The data for previews could not be prepared.".to_owned());
        }
        None => {}
    }

    let lacking = Vec::from_iter(lacking_variables(state, original));
    if !lacking.is_empty() {
        paragraphs.push(format!(
            "Previews have no value for these variables of production: `{}`. To give all previews test values, run \
             `pm repository previews {name} {}`. With `--share NAME`, an operator gives them production's value.",
            lacking.join("`, `"),
            lacking.join(" ")
        ));
    }
    paragraphs
}

fn describe_migrations(state: &State, original: &Application, number: u64, record: &PullRequestRecord) -> Vec<String> {
    let Some(report) = &record.rehearsal else {
        let is_expected = verdicts::is_expected(state, original, number);
        return Vec::from_iter(is_expected.then(|| "**Migrations:** the rehearsal has not ended yet.".to_owned()));
    };

    let verdict = report.verdict.unwrap_or(Verdict::Inconclusive);
    let mut lines: Vec<String> = report.problems.iter().filter_map(describe_problem).collect();
    lines.dedup();
    if let Some(time) = report.release_command {
        lines.push(format!("The release commands took {}.", time.rounded()));
        lines.push(describe_lock(report.lock.as_ref()));
    }

    let changes = report.migration.iter().flat_map(|effects| &effects.changes);
    lines.extend(changes.map(|change| format!("In {}, {}.", as_code(change.service()), as_text(&change.describe()))));
    if let Some(effects) = report.migration.as_ref().filter(|effects| effects.statements > 0) {
        lines.push(format!(
            "Queries of production that would break: {} of {}.",
            effects.statements_broken, effects.statements
        ));
        lines.extend(
            effects
                .broken
                .iter()
                .map(|broken| format!("{} fails with {}.", as_code(&broken.statement), as_code(&broken.error))),
        );
    }
    lines.push(describe_rollback(report).to_owned());

    let heading = match verdict {
        Verdict::Passed => "**Migrations:** the rehearsal against the live release has passed.",
        Verdict::Failed => "**Migrations:** the rehearsal against the live release has **failed**.",
        Verdict::Inconclusive => "**Migrations:** the rehearsal against the live release was inconclusive.",
    };
    vec![heading.to_owned(), format!("- {}", lines.join("\n- "))]
}

fn describe_lock(lock: Option<&BlockingLock>) -> String {
    let Some(BlockingLock { target, blocks, duration }) = lock else {
        return "No lock that blocks visitors was seen.".to_owned();
    };
    let time = if *duration == Span(0) { "a moment".to_owned() } else { format!("at least {}", duration.rounded()) };
    format!("The longest lock blocked {blocks} to {} for {time}.", as_text(&target.to_string()))
}

fn describe_problem(problem: &RehearsalProblem) -> Option<String> {
    let sentence = match problem.kind {
        // Only a refusal has a message, which is about the settings.
        ProblemKind::Interrupted if !problem.message.is_empty() => {
            return Some(format!("It could not begin: {}.", as_text(&problem.message)));
        }
        ProblemKind::Interrupted => "It ended early.",
        ProblemKind::BuildFailed => "The commit could not be built.",
        ProblemKind::NoBackup | ProblemKind::RestoreFailed => "The data of previews could not be copied.",
        ProblemKind::CurrentDoesNotStart | ProblemKind::PageNotRecovered => {
            "The live release does not work with the variables and the data of previews."
        }
        ProblemKind::ReleaseCommandFailed => "The release commands failed.",
        ProblemKind::LongLock => "A lock would block visitors for too long.",
        ProblemKind::BreaksCurrentRelease => "The live release would break while this is being deployed.",
        // The list of changes names the table.
        ProblemKind::LostRows => return None,
        ProblemKind::NewDoesNotStart => "The new release does not start.",
        ProblemKind::BrokenPage => "A page fails in the new release.",
        ProblemKind::SlowerPage => "A page is much slower in the new release.",
        ProblemKind::CommandFailed => "A command failed.",
        ProblemKind::NoWorkingPage => "No page has worked without a login.",
    };
    Some(sentence.to_owned())
}

fn describe_rollback(report: &Rehearsal) -> &'static str {
    if report.break_of_current_release().is_some() {
        "A rollback is **not safe**: the live release does not work after the migration."
    } else if report.verdict == Some(Verdict::Passed) {
        "A rollback is safe: the live release still works after the migration."
    } else {
        "It is not known whether a rollback is safe."
    }
}

/// A span of code on one line, which the text cannot end.
fn as_code(text: &str) -> String {
    format!("`{}`", Vec::from_iter(text.replace('`', "'").split_whitespace()).join(" "))
}

/// A sentence with a name that the branch has chosen, without the characters that would make links, tags or mentions.
fn as_text(sentence: &str) -> String {
    sentence.replace(|character: char| character.is_control() || "<>[]@".contains(character), " ")
}
