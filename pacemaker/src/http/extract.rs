//! Extractors that reject requests with problem documents.
//!
//! A path parameter that cannot be parsed names nothing, so the answer is 404, whatever the method.

use std::error::Error as _;

use axum::body::Bytes;
use axum::extract::rejection::{BytesRejection, FailedToBufferBody, JsonRejection};
use axum::extract::{FromRequest, FromRequestParts, Request};
use common::api::IDEMPOTENCY_KEY;
use common::digest::Digest;
use common::id::TokenId;
use http::StatusCode;
use http::request::Parts;
use pacemaker_core::command::Command;
use pacemaker_core::records::users::Author;
use serde::de::DeserializeOwned;

use crate::auth::random::random_key;
use crate::http::authentication::Caller;
use crate::http::error::Failure;

/// The longest `Idempotency-Key`, in characters; the state keeps keys for a while.
pub(crate) const KEY_MAX_CHARACTERS: usize = 128;

/// The path parameters.
#[derive(Debug)]
pub(crate) struct Path<T>(pub(crate) T);

impl<S: Send + Sync, T: DeserializeOwned + Send> FromRequestParts<S> for Path<T> {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Failure> {
        axum::extract::Path::from_request_parts(parts, state)
            .await
            .map(|axum::extract::Path(value)| Self(value))
            .map_err(|_| Failure::no_such_path())
    }
}

/// The query parameters.
#[derive(Debug)]
pub(crate) struct Query<T>(pub(crate) T);

impl<S: Send + Sync, T: DeserializeOwned> FromRequestParts<S> for Query<T> {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Failure> {
        axum::extract::Query::from_request_parts(parts, state)
            .await
            .map(|axum::extract::Query(value)| Self(value))
            .map_err(|_| invalid_query(parts.uri.query().unwrap_or_default()))
    }
}

fn invalid_query(query: &str) -> Failure {
    let has_name = query
        .split('&')
        .filter_map(|pair| pair.strip_prefix("application="))
        .any(|value| value.parse::<u64>().is_err());

    let detail = if has_name {
        "After the `?`, `application` is a number. It is the `id` in /v1/applications/NAME."
    } else {
        "A parameter after the `?` is missing or not valid; /v1/openapi.json lists them."
    };
    Failure::bad_request("query_invalid", detail)
}

/// A JSON body.
#[derive(Debug)]
pub(crate) struct Json<T>(pub(crate) T);

impl<S: Send + Sync, T: DeserializeOwned> FromRequest<S> for Json<T> {
    type Rejection = Failure;

    async fn from_request(request: Request, state: &S) -> Result<Self, Failure> {
        match axum::Json::from_request(request, state).await {
            Ok(axum::Json(value)) => Ok(Self(value)),
            Err(JsonRejection::MissingJsonContentType(_)) => Err(Failure::new(
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                "media_type",
                "The body has the wrong type.",
                "Send JSON with the header `Content-Type: application/json`.",
            )),
            Err(JsonRejection::BytesRejection(error)) => Err(body_failure(&error)),
            Err(error) => Err(Failure::bad_request("body_invalid", describe_error(&error))),
        }
    }
}

/// Says what is wrong with a JSON body, without the library's words.
fn describe_error(error: &JsonRejection) -> String {
    if matches!(error, JsonRejection::JsonSyntaxError(_)) {
        return "The body is not valid JSON.".to_owned();
    }

    let mut location = None;
    let mut cause = error.source();
    while let Some(error) = cause {
        if let Some(error) = error.downcast_ref::<serde_path_to_error::Error<serde_json::Error>>() {
            location = Some(error.path().to_string()).filter(|path| path != ".");
        }
        cause = error.source();
    }

    let location = location.map_or_else(|| "The body".to_owned(), |path| format!("`{path}` in the body"));
    format!("{location} is incomplete or has a value that is not valid; /v1/openapi.json has its schema.")
}

/// The body as bytes.
#[derive(Debug)]
pub(crate) struct Raw(pub(crate) Bytes);

impl<S: Send + Sync> FromRequest<S> for Raw {
    type Rejection = Failure;

    async fn from_request(request: Request, state: &S) -> Result<Self, Failure> {
        Bytes::from_request(request, state).await.map(Self).map_err(|error| body_failure(&error))
    }
}

