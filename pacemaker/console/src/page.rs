//! The frame of all pages, how they stay up to date, and how forms are processed.

pub(crate) mod live;

use std::sync::Arc;

use axum::extract::{FromRequest as _, FromRequestParts, Path, Query, RawForm, Request};
use axum::response::{Html, IntoResponse, Redirect, Response};
use axum::routing::{MethodRouter, get, post};
use bytes::Bytes;
use common::api::{NoQuery, Problem};
use common::rights::UserRole;
use common::secret::Secret;
use futures_util::future::BoxFuture;
use http::header::{HeaderMap, REFERER};
use http::{StatusCode, Uri};
use maud::{DOCTYPE, Markup, PreEscaped, html};
use serde::de::DeserializeOwned;

use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::labels::{capitalized, changed_variables};
use crate::rights::Rights;
use crate::{Console, assets, session, visitor_connection};

/// A page: its parts from top to bottom.
#[derive(Debug)]
pub(crate) struct Page {
    title: String,
    section: Section,
    /// The page and section of the manual that explain it.
    manual: &'static str,
    pub(crate) parts: Vec<Part>,
}

/// A part of a page.
#[derive(Debug)]
pub(crate) struct Part {
    /// Parts with a name are sent again when they change; parts with input fields have none.
    pub(crate) name: Option<&'static str>,
    pub(crate) markup: Markup,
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
    /// None, because the visitor is not signed in, or the page was not found.
    Outside,
}

impl Section {
    /// True if the visitor would see something there.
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

    /// The part of the manual for pages that name no other.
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

const SECTIONS: [(Section, &str, &str); 6] = [
    (Section::Applications, "/", "Applications"),
    (Section::Machines, "/machines", "Nodes"),
    (Section::Storage, "/storage", "Storage"),
    (Section::Users, "/people", "Users"),
    (Section::Changes, "/changes", "Audit log"),
    (
        Section::Administration,
        "/admin/notifications",
        "Administration",
    ),
];

impl Page {
    pub(crate) fn new(section: Section, title: impl Into<String>) -> Self {
        Self {
            title: title.into(),
            section,
            manual: section.manual(),
            parts: Vec::new(),
        }
    }

    /// Sets where the link to the manual leads: a file of `docs/`, with or without a section.
    pub(crate) fn with_manual(self, manual: &'static str) -> Self {
        Self { manual, ..self }
    }

    /// Adds a part that does not change while the page is open.
    pub(crate) fn fixed(mut self, markup: Markup) -> Self {
        self.parts.push(Part { name: None, markup });
        self
    }

    /// Adds a part that is kept up to date. Its name must be unique on the page.
    pub(crate) fn live(mut self, name: &'static str, markup: Markup) -> Self {
        let name = Some(name);
        self.parts.push(Part { name, markup });
        self
    }

    fn is_live(&self) -> bool {
        self.parts.iter().any(|part| part.name.is_some())
    }

    /// Adds a notice at the top while the cluster has no leader.
    pub(crate) fn leader_notice(mut self, has_leader: bool) -> Self {
        let name = self.is_live().then_some("leader");
        let markup = html! {
            @if !has_leader {
                p .note { "The cluster has no leader right now. This is the last known state. Applications keep running, but nothing can be changed." }
            }
        };
        self.parts.insert(0, Part { name, markup });
        self
    }

    /// Turns off updates, for a page that cannot be loaded again, or that runs a command to load.
    pub(crate) fn shown_once(mut self) -> Self {
        for part in &mut self.parts {
            part.name = None;
        }
        self
    }

