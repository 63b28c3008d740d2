//! Refuses a form if a colleague has changed its target since its page showed that, and says what has changed.
//!
//! The script sends the position in the audit log that the form has shown. It moves forward with each update of the
//! page, but not while the visitor types or confirms. A refusal is not final: the form can be sent again.

use axum::extract::Request;
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use common::api::changes::{ChangeFilter, ChangeView, LIST};
use common::id::{ApplicationId, Generation};
use futures_util::StreamExt as _;
use http::{HeaderMap, StatusCode};

use super::referer_path;
use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::labels::author;

/// The header with the position, in a form and in its refusal.
const SEEN_HEADER: &str = "pm-seen";
/// The most entries that are searched, and the most that a refusal names.
const CHANGES_READ: u64 = 500;
const CHANGES_NAMED: usize = 5;

/// The part of the cluster that a form changes.
#[derive(Debug, PartialEq, Eq)]
enum Target {
    Application(ApplicationId),
    Workspace(String),
    Cluster,
}

impl Target {
    /// None for pages on which the changes of others do not matter, such as the visitor's account.
    fn of(path: &str) -> Option<Self> {
        let segments: Vec<&str> = path.split(['/', '?']).skip(1).collect();
        match segments.as_slice() {
            ["apps", id, ..] => id.parse().ok().map(Self::Application),
            ["admin", "workspaces", stub, ..] => Some(Self::Workspace((*stub).to_owned())),
            ["admin" | "people" | "machines", ..] => Some(Self::Cluster),
            _ => None,
        }
    }

    fn is_changed_by(&self, change: &ChangeView) -> bool {
        match self {
            // The API has selected the changes.
            Self::Application(_) => true,
            Self::Workspace(stub) => change.scope().as_ref() == Some(stub),
            Self::Cluster => change.workspace.is_none(),
        }
    }
}

/// The position that a form has shown; none if the browser has sent it without the script.
pub(super) fn seen_position(headers: &HeaderMap) -> Option<Generation> {
    headers.get(SEEN_HEADER)?.to_str().ok()?.parse().ok().map(Generation)
}

/// Passes a request on, unless it is an outdated form.
pub(crate) async fn refuse_outdated(visitor: Visitor, request: Request, next: Next) -> Response {
    // The forms for new code name their application only in their fields.
    let target = Target::of(request.uri().path()).or_else(|| Target::of(&referer_path(request.headers())));
    let Some((seen, target)) = seen_position(request.headers()).zip(target) else {
        return next.run(request).await;
    };

    let response = match changes_of_others(&visitor, &target, seen).await {
        Ok(changes) => match changes.first() {
            Some(newest) => ([(SEEN_HEADER, newest.id.to_string())], refusal(&changes)).into_response(),
            None => return next.run(request).await,
        },
        // The form's own request is refused for the same reason, and knows where to continue.
        Err(refusal) if refusal.is_final() => return next.run(request).await,
        Err(refusal) => refusal.into_response(),
    };

    // A browser reads no response before it has sent its whole file.
    let mut body = request.into_body().into_data_stream();
    while let Some(Ok(_)) = body.next().await {}
    response
}

async fn changes_of_others(visitor: &Visitor, target: &Target, seen: Generation) -> PageResult<Vec<ChangeView>> {
    let filter = ChangeFilter {
        application: if let Target::Application(id) = target { Some(*id) } else { None },
        after: Some(seen),
        accesses: Some(false),
        limit: Some(CHANGES_READ),
        ..ChangeFilter::default()
    };
    let rights = visitor.rights().await?;

    let mut changes = visitor.get(&LIST, (), &filter).await?;
    changes.retain(|change| change.by != rights.name() && target.is_changed_by(change));
    Ok(changes)
}

fn refusal(changes: &[ChangeView]) -> Refusal {
    let named = changes.iter().take(CHANGES_NAMED).rev();
    let mut lines: Vec<String> = named.map(|change| format!("{} {}.", author(&change.by), change.text)).collect();
    if changes.len() > CHANGES_NAMED {
        lines.push(format!("The audit log has {} more changes.", changes.len() - CHANGES_NAMED));
    }

    let detail = format!("In the meantime:\n{}\nIf you still want your change, send it again.", lines.join("\n"));
    Refusal::new(StatusCode::PRECONDITION_FAILED, "Nothing was changed.", detail)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_names_the_target() {
        assert_eq!(Target::of("/apps/7?last=day"), Some(Target::Application(ApplicationId(7))));
        assert_eq!(Target::of("/admin/workspaces/live/limits"), Some(Target::Workspace("live".to_owned())));
        assert_eq!(Target::of("/admin/workspaces"), Some(Target::Cluster));
        assert_eq!(Target::of("/account/tokens"), None);
    }
}
