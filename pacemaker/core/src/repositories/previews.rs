//! Records what the leader has done for the pull requests of an application, and for the template of its previews.
//!
//! `pacemaker_views::previews` decides what is due.

use common::api::rehearsals::Rehearsal;
use common::digest::Digest;
use common::forge::Forge;
use common::id::ApplicationId;
use common::previews::{PreviewData, PreviewStatus};
use common::protocol::Feature;
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::limits::PULL_REQUESTS_KEPT;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::Application;
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::records::previews::{Comment, PreviewRecords, PullRequestRecord, Template, TemplateAttempt, TemplateInputs};
use crate::records::repositories::Repository;
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// Changes the record of a pull request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordPullRequest {
    /// The application that it changes.
    pub application: ApplicationId,
    /// The number that the forge shows.
    pub pull_request: u64,
    /// The change.
    pub change: PullRequestChange,
}

/// The things that happen to a pull request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PullRequestChange {
    /// A fetch has begun, which gives it a record, or has ended.
    Fetch(PreviewFetch),
    /// Its new preview gets this data.
    Data(Option<PreviewData>),
    /// Its preview has had a visitor.
    Visit,
    /// A commit has been rehearsed.
    Rehearsal {
        /// Fence: the commit.
        commit: String,
        /// The results.
        report: Box<Rehearsal>,
    },
    /// The cluster has written its comment.
    Comment(Comment),
    /// Its preview must be removed.
    Removal {
        /// The reason.
        status: PreviewStatus,
        /// Fence: the last push or visit.
        used: Timestamp,
    },
    /// It is closed, and needs no record any more.
    End,
}

/// The progress of a pull request's fetch. Facts that are missing stay as they are.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreviewFetch {
    /// The new state of the preview.
    pub status: PreviewStatus,
    /// As in [`PullRequestRecord`].
    pub branch: Option<String>,
    /// As in [`PullRequestRecord`].
    pub forge: Option<Forge>,
    /// As in [`PullRequestRecord`].
    pub commit: Option<String>,
    /// As in [`PullRequestRecord`].
    pub url: Option<String>,
    /// As in [`PullRequestRecord`].
    pub inputs: Option<Digest>,
}

/// Begins or ends the making of a template.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepTemplate {
    /// The original.
    pub application: ApplicationId,
    /// Fence: the number of the template.
    pub number: u64,
    /// The step.
    pub step: TemplateStep,
}

/// The steps of a template.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TemplateStep {
    /// The leader begins to make it, and gives up an earlier attempt.
    Begin(TemplateInputs),
    /// It replaces the last template, and has this data.
    Complete(Option<PreviewData>),
    /// It has failed for this reason. The last template stays.
    Fail(String),
}

impl LogCommand for RecordPullRequest {
    fn needs(&self) -> Option<Feature> {
        Some(Feature::SafePreviews)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let now = change.now();
        let number = self.pull_request;
        let wanted = change.state.find_application(self.application)?.repository.as_ref().map(|origin| &origin.wanted);
        // A fetch that ends after its pull request was closed must not revive it. Only the record of a preview
        // from format 7, which has no branch, begins without a request.
        let is_wanted = wanted.and_then(|wanted| wanted.get(&number)).is_some_and(|wanted| !wanted.is_closed);
        let records = records_of(change, self.application)?;

        match (&self.change, records.pull_requests.get_mut(&number)) {
            (PullRequestChange::Fetch(fetch), record) if is_wanted || (record.is_none() && fetch.branch.is_none()) => {
                record_fetch(records, number, fetch, now);
            }
            (PullRequestChange::Data(data), Some(record)) => record.data = *data,
            (PullRequestChange::Visit, Some(record)) if record.status.has_preview() => record.used = now,
            (PullRequestChange::Rehearsal { commit, report }, Some(record))
                if record.status.has_preview() && record.commit.as_ref() == Some(commit) =>
            {
                record.rehearsal = Some(report.clone());
            }
            (PullRequestChange::Comment(comment), Some(record)) => record.comment = Some(comment.clone()),
            (PullRequestChange::Removal { status, used }, Some(record)) if record.used == *used => {
                record.status = *status;
                record.used = now;
                record.url = None;
                record.data = None;
                record.rehearsal = None;
            }
            (PullRequestChange::End, Some(record)) if record.status == PreviewStatus::Closed => {
                records.pull_requests.remove(&number);
            }
            _ => return Err(stale("the pull request has changed in the meantime")),
        }
        Ok(Outcome::Done)
    }
}

