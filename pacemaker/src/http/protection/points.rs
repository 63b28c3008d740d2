//! Makes the point that a request needs, once the backups that the point lacks have been made.

use std::time::Duration;

use common::api::ProblemCode;
use common::api::protection::RETURN_POINT;
use http::HeaderName;
use http::header::RETRY_AFTER;
use pacemaker_core::State;
use pacemaker_core::command::{Command, MakePoint};
use pacemaker_core::limits::WAITING_REQUEST_TTL;
use pacemaker_core::protection::plan::{GapHandling, PointPlan, PointRequest, plan_point};
use pacemaker_views::protection::gaps_of_backups;
use tokio::time::{Instant, timeout_at};

use crate::http::Api;
use crate::http::error::{ApiResult, Failure};

/// The longest wait of a repeatable request for backups. After a few seconds, clients try another pacemaker.
pub(super) const BACKUP_WAIT: Duration = Duration::from_secs(2);
/// The longest wait of a stream for backups, because a stream cannot be repeated.
const STREAM_BACKUP_WAIT: Duration = Duration::from_secs(6 * 3_600);

/// One point of a request.
pub(super) struct PointMaker<'a> {
    pub(super) api: &'a Api,
    pub(super) request: PointRequest,
    /// The operation, with its author.
    pub(super) before: String,
    pub(super) is_stream: bool,
}

/// The result of an attempt to make a point.
#[derive(Debug, Default)]
pub(super) struct PointOutcome {
    /// The lines for the user: how to undo the request, and warnings.
    pub(super) messages: Vec<String>,
    /// The reason why the request needs an approval.
    pub(super) gap: Option<String>,
}

impl PointMaker<'_> {
    fn plan(&self) -> PointPlan {
        let now = self.api.replica.now();
        self.api.read(|state| {
            let mut plan = plan_point(state, &self.request, now);
            plan.gaps.extend(gaps_of_backups(state, &self.request, &plan));
            plan
        })
    }

    /// The gaps of the point that need an approver.
    pub(super) fn reason_to_wait(&self) -> Option<String> {
        self.plan().reasons(GapHandling::Wait)
    }

    /// Records the point. Without an approval, it gives up at a gap that needs an approver.
    pub(super) async fn make(&self, is_approved: bool) -> ApiResult<PointOutcome> {
        let mut changes = self.api.replica.changes();
        let deadline = Instant::now() + if self.is_stream { STREAM_BACKUP_WAIT } else { BACKUP_WAIT };
        // The cluster forgets a request that is not noted again in time.
        let mut next_note = Instant::now();

        loop {
            changes.mark_unchanged();
            let plan = self.plan();
            let gap = plan.reasons(GapHandling::Wait);
            let mut messages =
                Vec::from_iter(plan.reasons(GapHandling::Warn).map(|reason| format!("warning: {reason}")));
            let lacks_approval = gap.is_some() && !is_approved;
            if !plan.is_possible() || lacks_approval {
                return Ok(PointOutcome { messages, gap });
            }

            if let Some(service) = &plan.busy
                && plan.to_back_up.is_empty()
                && Instant::now() < next_note
            {
                let wake_at = deadline.min(next_note);
                if timeout_at(wake_at, changes.changed()).await.is_err() && wake_at == deadline {
                    return Err(pending_failure(&format!(
                        "waiting for a backup of `{service}`, as a point to return to"
                    )));
                }
                continue;
            }

            // Until the plan is ready, the command only orders its backups.
            let before = plan.is_ready().then(|| self.before.clone());
            match self.api.propose(Command::MakePoint(MakePoint { request: self.request.clone(), before })).await {
                Ok(_) if plan.is_ready() => {
                    messages.extend(self.api.read(|state| self.describe_undo(state)));
                    return Ok(PointOutcome { messages, gap });
                }
                Err(failure) if !failure.is_stale() || deadline < Instant::now() => {
                    return Err(failure);
                }
                Ok(_) => next_note = Instant::now() + WAITING_REQUEST_TTL.duration() / 4,
                // The command was stale, so the point is planned again.
                Err(_) => {}
            }
            self.api.catch_up().await;
        }
    }

    fn describe_undo(&self, state: &State) -> Option<String> {
        let id = self.request.application;
        let points = &state.applications().get(&id)?.protection.as_ref()?.points;

        // Another request may have made a point since.
        let is_own = |text: &String| self.before.starts_with(text);
        let point = points.iter().rfind(|point| point.before.iter().any(is_own)).or_else(|| points.last())?;
        let command = point.undo_command(&state.application_argument(id));

        let explanation = if point.is_setting { "the data stays as it is".to_owned() } else { point.to_string() };
        Some(format!("to undo this: `{command}` ({explanation})"))
    }
}

/// Waits for the backups of all points of a request. If a point were recorded before the other points are ready, the
/// repeated request would need that point again, with new backups.
pub(super) async fn prepare_together(api: &Api, makers: &[PointMaker<'_>]) -> ApiResult<()> {
    if makers.len() < 2 || makers.iter().any(|maker| maker.is_stream) {
        return Ok(());
    }

    let mut changes = api.replica.changes();
    let deadline = Instant::now() + BACKUP_WAIT;
    for request in makers.iter().map(|maker| maker.request.clone()) {
        api.propose(Command::MakePoint(MakePoint { request, before: None })).await?;
    }

    while !makers.iter().all(|maker| maker.plan().is_ready()) {
        if timeout_at(deadline, changes.changed()).await.is_err() {
            return Err(pending_failure("waiting for backups, as points to return to"));
        }
    }
    Ok(())
}

/// The refusal of a request that its client should repeat at once. `text` completes "The cluster is …".
pub(super) fn pending_failure(text: &str) -> Failure {
    let detail = format!("The cluster is {text}. Repeat the request within a minute.");
    Failure::conflict(ProblemCode::ReturnPointPending.as_str(), "The request was not carried out yet.", detail)
        .with_header(RETRY_AFTER, 0)
        .with_text_header(HeaderName::from_static(RETURN_POINT), text)
}
