//! Responses that the router generates itself.
//!
//! Load balancers request [`HEALTH_PATH`] at the router's own address. Such a request belongs to no application. The
//! response is 200 while this router serves requests and should receive more. An application whose hostname was
//! requested gets the request like any other.

use std::borrow::Cow;
use std::time::Duration;

use http::header::{CONNECTION, CONTENT_TYPE};
use http::{HeaderName, HeaderValue, Method, Response, StatusCode, Uri};

use crate::http::body::ResponseBody;
use crate::http::headers::REQUEST_ID;
use crate::http::refusal::Refusal;

/// Contains the code of an error that the router generated.
pub(crate) const ROUTER_ERROR: HeaderName = HeaderName::from_static("x-pm-router-error");

/// The path of health checks.
pub(crate) const HEALTH_PATH: &str = "/healthz";

/// True for a health check, provided that no application has the hostname.
pub(crate) fn is_health_check(method: &Method, uri: &Uri) -> bool {
    uri.path() == HEALTH_PATH && (method == Method::GET || method == Method::HEAD)
}

/// The response to a health check: 503 tells the load balancer to send no requests here, temporarily or for good.
pub(crate) fn health(is_ready: bool) -> Response<ResponseBody> {
    let (status, message) = if is_ready {
        (StatusCode::OK, "ok\n")
    } else {
        (
            StatusCode::SERVICE_UNAVAILABLE,
            "This router has no routing table yet, is cut off from instances, is being drained, is stopping, \
             or was removed from its cluster.",
        )
    };

    let mut response = Response::new(ResponseBody::text(message));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}

/// The response to a refused request, with an explanation as its body. `answer_limit` is the application's timeout, if
/// the request reached one. With `request_id`, visitors can tell its developers which request failed.
pub(crate) fn refuse(
    refusal: Refusal,
    answer_limit: Option<Duration>,
    request_id: Option<&HeaderValue>,
) -> Response<ResponseBody> {
    let message = match (refusal, answer_limit) {
        (Refusal::BackendTimeout, Some(limit)) => Cow::Owned(format!(
            "The application did not start to respond within {} seconds. To change this limit, set \
             `timeouts: {{answer: …}}` for this instance type in manifest.yml.",
            limit.as_secs_f64()
        )),
        _ => Cow::Borrowed(refusal.message()),
    };
    let body = match request_id.and_then(|id| id.to_str().ok()) {
        Some(id) => format!("{}\n\nRequest ID: {id}\n", message.trim_end()),
        None => message.into_owned(),
    };

    let mut response = Response::new(ResponseBody::text(body));
    *response.status_mut() = refusal.status();
    let headers = response.headers_mut();
    headers.insert(ROUTER_ERROR, HeaderValue::from_static(refusal.code()));
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    if let Some(id) = request_id {
        headers.insert(REQUEST_ID, id.clone());
    }
    if refusal.should_close() {
        headers.insert(CONNECTION, HeaderValue::from_static("close"));
    }

    response
}
