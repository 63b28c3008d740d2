//! Chooses the pages that a rehearsal requests, and compares their responses.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use common::api::conditions::PageResponse;
use common::api::logs::LogLine;
use common::api::rehearsals::{PageResult, RehearsedPage, is_path};
use common::error_line::error_line;
use common::id::{InstanceTypeName, VersionNumber};
use common::time::Span;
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
    requests: &[LogLine],
) -> Vec<RehearsedPage> {
    let types: Vec<_> = current.types().filter(|spec| has_pages(spec) && runs_in_copy(current, spec)).collect();
    let popular = popular_pages(requests, |name| types.iter().any(|spec| spec.name == *name));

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
        before: None,
        migrated: None,
        new: None,
    }
}

/// The pages that visitors have received most often with `GET`, from the types that the copy runs.
fn popular_pages(requests: &[LogLine], is_run: impl Fn(&InstanceTypeName) -> bool) -> Vec<RehearsedPage> {
    let mut visits: BTreeMap<(&InstanceTypeName, &str), (usize, &str)> = BTreeMap::new();
    for line in requests {
        let (Some(instance_type), Some(request)) = (&line.instance_type, &line.request) else {
            continue;
        };

        let was_served = request.method == "GET" && matches!(request.status, 200..=299 | 304);
        if was_served && is_run(instance_type) && is_page(&request.path) {
            let (count, _) = visits.entry((instance_type, request.path.as_str())).or_insert((0, request.host.as_str()));
            *count = count.saturating_add(1);
        }
    }

    let mut ranked: Vec<_> = visits.into_iter().collect();
    ranked.sort_by_key(|(_, (count, _))| Reverse(*count));

    let mut similar: BTreeMap<String, usize> = BTreeMap::new();
    let mut pages = Vec::new();
    for ((instance_type, path), (_, host)) in ranked {
        let count = similar.entry(without_ids(path)).or_default();
        *count = count.saturating_add(1);
        if *count <= SIMILAR_PAGES_MAX && pages.len() < POPULAR_PAGES_MAX {
            let host = (!host.is_empty()).then(|| host.to_owned());
            pages.push(RehearsedPage { works_in_production: true, ..new_page(instance_type, path, host) });
        }
    }
    pages
}

/// False for the files of a package, and for a path that cannot be requested, for example because a secret is masked.
fn is_page(path: &str) -> bool {
    let lowercase = path.to_ascii_lowercase();
    is_path(path) && !ASSET_ENDINGS.iter().any(|ending| lowercase.ends_with(ending))
}

/// The path without its segments that have digits.
fn without_ids(path: &str) -> String {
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
    let public_types = || version.types().filter(|spec| has_pages(spec) && runs_in_copy(version, spec));
    let spec = public_types().find(|spec| spec.name == page.instance_type).or_else(|| public_types().next())?;
    Some((source_in(state, version, &spec.name)?, spec.start_timeout))
}

/// The result of one request.
pub fn result_of(response: &PageResponse, time: Span) -> PageResult {
    // The log of a missing page has no error of its own, and may end with the error of another page.
    let logged = if response.is_error() && !response.has_timed_out { error_line(&response.output_tail) } else { None };
    let error = logged.unwrap_or_else(|| response.description.clone());

    PageResult { status: response.status, time, error: (!response.works()).then(|| truncate(&error, ERROR_MAX_BYTES)) }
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
pub(super) fn has_content(result: &PageResult) -> bool {
    matches!(result.status, Some(200..=299))
}

/// True for what routers count as an error.
pub(super) fn is_error(result: &PageResult) -> bool {
    result.status.is_none_or(|status| status >= 500)
}

/// True if a page has stopped working, or if a page that is new fails.
pub(super) fn is_broken(before: &PageResult, after: &PageResult) -> bool {
    let has_stopped_working = works(before) && !after.status.is_some_and(is_acceptable);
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
        popular_pages(requests, |_| true).into_iter().map(|page| page.path).collect()
    }

    fn result(status: u16, milliseconds: u64) -> PageResult {
        PageResult { status: Some(status), time: Span(milliseconds), error: None }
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
    fn page_is_broken_if_it_has_stopped_working_or_is_new_and_fails() {
        let is_broken_by = |before, after| is_broken(&result(before, 1), &result(after, 1));

        assert!(is_broken_by(200, 500) && is_broken_by(200, 404) && is_broken_by(404, 500));
        assert!(!is_broken_by(200, 302) && !is_broken_by(200, 401) && !is_broken_by(404, 404));
        assert!(!is_broken_by(500, 500));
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
