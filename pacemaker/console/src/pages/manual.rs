//! The manual. It is part of the binary, so it describes the version that is running, and needs no other site.
//!
//! Its files have the same paths as in the repository, so their links work unchanged. Reading it needs no sign-in.

use std::sync::Arc;

use axum::Router;
use axum::extract::Path;
use axum::response::Redirect;
use axum::routing::get;
use common::api::NoQuery;
use common::manual;
use http::header::CONTENT_TYPE;
use maud::{Html, html};
use pulldown_cmark::{Alignment, Event, Options, Parser, Tag, TagEnd};
use serde::Deserialize;

use crate::Console;
use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::page::{Page, Section, page};

/// The list of all pages.
const CONTENTS_PATH: &str = "/manual/docs/README.md";
const SEARCH_PATH: &str = "/manual/search";
/// The sections that a search shows, and the length of the excerpt of each.
const RESULTS_MAX: usize = 15;
const EXCERPT_CHARACTERS: usize = 200;

pub(super) fn routes() -> Router<Arc<Console>> {
    let image = async |visitor: Visitor, Path(name): Path<String>| {
        let path = format!("docs/images/{name}");
        visitor
            .console
            .manual
            .file(&path)
            .ok_or_else(Refusal::no_such_page)
            .map(|bytes| ([(CONTENT_TYPE, "image/png")], bytes))
    };

    Router::new()
        .route("/manual", get(async || Redirect::to(CONTENTS_PATH)))
        .route("/llms.txt", get(async |visitor: Visitor| visitor.console.manual.text()))
        .route("/manual/docs/images/{name}", get(image))
        .route(SEARCH_PATH, page(search))
        .route("/manual/{*path}", page(show))
}

async fn show(visitor: Visitor, path: String, _: NoQuery) -> PageResult<Page> {
    let bytes = visitor.console.manual.file(&path).ok_or_else(Refusal::no_such_page)?;
    let text = String::from_utf8_lossy(bytes);
    let title = text.lines().next().unwrap_or_default();
    let page = Page::new(Section::Manual, title.trim_start_matches("# "));

    let is_contents = CONTENTS_PATH.strip_prefix("/manual/") == Some(&path);
    Ok(page.fixed(html! {
        article .manual {
            (search_form(""))
            @if is_contents {
                (contents(&text))
            } @else {
                p { a href=(CONTENTS_PATH) { "All pages of the manual" } }
                (markup(&text))
            }
        }
    }))
}

fn markup(markdown: &str) -> Html {
    // Unlike the text of users, this is our own, and may contain HTML.
    Html::from_already_escaped(render(markdown))
}

/// The list of all pages, with each section folded, so that it fits on a phone.
fn contents(text: &str) -> Html {
    let mut sections = text.split("\n## ");
    html! {
        (markup(sections.next().unwrap_or_default()))
        @for (heading, list) in sections.filter_map(|section| section.split_once('\n')) {
            details { summary { (heading) } (markup(list)) }
        }
    }
}

fn search_form(query: &str) -> Html {
    html! {
        form .search role="search" action=(SEARCH_PATH) {
            input type="search" name="q" value=(query) placeholder="restore one table" aria-label="Search the manual";
            button { "Search" }
        }
    }
}

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
struct SearchQuery {
    q: String,
}

async fn search(visitor: Visitor, (): (), query: SearchQuery) -> PageResult<Page> {
    let sections = visitor.console.manual.search(&query.q);

    Ok(Page::new(Section::Manual, "Search").fixed(html! {
        article .manual {
            (search_form(&query.q))
            h1 { "Search" }
            @if sections.is_empty() { p .empty { "The manual has none of these words." } }
            @for section in sections.iter().take(RESULTS_MAX) { (search_result(section)) }
            p { a href=(CONTENTS_PATH) { "All pages of the manual" } }
        }
    }))
}

/// The link to a section, and the beginning of its text.
fn search_result(section: &manual::Section) -> Html {
    let (heading, body) = section.text.split_once('\n').unwrap_or((section.text, ""));
    let heading = format!("# {}", heading.trim_start_matches("# "));
    let anchor = anchor(&Vec::from_iter(Parser::new(&heading)));
    let excerpt = plain_text(body);

    html! {
        p {
            a href={ "/manual/" (section.path) "#" (anchor) } { (plain_text(&heading)) } " " span .hint { (section.path) }
            small { (format!("{excerpt:.EXCERPT_CHARACTERS$}…")) }
        }
    }
}

fn plain_text(markdown: &str) -> String {
    let pieces = Parser::new_ext(markdown, Options::ENABLE_TABLES).filter_map(|event| match event {
        Event::Text(text) | Event::Code(text) => Some(text),
        Event::SoftBreak | Event::End(TagEnd::Paragraph | TagEnd::Item | TagEnd::TableCell) => Some(" ".into()),
        _ => None,
    });
    pieces.map(|piece| piece.to_string()).collect()
}

