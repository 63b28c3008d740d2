//! Decides who may deploy a stored package, which nodes can read it, and whether anything still needs it.

use std::collections::BTreeSet;

use common::digest::Digest;
use common::rights::UserRole;
use pacemaker_core::State;
use pacemaker_core::packages::stored;
use pacemaker_core::records::applications::{Application, Version};
use pacemaker_core::records::users::Scope;
use pacemaker_core::users::holder::Holder;
use pacemaker_core::users::rights;

/// True if a user may deploy a package: they have uploaded it, or may read an application that has it.
pub fn may_use_package(state: &State, holder: &Holder, digest: &Digest) -> bool {
    forbidden_packages(state, holder, BTreeSet::from([digest])).is_empty()
}

/// The packages among `digests` that a user may neither deploy nor use as parts.
pub fn forbidden_packages<'a>(
    state: &State,
    holder: &Holder,
    mut digests: BTreeSet<&'a Digest>,
) -> BTreeSet<&'a Digest> {
    let may_read = |scope| rights::allows(state, &holder.rights, UserRole::Developer, scope);
    if may_read(Scope::Cluster) {
        return BTreeSet::new();
    }

    let has_uploaded =
        |digest: &Digest| state.packages().get(digest).is_some_and(|record| record.uploaders.contains(&holder.name));
    digests.retain(|digest| !has_uploaded(digest));

    let is_readable = |application: &&Application| may_read(Scope::Application(application.id));
    let versions = state.applications().values().filter(is_readable).flat_map(|readable| readable.versions.values());
    for package in versions.flat_map(Version::own_packages) {
        for digest in state.parts_of(&package.digest).iter().chain([&package.digest]) {
            digests.remove(digest);
        }
    }
    digests
}

/// True if a kept version or a backup needs this package.
pub fn is_referenced(state: &State, digest: &Digest) -> bool {
    stored::references(state)
        .any(|package| package.digest == *digest || state.parts_of(&package.digest).contains(digest))
}
