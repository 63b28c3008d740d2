//! The duty that does the leader's part of each rehearsal, and ends it early if it must.
//!
//! `pacemaker_core::procedures::rehearsing` has the stages, and `pacemaker_views::rehearsals` the decisions. A new
//! leader repeats the stage that its predecessor had not recorded.

pub(crate) mod baselines;
mod inspection;
mod visit;

use std::sync::Arc;
use std::time::Duration;

use common::api::logs::{LogEntry, LogLine, LogSearch, TAIL_MAX};
use common::api::rehearsals::Rehearsal;
use common::id::{ApplicationId, JobId};
use common::job::StepName;
use common::locks::BlockingLock;
use common::protocol::Feature;
use futures_util::StreamExt as _;
use pacemaker_core::State;
use pacemaker_core::command::{Command, ContinueRehearsal, InterruptRehearsal, Rejection};
use pacemaker_core::lookups::rehearsals::rehearsal_of_job;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::records::rehearsals::{RehearsalStage, RunningRehearsal};
use pacemaker_views::isolation::air_gaps;
use pacemaker_views::rehearsals::{self, room, verdict};
use tokio_util::sync::CancellationToken;

use self::inspection::Inspection;
use crate::duties::runner::{AttemptOutcome, Duty, propose_as_platform};
use crate::http::{Api, masked_requests};
use crate::services::locks::{self, LockSamples};

/// The time between two looks at the time limit and the nodes.
const WATCH_INTERVAL: Duration = Duration::from_millis(500);
/// The pause after a command could not be proposed.
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// The longest wait for the access log. The pages that have arrived by then will do.
const ACCESS_LOG_TIMEOUT: Duration = Duration::from_secs(5);
/// The time in which the hearts report the last refused connections: a little more than the time between two reports.
const REPORT_DELAY: Duration = Duration::from_millis(700);

/// Carries out the stages of rehearsals that wait for the leader.
#[derive(Clone)]
pub(crate) struct Rehearsals(pub(crate) Arc<Api>);

/// A rehearsal, and what this leader has observed for it.
pub(crate) struct RehearsalTask {
    job: JobId,
    /// True if the release commands began under an earlier leader, whose samples are lost.
    has_missed_locks: bool,
    samples: Option<LockSamples>,
    /// The copy's databases before the migration. They are too large for the log, so a new leader lacks them.
    inspection: Option<Inspection>,
}

impl Duty for Rehearsals {
    type Key = JobId;
    type Task = RehearsalTask;

    /// A user waits for each stage.
    const POLL_DELAY: Duration = Duration::from_millis(10);

    fn due(&mut self, state: &State) -> Vec<(JobId, RehearsalTask)> {
        let tasks = rehearsals::due_rehearsals(state).into_iter().map(|job| {
            let has_missed_locks = stage_of(state, job) >= Some(RehearsalStage::Migrating);
            (job, RehearsalTask { job, has_missed_locks, samples: None, inspection: None })
        });
        tasks.collect()
    }

    /// Works on one stage. The task continues until the copy is being deleted, so that it keeps its samples.
    async fn attempt(&self, task: &mut RehearsalTask) -> AttemptOutcome {
        let api = &*self.0;
        let job = task.job;
        let work = api.replica.read(|state| rehearsal_of_job(state, job).cloned());
        let Some(work) = work.filter(|work| work.stage != RehearsalStage::Deleting) else {
            return AttemptOutcome::Done;
        };

        let command = tokio::select! {
            command = Box::pin(work_on_stage(api, task, &work)) => command,
            reason = Box::pin(reason_to_stop(api, &work)), if work.stage != RehearsalStage::Concluding => {
                Some(Command::InterruptRehearsal(InterruptRehearsal { job, reason }))
            }
        };

        if let Some(command) = command
            && let Err(reason) = propose_as_platform(&api.proposer, command).await
        {
            tracing::debug!(%job, reason, "could not continue a rehearsal: trying again");
            return AttemptOutcome::RetryAfter(RETRY_DELAY);
        }
        AttemptOutcome::RetryAfter(Duration::ZERO)
    }
}

fn stage_of(state: &State, job: JobId) -> Option<RehearsalStage> {
    rehearsal_of_job(state, job).map(|work| work.stage)
}

/// Waits until a rehearsal has left the stage that it has in `work`.
async fn stage_end(api: &Api, work: &RunningRehearsal) {
    api.replica.wait_for(|state| (stage_of(state, work.report.job) != Some(work.stage)).then_some(())).await;
}

/// The reports of the nodes. They are missing only if the leadership is lost, which also ends this duty.
async fn node_reports(api: &Api) -> NodeReports {
    api.leader.local_reports().await.unwrap_or_default()
}

/// Waits until a rehearsal must end early.
async fn reason_to_stop(api: &Api, work: &RunningRehearsal) -> String {
    let mut ticker = host::ticker(WATCH_INTERVAL);
    loop {
        ticker.tick().await;
        let reports = node_reports(api).await;
        let now = api.replica.now();
        if let Some(reason) = api.replica.read(|state| room::reason_to_stop(state, &reports, work, now)) {
            return reason;
        }
    }
}

/// The command that ends the stage; none if the stage has ended by itself.
async fn work_on_stage(api: &Api, task: &mut RehearsalTask, work: &RunningRehearsal) -> Option<Command> {
    if work.stage == RehearsalStage::Migrating {
        task.samples = Some(sample_locks(api, work).await?);
        return None;
    }

    let result = tokio::select! {
        biased;
        () = stage_end(api, work) => return None,
        result = results_of_stage(api, task, work) => result,
    };
    Some(match result {
        Ok(command) => Command::ContinueRehearsal(command),
        Err(rejection) => Command::InterruptRehearsal(InterruptRehearsal { job: task.job, reason: rejection.message }),
    })
}

