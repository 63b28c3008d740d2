//! Keeps previews bounded: records their visits, removes the oldest and the unused, and finds the workspaces to delete.

use std::cmp::Reverse;

use common::api::definitions::Stopped;
use common::application::{InstanceTypeSpec, renewal};
use common::digest::Digest;
use common::id::{ApplicationId, InstanceId, WorkspaceStub};
use common::previews::PreviewStatus;
use common::protocol::Feature;
use common::time::{Span, Timestamp};
use common::workspace::{PREVIEW_OF, Workspace};
use pacemaker_core::State;
use pacemaker_core::command::{Command, RecordPullRequest, WantFetch};
use pacemaker_core::lookups::previews::roles::{PreviewRole, pull_request_of, role_of};
use pacemaker_core::lookups::rehearsals::running_rehearsal;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::definitions::DataSource;
use pacemaker_core::records::previews::{DataRecipe, PullRequestRecord};
use pacemaker_core::repositories::previews::{PreviewFetch, PullRequestChange};

use super::{comment, templates};
use crate::routes::table::is_awake;

/// The time for which the record of a closed pull request waits until its comment is updated.
const COMMENT_TIMEOUT: Span = Span::seconds(3_600);
/// The time in which an instance that has fallen asleep stops and is reported.
const REPORT_DELAY: Span = Span::seconds(5);

/// The commands that are due for pull requests, at most one for each.
pub fn due_commands(state: &State, now: Timestamp) -> Vec<((ApplicationId, u64), Command)> {
    if !state.supports(Feature::SafePreviews) {
        return Vec::new();
    }

    let mut due = Vec::from_iter(state.applications().values().filter_map(|preview| adoption(state, preview)));
    for original in state.applications().values() {
        let Some(repository) = &original.repository else { continue };
        let surplus = surplus_previews(original);

        let records = original.preview_records.pull_requests.iter();
        for (&number, record) in records.filter(|(number, _)| !repository.wanted.contains_key(number)) {
            let pull_request = PullRequest { state, original, number, record };
            let change = if surplus.contains(&number) {
                Some(PullRequestChange::Removal { status: PreviewStatus::Displaced, used: record.used })
            } else {
                pull_request.due_change(now)
            };
            let command = change.map(|change| record_change(original.id, number, change));
            due.extend(command.or_else(|| pull_request.retry()).map(|command| ((original.id, number), command)));
        }
    }
    due
}

/// The command that changes the record of a pull request.
pub const fn record_change(application: ApplicationId, pull_request: u64, change: PullRequestChange) -> Command {
    Command::RecordPullRequest(RecordPullRequest { application, pull_request, change })
}

/// Upgrade from format 7: gives its previews a record, with which they expire and are polled.
fn adoption(state: &State, preview: &Application) -> Option<((ApplicationId, u64), Command)> {
    let (original, number) = pull_request_of(state, preview)?;
    let is_pending = original.repository.as_ref()?.wanted.contains_key(&number);
    if is_pending || original.preview_records.pull_requests.contains_key(&number) {
        return None;
    }

    let revision = preview.current_version().and_then(|version| version.revision.as_ref());
    let fetch = PreviewFetch {
        status: if preview.current.is_some() { PreviewStatus::Deployed } else { PreviewStatus::Failed },
        branch: None,
        forge: None,
        commit: revision.map(|revision| revision.commit.clone()),
        url: None,
        inputs: None,
    };
    Some(((original.id, number), record_change(original.id, number, PullRequestChange::Fetch(fetch))))
}

/// The pull requests whose previews exceed the limit. A pending push counts as the latest use.
fn surplus_previews(original: &Application) -> Vec<u64> {
    let is_pending = |number| original.repository.as_ref().is_some_and(|origin| origin.wanted.contains_key(number));
    let records = original.preview_records.pull_requests.iter();
    // Upgrade from format 7: its previews have no branch until their next push, and the upgrade must not delete them.
    let is_counted = |record: &PullRequestRecord| record.status.has_preview() && record.branch.is_some();
    let mut live: Vec<_> = records.filter(|(_, record)| is_counted(record)).collect();
    live.sort_by_key(|(number, record)| Reverse((is_pending(number), record.used, **number)));

    let limit = usize::try_from(original.previews.options.limit_or_default()).unwrap_or(usize::MAX);
    live.into_iter().skip(limit).map(|(number, _)| *number).collect()
}

/// A digest of what a pull request's deployment gets from its original.
pub fn deployment_inputs(state: &State, original: &Application) -> Digest {
    let variables = templates::digest_of_variables(state, original);
    let has_data = templates::template_with_data(state, original).is_some();
    let wants_data = templates::recipe_of(state, original) != DataRecipe::Empty;
    let shared = original.previews.options.shared.len();
    Digest::of(format!("{variables} {has_data} {wants_data} {shared}").as_bytes())
}

/// A pull request without a pending fetch.
struct PullRequest<'a> {
    state: &'a State,
    original: &'a Application,
    number: u64,
    record: &'a PullRequestRecord,
}

