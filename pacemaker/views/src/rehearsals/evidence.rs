//! Decides what the pages of a rehearsal show. A page counts only if the copy serves it as production does.

use common::api::rehearsals::{PageResult, RehearsedPage};

use crate::rehearsals::pages::{has_content, is_error, without_ids};

/// The most pages that a sentence names.
const NAMED_PAGES_MAX: usize = 5;
/// The statuses of a page whose record does not exist.
const MISSING_STATUSES: [u16; 2] = [404, 410];

/// The result of comparing a page in the copy's current release with the same page in production.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PageStanding {
    /// The copy has sent the page.
    Served,
    /// Visitors get the page, but production turns a request without a login away just as the copy does.
    BehindLogin,
    /// The page works in production, but the copy gives an error or another redirect.
    Different,
    /// The page does not work in the copy, and is not known to work on the same data in production.
    Unknown,
}

/// True if only production's response can say whether the copy is right to redirect or refuse a page.
///
/// A `GET` can have effects, so production gets no path that a user has named. It also gets no page that fails in the
/// copy, because that may be one that calls an outside service.
pub fn needs_production(page: &RehearsedPage) -> bool {
    let is_turned_away = page.before.as_ref().is_some_and(|before| !has_content(before) && !is_error(before));
    is_turned_away && (page.works_in_production || page.path == "/") && !is_missing_from_data(page)
}

fn is_missing_from_data(page: &RehearsedPage) -> bool {
    let status = page.before.as_ref().and_then(|before| before.status);
    page.is_newer_than_data && status.is_some_and(|status| MISSING_STATUSES.contains(&status))
}

pub(super) fn standing(page: &RehearsedPage) -> PageStanding {
    let Some(before) = &page.before else {
        return PageStanding::Unknown;
    };
    if has_content(before) {
        return PageStanding::Served;
    }

    match &page.production {
        None if is_error(before) && page.works_in_production => PageStanding::Different,
        None => PageStanding::Unknown,
        Some(production) if is_same_response(production, before) && page.works_in_production => {
            PageStanding::BehindLogin
        }
        Some(production) if is_same_response(production, before) => PageStanding::Unknown,
        Some(production) if production.status.is_some_and(|status| status < 400) => PageStanding::Different,
        Some(_) => PageStanding::Unknown,
    }
}

/// The target of a redirect to a login may contain the number of the attempt.
fn is_same_response(first: &PageResult, second: &PageResult) -> bool {
    let target = |result: &PageResult| result.location.as_deref().map(without_ids);
    first.status == second.status && target(first) == target(second)
}

/// The reasons why the pages of a rehearsal show nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MissingEvidence {
    /// At least half of the pages differ from production.
    UnlikeProduction,
    /// Most pages may be newer than the data.
    OldData,
    /// At least half of the pages work until the migration or the switch, and then turn the request away.
    TurnedAway,
    /// No page that counts was sent.
    NoPage,
}

/// The reason why the pages do not show that the current release works on the restored data.
///
/// A health path or a login form often works without any data, so it cannot outweigh the pages that the copy has lost.
pub(super) fn missing_in_current(pages: &[RehearsedPage]) -> Option<MissingEvidence> {
    let has_page = pages.iter().any(|page| standing(page) == PageStanding::Served);
    missing_in_copy(pages).or_else(|| (!has_page).then_some(MissingEvidence::NoPage))
}

/// The reason why the pages do not show that the new release works.
pub(super) fn missing_in_new(pages: &[RehearsedPage]) -> Option<MissingEvidence> {
    let turned_away = pages.iter().filter(|page| is_turned_away_later(page)).count();
    let is_evidence =
        |page: &RehearsedPage| standing(page) != PageStanding::Different && page.new.as_ref().is_some_and(has_content);

    if let Some(reason) = missing_in_copy(pages) {
        Some(reason)
    } else if turned_away > 0 && turned_away.saturating_mul(2) >= count(pages, PageStanding::Served) {
        Some(MissingEvidence::TurnedAway)
    } else {
        (!pages.iter().any(is_evidence)).then_some(MissingEvidence::NoPage)
    }
}

fn missing_in_copy(pages: &[RehearsedPage]) -> Option<MissingEvidence> {
    let like_production = count(pages, PageStanding::Served).saturating_add(count(pages, PageStanding::BehindLogin));
    let different = count(pages, PageStanding::Different);

    if different > 0 && different >= like_production {
        Some(MissingEvidence::UnlikeProduction)
    } else {
        let missing = pages.iter().filter(|page| is_missing_from_data(page)).count();
        (missing > like_production).then_some(MissingEvidence::OldData)
    }
}

fn count(pages: &[RehearsedPage], wanted: PageStanding) -> usize {
    pages.iter().filter(|page| standing(page) == wanted).count()
}

/// True for a page that worked at first, and later led to something like a login or an upgrade.
fn is_turned_away_later(page: &RehearsedPage) -> bool {
    let is_turned_away = |result: &PageResult| matches!(result.status, Some(300..=399 | 401 | 429));
    standing(page) == PageStanding::Served && page.migrated.iter().chain(&page.new).any(is_turned_away)
}

