//! Describes the failures of a bucket's requests in words for users.

use std::error::Error;
use std::{io, iter};

use http::StatusCode;
use object_store::RetryError;
use object_store::client::{HttpError, HttpErrorKind};

/// The codes with which S3 refuses a key. Its status 403 also has other causes, such as a wrong clock.
const KEY_REFUSALS: [&str; 5] =
    ["InvalidAccessKeyId", "SignatureDoesNotMatch", "AccessDenied", "ExpiredToken", "InvalidToken"];

/// The code of a response that refuses the access key.
pub(super) fn refusal_code(error: &object_store::Error) -> Option<&'static str> {
    let is_denied =
        matches!(error, object_store::Error::PermissionDenied { .. } | object_store::Error::Unauthenticated { .. });
    match error_code(error) {
        Some(code) => KEY_REFUSALS.into_iter().find(|refusal| *refusal == code),
        None => is_denied.then_some("access denied"),
    }
}

/// The code in the body of a response, such as `NoSuchBucket`.
fn error_code(error: &object_store::Error) -> Option<String> {
    let message = error.to_string();
    let (_, rest) = message.split_once("<Code>")?;
    Some(rest.split_once("</Code>")?.0.to_owned())
}

pub(super) fn io_error(error: &object_store::Error) -> io::Error {
    let object_store::Error::NotFound { path, .. } = error else {
        return io::Error::other(describe(error));
    };

    let reason = match error_code(error).as_deref() {
        Some("NoSuchBucket") => "the bucket does not exist (NoSuchBucket)".to_owned(),
        _ => format!("the bucket has no object `{path}`"),
    };
    io::Error::new(io::ErrorKind::NotFound, reason)
}

fn describe(error: &object_store::Error) -> String {
    let first: &(dyn Error + 'static) = error;
    let causes = || iter::successors(Some(first), |cause| (*cause).source());
    let code = error_code(error).map(|code| format!(" ({code})")).unwrap_or_default();

    if let Some(status) = causes().find_map(|cause| cause.downcast_ref::<RetryError>()?.status()) {
        let is_temporary = status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS;
        let problem = if is_temporary { "is not available" } else { "has refused a request" };
        return format!("the bucket {problem}: its server answers with status {}{code}", status.as_u16());
    }

    let root_cause = causes().last().map(ToString::to_string).unwrap_or_default();
    match causes().find_map(|cause| cause.downcast_ref::<HttpError>()).map(HttpError::kind) {
        Some(HttpErrorKind::Timeout) => "the bucket does not respond in time".to_owned(),
        Some(HttpErrorKind::Connect) => format!("could not connect to the bucket: {root_cause}"),
        Some(_) => format!("the connection to the bucket broke off: {root_cause}"),
        None => format!("the bucket's response is unusable: {root_cause}"),
    }
}
