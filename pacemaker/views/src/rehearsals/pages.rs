//! Chooses the pages that a rehearsal requests, and compares their responses.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use common::api::conditions::PageResponse;
use common::api::logs::LogLine;
use common::api::rehearsals::{PATH_MAX_BYTES, PageResult, RehearsedPage, is_path};
use common::application::InstanceTypeSpec;
use common::error_line::error_line;
use common::id::{InstanceTypeName, VersionNumber};
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::health::pages::has_pages;
use pacemaker_core::procedures::rehearsing::release::runs_in_copy;
use pacemaker_core::records::applications::Version;
use pacemaker_core::records::rehearsals::RunningRehearsal;
use pacemaker_core::text::truncate;

use crate::health::pages::is_acceptable;
use crate::health::{PageSource, source_in};

/// The most pages from the access log. They are requested about six times each, which takes a few seconds in all.
const POPULAR_PAGES_MAX: usize = 20;
/// The most pages that differ only in their IDs, so that a thousand orders do not displace the other pages.
const SIMILAR_PAGES_MAX: usize = 3;
/// The endings of files that come from the package, and not from the data.
const ASSET_ENDINGS: [&str; 14] = [
    ".css", ".js", ".mjs", ".map", ".png", ".jpg", ".jpeg", ".gif", ".webp", ".avif", ".svg", ".ico", ".woff", ".woff2",
];
/// The segments of a path that logs a user out.
const LOGOUT_WORDS: [&str; 3] = ["logout", "logoff", "signout"];
/// The status of a request that lacks a right.
const FORBIDDEN: u16 = 403;
/// The longest error that is kept for a page.
const ERROR_MAX_BYTES: usize = 300;

/// A page is much slower if it takes this many times as long, and also at least [`SLOWER_BY`] more.
const SLOWER_FACTOR: u64 = 3;
/// The least delay that counts. A busy machine adds less to the fastest of several requests.
const SLOWER_BY: Span = Span(300);
/// The usual requests for a page. The first request loads code and fills caches.
const REQUESTS_USUAL: usize = 2;
/// The requests for a page that seems much slower, so that a busy moment raises no alarm.
const REQUESTS_MAX: usize = 5;

/// The health paths, the paths that the user has named, and the pages that visitors have requested most often.
pub(super) fn choose_pages(
    state: &State,
    current: &Version,
    named: &[String],
    popular: &[RehearsedPage],
) -> Vec<RehearsedPage> {
    let types: Vec<_> = public_types(current).collect();

    let page = |instance_type: &InstanceTypeName, path: &str| {
        let visited_host = popular.iter().find(|page| page.instance_type == *instance_type).map(|page| &page.host);
        let host = visited_host.cloned().unwrap_or_else(|| Some(source_in(state, current, instance_type)?.host));
        new_page(instance_type, path, host)
    };

    let mut candidates = Vec::new();
    for spec in &types {
        let health = spec.health.as_ref().map(|health| page(&spec.name, &health.path));
        candidates.extend(health.map(|health| RehearsedPage { works_in_production: true, ..health }));
    }
    candidates.extend(popular.iter().cloned());
    if let Some(main) = types.first() {
        candidates.extend(named.iter().map(String::as_str).chain(["/"]).map(|path| page(&main.name, path)));
    }

    let mut pages: Vec<RehearsedPage> = Vec::new();
    for candidate in candidates {
        if !pages.iter().any(|page| page.path == candidate.path && page.instance_type == candidate.instance_type) {
            pages.push(candidate);
        }
    }
    pages
}

fn new_page(instance_type: &InstanceTypeName, path: &str, host: Option<String>) -> RehearsedPage {
    RehearsedPage {
        path: path.to_owned(),
        instance_type: instance_type.clone(),
        host,
        works_in_production: false,
        is_newer_than_data: false,
        is_logged_in: false,
        production: None,
        before: None,
        migrated: None,
        new: None,
    }
}

