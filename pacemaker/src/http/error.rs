//! Errors as problem documents with stable codes.

use axum::response::{IntoResponse, Response};
use common::api::comparison::DryRun;
use common::api::{PROBLEM_CONTENT_TYPE, Problem};
use common::id::ApplicationId;
use common::manifest::Fault;
use host::error_chain;
use http::header::{CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use pacemaker_core::command::{Rejection, RejectionCode};
use pacemaker_raft::ProposeError;

/// An error answer.
#[derive(Debug)]
pub(crate) struct Failure {
    problem: Box<Problem>,
    headers: HeaderMap,
    /// The application that is in the way. Its name is only for callers who may see it.
    other: Option<ApplicationId>,
}

/// The result of a handler.
pub(crate) type ApiResult<T> = Result<T, Failure>;

impl Failure {
    /// A failure with this status, code and text; `detail` may be empty.
    pub(crate) fn new(status: StatusCode, code: &str, title: &str, detail: impl Into<String>) -> Self {
        Self {
            problem: Box::new(Problem::new(status.as_u16(), code, title, detail)),
            headers: HeaderMap::new(),
            other: None,
        }
    }

    /// Removes and returns the application that is in the way.
    pub(crate) fn take_other_application(&mut self) -> Option<ApplicationId> {
        self.other.take()
    }

    /// True if the state has changed since a command was derived from it.
    pub(crate) fn is_stale(&self) -> bool {
        self.problem.code == name_of(RejectionCode::Stale)
    }

    /// The reason, for users.
    pub(crate) fn detail(&self) -> &str {
        &self.problem.detail
    }

    /// Adds a sentence about what to do next.
    pub(crate) fn with_advice(mut self, advice: &str) -> Self {
        self.problem.detail.extend([" ", advice]);
        self
    }

    /// Adds the effects that the refused change would have had.
    pub(crate) fn with_dry_run(mut self, dry_run: DryRun) -> Self {
        self.problem.dry_run = Some(Box::new(dry_run));
        self
    }

    /// Adds a header to the answer.
    pub(crate) fn with_header(mut self, name: HeaderName, value: u64) -> Self {
        self.headers.insert(name, HeaderValue::from(value));
        self
    }

    /// Adds a header, unless `text` contains characters that are invalid in a header value.
    pub(crate) fn with_text_header(mut self, name: HeaderName, text: &str) -> Self {
        if let Ok(value) = HeaderValue::try_from(text) {
            self.headers.append(name, value);
        }
        self
    }

    /// The requested resource does not exist.
    pub(crate) fn not_found(code: &str, detail: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, code, "Not found.", detail)
    }

    /// The caller is not allowed to do this.
    pub(crate) fn denied(code: &str, title: &str, detail: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, code, title, detail)
    }

    /// The caller's token lacks a right.
    pub(crate) fn token_forbids(detail: impl Into<String>) -> Self {
        Self::denied("forbidden", "This token does not allow that.", detail)
    }

    /// A node or an external server failed.
    pub(crate) fn bad_gateway(code: &str, title: &str, detail: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_GATEWAY, code, title, detail)
    }

    /// The request does not fit the current state.
    pub(crate) fn conflict(code: &str, title: &str, detail: impl Into<String>) -> Self {
        Self::new(StatusCode::CONFLICT, code, title, detail)
    }

    /// The request is well-formed, but a value is not allowed.
    pub(crate) fn unprocessable(code: &str, title: &str, detail: impl Into<String>) -> Self {
        Self::new(StatusCode::UNPROCESSABLE_ENTITY, code, title, detail)
    }

    /// No endpoint has this path.
    pub(crate) fn no_such_path() -> Self {
        Self::not_found("path_not_found", "The API has no such path; /v1/openapi.json lists all paths.")
    }

    /// No application has this number.
    pub(crate) fn no_such_application(id: ApplicationId) -> Self {
        Self::not_found("application_not_found", format!("There is no application {id}; `pm status` lists all."))
    }

    /// The request is not valid.
    pub(crate) fn bad_request(code: &str, detail: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, code, "The request is not valid.", detail)
    }

    /// The manifest has faults.
    pub(crate) fn manifest(faults: Vec<Fault>) -> Self {
        let count = faults.len();
        let mut failure = Self::new(
            StatusCode::UNPROCESSABLE_ENTITY,
            "manifest_invalid",
            "The manifest has faults.",
            format!("{count} found; nothing was deployed."),
        );
        failure.problem.faults = faults;
        failure
    }

    /// The pacemaker's disk is full.
    pub(crate) fn storage_full(what: &str) -> Self {
        Self::new(
            StatusCode::INSUFFICIENT_STORAGE,
            "storage_full",
            "The pacemaker's disk is full.",
            format!(
                "{what} was not stored, not even in part: the pacemaker's disk is full; make room there, and try again."
            ),
        )
    }

    /// The caller has no valid token.
    pub(crate) fn unauthenticated(detail: &str) -> Self {
        let mut failure =
            Self::new(StatusCode::UNAUTHORIZED, "unauthenticated", "A valid bearer token is needed.", detail);
        failure.headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        failure
    }

    /// The token does not allow the request.
    pub(crate) fn forbidden() -> Self {
        Self::new(
            StatusCode::FORBIDDEN,
            "forbidden",
            "This token does not allow that.",
            "This token is only for hearts and routers; use an administrator's token.",
        )
    }

    /// The request will succeed later.
    pub(crate) fn unavailable(code: &str, detail: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, code, "The pacemaker cannot answer now.", detail)
            .with_header(RETRY_AFTER, 1)
    }

    /// The answer in a form that git shows to people, and that makes it ask for a password if one is needed.
    pub(crate) fn for_git(self) -> Response {
        let Problem { title, detail, .. } = &*self.problem;
        // A refusal by the state needs no title.
        let omit_title = detail.starts_with(char::is_lowercase);
        let title = if omit_title { "" } else { title.as_str() };
        let text = format!("{title} {detail}\n").trim_start().to_owned();

        let mut response = self.into_response();
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
        if headers.contains_key(WWW_AUTHENTICATE) {
            let realm = "Basic realm=\"Paasmaker; the password is a token\"";
            headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static(realm));
        }
        *response.body_mut() = text.into();
        response
    }

    /// A bug, or a disk that fails. The cause is logged here, and nowhere else.
    pub(crate) fn internal(what: &'static str, error: &(dyn std::error::Error + 'static)) -> Self {
        tracing::error!(what, error = %error_chain(error), "a request failed");
        Self::new(
            StatusCode::INTERNAL_SERVER_ERROR,
            "internal",
            "Internal error.",
            format!("The pacemaker failed while {what}; its log says why."),
        )
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.problem.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let body = serde_json::to_vec(&self.problem).expect("a problem holds text and numbers, which JSON can hold");
        let mut response = (status, body).into_response();
        let headers = response.headers_mut();
        headers.extend(self.headers);
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(PROBLEM_CONTENT_TYPE));
        response
    }
}

