//! The frame of all pages, and how they are served. `live` keeps them up to date, and `form` processes their forms.

mod form;
pub(crate) mod freshness;
pub(crate) mod live;
pub(crate) mod review;
mod text;

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use axum::extract::{FromRequestParts, Path, Query};
use axum::response::{self, IntoResponse, Redirect, Response};
use axum::routing::{MethodRouter, get};
use common::api::Problem;
use common::api::account::SECOND_FACTOR_REQUIRED;
use common::id::Generation;
use common::rights::UserRole;
use futures_util::future::BoxFuture;
use http::header::HeaderMap;
use http::{StatusCode, Uri};
use maud::{DOCTYPE, Html, html};
use serde::de::DeserializeOwned;

pub(crate) use self::form::{FormResponse, confirmation, form, read_fields, read_form, redirect, referer_path};
pub(crate) use self::text::{field_error, folded, sentence};
use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::rights::Rights;
use crate::{Console, assets};

/// A page: its parts from top to bottom.
#[derive(Debug)]
pub(crate) struct Page {
    title: String,
    section: Section,
    /// The page and section of the manual that explain this page.
    manual: &'static str,
    pub(crate) parts: Vec<Part>,
    /// True if it is updated while it is open.
    is_live: bool,
    /// The position in the audit log up to which it shows all changes.
    seen: Generation,
}

/// A part of a page.
#[derive(Debug)]
pub(crate) struct Part {
    /// Parts with an ID are replaced when they change.
    pub(crate) id: Option<String>,
    markup: Html,
}

/// The item of the main menu that a page belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Section {
    Applications,
    Machines,
    Storage,
    Users,
    Changes,
    Administration,
    Manual,
    /// No item, because the visitor is not signed in, or the page was not found.
    Outside,
}

impl Section {
    /// True if the visitor would see something in this section.
    fn is_visible_to(self, rights: &Rights) -> bool {
        match self {
            Self::Machines => rights.everywhere(UserRole::Viewer),
            Self::Users => rights.everywhere(UserRole::Admin),
            Self::Applications
            | Self::Storage
            | Self::Changes
            | Self::Administration
            | Self::Manual
            | Self::Outside => true,
        }
    }

    /// The part of the manual for pages that do not set their own.
    pub(crate) const fn manual(self) -> &'static str {
        match self {
            Self::Applications | Self::Manual | Self::Outside => "start/console.md",
            Self::Machines => "operations/nodes.md#taking-a-machine-out",
            Self::Administration => "start/console.md#administration",
            Self::Storage => "data/backups.md",
            Self::Users => "operations/users.md",
            Self::Changes => "operations/users.md#audit-log",
        }
    }
}

/// The items of the main menu, each with its path and label.
const SECTIONS: [(Section, &str, &str); 6] = [
    (Section::Applications, "/", "Applications"),
    (Section::Machines, "/machines", "Nodes"),
    (Section::Storage, "/storage", "Storage"),
    (Section::Users, "/people", "Users"),
    (Section::Changes, "/changes", "Audit log"),
    (Section::Administration, "/admin/notifications", "Administration"),
];

/// The items of the main menu that the visitor sees.
fn visible_sections(rights: &Rights) -> impl Iterator<Item = (Section, &'static str, &'static str)> {
    SECTIONS.into_iter().filter(move |(section, ..)| section.is_visible_to(rights))
}

impl Page {
    pub(crate) fn new(section: Section, title: impl Into<String>) -> Self {
        Self {
            title: title.into(),
            section,
            manual: section.manual(),
            parts: Vec::new(),
            is_live: false,
            seen: Generation(0),
        }
    }

    /// Sets where the link to the manual leads: a file of `docs/`, with or without a section.
    pub(crate) fn with_manual(self, manual: &'static str) -> Self {
        Self { manual, ..self }
    }

    /// Adds a part that is never replaced, such as a log or a terminal.
    pub(crate) fn fixed(mut self, markup: Html) -> Self {
        self.parts.push(Part { id: None, markup });
        self
    }