/// The types whose pages the copy serves.
fn public_types(version: &Version) -> impl Iterator<Item = &InstanceTypeSpec> {
    version.types().filter(|spec| has_pages(spec) && runs_in_copy(version, spec))
}

/// The pages that visitors have received most often with `GET`, from the types that the copy runs.
pub(super) fn popular_pages(
    current: &Version,
    requests: &[LogLine],
    data_time: Option<Timestamp>,
) -> Vec<RehearsedPage> {
    let is_run = |name: &InstanceTypeName| public_types(current).any(|spec| spec.name == *name);
    most_visited(requests.iter().filter(|line| line.instance_type.as_ref().is_some_and(is_run)), data_time)
}

/// The requests for one page in the access log.
struct Visits<'a> {
    count: usize,
    first: Timestamp,
    host: &'a str,
}

fn most_visited<'a>(requests: impl Iterator<Item = &'a LogLine>, data_time: Option<Timestamp>) -> Vec<RehearsedPage> {
    let mut visits: BTreeMap<(&InstanceTypeName, &str), Visits<'_>> = BTreeMap::new();
    for line in requests {
        let (Some(instance_type), Some(request)) = (&line.instance_type, &line.request) else {
            continue;
        };

        let was_served = request.method == "GET" && matches!(request.status, 200..=299 | 304);
        if was_served && is_page(&request.path) {
            let new_visits = Visits { count: 0, first: line.time, host: &request.host };
            let page = visits.entry((instance_type, request.path.as_str())).or_insert(new_visits);
            page.count = page.count.saturating_add(1);
            page.first = page.first.min(line.time);
        }
    }

    let mut ranked: Vec<_> = visits.into_iter().collect();
    ranked.sort_by_key(|(_, visits)| Reverse(visits.count));

    let mut similar: BTreeMap<String, usize> = BTreeMap::new();
    let mut pages = Vec::new();
    for ((instance_type, path), visits) in ranked {
        let count = similar.entry(without_ids(path)).or_default();
        *count = count.saturating_add(1);
        if *count <= SIMILAR_PAGES_MAX && pages.len() < POPULAR_PAGES_MAX {
            let host = (!visits.host.is_empty()).then(|| visits.host.to_owned());
            // The home page exists in data of any age.
            let is_newer_than_data = path != "/" && data_time.is_some_and(|at| at < visits.first);
            pages.push(RehearsedPage {
                works_in_production: true,
                is_newer_than_data,
                ..new_page(instance_type, path, host)
            });
        }
    }
    pages
}

/// False for the files of a package, for a page that would end the stored login, and for a path that cannot be
/// requested, for example because a secret is masked.
fn is_page(path: &str) -> bool {
    let lowercase = path.to_ascii_lowercase();
    let is_asset = ASSET_ENDINGS.iter().any(|ending| lowercase.ends_with(ending));
    let logs_out =
        lowercase.split(['/', '.']).any(|word| LOGOUT_WORDS.contains(&word.replace(['-', '_'], "").as_str()));
    is_path(path) && !is_asset && !logs_out
}

/// The path without its segments that have digits.
pub(super) fn without_ids(path: &str) -> String {
    let segments =
        path.split('/').map(|segment| if segment.contains(|c: char| c.is_ascii_digit()) { "*" } else { segment });
    segments.collect::<Vec<_>>().join("/")
}

/// The instance of the copy that serves a page in a release, and the time in which it must have warmed up.
pub fn source_of_page(
    state: &State,
    work: &RunningRehearsal,
    release: VersionNumber,
    page: &RehearsedPage,
) -> Option<(PageSource, Span)> {
    let version = state.applications().get(&work.copy_id()?)?.versions.get(&release)?;

    // A release may have renamed its only public type.
    let same_type = public_types(version).find(|spec| spec.name == page.instance_type);
    let spec = same_type.or_else(|| public_types(version).next())?;
    Some((source_in(state, version, &spec.name)?, spec.start_timeout))
}

