//! Refuses a change with a warning, unless its request confirms it. Every client gets the same answer from [`check`].

use std::sync::Arc;

use axum::extract::{self, FromRequest as _, Request};
use axum::middleware::Next;
use axum::response::Response;
use common::api::ProblemCode;
use common::api::applications::{COPY, DELETE_WITHOUT_BACKUP, DEPLOY, REBUILD};
use common::api::comparison::{CONFIRMS_HEADER, Consent, Difference, DryRun, comparison_id, describe_warnings};
use common::api::services::{DELETE_BACKUP, REMOVE_WITHOUT_BACKUP};
use common::api::upgrades::DELETE_OLD_DATA;
use common::digest::Digest;
use http::HeaderMap;

use super::{compare_on_copy, is_try_out};
use crate::http::Api;
use crate::http::endpoint::EndpointDeclaration;
use crate::http::error::{ApiResult, Failure};
use crate::http::extract::Raw;

tokio::task_local! {
    /// The consent of a request to deploy.
    static DEPLOYMENT_CONSENT: Consent;
}

/// Marks a request whose comparison an approver has confirmed.
#[derive(Clone, Copy, Debug)]
pub(in crate::http) struct Approved;

/// True for an endpoint that deploys. Its handler compares its only command anyway, and running it twice would repeat
/// its requests to registries and nodes.
pub(in crate::http) fn is_deployment(path: &str) -> bool {
    [DEPLOY.path, COPY.path, REBUILD.path].contains(&path)
}

/// True for an endpoint that deletes data which no command brings back.
pub(in crate::http) fn destroys_data(endpoint: &EndpointDeclaration) -> bool {
    [
        (DELETE_WITHOUT_BACKUP.method, DELETE_WITHOUT_BACKUP.path),
        (REMOVE_WITHOUT_BACKUP.method, REMOVE_WITHOUT_BACKUP.path),
        (DELETE_BACKUP.method, DELETE_BACKUP.path),
        (DELETE_OLD_DATA.method, DELETE_OLD_DATA.path),
    ]
    .iter()
    .any(|(method, path)| method.as_str().eq_ignore_ascii_case(endpoint.method) && *path == endpoint.path)
}

/// Passes on a request that [`destroys_data`] if it has consent.
pub(in crate::http) async fn check_destruction(request: Request, next: Next) -> ApiResult<Response> {
    require_yes(&consent_of(&request)?, "it deletes data that cannot be brought back")?;
    Ok(next.run(request).await)
}

/// Refuses a deletion that has no comparison, unless its request says `yes`.
pub(in crate::http) fn require_yes(consent: &Consent, warning: &str) -> ApiResult<()> {
    if *consent == Consent::AnyWarning {
        return Ok(());
    }
    let detail = format!(
        "Nothing was deleted, because this needs consent: {warning}. To agree, repeat the request with the header \
         `PM-Confirms: yes`."
    );
    Err(Failure::conflict(ProblemCode::ConsentRequired.as_str(), "The change needs consent.", detail))
}

/// Tries a request on a copy of the state, and passes it on if its consent covers the effects. So a request with
/// several commands is refused before the first of them.
pub(in crate::http) async fn check_request(
    extract::State(api): extract::State<Arc<Api>>,
    request: Request,
    next: Next,
) -> ApiResult<Response> {
    let consent = consent_of(&request)?;
    // A try-out decides whether an approver must confirm the warnings, so it must not be refused for them.
    if is_try_out() && consent.comparison().is_none() {
        return Ok(next.run(request).await);
    }

    let (parts, body) = request.into_parts();
    let Raw(bytes) = Raw::from_request(Request::from_parts(parts.clone(), body), &()).await?;

    api.catch_up().await;
    let copy = Request::from_parts(parts.clone(), bytes.clone().into());
    let ((response, comparison), _) = compare_on_copy(&api, copy, next.clone()).await;
    let Some(comparison) = comparison else {
        return Ok(response);
    };

    // A request that is repeated after a lost response has no effects, and must get its first response.
    if !comparison.is_empty() {
        check(&comparison, &consent)?;
    }
    Ok(next.run(Request::from_parts(parts, bytes.into())).await)
}

/// Leaves the check of a request to [`check_deployment`].
pub(in crate::http) async fn pass_to_deployment(request: Request, next: Next) -> ApiResult<Response> {
    let consent = consent_of(&request)?;
    Ok(DEPLOYMENT_CONSENT.scope(consent, next.run(request)).await)
}

