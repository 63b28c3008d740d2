//! The deleted applications of a name, and what a deletion leaves for an undelete.

use common::application::ServiceSpec;
use common::id::{ApplicationId, ApplicationName, WorkspaceId};
use common::manifest::service::BUCKET;
use common::protocol::Feature;

use crate::lookups::previews::{is_orphan, preview_source};
use crate::lookups::service_kinds::{self, Source};
use crate::records::applications::Application;
use crate::records::definitions::DeletedApplication;
use crate::records::services::RetainedBucket;
use crate::state::State;

/// The deleted applications that had this name. An undelete brings back the last one, unless it names an ID.
pub fn deleted_with_name<'a>(
    state: &'a State,
    workspace: WorkspaceId,
    name: &ApplicationName,
) -> Vec<&'a DeletedApplication> {
    state
        .deleted
        .iter()
        .filter(|deleted| deleted.workspace == workspace && deleted.name.is_same(name.as_str()))
        .collect()
}

/// True for a managed server, the copy of a rehearsal, and a preview. They cannot be undeleted.
pub(crate) fn is_created_by_platform(state: &State, application: &Application) -> bool {
    application.serves.is_some()
        || application.copy_of.is_some()
        || preview_source(state, application).is_some()
        || is_orphan(state, application)
}

/// True if a service is an S3 bucket that stays on its server when the application is deleted.
///
/// The application needs no current release: after a failed undelete, it has the bucket of the deleted application.
pub fn retains_bucket(state: &State, id: ApplicationId, service: &ServiceSpec) -> bool {
    let Some(application) = state.applications.get(&id) else { return false };
    let source = service_kinds::source_of(state, id, service);
    let is_bucket = matches!(source, Source::Offered(offer) if offer.plugin.as_str() == BUCKET);

    is_bucket && state.supports(Feature::CompleteUndeletes) && !is_created_by_platform(state, application)
}

/// The S3 buckets of deleted applications, oldest first.
pub fn retained_buckets(state: &State) -> &[RetainedBucket] {
    &state.retained_buckets
}
