//! Adding the commands that users request to the audit log.

use std::ops::Bound;

use common::api::changes::JobResult;
use common::id::{ApplicationName, JobId, WorkspaceStub};
use common::protocol::Feature;
use common::time::{Span, Timestamp};

use crate::command::{Command, RecordTransfer};
use crate::limits::{CHANGES_MAX, CHANGES_MIN, COMMAND_LINE_MAX_BYTES};
use crate::log_command::AuditMessage;
use crate::lookups::scopes::{deployment_scope, scope_names};
use crate::records::outcome::{ApplyContext, Outcome};
use crate::records::users::{Author, Change, Scope};
use crate::replay::ReplayRule;
use crate::state::State;
use crate::text::truncate;

/// The retention period of entries. It is a year, because that is the period that auditors ask about.
const RETENTION: Span = Span::seconds(366 * 86_400);

/// The entry of a command that has not been applied yet.
#[derive(Debug)]
pub(crate) struct DraftChange {
    change: Change,
    creates: Option<(WorkspaceStub, ApplicationName)>,
    /// The newest job before the command.
    last_job: JobId,
}

/// Prepares the entry of a command, if the command belongs in the audit log. This happens before the command is
/// applied, while the things that it deletes still have names.
pub(crate) fn draft_change(
    state: &State,
    command: &Command,
    author: &Author,
    ctx: &ApplyContext,
) -> Option<DraftChange> {
    let AuditMessage { scope, text, is_private, creates } = command.audit(state)?;
    let (workspace, application) = scope_names(state, scope);

    let command_line = if let Command::StartRun(run) = command { run.command_line.as_deref() } else { None };

    let change = Change {
        index: ctx.index,
        at: ctx.now,
        author: author.clone(),
        place: scope,
        within: None,
        is_private,
        workspace,
        application: application.map(|name| name.to_string()),
        text,
        is_access: state.supports(Feature::History) && is_access(command),
        command_line: command_line.map(|line| truncate(line, COMMAND_LINE_MAX_BYTES)),
        jobs: Vec::new(),
    };
    Some(DraftChange { change, creates, last_job: JobId(state.counters.job) })
}

/// True for a command that is audited as an access: a download, a one-off command, or the reading of a secret.
const fn is_access(command: &Command) -> bool {
    matches!(
        command,
        Command::RecordTransfer(RecordTransfer { is_import: false, .. })
            | Command::StartRun(_)
            | Command::RevealVariable(_)
            | Command::RevealCredentials(_)
            | Command::RecordClusterDownload(_)
    )
}

/// Adds the entry of a command that has been applied.
pub(crate) fn record_change(state: &mut State, draft: DraftChange, command: &Command, outcome: &Outcome) {
    let DraftChange { mut change, creates, last_job } = draft;

    if let Some(deploy) = command.release()
        && let Outcome::Job { application, version, .. } = outcome
    {
        // A new application has no ID until the command has been applied.
        change.place = Scope::Application(*application);
        change.application = Some(deploy.spec.application.to_string());
        change.text = format!("deployed release {version}{}", change.text);
    }

    if state.follows(ReplayRule::ApplicationAudit)
        && change.application.is_none()
        && let Some((stub, name)) = creates
    {
        // The application did not exist when the entry was drafted.
        change.place = deployment_scope(state, &stub, &name).unwrap_or(change.place);
        change.application = Some(name.to_string());
    }
    change.within = change.workspace.as_ref().and_then(|stub| Some(state.workspace_by_stub(stub)?.id));

    if state.supports(Feature::History) {
        change.jobs = begun_jobs(state, change.place, last_job, outcome);
    }

    while is_oldest_expired(state, change.at) {
        state.changes.pop_front();
    }
    state.changes.push_back(change.into());
}

/// The jobs that a command has begun. The jobs of other applications, such as a database's server, are consequences.
fn begun_jobs(state: &State, place: Scope, last_job: JobId, outcome: &Outcome) -> Vec<JobResult> {
    if let Outcome::Job { job, .. } = outcome {
        return Vec::from_iter(state.job(*job).map(JobResult::of));
    }

    let new_jobs = state.jobs.range((Bound::Excluded(last_job), Bound::Unbounded)).map(|(_, record)| &record.job);
    new_jobs.filter(|job| place == Scope::Application(job.application)).map(JobResult::of).collect()
}

/// True if the oldest entry must make room for a new one.
fn is_oldest_expired(state: &State, now: Timestamp) -> bool {
    let count = state.changes.len();
    if count < CHANGES_MIN {
        return false;
    }

    let is_old = state.changes.front().is_some_and(|oldest| now.since(oldest.at) > RETENTION);
    is_old || count >= CHANGES_MAX || !state.supports(Feature::History)
}
