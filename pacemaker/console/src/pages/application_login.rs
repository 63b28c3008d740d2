//! The page that routers send visitors to if an application is behind a login. It sends them back with a ticket.

use std::sync::Arc;

use axum::Router;
use axum::extract::Query;
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use common::api::rules::{CREATE_TICKET, EntryRequest};
use common::rules::ENTER_PATH;
use http::header::REFRESH;
use http::{StatusCode, Uri};
use maud::html;

use crate::Console;
use crate::api_calls::Visitor;
use crate::page::{Page, Section, path_of, refuse};

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new().route(ENTER_PATH, get(enter))
}

/// Responds with a page, because the security policy does not let the sign-in form redirect to another site.
async fn enter(visitor: Visitor, uri: Uri, Query(request): Query<EntryRequest>) -> Response {
    // Any site can send a browser here, so the ticket must work only in this browser.
    if request.state.is_none() {
        return StatusCode::BAD_REQUEST.into_response();
    }

    let url = match visitor.change(&CREATE_TICKET, (), &request).await {
        Ok(ticket) => ticket.url,
        Err(refusal) => return refuse(&refusal, None, &path_of(&uri), None),
    };

    let page = Page::new(Section::Outside, "Signed in").part(html! {
        h1 { "Signed in" }
        p { a .button .main href=(url) { "Continue to the application" } }
    });
    ([(REFRESH, format!("0; url={url}"))], page).into_response()
}
