//! Requests the pages of a rehearsal from its copy, one at a time so that their times can be compared.

use std::time::Duration;

use common::api::conditions::PageResponse;
use common::api::rehearsals::{PageResult, RehearsalLogin, RehearsedPage};
use common::id::VersionNumber;
use common::secret::{MASK, Secret};
use common::time::Span;
use pacemaker_core::command::{Rejection, RejectionCode};
use pacemaker_core::records::rehearsals::{RehearsalStage, RunningRehearsal};
use pacemaker_views::health::PageSource;
use pacemaker_views::rehearsals::evidence::needs_production;
use pacemaker_views::rehearsals::pages::{
    best_result, has_content, is_error, needs_another_request, result_of, source_in_production, source_of_page, works,
};
use tokio::time::Instant;

use crate::auth::sealing::LOGIN_SEAL_NAME;
use crate::http::Api;

/// The longest wait for an instance that has crashed, or restarts because the new release keeps other paths.
const INSTANCE_TIMEOUT: Duration = Duration::from_secs(30);
/// The time between two requests to a release that is not ready.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// The statuses with which frameworks and web servers refuse a hostname that they do not know.
const WRONG_HOST_STATUSES: [u16; 4] = [400, 403, 404, 421];

/// The requests of one stage to one release of the copy.
struct Visit<'a> {
    api: &'a Api,
    work: &'a RunningRehearsal,
    release: VersionNumber,
    login: Option<RehearsalLogin>,
    started: Instant,
    /// True once the release has shown that it is past its start.
    is_warm: bool,
}

/// The rehearsal's pages, with their results in its present stage.
pub(super) async fn visit_pages(api: &Api, work: &RunningRehearsal) -> Result<Vec<RehearsedPage>, Rejection> {
    let new_release = if work.stage == RehearsalStage::VisitingNew { work.report.release } else { None };
    let release = new_release.unwrap_or(work.report.current);
    let is_warm = work.stage == RehearsalStage::VisitingMigrated;
    let mut visit = Visit { api, work, release, login: open_login(api, work)?, started: Instant::now(), is_warm };

    let mut pages = work.report.pages.clone();
    for page in &mut pages {
        if work.stage == RehearsalStage::VisitingBefore {
            visit.visit_first_time(page).await;
        } else if work.stage == RehearsalStage::VisitingMigrated {
            page.migrated = visit.measure(page, None).await;
        } else {
            page.new = visit.measure(page, page.before.as_ref()).await;
        }
    }
    Ok(pages)
}

/// The login that a user has stored for the application.
fn open_login(api: &Api, work: &RunningRehearsal) -> Result<Option<RehearsalLogin>, Rejection> {
    let stored = api.replica.read(|state| state.applications().get(&work.original)?.rehearsal_login.clone());
    let Some(stored) = stored else {
        return Ok(None);
    };

    let value = api.context.sealer.open(LOGIN_SEAL_NAME, &stored.value.0).map_err(|_| {
        RejectionCode::Invalid.with("could not decrypt the stored login: replace it with `pm release login`")
    })?;
    Ok(Some(RehearsalLogin { header: stored.header, value: Secret::new(value) }))
}

impl Visit<'_> {
    /// Finds out how the page must be requested, and asks production if the copy turns it away.
    async fn visit_first_time(&mut self, page: &mut RehearsedPage) {
        if self.login.is_some() {
            let mut logged_in = RehearsedPage { is_logged_in: true, ..page.clone() };
            self.choose_host(&mut logged_in).await;

            // Some pages, such as the login form, are only sent to visitors without a login.
            if logged_in.before.as_ref().is_some_and(|result| has_content(result) || is_error(result)) {
                *page = logged_in;
                return;
            }
        }

        self.choose_host(page).await;
        if needs_production(page) {
            page.production = self.request_from_production(page).await;
        }
    }

    /// Requests a page once, and never with the login. None if production cannot be asked.
    async fn request_from_production(&self, page: &RehearsedPage) -> Option<PageResult> {
        let source = self.api.replica.read(|state| source_in_production(state, self.work, page))?;
        let sent = Instant::now();
        let response = self.api.examiner().get(&source, &page.path).await?;
        Some(PageResult { error: None, ..result_of(&response, time_since(sent)) })
    }

    /// Finds out which hostname the code accepts. It may list production's domain, or take its own from a variable.
    async fn choose_host(&mut self, page: &mut RehearsedPage) {
        page.before = self.measure(page, None).await;

        let status = page.before.as_ref().and_then(|result| result.status);
        if page.host.is_none() || !status.is_some_and(|status| WRONG_HOST_STATUSES.contains(&status)) {
            return;
        }

        let with_own_host = RehearsedPage { host: None, ..page.clone() };
        let result = self.measure(&with_own_host, None).await;
        let has_better_result = result.as_ref().is_some_and(|result| works(result) || result.status > status);
        if has_better_result {
            *page = RehearsedPage { before: result, ..with_own_host };
        }
    }

    /// The best of a few responses. `before` is the result with which their time is compared.
    async fn measure(&mut self, page: &RehearsedPage, before: Option<&PageResult>) -> Option<PageResult> {
        let mut results = Vec::new();
        while needs_another_request(&results, before) {
            results.push(self.request(page).await);
        }
        best_result(&results).cloned()
    }

    /// Requests a page, and waits first if the release is not ready.
    async fn request(&mut self, page: &RehearsedPage) -> PageResult {
        let mut ticker = host::ticker(RETRY_INTERVAL);
        loop {
            ticker.tick().await;
            let Some((source, warm_up)) = self.find_source(page) else {
                if self.started.elapsed() < INSTANCE_TIMEOUT {
                    continue;
                }
                let description = "the release has no running instance".to_owned();
                return result_of(&PageResponse { description, ..PageResponse::default() }, Span(0));
            };

            // A heart that does not answer says nothing about the page. If its node is lost, the rehearsal is ended.
            let sent = Instant::now();
            let examiner = self.api.examiner();
            let response = match &self.login {
                Some(login) if page.is_logged_in => examiner.get_logged_in(&source, &page.path, login).await,
                Some(_) | None => examiner.get(&source, &page.path).await,
            };
            let Some(mut response) = response else {
                continue;
            };
            let time = time_since(sent);
            self.mask_login(&mut response);

            let may_be_starting = !self.is_warm && matches!(response.status, None | Some(502..=504));
            if !may_be_starting || self.started.elapsed() >= warm_up.duration() {
                self.is_warm = true;
                return result_of(&response, time);
            }
        }
    }

    /// The heart masks an error page. But the instance's log may have the login of an earlier request.
    fn mask_login(&self, response: &mut PageResponse) {
        for text in [&mut response.output_tail].into_iter().chain(&mut response.location) {
            for secret in self.login.iter().flat_map(RehearsalLogin::secret_parts) {
                *text = text.replace(secret, MASK);
            }
        }
    }

    fn find_source(&self, page: &RehearsedPage) -> Option<(PageSource, Span)> {
        let (source, warm_up) = self.api.replica.read(|state| source_of_page(state, self.work, self.release, page))?;
        let host = page.host.clone().unwrap_or_else(|| source.host.clone());
        Some((PageSource { host, ..source }, warm_up))
    }
}

fn time_since(start: Instant) -> Span {
    Span(u64::try_from(start.elapsed().as_millis()).unwrap_or(u64::MAX))
}
