//! The duties that close an application whose first page leads to an installer, and open it once it is installed.

use std::time::Duration;

use common::id::{ApplicationId, JobId};
use futures_util::future::join_all;
use pacemaker_core::State;
use pacemaker_core::command::{Command, RecordInstaller};
use pacemaker_views::health::PageSource;
use pacemaker_views::health::installer::{
    InstallerSearch, due_first_searches, due_repeated_searches, is_installer, search_of_job,
};
use reqwest::Url;
use tokio::time::Instant;

use super::Examiner;
use crate::duties::runner::{AttemptOutcome, Duty};

/// The most redirects that are followed from the first page.
const REDIRECTS_MAX: usize = 5;
/// The time in which a first release may warm up. Routers hold its requests for 30 seconds.
const WARM_UP_TIMEOUT: Duration = Duration::from_secs(15);
/// The time in which a first release that is already public is still searched, because its page has not responded.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(30);
/// The time between two requests to a release that warms up, and between two attempts to record a result.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The time between two requests to a closed application: its owner expects it to open right after the installation.
const REPEAT_DELAY: Duration = Duration::from_secs(3);

/// The end of the redirects from a first page. Of several pages, the one that is listed last here counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum FirstPage {
    /// Any response but a server error, or a redirect to another site.
    Ordinary,
    /// A server error.
    Broken,
    /// No response within the time limit.
    Silent,
    /// A failed connection, or a status from 502 to 504.
    WarmingUp,
    /// The heart could not be asked.
    Unknown,
    Installer,
}

/// Decides whether a first release becomes public.
#[derive(Clone)]
pub(super) struct FirstSearches(pub(super) Examiner);

impl Duty for FirstSearches {
    type Key = ApplicationId;
    type Task = InstallerSearch;
    /// Every first deployment waits for this duty.
    const POLL_DELAY: Duration = Duration::from_millis(10);

    fn due(&mut self, state: &State) -> Vec<(ApplicationId, InstallerSearch)> {
        due_first_searches(state).into_iter().map(|search| (search.application, search)).collect()
    }

    async fn attempt(&self, search: &mut InstallerSearch) -> AttemptOutcome {
        let started = Instant::now();
        let mut ticker = host::ticker(RETRY_INTERVAL);
        let page = loop {
            ticker.tick().await;
            let page = request_pages(&self.0, search).await;
            if page != FirstPage::WarmingUp || started.elapsed() >= WARM_UP_TIMEOUT {
                break page;
            }
        };

        // An application that could not be asked stays closed until a repeated search opens it.
        let is_found = matches!(page, FirstPage::Installer | FirstPage::Unknown);
        let outcome = record(&self.0, search, is_found).await;
        if page == FirstPage::Silent && outcome == AttemptOutcome::Done {
            return search_silent_release(&self.0, search).await;
        }
        outcome
    }
}

/// Closes the application if its slow first page turns out to be an installer. The deployment does not wait for this.
async fn search_silent_release(examiner: &Examiner, search: &InstallerSearch) -> AttemptOutcome {
    let started = Instant::now();
    while started.elapsed() < SILENCE_TIMEOUT {
        match request_pages(examiner, search).await {
            FirstPage::Silent => {}
            FirstPage::Installer => return record(examiner, search, true).await,
            FirstPage::Ordinary | FirstPage::Broken | FirstPage::WarmingUp | FirstPage::Unknown => break,
        }
    }
    AttemptOutcome::Done
}

/// Opens the applications that have been installed.
#[derive(Clone)]
pub(super) struct RepeatedSearches(pub(super) Examiner);

impl Duty for RepeatedSearches {
    type Key = ApplicationId;
    type Task = InstallerSearch;

    fn due(&mut self, state: &State) -> Vec<(ApplicationId, InstallerSearch)> {
        due_repeated_searches(state).into_iter().map(|search| (search.application, search)).collect()
    }