fn body_failure(error: &BytesRejection) -> Failure {
    match error {
        BytesRejection::FailedToBufferBody(FailedToBufferBody::LengthLimitError(_)) => Failure::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            "body_too_large",
            "The body is too large.",
            format!(
                "The body is too large: at most {} bytes are allowed, or {REPORT_MAX_BYTES} for a report.",
                common::api::BODY_MAX_BYTES
            ),
        ),
        _ => Failure::bad_request("body_broken_off", "The connection broke before the whole body had arrived."),
    }
}

/// The largest report. At worst, each of a heart's thousand instances has failed and comes with the last screen of its
/// output, with six bytes of JSON for each byte. Refusing such a report would make the node silent.
pub(crate) const REPORT_MAX_BYTES: usize = 32 * 1024 * 1024;

/// The length of a list if the client does not ask for one: about two screens.
const LIST_DEFAULT: usize = 50;
/// The longest list.
const LIST_MAX: usize = 500;

/// The length of a list for a client that asked for this many entries.
pub(crate) fn list_length(requested: Option<u64>) -> usize {
    let requested = requested.map(|requested| usize::try_from(requested).unwrap_or(usize::MAX));
    requested.unwrap_or(LIST_DEFAULT).min(LIST_MAX)
}

/// The `Idempotency-Key`, if the client gave one, and the caller.
#[derive(Clone, Debug, Default)]
pub(crate) struct IdempotencyKey {
    client_key: Option<String>,
    author: Option<Author>,
    /// Separates the caller's keys from the keys of other callers.
    token: Option<TokenId>,
    /// True if the request's job makes no backup before its release commands.
    declines_backup: bool,
}

impl IdempotencyKey {
    /// For an endpoint that takes no key. A user's change still needs its author, or the audit log would lack it.
    pub(crate) fn of_user(parts: &Parts) -> Self {
        let user = parts.extensions.get::<Caller>().filter(|caller| caller.user().is_some());
        Self { author: user.and_then(Caller::author), ..Self::default() }
    }

    /// The key as the client gave it.
    pub(crate) fn text(&self) -> Option<&str> {
        self.client_key.as_deref()
    }

    /// Drops the client's key, for a command that is proposed again when the request is repeated.
    pub(crate) fn without_key(self) -> Self {
        Self { client_key: None, ..self }
    }

    /// Lets the request's job go without the backup before its release commands, whichever command begins that job.
    pub(crate) fn without_backup(self) -> Self {
        Self { declines_backup: true, ..self }
    }

    /// The client's key as the state stores it. It is combined with the token, so that different callers cannot clash.
    pub(crate) fn scoped(&self) -> Option<String> {
        let key = self.client_key.as_ref()?;
        Some(match self.token {
            Some(token) => Digest::of(format!("{token} {key}").as_bytes()).to_string(),
            None => key.clone(),
        })
    }

    /// Adds the author and a key, under which the command takes effect only once.
    pub(crate) fn attach_to(self, command: Command) -> Command {
        let key = self.scoped().or_else(|| {
            // A command can only carry its author together with a key.
            self.author.as_ref()?;
            random_key()
        });
        match key {
            Some(key) if self.declines_backup => command.with_key(key).with_author(self.author).without_backup(),
            Some(key) => command.with_key(key).with_author(self.author),
            None => command,
        }
    }
}

impl<S: Send + Sync> FromRequestParts<S> for IdempotencyKey {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, _state: &S) -> Result<Self, Failure> {
        let author = parts.extensions.get::<Caller>().and_then(Caller::author);
        let token = parts.extensions.get::<Caller>().and_then(Caller::token);
        let Some(value) = parts.headers.get(IDEMPOTENCY_KEY) else {
            return Ok(Self { client_key: None, author, token, declines_backup: false });
        };

        match value.to_str() {
            Ok(key) if !key.is_empty() && key.len() <= KEY_MAX_CHARACTERS => {
                Ok(Self { client_key: Some(key.to_owned()), author, token, declines_backup: false })
            }
            _ => Err(Failure::bad_request(
                "idempotency_key_invalid",
                format!("`Idempotency-Key` must have 1 to {KEY_MAX_CHARACTERS} visible ASCII characters."),
            )),
        }
    }
}