fn record_fetch(records: &mut PreviewRecords, number: u64, fetch: &PreviewFetch, now: Timestamp) {
    make_room(records, number);
    let record = records.pull_requests.entry(number).or_insert_with(|| PullRequestRecord {
        branch: None,
        forge: None,
        status: fetch.status,
        used: now,
        commit: None,
        url: None,
        data: None,
        inputs: None,
        rehearsal: None,
        comment: None,
    });

    // A fetch that is merely repeated does not keep a preview from expiring.
    let is_push = fetch.commit.is_some() && fetch.commit != record.commit;
    if is_push || !record.status.has_preview() {
        record.used = now;
        record.rehearsal = None;
    }

    let fetch = fetch.clone();
    record.status = fetch.status;
    record.branch = fetch.branch.or_else(|| record.branch.take());
    record.forge = fetch.forge.or(record.forge);
    record.commit = fetch.commit.or_else(|| record.commit.take());
    record.url = fetch.url.or_else(|| record.url.take());
    record.inputs = fetch.inputs.or_else(|| record.inputs.take());
}

/// Forgets the oldest pull request without a preview, if a new one would exceed the limit.
fn make_room(records: &mut PreviewRecords, new: u64) {
    let pull_requests = &mut records.pull_requests;
    if pull_requests.len() < PULL_REQUESTS_KEPT || pull_requests.contains_key(&new) {
        return;
    }

    let without_preview = pull_requests.iter().filter(|(_, record)| !record.status.has_preview());
    if let Some(oldest) = without_preview.min_by_key(|(_, record)| record.used).map(|(number, _)| *number) {
        pull_requests.remove(&oldest);
    }
}

impl LogCommand for StepTemplate {
    fn needs(&self) -> Option<Feature> {
        Some(Feature::SafePreviews)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let started = change.now();
        let records = records_of(change, self.application)?;
        let number = self.number;
        let next_number = next_template_number(records);
        let running = records.attempt.as_mut();
        let running = running.filter(|attempt| attempt.template.number == number && attempt.failure.is_none());

        match (&self.step, running) {
            (TemplateStep::Begin(inputs), _) if number >= next_number => {
                let template = Template { number, started, inputs: inputs.clone(), data: None };
                records.attempt = Some(TemplateAttempt { template, failure: None });
            }
            (TemplateStep::Complete(data), Some(attempt)) => {
                records.template = Some(Template { data: *data, ..attempt.template.clone() });
                records.attempt = None;
            }
            (TemplateStep::Fail(reason), Some(attempt)) => attempt.failure = Some(truncate_message(reason)),
            _ => return Err(stale("another template was begun in the meantime")),
        }
        Ok(Outcome::Done)
    }
}

/// The lowest number that the next template can have.
pub fn next_template_number(records: &PreviewRecords) -> u64 {
    let last = records.attempt.as_ref().map(|attempt| &attempt.template).or(records.template.as_ref());
    last.map_or(0, |template| template.number).saturating_add(1)
}

fn records_of<'a>(change: &'a mut Transition<'_>, id: ApplicationId) -> Result<&'a mut PreviewRecords, Rejection> {
    match change.application(id) {
        Some(application) if application.repository.is_some() => Ok(&mut application.preview_records),
        Some(_) | None => Err(stale("the application has been disconnected from its repository")),
    }
}

/// Gives an application another repository, or none.
pub(crate) fn set_repository(application: &mut Application, repository: Option<Box<Repository>>) {
    let records = &mut application.preview_records;
    match (&application.repository, &repository) {
        // The leader deletes their workspaces.
        (_, None) => {
            records.pull_requests.clear();
            records.template = None;
            records.attempt = None;
        }
        // The same numbers may mean other pull requests and comments there. The next poll finds out.
        (Some(old), Some(new)) if old.url != new.url => {
            for record in records.pull_requests.values_mut() {
                record.forge = None;
                record.comment = None;
            }
        }
        (_, Some(_)) => {}
    }
    application.repository = repository;
}