impl PullRequest<'_> {
    fn due_change(&self, now: Timestamp) -> Option<PullRequestChange> {
        let PullRequestRecord { status, used, .. } = *self.record;
        let unused = now.since(used);
        if status == PreviewStatus::Closed {
            let is_finished =
                !comment::is_outdated(self.state, self.original, self.number) || unused >= COMMENT_TIMEOUT;
            return is_finished.then_some(PullRequestChange::End);
        }

        if !status.has_preview() {
            None
        } else if self.has_visitor(now) {
            Some(PullRequestChange::Visit)
        } else if unused >= self.original.previews.options.expiry_or_default() {
            Some(PullRequestChange::Removal { status: PreviewStatus::Expired, used })
        } else {
            None
        }
    }

    /// True if the preview is awake although its last use, and its last job, would have let it fall asleep.
    fn has_visitor(&self, now: Timestamp) -> bool {
        let Some(preview) = PreviewRole::PullRequest(self.number).application(self.state, self.original) else {
            return false;
        };
        let Some(sleep) = preview.current_types().filter_map(|spec| spec.sleep).max() else { return false };
        let is_past = |time: Timestamp| now > time.after(sleep).after(renewal(sleep)).after(REPORT_DELAY);
        if !is_past(self.record.used) || preview.job.is_some() || !is_awake(self.state, preview) {
            return false;
        }

        let jobs = self.state.job_records().values().map(|record| &record.job);
        jobs.filter(|job| job.application == preview.id).filter_map(|job| job.finished).all(is_past)
    }

    /// Repeats a failed deployment once it would get other variables, or the data that it lacked.
    fn retry(&self) -> Option<Command> {
        if self.record.status != PreviewStatus::Failed || !self.original.repository.as_ref()?.has_previews {
            return None;
        }
        if *self.record.inputs.as_ref()? == deployment_inputs(self.state, self.original) {
            return None;
        }
        fetch_again(self.original, self.number).map(Command::WantFetch)
    }
}

/// The request for the newest commit of a pull request; none unless it is known to be open.
pub fn fetch_again(original: &Application, number: u64) -> Option<WantFetch> {
    let record = original.preview_records.pull_requests.get(&number)?;
    if record.status == PreviewStatus::Closed {
        return None;
    }

    Some(WantFetch {
        application: original.id,
        pull_request: number,
        branch: Some(record.branch.clone()?),
        is_closed: false,
        forge: record.forge,
        has_consent: false,
    })
}

/// The workspaces of previews and templates that are no longer needed.
pub fn abandoned_workspaces(state: &State) -> Vec<WorkspaceStub> {
    let abandoned = state.workspace_records().values().filter(|workspace| is_abandoned(state, workspace));
    abandoned.map(|workspace| workspace.stub.clone()).collect()
}

fn is_abandoned(state: &State, workspace: &Workspace) -> bool {
    let Some(owner) = workspace.tags.get(PREVIEW_OF).and_then(serde_json::Value::as_u64) else {
        return false;
    };
    let original = state.applications().get(&ApplicationId(owner));
    let Some(repository) = original.and_then(|original| original.repository.as_ref()) else {
        return true;
    };
    let Some((original, role)) = role_of(state, workspace.id) else {
        return false;
    };

    let records = &original.preview_records;
    let running = records.attempt.as_ref().filter(|attempt| attempt.failure.is_none());
    let needs_template = || templates::inputs_of(state, original).is_some();
    let is_being_made = |number| running.is_some_and(|attempt| attempt.template.number == number) && needs_template();
    let application = role.application(state, original);

    match role {
        PreviewRole::Scrubbing(number) => !is_being_made(number),
        PreviewRole::Template(number) => {
            let is_last = records.template.as_ref().is_some_and(|template| template.number == number);
            let is_wanted = is_last && needs_template();
            !is_wanted && !is_being_made(number) && !application.is_some_and(|template| is_being_read(state, template))
        }
        PreviewRole::PullRequest(number) => {
            let is_removed = records.pull_requests.get(&number).is_some_and(|record| !record.status.has_preview());
            let is_unusable = match application {
                // Its copy of the data has failed.
                Some(preview) => preview.job.is_none() && preview.stopped == Some(Stopped::Unscrubbed),
                None => !repository.wanted.contains_key(&number),
            };
            is_removed || is_unusable
        }
    }
}

fn is_being_read(state: &State, template: &Application) -> bool {
    running_rehearsal(state, template.id).is_some()
        || state.transfers().values().any(|transfer| transfer.source == DataSource::Template(template.id))
}

/// The workers and private instances of the previews that are awake. No request reaches them, so the leader wakes them.
pub fn instances_to_keep_awake(state: &State) -> Vec<InstanceId> {
    let mut instances = Vec::new();
    for preview in state.applications().values().filter(|preview| !preview.preview_records.hostnames.is_empty()) {
        let Some(version) = preview.current_version() else { continue };
        if !version.types().any(InstanceTypeSpec::is_public) || !is_awake(state, preview) {
            continue;
        }

        let followers = version.types().filter(|spec| !spec.is_public() && spec.sleep.is_some());
        instances.extend(followers.flat_map(|spec| state.assigned_of_type(version, spec)).map(|instance| instance.id));
    }
    instances
}