/// Converts Markdown to HTML, with the anchors that forges give to headings.
fn render(text: &str) -> String {
    let events: Vec<Event<'_>> = Parser::new_ext(text, Options::ENABLE_TABLES).collect();
    let adapted = events.iter().enumerate().map(|(index, event)| {
        let mut event = event.clone();
        match &mut event {
            Event::Start(Tag::Heading { id, .. }) => *id = Some(anchor(&events[index..]).into()),
            // An alignment would be an inline style, which the console's policy forbids.
            Event::Start(Tag::Table(columns)) => columns.fill(Alignment::None),
            _ => {}
        }
        event
    });

    let mut html = String::new();
    pulldown_cmark::html::push_html(&mut html, adapted);
    // Wide tables and code scroll, also with the keyboard.
    html.replace("<table>", "<table tabindex=\"0\">").replace("<pre>", "<pre tabindex=\"0\">")
}

/// The anchor of the heading that these events begin with.
fn anchor(events: &[Event<'_>]) -> String {
    let mut heading = String::new();
    for event in events {
        match event {
            Event::Text(text) | Event::Code(text) => heading.push_str(&text.to_lowercase()),
            Event::End(TagEnd::Heading(_)) => break,
            _ => {}
        }
    }

    heading.retain(|character| character.is_alphanumeric() || matches!(character, ' ' | '-' | '_'));
    heading.replace(' ', "-")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pages::application::{SETTINGS, TABS};

    const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

    /// Checks a link from a page in `directory`, which is empty or ends with a slash.
    fn check(directory: &str, link: &str) {
        let link = format!("{directory}{link}");
        let mut parts = Vec::new();
        for part in link.split('/') {
            if part == ".." {
                parts.pop();
            } else {
                parts.push(part);
            }
        }

        let link = parts.join("/");
        let (path, anchor) = link.split_once('#').unwrap_or((&link, ""));
        let is_served = ["README.md", "CHANGELOG.md"].contains(&path) || path.starts_with("docs/");
        let bytes = if is_served { std::fs::read(format!("{REPOSITORY}/{path}")).ok() } else { None };
        let bytes = bytes.unwrap_or_else(|| panic!("{link} is not served"));

        let html = || render(&String::from_utf8_lossy(&bytes));
        let is_found = anchor.is_empty() || html().contains(&format!("id=\"{anchor}\""));
        assert!(is_found, "{link} has no such section");
    }

    #[test]
    fn links_from_the_console_lead_to_sections_of_the_manual() {
        use Section::{Applications, Changes, Machines, Manual, Outside, Storage, Users};
        let sections = [Applications, Machines, Storage, Users, Changes, Manual, Outside];
        let tab_links = TABS.into_iter().chain(SETTINGS).map(|tab| tab.manual);

        for link in sections.map(Section::manual).into_iter().chain(tab_links) {
            check("docs/", link);
        }
        check("docs/", crate::pages::ACCOUNT_MANUAL);
        check("", CONTENTS_PATH.trim_start_matches("/manual/"));
    }

    fn pages(folder: &str) -> Vec<String> {
        let files = std::fs::read_dir(format!("{REPOSITORY}/docs/{folder}")).unwrap();
        files.map(|file| format!("docs/{folder}/{}", file.unwrap().file_name().display())).collect()
    }

    /// The pages in the folders of the manual. A new folder need not be registered.
    fn all_pages() -> impl Iterator<Item = String> {
        let entries = std::fs::read_dir(format!("{REPOSITORY}/docs")).unwrap().map(Result::unwrap);
        let folders = entries.filter(|entry| entry.path().is_dir() && entry.file_name() != "images");
        folders.flat_map(|folder| pages(&folder.file_name().to_string_lossy()))
    }

    #[test]
    fn guides_are_in_the_index() {
        let index = std::fs::read_to_string(format!("{REPOSITORY}/docs/README.md")).unwrap();
        let is_guide = |path: &String| !path.starts_with("docs/reference/") && !path.starts_with("docs/development/");

        for path in all_pages().filter(is_guide) {
            assert!(index.contains(path.trim_start_matches("docs/")), "{path}");
        }
    }

    #[test]
    fn links_within_the_manual_lead_to_its_sections() {
        for path in all_pages().chain(["README.md", "CHANGELOG.md", "docs/README.md"].map(str::to_owned)) {
            let text = std::fs::read_to_string(format!("{REPOSITORY}/{path}")).unwrap();
            let directory = path.trim_end_matches(|character| character != '/');
            for event in Parser::new_ext(&text, Options::ENABLE_TABLES) {
                match event {
                    Event::Start(Tag::Link { dest_url, .. }) if dest_url.starts_with('#') => {
                        check(&path, &dest_url);
                    }
                    Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. })
                        if !dest_url.contains("://") =>
                    {
                        check(directory, &dest_url);
                    }
                    _ => {}
                }
            }
        }
    }
}
