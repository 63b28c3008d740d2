//! Decides who may deploy a stored package, and whether anything still needs it.

use common::digest::Digest;
use common::protocol::Feature;
use common::rights::UserRole;
use pacemaker_core::State;
use pacemaker_core::packages::stored;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::users::Scope;
use pacemaker_core::users::holder::Holder;
use pacemaker_core::users::rights;

/// True if a user may deploy a package: they have uploaded it, or may read an application that has it.
pub fn may_use_package(state: &State, holder: &Holder, digest: &Digest) -> bool {
    let may_read = |scope| rights::allows(state, &holder.rights, UserRole::Developer, scope);
    // Older protocol versions do not record uploaders.
    if !state.supports(Feature::PackageUploaders) || may_read(Scope::Cluster) {
        return true;
    }

    let uses_package = |application: &Application| {
        application.versions.values().any(|version| {
            version.source.digest == *digest || version.package.as_ref().is_some_and(|built| built.digest == *digest)
        })
    };
    let has_uploaded = state.packages().get(digest).is_some_and(|record| record.uploaders.contains(&holder.name));

    has_uploaded
        || state
            .applications()
            .values()
            .any(|application| may_read(Scope::Application(application.id)) && uses_package(application))
}

/// True if a kept version or a backup needs this package.
pub fn is_referenced(state: &State, digest: &Digest) -> bool {
    stored::references(state).any(|package| package.digest == *digest)
}
