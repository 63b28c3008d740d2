//! The duty that compares the front page of a new release with the front page of the current release.

use std::time::Duration;

use common::api::conditions::PageResponse;
use common::id::{InstanceTypeName, JobId};
use futures_util::future::join_all;
use pacemaker_core::State;
use pacemaker_core::command::{Command, RecordPages};
use pacemaker_views::health::PageSource;
use pacemaker_views::health::pages::{DuePages, PagePair, due_pages, grace_period};
use tokio::time::Instant;

use super::Examiner;
use super::installers::search_new_release;
use crate::duties::runner::{AttemptOutcome, Duty};

/// The time between two requests for a page that does not work yet.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone)]
pub(super) struct PageChecks(pub(super) Examiner);

impl Duty for PageChecks {
    type Key = JobId;
    type Task = DuePages;
    /// Every deployment waits for this duty.
    const POLL_DELAY: Duration = Duration::from_millis(10);

    fn due(&mut self, state: &State) -> Vec<(JobId, DuePages)> {
        due_pages(state).into_iter().map(|due| (due.job, due)).collect()
    }

    async fn attempt(&self, due: &mut DuePages) -> AttemptOutcome {
        let exclusive = due.pairs.iter().filter(|pair| pair.new.is_none()).flat_map(|pair| &pair.old);
        let working: Vec<_> = exclusive.map(|old| self.working_type(old)).collect();
        let broken: Vec<_> = due.pairs.iter().map(|pair| self.broken_page(pair)).collect();
        let (working, broken) = tokio::join!(join_all(working), join_all(broken));

        let broken = broken.into_iter().flatten().next();
        if broken.is_none() {
            let outcome = search_new_release(&self.0, due.job).await;
            if outcome != AttemptOutcome::Done {
                return outcome;
            }
        }

        let record = RecordPages {
            job: due.job,
            stage: due.stage.clone(),
            working: working.into_iter().flatten().collect(),
            broken: broken.clone().map(|(source, response)| (source.backend.instance, response)),
        };

        match (self.0.proposer.propose(Command::RecordPages(record)).await, broken) {
            (Ok(Ok(_)), Some((source, response))) if response.has_timed_out => {
                self.0.kill(source, "it never answered").await;
            }
            (Err(error), _) => {
                tracing::debug!(job = %due.job, %error, "could not record a comparison of pages: trying again");
                return AttemptOutcome::RetryAfter(RETRY_INTERVAL);
            }
            (Ok(_), _) => {}
        }
        AttemptOutcome::Done
    }
}

impl PageChecks {
    async fn working_type(&self, source: &PageSource) -> Option<InstanceTypeName> {
        self.0.get(source, "/").await?.works().then(|| source.instance_type.clone())
    }

    /// The response of a new instance that has kept failing, while the old instance has kept working.
    async fn broken_page<'a>(&self, pair: &'a PagePair) -> Option<(&'a PageSource, PageResponse)> {
        let new = pair.new.as_ref()?;
        let started = Instant::now();
        let mut ticker = host::ticker(RETRY_INTERVAL);
        let mut last_response = None;

        loop {
            ticker.tick().await;
            // If the heart cannot say, the last response counts.
            let response: PageResponse = self.0.get(new, "/").await.or(last_response)?;
            let limit = grace_period(&response, pair.warm_up)?;
            if let Some(old) = &pair.old {
                self.working_type(old).await?;
            }
            if started.elapsed() >= limit.duration() {
                return Some((new, response));
            }
            last_response = Some(response);
        }
    }
}
