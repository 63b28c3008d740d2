//! The duties that restart hung instances, and keep them from delaying a rollback.

use std::collections::BTreeMap;
use std::time::Duration;

use common::id::{ApplicationId, InstanceId};
use futures_util::future::join_all;
use pacemaker_core::State;
use pacemaker_core::health::watch::watch_of;
use pacemaker_core::records::health::Symptom;
use pacemaker_views::health::PageSource;
use pacemaker_views::health::hung::{self, HangSuspect, restart_delay};
use tokio::time::Instant;

use super::Examiner;
use crate::duties::runner::{AttemptOutcome, Duty};

/// The time between two looks at the reports of routers.
const INTERVAL: Duration = Duration::from_secs(2);

/// The time without a restart after which the next restart counts as the first.
const FORGET_AFTER: Duration = Duration::from_secs(1800);

#[derive(Clone)]
pub(super) struct HungInstances(pub(super) Examiner);

/// The recent restarts of one application.
pub(super) struct RecentRestarts {
    count: u32,
    last_at: Instant,
}

impl Duty for HungInstances {
    type Key = ();
    type Task = BTreeMap<ApplicationId, RecentRestarts>;
    const POLL_DELAY: Duration = INTERVAL;

    fn due(&mut self, state: &State) -> Vec<((), Self::Task)> {
        if state.instances().is_empty() { Vec::new() } else { vec![((), BTreeMap::new())] }
    }

    async fn attempt(&self, restarts: &mut Self::Task) -> AttemptOutcome {
        // This fails only if the leadership is lost, which also ends this duty.
        let reports = self.0.leader.local_reports().await.unwrap_or_default();
        let mut suspects = self.0.replica.read(|state| hung::hang_suspects(state, &reports));
        restarts.retain(|_, recent| recent.last_at.elapsed() < FORGET_AFTER);
        suspects.retain(|id, _| {
            restarts.get(id).is_none_or(|recent| recent.last_at.elapsed() >= restart_delay(recent.count).duration())
        });

        let attempts: Vec<_> = suspects.iter().map(|(id, suspects)| self.restart_one(*id, suspects)).collect();
        for id in join_all(attempts).await.into_iter().flatten() {
            let count = restarts.get(&id).map_or(1, |recent| recent.count + 1);
            restarts.insert(id, RecentRestarts { count, last_at: Instant::now() });
        }

        AttemptOutcome::RetryAfter(INTERVAL)
    }
}

impl HungInstances {
    /// Restarts the first suspect that does not respond to the leader either. Long polls leave other pages working.
    async fn restart_one(&self, id: ApplicationId, suspects: &[HangSuspect]) -> Option<ApplicationId> {
        for HangSuspect { source, silence } in suspects {
            let has_timed_out = self.0.get_if_awake(source, "/").await.is_some_and(|response| response.has_timed_out);
            if !has_timed_out {
                continue;
            }

            let reason = format!("it hung: it answered no request for {silence}, nor `GET /` afterwards");
            let watch = self.0.replica.read(|state| watch_of(state, id));
            if let Some(watch) = watch
                && watch.version == source.backend.version
            {
                // The instance must still hang when the old release is up, or the cause may have ended meanwhile.
                if self.0.start_baseline(id, watch, Symptom::Hang).await {
                    return None;
                }
                if self.0.is_baseline_better(id).await {
                    self.0.roll_back(id, watch, reason.clone()).await;
                }
            }
            self.0.kill(source, &reason).await;
            return Some(id);
        }
        None
    }
}

#[derive(Clone)]
pub(super) struct RollbackBlockers(pub(super) Examiner);

impl Duty for RollbackBlockers {
    type Key = InstanceId;
    /// None once the instance was asked for its page.
    type Task = Option<PageSource>;
    const POLL_DELAY: Duration = Duration::from_millis(500);

    fn due(&mut self, state: &State) -> Vec<(InstanceId, Self::Task)> {
        hung::rollback_blockers(state).into_iter().map(|source| (source.backend.instance, Some(source))).collect()
    }

    async fn attempt(&self, task: &mut Self::Task) -> AttemptOutcome {
        let Some(source) = task.take() else {
            return AttemptOutcome::Done;
        };
        if self.0.get_if_awake(&source, "/").await.is_some_and(|response| response.has_timed_out) {
            self.0.kill(&source, "it hung during a rollback").await;
        }
        AttemptOutcome::RetryAfter(INTERVAL)
    }
}
