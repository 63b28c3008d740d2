//! Processes forms: reads their fields, asks for confirmation, and responds with the result.

use std::sync::Arc;

use axum::extract::{FromRequest as _, RawForm, Request};
use axum::response::{self, IntoResponse as _, Redirect};
use axum::routing::{MethodRouter, post};
use bytes::Bytes;
use common::api::NoQuery;
use common::api::changes::{self, ChangeFilter, ChangeView};
use common::api::comparison::Difference;
use common::id::Generation;
use common::secret::Secret;
use http::header::{HeaderMap, REFERER};
use http::{StatusCode, Uri};
use maud::{Html, html};
use serde::de::DeserializeOwned;

use super::freshness::seen_position;
use super::review::{CONFIRMS_FIELD, confirm_button, effects};
use super::{Erased, Page, PageParameters, Section, path_of, refuse, sentence};
use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::{Console, session, visitor_connection};

/// The response to a form.
#[derive(Debug)]
pub(crate) enum FormResponse {
    /// Redirect to this path.
    Redirect(String),
    /// Show this page, which contains a secret and cannot be loaded again.
    Show(Box<Page>),
    /// Show the form again, with the reason below the field that was not accepted.
    Invalid(Box<Page>),
    /// Continue with a new session, and redirect to this path.
    SignIn(Secret, &'static str),
}

/// Redirects to a path.
pub(crate) fn redirect(path: impl Into<String>) -> PageResult<FormResponse> {
    Ok(FormResponse::Redirect(path.into()))
}

/// Adds a confirmation to a form. The script asks for it in a dialog; without the script, a page does.
pub(crate) fn confirmation(question: &str) -> Html {
    html! { input type="hidden" name=(QUESTION_FIELD) value=(question); }
}

/// The form field that contains the question.
const QUESTION_FIELD: &str = "ask";

/// The page that asks for confirmation, if the form has a question.
fn question_page(sent: &SentForm<'_>) -> Option<Page> {
    let (_, question) = sent.fields.iter().find(|(name, _)| name == QUESTION_FIELD)?;
    let content = html! { p { (question) } };
    Some(sent.confirmation_page("Are you sure?", &content, &html! { button .main { "Continue" } }))
}

/// The page with the effects of a change that has not been made.
fn review_page(sent: &SentForm<'_>, comparison: &[Difference]) -> Page {
    let content = html! {
        @if sent.fields.iter().any(|(name, _)| name == CONFIRMS_FIELD) {
            p { "The application has changed since you confirmed this." }
        }
        @if comparison.is_empty() { p { "The code and the settings stay the same." } }
        (effects(comparison))
    };

    let review_field = sent.fields.iter().find(|(name, _)| name == "review");
    let title = review_field.map_or("This change has a warning", |(_, title)| title);
    let verb = ["Apply", "Publish", "Roll back"].into_iter().find(|verb| title.starts_with(verb));
    let button = confirm_button(comparison, verb.unwrap_or("Confirm"));

    sent.confirmation_page(title, &content, &button)
}

/// A form as the browser has sent it.
struct SentForm<'a> {
    fields: Vec<(String, String)>,
    path: &'a str,
    back_url: &'a str,
}

impl SentForm<'_> {
    /// A page whose button sends the same fields again, without the question. The script shows it in a dialog.
    fn confirmation_page(&self, title: &str, content: &Html, button: &Html) -> Page {
        let fields = self.fields.iter().filter(|(name, _)| name != QUESTION_FIELD && name != CONFIRMS_FIELD);
        Page::new(Section::Outside, title).fixed(html! {
            section .card data-review {
                h1 { (title) }
                (content)
                form .actions method="post" action=(self.path) {
                    @for (name, value) in fields { input type="hidden" name=(name) value=(value); }
                    a .button href=(self.back_url) data-close { "Cancel" }
                    (button)
                }
            }
        })
    }
}

/// Processes a form, and redirects or shows the result.
pub(crate) fn form<P, B, D, F>(handler: D) -> MethodRouter<Arc<Console>>
where
    P: DeserializeOwned + Send + 'static,
    B: DeserializeOwned + Send + 'static,
    D: Fn(Visitor, P, B) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = PageResult<FormResponse>> + Send + 'static,
{
    serve_form::<P>(Arc::new(move |visitor, names, fields| match read_fields(&fields) {
        Ok(body) => Box::pin(handler(visitor, names, body)),
        Err(refusal) => Box::pin(std::future::ready(Err(refusal))),
    }))
}