    async fn attempt(&self, search: &mut InstallerSearch) -> AttemptOutcome {
        // An error is no sign of an installation: the installer may be back as soon as the database is.
        if request_pages(&self.0, search).await == FirstPage::Ordinary {
            record(&self.0, search, false).await;
        }

        // The next search starts from the state, because the instances may have changed.
        host::delay(REPEAT_DELAY).await;
        AttemptOutcome::Done
    }
}

/// Closes the application if the new release of a job leads to an installer. The job may continue once this is done.
pub(super) async fn search_new_release(examiner: &Examiner, job: JobId) -> AttemptOutcome {
    let Some(search) = examiner.replica.read(|state| search_of_job(state, job)) else {
        return AttemptOutcome::Done;
    };
    if request_pages(examiner, &search).await != FirstPage::Installer {
        return AttemptOutcome::Done;
    }
    record(examiner, &search, true).await
}

async fn record(examiner: &Examiner, search: &InstallerSearch, is_found: bool) -> AttemptOutcome {
    let command = RecordInstaller { application: search.application, release: search.release, is_found };
    match examiner.proposer.propose(Command::RecordInstaller(command)).await {
        // A refusal means that the application has changed, so the result is no longer needed.
        Ok(_) => AttemptOutcome::Done,
        Err(error) => {
            tracing::debug!(application = %search.application, %error, "could not record an installer: trying again");
            AttemptOutcome::RetryAfter(RETRY_INTERVAL)
        }
    }
}

async fn request_pages(examiner: &Examiner, search: &InstallerSearch) -> FirstPage {
    let pages: Vec<_> =
        search.sources.iter().map(|source| follow_redirects(examiner, source, &search.hostnames)).collect();
    join_all(pages).await.into_iter().max().unwrap_or(FirstPage::Ordinary)
}

async fn follow_redirects(examiner: &Examiner, source: &PageSource, hostnames: &[String]) -> FirstPage {
    let Ok(mut url) = Url::parse(&format!("https://{}/", source.host)) else {
        return FirstPage::Unknown;
    };

    for _ in 0..=REDIRECTS_MAX {
        let host = url.host_str().unwrap_or_default().to_owned();
        let source = PageSource { host, ..source.clone() };
        let query = url.query().map(|query| format!("?{query}")).unwrap_or_default();
        let path = format!("{}{query}", url.path());
        let Some(page) = examiner.search_page(&source, &path).await else {
            return FirstPage::Unknown;
        };
        if page.is_installer {
            return FirstPage::Installer;
        }
        let response = page.response;
        if response.has_timed_out {
            return FirstPage::Silent;
        }

        let Some(location) = response.location else {
            return match response.status {
                None | Some(502..=504) => FirstPage::WarmingUp,
                Some(500..) => FirstPage::Broken,
                Some(_) => FirstPage::Ordinary,
            };
        };
        let Some(target) = own_target(&url, &location, hostnames) else {
            return FirstPage::Ordinary;
        };
        if is_installer(target.path()) {
            return FirstPage::Installer;
        }
        url = target;
    }
    FirstPage::Ordinary
}

/// The target of a redirect; none if it is on another site.
fn own_target(url: &Url, location: &str, hostnames: &[String]) -> Option<Url> {
    let target = url.join(location).ok()?;
    let host = target.host_str()?;
    let is_own = url.host_str() == Some(host) || hostnames.iter().any(|hostname| hostname == host);
    is_own.then_some(target)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_redirects_within_the_application_are_followed() {
        let url = Url::parse("https://web.shop.test/").unwrap();
        let hostnames = ["shop.example".to_owned()];
        let path = |location: &str| own_target(&url, location, &hostnames).map(|target| target.path().to_owned());

        assert_eq!(path("install.php").unwrap(), "/install.php");
        assert_eq!(path("http://shop.example:8080/setup").unwrap(), "/setup");
        assert_eq!(path("/login?next=/setup").unwrap(), "/login");
        assert_eq!(path("https://other.example/install"), None);
    }
}