    /// Adds a part that is updated after each form, and together with the [live](Self::live) parts.
    pub(crate) fn part(mut self, markup: Html) -> Self {
        let id = Some(format!("part-{}", self.parts.len()));
        self.parts.push(Part { id, markup });
        self
    }

    /// Adds a part that makes the page follow the cluster while it is open. Its ID must be unique on the page.
    pub(crate) fn live(mut self, id: &str, markup: Html) -> Self {
        self.parts.push(Part { id: Some(id.to_owned()), markup });
        Self { is_live: true, ..self }
    }

    /// Adds a notice at the top while the cluster has no leader.
    pub(crate) fn leader_notice(mut self, has_leader: bool) -> Self {
        let markup = html! {
            @if !has_leader {
                p .note { "The cluster has no leader right now. This is the last known state. \
                     Applications keep running, but nothing can be changed." }
            }
        };

        self.parts.insert(0, Part { id: Some("leader".to_owned()), markup });
        self
    }

    /// Turns off updates, for a page that cannot be loaded again, or that runs a command to load.
    pub(crate) fn without_updates(mut self) -> Self {
        for part in &mut self.parts {
            part.id = None;
        }
        Self { is_live: false, ..self }
    }

    fn render(&self, rights: Option<&Rights>) -> Html {
        html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    meta name="color-scheme" content="light dark";
                    title { (self.title) " · Paasmaker" }
                    link rel="icon" href=(assets::ICON.url()) type="image/svg+xml";
                    link rel="stylesheet" href=(assets::STYLE.url());
                    script src=(assets::SCRIPT.url()) defer {}
                }
                body {
                    a .skip href="#main" { "Skip to content" }
                    header .bar {
                        a .brand href="/" { img src=(assets::ICON.url()) alt="" width="24" height="24"; "Paasmaker" }
                        @if let Some(rights) = rights {
                            nav aria-label="Main" {
                                @for (section, path, name) in visible_sections(rights) {
                                    a href=(path) aria-current=[(section == self.section).then_some("page")] { (name) }
                                }
                            }
                        }
                        div .who {
                            a href={ "/manual/docs/" (self.manual) } { "Manual" }
                            @if let Some(rights) = rights {
                                a href="/account" title="My account" { (rights.name()) }
                                form method="post" action="/sign-out" { button .quiet { "Sign out" } }
                            }
                        }
                    }
                    main #main data-live[self.is_live] data-seen=(self.seen) {
                        p #offline role="status" hidden { "Connection lost. Reconnecting…" }
                        @for part in &self.parts { (part.render()) }
                    }
                }
            }
        }
    }
}

impl Part {
    /// The part, as it is in the page and in update events.
    pub(crate) fn render(&self) -> Html {
        html! { div .part id=[&self.id] data-hash=(self.hash()) { (self.markup) } }
    }

    /// A number that changes with the markup.
    pub(crate) fn hash(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.markup.clone().into_string().hash(&mut hasher);
        hasher.finish()
    }
}

/// Serves a page, and its updates while it is open.
pub(crate) fn page<P, Q, S, F>(show: S) -> MethodRouter<Arc<Console>>
where
    P: DeserializeOwned + Clone + Send + Sync + 'static,
    Q: DeserializeOwned + Clone + Send + Sync + 'static,
    S: Fn(Visitor, P, Q) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = PageResult<Page>> + Send + 'static,
{
    serve_page::<P, Q>(Arc::new(move |visitor, names, query| Box::pin(show(visitor, names, query))))
}

/// A page or form without the type of its function, so that the code around it is not compiled again for each page.
type Erased<P, I, O> = Arc<dyn Fn(Visitor, P, I) -> BoxFuture<'static, PageResult<O>> + Send + Sync>;

/// Builds one page for a visitor, as often as it changes.
pub(crate) type PageBuilder = Box<dyn Fn(Visitor) -> BoxFuture<'static, PageResult<Page>> + Send + Sync>;

fn serve_page<P, Q>(show: Erased<P, Q, Page>) -> MethodRouter<Arc<Console>>
where
    P: DeserializeOwned + Clone + Send + Sync + 'static,
    Q: DeserializeOwned + Clone + Send + Sync + 'static,
{
    get(move |visitor, uri, headers, parameters: PageParameters<P, Q>| {
        let PageParameters { names, query } = parameters;
        let build = move |visitor| show(visitor, names.clone(), query.clone());
        answer_page(visitor, uri, headers, Box::new(build))
    })
}