/// The consent in the header of a request to deploy. Its dry run has no consent.
fn deployment_consent() -> Consent {
    DEPLOYMENT_CONSENT.try_with(Consent::clone).unwrap_or_default()
}

/// The ID of the comparison that the header of a request to deploy confirms.
pub(in crate::http) fn confirmed_comparison() -> Option<Digest> {
    deployment_consent().comparison().cloned()
}

/// Checks the comparison of a deployment. `confirms` is the ID that the request names.
pub(super) fn check_deployment(comparison: &[Difference], confirms: Option<&Digest>) -> ApiResult<()> {
    let consent = confirms.cloned().map_or_else(deployment_consent, Consent::Comparison);
    check(comparison, &consent)
}

/// Reads `PM-Confirms`.
pub(in crate::http) fn read_header(headers: &HeaderMap) -> ApiResult<Consent> {
    let Some(value) = headers.get(CONFIRMS_HEADER) else {
        return Ok(Consent::Missing);
    };
    value.to_str().ok().and_then(Consent::from_header).ok_or_else(|| {
        Failure::bad_request("confirms_invalid", "The header `PM-Confirms` must be `yes`, or the ID of a comparison.")
    })
}

fn consent_of(request: &Request) -> ApiResult<Consent> {
    let consent = read_header(request.headers())?;
    let is_approved = request.extensions().get::<Approved>().is_some();
    Ok(if is_approved && consent == Consent::Missing { Consent::AnyWarning } else { consent })
}

fn check(comparison: &[Difference], consent: &Consent) -> ApiResult<()> {
    match consent {
        Consent::Comparison(id) if *id != comparison_id(comparison) => Err(stale_comparison()),
        Consent::AnyWarning if comparison.iter().any(Difference::is_question_about_files) => Err(refusal(comparison)),
        Consent::Missing if comparison.iter().any(Difference::needs_consent) => Err(refusal(comparison)),
        Consent::Comparison(_) | Consent::AnyWarning | Consent::Missing => Ok(()),
    }
}

fn refusal(comparison: &[Difference]) -> Failure {
    let id = comparison_id(comparison);
    let detail = format!(
        "Nothing was changed, because this needs consent: {}. To agree, repeat the request with the header \
         `PM-Confirms: {id}`.",
        host::printable(&describe_warnings(comparison))
    );
    let dry_run = DryRun { comparison: comparison.to_vec(), id: Some(id), ..DryRun::default() };
    Failure::conflict(ProblemCode::ConsentRequired.as_str(), "The change needs consent.", detail).with_dry_run(dry_run)
}

fn stale_comparison() -> Failure {
    Failure::conflict(
        ProblemCode::ComparisonStale.as_str(),
        "The comparison is out of date.",
        "The application has changed since the comparison that this request confirms, so the request was not \
         carried out. Look at the new comparison, and try again.",
    )
}

#[cfg(test)]
mod tests {
    use common::application::written::FILES_NOT_KEPT;
    use serde_json::json;

    use super::*;

    fn comparison(name: &str, risk: &str) -> Vec<Difference> {
        let effect = json!({
            "workspace": "default", "application": "shop", "part": "other", "name": name, "text": "", "risk": risk
        });
        vec![serde_json::from_value(effect).unwrap()]
    }

    #[test]
    fn only_yes_agrees_to_a_deletion_for_good() {
        let consents = [Consent::Missing, Consent::Comparison(Digest::of(b"other")), Consent::AnyWarning];

        assert_eq!(consents.map(|consent| require_yes(&consent, "").is_ok()), [false, false, true]);
    }

    #[test]
    fn warning_needs_consent_and_only_its_id_answers_a_question_about_files() {
        for (effects, expected) in [
            (comparison("", "requests_wait"), [true, true, true, false]),
            (comparison("", "opens_access"), [false, true, true, false]),
            (comparison(FILES_NOT_KEPT, "loses_data"), [false, false, true, false]),
        ] {
            let seen = Consent::Comparison(comparison_id(&effects));
            let other = Consent::Comparison(Digest::of(b"other"));

            let results =
                [Consent::Missing, Consent::AnyWarning, seen, other].map(|consent| check(&effects, &consent).is_ok());

            assert_eq!(results, expected, "{effects:?}");
        }
    }
}