    fn render(&self, rights: Option<&Rights>) -> Markup {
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
                                @for (section, path, name) in SECTIONS.into_iter().filter(|(section, ..)| section.is_visible_to(rights)) {
                                    a href=(path) aria-current=[(section == self.section).then_some("page")] { (name) }
                                }
                            }
                        }
                        div .who {
                            a .help href={ "/manual/docs/" (self.manual) } { "Manual" }
                            @if let Some(rights) = rights {
                                a href="/account" title="My account" { (rights.name()) }
                                form method="post" action="/sign-out" { button .quiet { "Sign out" } }
                            }
                        }
                    }
                    main #main data-live[self.is_live()] {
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
    pub(crate) fn render(&self) -> Markup {
        match self.name {
            Some(name) => html! { div .part #(name) { (self.markup) } },
            None => html! { div .part { (self.markup) } },
        }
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
    serve_page::<P, Q>(Arc::new(move |visitor, names, query| {
        Box::pin(show(visitor, names, query))
    }))
}

/// A page or form without the type of its function, so that the code around it is not compiled again for each one.
type Erased<P, I, O> =
    Arc<dyn Fn(Visitor, P, I) -> BoxFuture<'static, PageResult<O>> + Send + Sync>;

/// Builds one page for a visitor, as often as it changes.
pub(crate) type PageBuilder =
    Box<dyn Fn(Visitor) -> BoxFuture<'static, PageResult<Page>> + Send + Sync>;

fn serve_page<P, Q>(show: Erased<P, Q, Page>) -> MethodRouter<Arc<Console>>
where
    P: DeserializeOwned + Clone + Send + Sync + 'static,
    Q: DeserializeOwned + Clone + Send + Sync + 'static,
{
    get(
        move |visitor, uri, headers, parameters: PageParameters<P, Q>| {
            let PageParameters { names, query } = parameters;
            let build = move |visitor| show(visitor, names.clone(), query.clone());
            answer_page(visitor, uri, headers, Box::new(build))
        },
    )
}

async fn answer_page(
    visitor: Visitor,
    uri: Uri,
    headers: HeaderMap,
    build: PageBuilder,
) -> Response {
    if live::is_requested(&headers) {
        return live::respond(visitor, build);
    }
    let (rights, page) = tokio::join!(visitor.rights(), build(visitor.clone()));
    let rights = rights.ok();
    match page {
        Ok(page) => {
            let page = page.leader_notice(visitor.has_leader());
            Html(page.render(rights.as_ref()).into_string()).into_response()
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

    async fn from_request_parts(
        parts: &mut http::request::Parts,
        console: &Arc<Console>,
    ) -> Result<Self, Refusal> {
        let names = Path::<P>::from_request_parts(parts, console).await;
        let Path(names) = names.map_err(|_| Refusal::no_such_page())?;
        let query = Query::<Q>::from_request_parts(parts, console).await;
        let Query(query) = query.map_err(|_| Refusal::no_such_page())?;
        Ok(Self { names, query })
    }
}

/// The response to a form.
#[derive(Debug)]
pub(crate) enum FormResponse {
    /// Redirect to this path.
    Go(String),
    /// Show this page, which contains a secret and cannot be loaded again.
    Show(Box<Page>),
    /// Show the form again, with the reason below the field that was not accepted.
    Invalid(Box<Page>),
    /// Continue with a new session, and redirect to this path.
    SignIn(Secret, &'static str),
}

/// The links to the pages that share a heading: each a path and a label.
pub(crate) fn tabs<'a>(
    name: &str,
    all: impl IntoIterator<Item = (String, &'a str)>,
    current: &str,
) -> Markup {
    html! {
        nav .tabs aria-label=(name) {
            @for (path, label) in all { a href=(path) aria-current=[(path == current).then_some("page")] { (label) } }
        }
    }
}

/// Redirects to a path.
pub(crate) fn redirect(path: impl Into<String>) -> PageResult<FormResponse> {
    Ok(FormResponse::Go(path.into()))
}

/// Adds a confirmation to a form. The script asks for it in a dialog; without the script, a page does.
pub(crate) fn confirmation(question: &str) -> Markup {
    html! { input type="hidden" name=(QUESTION) value=(question); }
}

/// The form field that contains the question.
const QUESTION: &str = "ask";

/// The page that asks for confirmation, if the form requires it. Confirming sends the same fields without the
/// question.
fn confirmation_page(fields: &[u8], path: &str, back_url: &str) -> Option<Page> {
    let fields: Vec<(String, String)> = serde_urlencoded::from_bytes(fields).ok()?;
    let (questions, rest): (Vec<_>, Vec<_>) =
        fields.into_iter().partition(|(name, _)| name == QUESTION);
    let (_, question) = questions.into_iter().next()?;
    let page = Page::new(Section::Outside, "Are you sure?").fixed(html! {
        h1 { "Are you sure?" }
        p { (question) }
        form .actions method="post" action=(path) {
            @for (name, value) in &rest { input type="hidden" name=(name) value=(value); }
            a .button href=(back_url) { "Cancel" }
            button .main { "Continue" }
        }
    });
    Some(page)
}

/// Processes a form, and redirects or shows the result.
pub(crate) fn form<P, B, D, F>(handler: D) -> MethodRouter<Arc<Console>>
where
    P: DeserializeOwned + Send + 'static,
    B: DeserializeOwned + Send + 'static,
    D: Fn(Visitor, P, B) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = PageResult<FormResponse>> + Send + 'static,
{
    serve_form::<P>(Arc::new(move |visitor, names, fields| {
        match read_fields(&fields) {
            Ok(body) => Box::pin(handler(visitor, names, body)),
            Err(refusal) => Box::pin(std::future::ready(Err(refusal))),
        }
    }))
}

fn serve_form<P: DeserializeOwned + Send + 'static>(
    handler: Erased<P, Bytes, FormResponse>,
) -> MethodRouter<Arc<Console>> {
    post(
        move |visitor: Visitor,
              headers: HeaderMap,
              params: PageParameters<P, NoQuery>,
              request: Request| async move {
            let back_url = referer_path(&headers);
            let path = request.uri().path().to_owned();
            let fields = fields_of(request).await;
            let question = fields.as_ref().ok();
            let question = question.and_then(|fields| confirmation_page(fields, &path, &back_url));
            if let Some(page) = question {
                let rights = visitor.rights().await.ok();
                return Html(page.render(rights.as_ref()).into_string()).into_response();
            }
            let result = match fields {
                Ok(fields) => handler(visitor.clone(), params.names, fields).await,
                Err(refusal) => Err(refusal),
            };
            match result {
                Ok(FormResponse::Go(path)) => Redirect::to(&path).into_response(),
                Ok(FormResponse::Show(page)) => {
                    let rights = visitor.rights().await.ok();
                    let page = page.shown_once();
                    Html(page.render(rights.as_ref()).into_string()).into_response()
                }
                Ok(FormResponse::Invalid(page)) => {
                    let rights = visitor.rights().await.ok();
                    let page = Html(page.render(rights.as_ref()).into_string());
                    (StatusCode::UNPROCESSABLE_ENTITY, page).into_response()
                }
                Ok(FormResponse::SignIn(token, path)) => session::begin(&headers, &token, path),
                Err(refusal) => {
                    let rights = visitor.rights().await.ok();
                    refuse(&refusal, rights.as_ref(), &back_url, Some(&back_url))
                }
            }
        },
    )
}

/// Reads the fields of a form.
pub(crate) async fn read_form<B: DeserializeOwned>(request: Request) -> PageResult<B> {
    read_fields(&fields_of(request).await?)
}

async fn fields_of(request: Request) -> PageResult<Bytes> {
    let form = RawForm::from_request(request, &()).await;
    let RawForm(fields) = form.map_err(|error| invalid_form(error.to_string()))?;
    Ok(fields)
}

pub(crate) fn read_fields<B: DeserializeOwned>(fields: &[u8]) -> PageResult<B> {
    serde_urlencoded::from_bytes(fields).map_err(|error| {
        invalid_form(format!(
            "Reload the page and try again: a field is missing or invalid ({error})."
        ))
    })
}

fn invalid_form(reason: String) -> Refusal {
    Refusal::new(
        StatusCode::UNPROCESSABLE_ENTITY,
        "Could not read the form.",
        reason,
    )
}

/// The path of the page that contained the form; `/` if the referrer is another site.
fn referer_path(headers: &HeaderMap) -> String {
    let referer = headers
        .get(REFERER)
        .and_then(|referer| referer.to_str().ok());
    let uri: Option<Uri> = referer.and_then(|referer| referer.parse().ok());
    let same_host = uri
        .filter(|uri| uri.authority().map(|one| one.as_str()) == visitor_connection::host(headers));
    same_host.map_or_else(|| "/".to_owned(), |uri| path_of(&uri))
}

pub(crate) fn path_of(uri: &Uri) -> String {
    let path = uri.path_and_query().map_or("/", |path| path.as_str());
    path.to_owned()
}

/// Shows an error page. A visitor who is not signed in is redirected to the sign-in page, and returns to `path`.
pub(crate) fn refuse(
    refusal: &Refusal,
    rights: Option<&Rights>,
    path: &str,
    back_url: Option<&str>,
) -> Response {
    if refusal.is_unknown() {
        let mut query = vec![("next", path)];
        if back_url.is_some() {
            query.push(("undone", "yes"));
        }
        let next = serde_urlencoded::to_string(query).unwrap_or_default();
        return Redirect::to(&format!("/sign-in?{next}")).into_response();
    }
    explain(refusal, rights, back_url)
}

fn explain(refusal: &Refusal, rights: Option<&Rights>, back_url: Option<&str>) -> Response {
    let Problem {
        status,
        title,
        detail,
        faults,
        ..
    } = &refusal.0;
    let markup = html! {
        h1 { (title) }
        p .detail { (sentence(detail)) }
        @if !faults.is_empty() {
            ul { @for fault in faults { li { "Line " (fault.line) ": " (fault.message) } } }
        }
        p { a .button href=(back_url.unwrap_or("/")) { @if back_url.is_some() { "Back" } @else { "All applications" } } }
    };
    let page = Page::new(Section::Outside, title.trim_end_matches('.')).fixed(markup);
    let status = StatusCode::from_u16(*status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    (status, Html(page.render(rights).into_string())).into_response()
}

/// Formats an error of the API as a sentence: it starts in lower case, and has names in backticks.
pub(crate) fn sentence(text: &str) -> Markup {
    let mut sentence = capitalized(text);
    if sentence.ends_with(|last: char| last.is_alphanumeric() || matches!(last, '`' | ')')) {
        sentence.push('.');
    }
    let mut parts = sentence.split('`');
    html! {
        (parts.next().unwrap_or_default())
        @while let Some(name) = parts.next() {
            @match parts.next() {
                Some(after) => { code { (name) } (after) },
                None => { "`" (name) },
            }
        }
    }
}

/// Says why the value of a field was not accepted. The script puts this below that field, and keeps the input.
pub(crate) fn field_error(field: &str, reason: &str) -> Markup {
    html! { p .trouble .refusal role="alert" data-field=(field) { (sentence(reason)) } }
}

/// The longest text that is shown unfolded: about two lines.
const UNFOLDED_MAX_CHARACTERS: usize = 160;

/// Formats a text as a sentence. A long one is folded away behind its beginning, or the number of its variables.
pub(crate) fn folded(text: &str) -> Markup {
    let summary = match changed_variables(text).len() {
        count @ 4.. => format!("Changed {count} variables"),
        _ if text.chars().count() > UNFOLDED_MAX_CHARACTERS => {
            let start = text.chars().take(UNFOLDED_MAX_CHARACTERS / 2);
            format!("{}…", start.collect::<String>())
        }
        _ => return html! { div { (sentence(text)) } },
    };
    html! { details .folded { summary { (sentence(&summary.replace('`', ""))) } (sentence(text)) } }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        explain(&self, None, None)
    }
}

impl IntoResponse for Page {
    fn into_response(self) -> Response {
        Html(self.render(None).into_string()).into_response()
    }
}

/// Empty markup.
pub(crate) const EMPTY: Markup = PreEscaped(String::new());

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn api_messages_are_rendered_as_sentences_with_code_spans() {
        for (text, expected) in [
            ("there is no `a<b`", "There is no <code>a&lt;b</code>."),
            (
                "`a` and `b` differ",
                "<code>a</code> and <code>b</code> differ.",
            ),
            ("one ` alone", "One ` alone."),
            ("", ""),
        ] {
            assert_eq!(sentence(text).into_string(), expected);
        }
    }
}
