//! The duties that carry out the rules of [`pacemaker_core::health`].

mod hung;
mod pages;
mod traffic;

use std::sync::Arc;
use std::time::Duration;

use common::api::conditions::{KILL_HUNG, PageRequest, PageResponse, REQUEST_PAGE};
use pacemaker_core::command::{Command, FailRelease};
use pacemaker_core::health::PageSource;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) use self::traffic::recent_traffic;

/// The time in which a working instance responds.
const PAGE_TIMEOUT: Span = Span::seconds(5);

/// The time limit of a request to a heart, which includes that of the page.
const HEART_TIMEOUT: Duration = Duration::from_secs(12);

/// The means that the duties share.
#[derive(Clone)]
pub(crate) struct Examiner {
    pub(crate) proposer: Proposer,
    pub(crate) replica: Arc<Replica>,
    pub(crate) leader: Leader,
    pub(crate) statistics: Arc<Rounds>,
    pub(crate) nodes: NodeRequests,
    pub(crate) waker: Waker,
}

/// Starts all duties.
pub(crate) fn start(tasks: &mut JoinSet<()>, duties: &DutyLoop, examiner: Examiner) {
    tasks.spawn(duties.clone().run(pages::PageChecks(examiner.clone())));
    tasks.spawn(duties.clone().run(hung::HungInstances(examiner.clone())));
    tasks.spawn(duties.clone().run(hung::RollbackBlockers(examiner.clone())));
    tasks.spawn(
        duties
            .clone()
            .run(traffic::ReleaseWatches(examiner.clone())),
    );
    tasks.spawn(duties.clone().run(traffic::Troubles(examiner)));
}

impl Examiner {
    /// Requests a page. None if the heart cannot say, for example because it is older.
    async fn get(&self, source: &PageSource, path: &str) -> Option<PageResponse> {
        let backend = &source.backend;
        if let Some(sleep) = &backend.sleep {
            self.waker
                .wake(backend.instance, backend.address, sleep)
                .await;
        }
        self.get_within(source, path, PAGE_TIMEOUT).await
    }

    async fn get_within(
        &self,
        source: &PageSource,
        path: &str,
        timeout: Span,
    ) -> Option<PageResponse> {
        self.post(
            source,
            REQUEST_PAGE,
            &PageRequest {
                host: source.host.clone(),
                path: path.to_owned(),
                timeout,
            },
        )
        .await
    }

    async fn kill(&self, source: &PageSource, reason: &str) {
        let was_killed = self.post(source, KILL_HUNG, &reason).await == Some(true);
        tracing::info!(instance = %source.backend.instance, reason, was_killed, "an instance hangs");
    }

    async fn post<T: DeserializeOwned>(
        &self,
        source: &PageSource,
        route: &str,
        body: &(impl Serialize + Sync),
    ) -> Option<T> {
        let path = route.replace("{instance}", &source.backend.instance.to_string());
        let exchange = async {
            let request = self
                .nodes
                .request(&source.node, http::Method::POST, &path)?
                .json(body)
                .timeout(HEART_TIMEOUT);
            let response = async { request.send().await?.error_for_status()?.json().await };
            response.await.map_err(|error| host::error_chain(&error))
        };
        exchange
            .await
            .inspect_err(|error: &String| {
                tracing::debug!(path, error, "could not ask a heart about an instance")
            })
            .ok()
    }

    /// Goes back to the previous release.
    async fn roll_back(&self, application: ApplicationId, watch: ReleaseWatch, reason: String) {
        tracing::info!(%application, version = %watch.version, reason, "rolling back a release");
        let result = propose_as_platform(
            &self.proposer,
            Command::FailRelease(FailRelease {
                application,
                watch,
                reason,
            }),
        )
        .await;
        if let Err(error) = result {
            tracing::warn!(%application, error, "could not roll back a release");
        }
    }
}