/// The instance of production that serves a page; none if it is stopped, or has got another release.
pub fn source_in_production(state: &State, work: &RunningRehearsal, page: &RehearsedPage) -> Option<PageSource> {
    let current = state.applications().get(&work.original)?.current_version()?;
    if current.number != work.report.current {
        return None;
    }

    let source = source_in(state, current, &page.instance_type)?;
    Some(PageSource { host: page.host.clone().unwrap_or(source.host), ..source })
}

/// The result of one request.
pub fn result_of(response: &PageResponse, time: Span) -> PageResult {
    // The log of a missing page has no error of its own, and may end with the error of another page.
    let logged = if response.is_error() && !response.has_timed_out { error_line(&response.output_tail) } else { None };
    let error = logged.unwrap_or_else(|| response.description.clone());

    PageResult {
        status: response.status,
        location: response.location.as_deref().map(|target| truncate(path_of_redirect(target), PATH_MAX_BYTES)),
        time,
        error: (!response.works()).then(|| truncate(&error, ERROR_MAX_BYTES)),
    }
}

/// The path in a `Location` header. The copy has another hostname than production, and a query may contain a token.
fn path_of_redirect(target: &str) -> &str {
    let target = target.split(['?', '#']).next().unwrap_or_default();
    match target.split_once("://") {
        Some((_, address)) => address.find('/').map_or("/", |start| &address[start..]),
        None => target,
    }
}

/// The fastest result that works, or else the last result.
pub fn best_result(results: &[PageResult]) -> Option<&PageResult> {
    results.iter().filter(|result| works(result)).min_by_key(|result| result.time).or_else(|| results.last())
}

/// True if a page must be requested again before it can be judged. `before` is its result in the current release.
pub fn needs_another_request(results: &[PageResult], before: Option<&PageResult>) -> bool {
    let seems_slower = before.zip(best_result(results)).is_some_and(|(before, best)| is_much_slower(before, best));
    results.len() < if seems_slower { REQUESTS_MAX } else { REQUESTS_USUAL }
}

/// True for a page or a redirect.
pub fn works(result: &PageResult) -> bool {
    result.status.is_some_and(|status| status < 400)
}

/// True if the page itself was sent. A redirect shows nothing: it may lead to a login, or to an installer.
pub fn has_content(result: &PageResult) -> bool {
    matches!(result.status, Some(200..=299))
}

/// True for what routers count as an error.
pub fn is_error(result: &PageResult) -> bool {
    result.status.is_none_or(|status| status >= 500)
}

/// True if a page has stopped working, or if a page that is new fails.
pub(super) fn is_broken(before: &PageResult, after: &PageResult) -> bool {
    // A page behind a login may turn a visitor away in another way.
    let is_still_closed = !has_content(before) && after.status == Some(FORBIDDEN);
    let has_stopped_working = works(before) && !after.status.is_some_and(is_acceptable) && !is_still_closed;
    has_stopped_working || (is_error(after) && !is_error(before))
}

/// True if visitors would notice that a page has become slower.
pub(super) fn is_much_slower(before: &PageResult, after: &PageResult) -> bool {
    let limit = before.time.0.saturating_mul(SLOWER_FACTOR).max(before.time.0.saturating_add(SLOWER_BY.0));
    works(before) && works(after) && after.time.0 >= limit
}

#[cfg(test)]
mod tests {
    use common::api::logs::LoggedRequest;
    use common::secret::MASK;

    use super::*;

    fn logged(method: &str, path: &str, status: u16) -> LogLine {
        let request = LoggedRequest {
            request_id: String::new(),
            remote: String::new(),
            host: "shop.example.com".to_owned(),
            method: method.to_owned(),
            path: path.to_owned(),
            status,
            bytes_out: 0,
            duration_us: 0,
            error: None,
        };
        LogLine { instance_type: Some("web".parse().unwrap()), request: Some(request), ..LogLine::default() }
    }

    fn popular_paths(requests: &[LogLine]) -> Vec<String> {
        most_visited(requests.iter(), None).into_iter().map(|page| page.path).collect()
    }

    fn result(status: u16, milliseconds: u64) -> PageResult {
        PageResult { status: Some(status), location: None, time: Span(milliseconds), error: None }
    }