/// Does the work of a stage that is the leader's. In any other stage, this never returns.
async fn results_of_stage(
    api: &Api,
    task: &mut RehearsalTask,
    work: &RunningRehearsal,
) -> Result<ContinueRehearsal, Rejection> {
    let mut run = None;
    let mut report = match work.stage {
        RehearsalStage::Planning => plan(api, work).await?,
        RehearsalStage::VisitingBefore | RehearsalStage::VisitingMigrated | RehearsalStage::VisitingNew => {
            visit_and_inspect(api, task, work).await?
        }
        RehearsalStage::PlacingCommand => {
            run = Some(api.replica.read(|state| rehearsals::place_command(state, work))?);
            work.report.clone()
        }
        RehearsalStage::Concluding => {
            host::delay(REPORT_DELAY).await;
            let reports = node_reports(api).await;
            api.replica.read(|state| verdict::conclude(state, &reports, work))
        }
        RehearsalStage::Building
        | RehearsalStage::Creating
        | RehearsalStage::Restoring
        | RehearsalStage::Starting
        | RehearsalStage::Migrating
        | RehearsalStage::Switching
        | RehearsalStage::RunningCommand
        | RehearsalStage::RollingBack
        | RehearsalStage::Deleting => std::future::pending().await,
    };

    if !api.replica.read(|state| state.supports(Feature::RehearsalEvidence)) {
        report.downgrade();
    }
    Ok(ContinueRehearsal { job: task.job, stage: work.stage, report: Box::new(report), run })
}

/// Requests the pages, and inspects the databases on both sides of the migration. Pages may add and delete rows, so
/// none is requested between these two inspections. Without release commands, the new release's start is its migration.
async fn visit_and_inspect(
    api: &Api,
    task: &mut RehearsalTask,
    work: &RunningRehearsal,
) -> Result<Rehearsal, Rejection> {
    let has_release_commands = api.replica.read(|state| {
        state.job(task.job).is_some_and(|job| job.steps.iter().any(|step| step.name == StepName::Release))
    });
    let (stage_before, stage_after) = if has_release_commands {
        (RehearsalStage::VisitingBefore, RehearsalStage::VisitingMigrated)
    } else {
        (RehearsalStage::VisitingMigrated, RehearsalStage::VisitingNew)
    };

    let mut report = work.report.clone();
    if work.stage == RehearsalStage::VisitingBefore {
        report.recovery_time = work.copy.map(|(_, created)| api.replica.now().since(created));
    } else if work.stage == RehearsalStage::VisitingMigrated {
        report = with_migration(api, task, work).await;
    }

    if work.stage == stage_after {
        inspection::compare(api, work, task.inspection.as_mut(), &mut report).await;
    }
    report.pages = visit::visit_pages(api, work).await?;

    if work.stage == stage_before {
        task.inspection = Inspection::begin(api, work, &mut report).await;
    } else if work.stage == RehearsalStage::VisitingNew {
        // Some code migrates at its first request, or at its start in addition to its release commands.
        inspection::compare(api, work, task.inspection.as_mut(), &mut report).await;
    }
    Ok(report)
}

/// Waits for the rehearsal's turn, and chooses its data and its pages.
async fn plan(api: &Api, work: &RunningRehearsal) -> Result<Rehearsal, Rejection> {
    api.replica.wait_for(|state| rehearsals::is_next(state, work.report.job).then_some(())).await;

    let requests = recent_requests(api, work.original).await;
    let reports = node_reports(api).await;
    api.replica.read(|state| rehearsals::plan(state, &reports, work, &requests))
}

/// The last requests in the access logs of all routers that answer.
async fn recent_requests(api: &Api, application: ApplicationId) -> Vec<LogLine> {
    let search = LogSearch { requests: true, tail: Some(TAIL_MAX), ..LogSearch::default() };
    let entries = masked_requests(api, application, search).take_until(host::delay(ACCESS_LOG_TIMEOUT));

    let mut entries = std::pin::pin!(entries);
    let mut lines = Vec::new();
    while let Some(entry) = entries.next().await {
        match entry {
            LogEntry::Line(line) => lines.push(*line),
            LogEntry::Warning { warning } => tracing::debug!(%application, warning, "a rehearsal lacks some requests"),
        }
    }
    lines
}

/// Samples the locks in the copy's database servers until the release commands have ended.
async fn sample_locks(api: &Api, work: &RunningRehearsal) -> Option<LockSamples> {
    let copy = work.copy_id()?;
    let stop = CancellationToken::new();
    let end = async {
        stage_end(api, work).await;
        stop.cancel();
    };

    let (samples, ()) = tokio::join!(locks::sample(copy, &api.context, &stop), end);
    Some(samples)
}

/// The report with the duration of the release commands, and their longest lock.
async fn with_migration(api: &Api, task: &RehearsalTask, work: &RunningRehearsal) -> Rehearsal {
    let mut report = work.report.clone();
    report.release_command = api.replica.read(|state| verdict::release_command_time(state, work));
    let (Some(copy), Some(release), Some(_)) = (work.copy_id(), report.release, report.release_command) else {
        return report;
    };

    let file_lock = air_gaps::file_lock(&node_reports(api).await, copy, release);
    let table_lock = task.samples.as_ref().and_then(|samples| samples.longest.clone());
    report.lock = BlockingLock::longest(table_lock.into_iter().chain(file_lock));

    let unsampled = task.samples.iter().flat_map(|samples| &samples.unsampled);
    report.untried.extend(unsampled.map(|service| format!("the locks of `{service}`, which could not be read")));
    if task.has_missed_locks || task.samples.is_none() {
        report.untried.push("some locks, because the cluster's leader changed during the migration".to_owned());
    }
    report
}
