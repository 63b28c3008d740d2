//! The duties that carry out the rules of [`pacemaker_views::health`].

mod hung;
mod installers;
mod pages;
mod traffic;

use std::sync::Arc;
use std::time::Duration;

use common::api::conditions::{KILL_HUNG, PageRequest, PageResponse, REQUEST_PAGE};
use common::api::rehearsals::RehearsalLogin;
use common::id::ApplicationId;
use common::time::Span;
use futures_util::future::join_all;
use node::page_search::{PageSearch, SearchedPage};
use pacemaker_client::Waker;
use pacemaker_core::command::{Command, FailRelease, StartBaseline};
use pacemaker_core::records::health::{ReleaseWatch, Symptom};
use pacemaker_core::releases::warm::is_baseline_starting;
use pacemaker_raft::{Proposer, Replica};
use pacemaker_views::health::PageSource;
use pacemaker_views::health::watch::counter_checks;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::runner::{Duties, propose_as_platform};
use crate::leader::Leader;
use crate::monitoring::statistics::StatisticsCollector;
use crate::nodes::requests::NodeRequests;

pub(crate) use self::traffic::recent_traffic;

/// The time in which a working instance responds.
const PAGE_TIMEOUT: Span = Span::seconds(5);

/// The time limit of a request to a heart, which includes the time limit of the page.
const HEART_TIMEOUT: Duration = Duration::from_secs(12);

/// The parts of a pacemaker that the health duties share.
#[derive(Clone)]
pub(crate) struct Examiner {
    pub(crate) proposer: Proposer,
    pub(crate) replica: Arc<Replica>,
    pub(crate) leader: Leader,
    pub(crate) statistics: Arc<StatisticsCollector>,
    pub(crate) nodes: NodeRequests,
    pub(crate) waker: Waker,
}

/// Starts all duties.
pub(crate) fn start(duties: &mut Duties<'_>, examiner: Examiner) {
    duties.start(pages::PageChecks(examiner.clone()));
    duties.start(installers::FirstSearches(examiner.clone()));
    duties.start(installers::RepeatedSearches(examiner.clone()));
    duties.start(hung::HungInstances(examiner.clone()));
    duties.start(hung::RollbackBlockers(examiner.clone()));
    duties.start(traffic::ReleaseWatches(examiner.clone()));
    duties.start(traffic::Troubles(examiner));
}

impl Examiner {
    /// Requests a page. None if the heart cannot say.
    pub(crate) async fn get(&self, source: &PageSource, path: &str) -> Option<PageResponse> {
        self.wake(source).await;
        self.get_if_awake(source, path).await
    }

    /// Like [`get`](Self::get), but with a login.
    pub(crate) async fn get_logged_in(
        &self,
        source: &PageSource,
        path: &str,
        login: &RehearsalLogin,
    ) -> Option<PageResponse> {
        self.wake(source).await;
        let request = PageRequest { host: source.host.clone(), path: path.to_owned(), timeout: PAGE_TIMEOUT };
        let search = PageSearch { request, seeks_installer: false, login: Some(login.clone()) };
        self.post(source, REQUEST_PAGE, &search).await
    }

    async fn wake(&self, source: &PageSource) {
        let backend = &source.backend;
        if let Some(sleep) = &backend.sleep {
            self.waker.wake(backend.instance, backend.address, sleep).await;
        }
    }

    async fn get_if_awake(&self, source: &PageSource, path: &str) -> Option<PageResponse> {
        let request = PageRequest { host: source.host.clone(), path: path.to_owned(), timeout: PAGE_TIMEOUT };
        self.post(source, REQUEST_PAGE, &request).await
    }

    /// Requests a page, and asks whether it is an installer. None if the heart cannot say.
    async fn search_page(&self, source: &PageSource, path: &str) -> Option<SearchedPage> {
        let request = PageRequest { host: source.host.clone(), path: path.to_owned(), timeout: PAGE_TIMEOUT };
        self.post(source, REQUEST_PAGE, &PageSearch { request, seeks_installer: true, login: None }).await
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
            let request =
                self.nodes.request(&source.node, http::Method::POST, &path)?.json(body).timeout(HEART_TIMEOUT);
            let response = async { request.send().await?.error_for_status()?.json().await };
            response.await.map_err(|error| host::error_chain(&error))
        };

        exchange
            .await
            .inspect_err(|error: &String| {
                tracing::debug!(path, error, "could not ask a heart about an instance");
            })
            .ok()
    }

    /// Starts the old release if it has stopped. Returns true while a comparison must wait for its instances.
    async fn start_baseline(&self, application: ApplicationId, watch: ReleaseWatch, symptom: Symptom) -> bool {
        let start = StartBaseline { application, watch, symptom };
        if self.replica.read(|state| start.stopped_baseline(state).is_some()) {
            tracing::info!(%application, version = %watch.baseline, ?symptom, "starting a release for a comparison");
            return match propose_as_platform(&self.proposer, Command::StartBaseline(start)).await {
                Ok(()) => true,
                Err(error) => {
                    tracing::warn!(%application, error, "could not start a release for a comparison");
                    false
                }
            };
        }

        self.replica.read(|state| {
            state.applications().get(&application).is_some_and(|record| is_baseline_starting(state, record))
        })
    }

    /// True if the old release serves most of the requests that fail in the new release. Errors that are caused by
    /// scanners or a dead database occur in both releases.
    async fn is_baseline_better(&self, id: ApplicationId) -> bool {
        // This fails only if the leadership is lost, which also ends the duty.
        let reports = self.leader.local_reports().await.unwrap_or_default();
        let checks = self.replica.read(|state| counter_checks(state, id, &reports));
        let requests: Vec<_> = checks.iter().map(|check| self.get(&check.source, &check.path)).collect();
        let responses = join_all(requests).await;

        let working = responses.iter().flatten().filter(|response| !response.is_error()).count();
        working * 2 > checks.len()
    }

    /// Goes back to the previous release.
    async fn roll_back(&self, application: ApplicationId, watch: ReleaseWatch, reason: String) {
        tracing::info!(%application, version = %watch.version, reason, "rolling back a release");
        let command = Command::FailRelease(FailRelease { application, watch, reason });
        if let Err(error) = propose_as_platform(&self.proposer, command).await {
            tracing::warn!(%application, error, "could not roll back a release");
        }
    }
}