    #[test]
    fn only_pages_that_visitors_have_received_with_get_are_popular() {
        let requests = [
            logged("GET", "/about", 200),
            logged("GET", "/orders", 200),
            logged("GET", "/orders", 304),
            logged("POST", "/pay", 200),
            logged("GET", "/wp-login.php", 404),
            logged("GET", "/static/site.CSS", 200),
            logged("GET", "/users/sign_out", 200),
            logged("GET", &format!("/hooks/{MASK}"), 200),
        ];

        assert_eq!(popular_paths(&requests), ["/orders", "/about"]);
    }

    #[test]
    fn pages_that_differ_only_in_their_ids_do_not_displace_the_others() {
        let mut requests: Vec<_> =
            (0..200).map(|number| logged("GET", &format!("/orders/{}", number % 100), 200)).collect();
        requests.push(logged("GET", "/report", 200));

        assert_eq!(popular_paths(&requests), ["/orders/0", "/orders/1", "/orders/10", "/report"]);
    }

    #[test]
    fn page_that_was_first_served_after_the_backup_may_be_missing_from_it() {
        let at = |time, path| LogLine { time: Timestamp(time), ..logged("GET", path, 200) };
        let requests = [at(9, "/old"), at(1, "/old"), at(9, "/new"), at(9, "/")];

        let pages = most_visited(requests.iter(), Some(Timestamp(5)));

        let newer = pages.iter().filter(|page| page.is_newer_than_data).map(|page| page.path.as_str());
        assert_eq!(Vec::from_iter(newer), ["/new"]);
    }

    #[test]
    fn redirect_keeps_neither_its_hostname_nor_its_query() {
        let targets = ["https://shop.example.com/login?next=/a", "/login?to=https://a/b", "https://shop.example.com"];

        assert_eq!(targets.map(path_of_redirect), ["/login", "/login", "/"]);
    }

    #[test]
    fn page_is_broken_if_it_has_stopped_working_or_is_new_and_fails() {
        let is_broken_by = |before, after| is_broken(&result(before, 1), &result(after, 1));

        assert!(is_broken_by(200, 500) && is_broken_by(200, 404) && is_broken_by(404, 500));
        assert!(!is_broken_by(200, 302) && !is_broken_by(200, 401) && !is_broken_by(404, 404));
        assert!(!is_broken_by(500, 500) && !is_broken_by(302, 403) && is_broken_by(200, 403));
    }

    #[test]
    fn page_is_much_slower_only_if_both_the_factor_and_the_delay_are_large() {
        let is_slower = |before, after| is_much_slower(&result(200, before), &result(200, after));

        assert!(is_slower(20, 400) && is_slower(500, 1_500));
        assert!(!is_slower(2, 200) && !is_slower(500, 1_200));
    }

    #[test]
    fn page_that_seems_slower_is_requested_until_it_is_fast_or_has_had_five_requests() {
        let before = result(200, 10);
        let slow = |count| vec![result(200, 900); count];

        assert!(needs_another_request(&[result(200, 10)], Some(&before)));
        assert!(!needs_another_request(&slow(2), None));
        assert!(needs_another_request(&slow(4), Some(&before)));
        assert!(!needs_another_request(&slow(5), Some(&before)));
        assert!(!needs_another_request(&[slow(2), vec![result(200, 12)]].concat(), Some(&before)));
    }

    #[test]
    fn error_of_a_page_comes_from_the_log() {
        let response = PageResponse {
            status: Some(500),
            description: "status 500".to_owned(),
            output_tail: "Traceback (most recent call last):\n  File \"views.py\"\nKeyError: 'country'\n".to_owned(),
            ..PageResponse::default()
        };
        let missing = PageResponse { status: Some(404), description: "status 404".to_owned(), ..response.clone() };

        assert_eq!(result_of(&response, Span(3)).error.unwrap(), "KeyError: 'country'");
        assert_eq!(result_of(&missing, Span(3)).error.unwrap(), "status 404");
    }
}
