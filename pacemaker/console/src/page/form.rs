//! Processes forms: reads their fields, asks for confirmation, and responds with the result.

use std::sync::Arc;

use axum::extract::{FromRequest as _, RawForm, Request};
use axum::response::{Html, IntoResponse as _, Redirect};
use axum::routing::{MethodRouter, post};
use bytes::Bytes;
use common::api::NoQuery;
use common::secret::Secret;
use http::header::{HeaderMap, REFERER};
use http::{StatusCode, Uri};
use maud::{Markup, html};
use serde::de::DeserializeOwned;

use super::{Erased, Page, PageParameters, Section, path_of, refuse};
use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::{Console, session, visitor_connection};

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