fn serve_form<P: DeserializeOwned + Send + 'static>(
    handler: Erased<P, Bytes, FormResponse>,
) -> MethodRouter<Arc<Console>> {
    post(move |mut visitor: Visitor, headers: HeaderMap, params: PageParameters<P, NoQuery>, request: Request| {
        let back_url = referer_path(&headers);
        let path = request.uri().path().to_owned();

        async move {
            // If the body cannot be read, the fields are empty here, and the refusal is shown below.
            let body = fields_of(request).await;
            let bytes = body.as_deref().unwrap_or_default();
            let position = visitor.position();
            visitor.consent = read_fields(bytes).unwrap_or_default();
            let sent = SentForm { fields: read_fields(bytes).unwrap_or_default(), path: &path, back_url: &back_url };

            let result = match (body, question_page(&sent)) {
                (Ok(_), Some(page)) => Ok(FormResponse::Show(Box::new(page))),
                (Ok(body), None) => {
                    handler(visitor.clone(), params.names, without_consent(&sent).unwrap_or(body)).await
                }
                (Err(refusal), _) => Err(refusal),
            };
            let result = result.or_else(|refusal| match &refusal.0.dry_run {
                Some(dry_run) => Ok(FormResponse::Show(Box::new(review_page(&sent, &dry_run.comparison)))),
                None => Err(refusal),
            });

            let stays_on = |path: &str| seen_position(&headers).is_some() && back_url.split('?').next() == Some(path);
            match result {
                Ok(FormResponse::Redirect(path)) if stays_on(&path) => {
                    response::Html(describe_result(&visitor, position).await.into_string()).into_response()
                }
                Ok(FormResponse::Redirect(path)) => Redirect::to(&path).into_response(),
                Ok(FormResponse::Show(page)) => {
                    let rights = visitor.rights().await.ok();
                    let page = Page { seen: visitor.position(), ..page.without_updates() };
                    response::Html(page.render(rights.as_ref()).into_string()).into_response()
                }
                Ok(FormResponse::Invalid(page)) => {
                    let rights = visitor.rights().await.ok();
                    let page = response::Html(page.render(rights.as_ref()).into_string());
                    (StatusCode::UNPROCESSABLE_ENTITY, page).into_response()
                }
                Ok(FormResponse::SignIn(token, path)) => session::begin(&headers, &token, path),
                Err(refusal) => {
                    let rights = visitor.rights().await.ok();
                    refuse(&refusal, rights.as_ref(), &back_url, Some(&back_url))
                }
            }
        }
    })
}

/// The message that the script puts next to a form: the entry that the form has added to the audit log.
async fn describe_result(visitor: &Visitor, position_before: Generation) -> Html {
    let filter = ChangeFilter { after: Some(position_before), accesses: Some(false), ..ChangeFilter::default() };
    let (rights, changes) = tokio::join!(visitor.rights(), visitor.get(&changes::LIST, (), &filter));
    // The change was made, even if it cannot be described.
    let changes = changes.inspect_err(|refusal| refusal.log_if_unexpected("audit log")).unwrap_or_default();
    let own = rights.ok().and_then(|rights| changes.into_iter().find(|change| change.by == rights.name()));

    html! {
        main { p .saved role="status" data-result {
            @match own {
                // The message stays, so it must remain true however the job ends.
                Some(ChangeView { job: Some(job), .. }) => {
                    "Ordered. " a href={ "/jobs/" (job.id) } { "Job " (job.id) } " has the result."
                }
                Some(change) => (sentence(&change.text)),
                None => "Done."
            }
        } }
    }
}

/// The form without its confirmation fields, which the handler's type may refuse. `None` if it has no such fields.
fn without_consent(sent: &SentForm<'_>) -> Option<Bytes> {
    let handler_fields: Vec<_> =
        sent.fields.iter().filter(|(name, _)| name != CONFIRMS_FIELD && name != "review").collect();
    if handler_fields.len() == sent.fields.len() {
        return None;
    }

    serde_urlencoded::to_string(handler_fields).ok().map(Bytes::from)
}

/// Reads the fields of a form.
pub(crate) async fn read_form<B: DeserializeOwned>(request: Request) -> PageResult<B> {
    read_fields(&fields_of(request).await?)
}

async fn fields_of(request: Request) -> PageResult<Bytes> {
    let form = RawForm::from_request(request, &()).await;
    let RawForm(fields) =
        form.map_err(|_| invalid_form("It is larger than 2 MiB, or has not arrived whole.".to_owned()))?;
    Ok(fields)
}

pub(crate) fn read_fields<B: DeserializeOwned>(fields: &[u8]) -> PageResult<B> {
    serde_urlencoded::from_bytes(fields).map_err(|_| {
        // The error may quote a secret.
        let reason = "A field is empty or has a value that it cannot have. Check the fields, or reload the page.";
        invalid_form(reason.to_owned())
    })
}

fn invalid_form(reason: String) -> Refusal {
    Refusal::invalid("Could not read the form.", reason)
}

/// The path of the page that contained the form; `/` if the referrer is another site.
pub(crate) fn referer_path(headers: &HeaderMap) -> String {
    let referer = headers.get(REFERER).and_then(|referer| referer.to_str().ok());
    let uri: Option<Uri> = referer.and_then(|referer| referer.parse().ok());
    let host = visitor_connection::host(headers);
    match uri {
        Some(uri) if uri.authority().map(|authority| authority.as_str()) == host => path_of(&uri),
        _ => "/".to_owned(),
    }
}