async fn answer_page(visitor: Visitor, uri: Uri, headers: HeaderMap, build: PageBuilder) -> Response {
    if live::is_requested(&headers) {
        return live::respond(visitor, build);
    }

    let seen = visitor.position();
    let (rights, page) = tokio::join!(visitor.rights(), build(visitor.clone()));
    let rights = rights.ok();
    match page {
        Ok(page) => {
            let page = Page { seen, ..page }.leader_notice(visitor.has_leader());
            response::Html(page.render(rights.as_ref()).into_string()).into_response()
        }
        Err(refusal) => refuse(&refusal, rights.as_ref(), &path_of(&uri), None),
    }
}

/// The parameters in the path and the query of a request.
pub(crate) struct PageParameters<P, Q> {
    names: P,
    query: Q,
}

impl<P, Q> FromRequestParts<Arc<Console>> for PageParameters<P, Q>
where
    P: DeserializeOwned + Send,
    Q: DeserializeOwned,
{
    type Rejection = Refusal;

    async fn from_request_parts(parts: &mut http::request::Parts, console: &Arc<Console>) -> Result<Self, Refusal> {
        let names = Path::<P>::from_request_parts(parts, console).await;
        let Path(names) = names.map_err(|_| Refusal::no_such_page())?;
        let query = Query::<Q>::from_request_parts(parts, console).await;
        let Query(query) = query.map_err(|_| Refusal::no_such_page())?;
        Ok(Self { names, query })
    }
}

/// The links to the pages that share a heading: each link is a path and a label.
pub(crate) fn tabs<'a>(name: &str, links: impl IntoIterator<Item = (String, &'a str)>, current: &str) -> Html {
    html! {
        nav .tabs aria-label=(name) {
            @for (path, label) in links {
                a href=(path) aria-current=[(path == current).then_some("page")] { (label) }
            }
        }
    }
}

pub(crate) fn path_of(uri: &Uri) -> String {
    uri.path_and_query().map_or("/", |path| path.as_str()).to_owned()
}

/// Shows an error page. A visitor who is not signed in is redirected to the sign-in page, and returns to `path`.
pub(crate) fn refuse(refusal: &Refusal, rights: Option<&Rights>, path: &str, back_url: Option<&str>) -> Response {
    if refusal.needs_sign_in() {
        let mut query = vec![("next", path)];
        if back_url.is_some() {
            query.push(("undone", "yes"));
        }
        let next = serde_urlencoded::to_string(query).unwrap_or_default();
        return Redirect::to(&format!("/sign-in?{next}")).into_response();
    }
    if refusal.0.code == SECOND_FACTOR_REQUIRED {
        return Redirect::to("/account/second-factor").into_response();
    }

    explain(refusal, rights, back_url)
}

fn explain(refusal: &Refusal, rights: Option<&Rights>, back_url: Option<&str>) -> Response {
    let Problem { status, title, detail, faults, .. } = &refusal.0;
    let markup = html! {
        h1 { (title) }
        p .detail { (sentence(detail)) }
        @if !faults.is_empty() {
            ul { @for fault in faults { li { "Line " (fault.line) ": " (fault.message) } } }
        }
        p {
            a .button href=(back_url.unwrap_or("/")) {
                @if back_url.is_some() { "Back" } @else { "All applications" }
            }
        }
    };

    let page = Page::new(Section::Outside, title.trim_end_matches('.')).fixed(markup);
    let status = StatusCode::from_u16(*status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    (status, response::Html(page.render(rights).into_string())).into_response()
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        explain(&self, None, None)
    }
}

impl IntoResponse for Page {
    fn into_response(self) -> Response {
        response::Html(self.render(None).into_string()).into_response()
    }
}

/// Empty markup.
pub(crate) const EMPTY: Html = Html::from_already_escaped_const("");

/// True if the markup shows nothing.
pub(crate) fn is_blank(markup: &Html) -> bool {
    markup.clone().into_string().is_empty()
}