impl From<Rejection> for Failure {
    fn from(rejection: Rejection) -> Self {
        let (status, title) = describe(rejection.code);
        Self { other: rejection.other, ..Self::new(status, &name_of(rejection.code), title, rejection.message) }
    }
}

impl From<ProposeError> for Failure {
    fn from(error: ProposeError) -> Self {
        match &error {
            ProposeError::NoLeader | ProposeError::OtherLeader(_) => {
                Self::unavailable("no_leader", format!("{error}; nothing was changed."))
            }
            ProposeError::OutcomeUnknown => Self::unavailable(
                "outcome_unknown",
                "The leader changed during the request, so the change may or may not have been made. \
                 Check that before you try again.",
            ),
            ProposeError::DiskFull => Self::storage_full("The change"),
            ProposeError::Membership(_) => Self::unavailable("group_busy", error.to_string()),
            ProposeError::Failed(_) => {
                tracing::error!(error = %error_chain(&error), "a proposal failed");
                Self::unavailable(
                    "log_failed",
                    "The pacemaker's replicated log failed, so it is restarting. The change may have been made. \
                     Check that before you try again.",
                )
            }
        }
    }
}

/// The one table of refusals: status and title of each; the code is its name in JSON.
fn describe(code: RejectionCode) -> (StatusCode, &'static str) {
    const NOT_FOUND: StatusCode = StatusCode::NOT_FOUND;
    const CONFLICT: StatusCode = StatusCode::CONFLICT;
    const INVALID: StatusCode = StatusCode::UNPROCESSABLE_ENTITY;
    match code {
        RejectionCode::ClusterState => (CONFLICT, "The cluster's state does not allow this."),
        RejectionCode::WorkspaceNotFound => (NOT_FOUND, "There is no such workspace."),
        RejectionCode::WorkspaceExists => (CONFLICT, "The workspace's stub is taken."),
        RejectionCode::ApplicationNotFound => (NOT_FOUND, "There is no such application."),
        RejectionCode::VersionNotFound => (NOT_FOUND, "There is no such release."),
        RejectionCode::VersionState => (CONFLICT, "The release's state does not allow this."),
        RejectionCode::InstanceTypeNotFound => (INVALID, "The release has no such instance type."),
        RejectionCode::InstanceNotFound => (NOT_FOUND, "There is no such instance."),
        RejectionCode::NodeNotFound => (NOT_FOUND, "There is no such node."),
        RejectionCode::JobNotFound => (NOT_FOUND, "There is no such job."),
        RejectionCode::CronNotFound => (NOT_FOUND, "There is no such cron."),
        RejectionCode::PackageNotFound => (INVALID, "The package is not stored."),
        RejectionCode::Busy => (CONFLICT, "Another operation must finish first."),
        RejectionCode::HostnameTaken => (CONFLICT, "The hostname is taken."),
        RejectionCode::NotOffered => (INVALID, "No node offers what the manifest asks for."),
        RejectionCode::LimitExceeded => (INVALID, "This would exceed a limit."),
        RejectionCode::NothingToRollBack => (CONFLICT, "There is no release to roll back to."),
        RejectionCode::Stale => (CONFLICT, "The state has changed in the meantime."),
        RejectionCode::TokenRefused => (StatusCode::FORBIDDEN, "The join token was refused."),
        RejectionCode::PersonNotFound => (NOT_FOUND, "There is no such user."),
        RejectionCode::LoginRefused => (StatusCode::UNAUTHORIZED, "The login was refused."),
        RejectionCode::TokenNotFound => (NOT_FOUND, "There is no such token."),
        RejectionCode::ProtocolNotActive => (CONFLICT, "Not every pacemaker supports this yet."),
        RejectionCode::OnlyCopy => (CONFLICT, "The node has the only copy of some data."),
        RejectionCode::PreviewHeld => (CONFLICT, "The preview would use a database or queue of production."),
        RejectionCode::DataLost => (CONFLICT, "The data of a service is missing."),
        RejectionCode::Invalid => (INVALID, "A value is not allowed."),
    }
}

fn name_of(code: RejectionCode) -> String {
    match serde_json::to_value(code) {
        Ok(serde_json::Value::String(name)) => name,
        Ok(_) | Err(_) => "refused".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusal_is_a_problem_with_its_own_code() {
        let refused = Failure::from(Rejection {
            code: RejectionCode::HostnameTaken,
            message: "`a.example.com` belongs to shop; take another".to_owned(),
            other: None,
        });

        assert_eq!(refused.problem.status, 409);
        assert_eq!(refused.problem.code, "hostname_taken");
        assert!(refused.problem.detail.contains("shop"));
    }
}