/// The pages whose responses say nothing, and the kinds of requests that were not sent. `login_advice` says how to
/// reach the pages behind a login.
pub(super) fn untried_pages(pages: &[RehearsedPage], login_advice: &str) -> Vec<String> {
    if pages.is_empty() {
        return vec!["pages, because no public instance type speaks HTTP/1.1".to_owned()];
    }

    let with = |wanted| Vec::from_iter(pages.iter().filter(|page| standing(page) == wanted));
    let mut untried = Vec::new();

    let locked = with(PageStanding::BehindLogin);
    if !locked.is_empty() {
        let visited = pages.iter().filter(|page| page.works_in_production).count();
        untried.push(format!(
            "{} of {visited} pages, which are behind a login ({}): {login_advice}",
            locked.len(),
            paths(&locked)
        ));
    }

    let mut without_content = with(PageStanding::Unknown);
    without_content.retain(|page| page.before.is_some() && !page.new.as_ref().is_some_and(has_content));
    let turned_away = Vec::from_iter(pages.iter().filter(|page| is_turned_away_later(page)));

    for (description, pages) in [
        ("pages that work in production, but not in the copy", with(PageStanding::Different)),
        ("pages that redirect, are missing or fail in the copy's current release", without_content),
        ("pages that redirect or refuse only after the migration", turned_away),
    ] {
        untried.extend((!pages.is_empty()).then(|| format!("{description}: {}", paths(&pages))));
    }

    untried.push("forms, and other methods than GET".to_owned());
    untried
}

fn paths(pages: &[&RehearsedPage]) -> String {
    let mut paths: Vec<&str> = pages.iter().map(|page| page.path.as_str()).take(NAMED_PAGES_MAX).collect();
    paths.extend((pages.len() > NAMED_PAGES_MAX).then_some("…"));
    paths.join(", ")
}

#[cfg(test)]
pub(super) mod tests {
    use common::time::Span;

    use super::*;

    fn result(status: u16, location: Option<&str>) -> Option<PageResult> {
        Some(PageResult { status: Some(status), location: location.map(str::to_owned), time: Span(10), error: None })
    }

    /// A page of the access log with its statuses before the migration, after it, and in the new release.
    pub(in crate::rehearsals) fn page(path: &str, [before, migrated, new]: [u16; 3]) -> RehearsedPage {
        RehearsedPage {
            path: path.to_owned(),
            instance_type: "web".parse().unwrap(),
            host: None,
            works_in_production: true,
            is_newer_than_data: false,
            is_logged_in: false,
            production: None,
            before: result(before, None),
            migrated: result(migrated, None),
            new: result(new, None),
        }
    }

    /// A page that the copy redirects to `target`, and that production redirects to its login.
    pub(in crate::rehearsals) fn redirected(path: &str, target: &str) -> RehearsedPage {
        RehearsedPage {
            production: result(302, Some("/login/1")),
            before: result(302, Some(target)),
            ..page(path, [302; 3])
        }
    }

    #[test]
    fn redirect_is_a_login_only_if_production_has_the_same() {
        let public_page = RehearsedPage { production: result(200, None), ..redirected("/", "/login/1") };

        assert_eq!(standing(&redirected("/", "/login/2")), PageStanding::BehindLogin);
        assert_eq!(standing(&redirected("/", "/install")), PageStanding::Different);
        assert_eq!(standing(&public_page), PageStanding::Different);
    }

    #[test]
    fn production_gets_no_request_that_could_have_new_effects() {
        let named = RehearsedPage { works_in_production: false, ..page("/send", [302; 3]) };
        let newer = RehearsedPage { is_newer_than_data: true, ..page("/ping/7", [404; 3]) };

        assert!(needs_production(&page("/orders", [302; 3])) && needs_production(&page("/old", [404; 3])));
        assert!(![named, newer, page("/mail", [500; 3]), page("/", [200; 3])].iter().any(needs_production));
    }

    #[test]
    fn health_path_does_not_outweigh_the_pages_that_the_copy_has_lost() {
        let lost = [page("/up", [200; 3]), page("/", [500; 3])];
        let locked = [page("/login", [200; 3]), redirected("/", "/login/1"), page("/rates", [500; 3])];

        assert_eq!(missing_in_new(&lost), Some(MissingEvidence::UnlikeProduction));
        assert_eq!(missing_in_new(&locked), None);
    }

    #[test]
    fn health_path_does_not_outweigh_the_pages_that_redirect_after_the_migration() {
        for statuses in [[200, 200, 302], [200, 302, 200]] {
            let pages = [page("/up", [200; 3]), page("/", statuses)];

            assert_eq!(missing_in_new(&pages), Some(MissingEvidence::TurnedAway));
        }
    }

    #[test]
    fn data_that_lacks_most_pages_proves_nothing_even_if_they_may_be_newer() {
        let newer = |path| RehearsedPage { is_newer_than_data: true, ..page(path, [404; 3]) };
        let pages = [page("/", [200; 3]), newer("/a"), newer("/b")];

        assert_eq!(missing_in_current(&pages), Some(MissingEvidence::OldData));
        assert_eq!(missing_in_current(&pages[..2]), None);
    }

    #[test]
    fn untried_pages_are_counted_and_named_by_their_reason() {
        let pages =
            [page("/login", [200; 3]), redirected("/a", "/login/1"), page("/b", [500; 3]), page("/c", [200, 200, 302])];

        assert_eq!(
            untried_pages(&pages, "store one"),
            [
                "1 of 4 pages, which are behind a login (/a): store one",
                "pages that work in production, but not in the copy: /b",
                "pages that redirect or refuse only after the migration: /c",
                "forms, and other methods than GET",
            ]
        );
    }
}
