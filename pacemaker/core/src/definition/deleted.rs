//! The definitions of deleted applications, which are kept as long as their final backups.

use common::api::definitions::Stopped;
use common::assignment::PackageReference;
use common::id::{ApplicationId, ApplicationName, WorkspaceStub};
use common::protocol::Feature;
use common::text::join_or;

use crate::applications::domains::check_domain;
use crate::limits::{DELETED_DEFINITIONS_MAX, REPLACED_DATA_KEPT};
use crate::records::applications::Application;
use crate::records::definitions::{Definition, DeletedApplication};
use crate::records::outcome::{Rejection, RejectionCode};
use crate::state::State;
use crate::transition::Transition;

/// The description of a release that undoes a deletion.
pub(super) const UNDELETED: &str = "undid its deletion";

impl State {
    /// The definition with which a deleted application comes back.
    ///
    /// # Errors
    /// If there is none, or another application has taken its name.
    pub fn undeleted(&self, workspace: &WorkspaceStub, name: &ApplicationName) -> Result<Definition, Rejection> {
        let id = self.find_workspace(workspace)?.id;
        let existing = self.application_by_name(id, name);
        // One whose restore has failed is still stopped, and has only the releases of such attempts.
        let is_attempt = |one: &Application| {
            one.stopped == Some(Stopped::All)
                && one.versions.values().all(|version| version.change.as_deref() == Some(UNDELETED))
        };
        if existing.is_some_and(|one| one.current.is_some() && !is_attempt(one)) {
            return Err(RejectionCode::VersionState.with(format!(
                "`{name}` exists. `pm service show` lists the final backups of an earlier application of this name"
            )));
        }
        let all = self.deleted.iter().filter(|one| one.workspace == id);
        let Some(deleted) = all.clone().rfind(|one| one.name.is_same(name.as_str())) else {
            let names: Vec<&str> = all.map(|one| one.name.as_str()).collect();
            let names = join_or(&names, ", ", "none");
            return Err(RejectionCode::ApplicationNotFound.with(format!(
                "`{name}` was not deleted in the last week; deleted applications in `{workspace}`: {names}"
            )));
        };
        let application = existing.cloned().unwrap_or_else(|| Application::new(&self.counters, id, name.clone()));
        Ok(deleted.definition.clone().undeleted(|domain| check_domain(self, &application, domain, None).is_ok()))
    }

    /// The packages that deleted applications need to come back.
    pub(crate) fn deleted_packages(&self) -> impl Iterator<Item = &PackageReference> {
        self.deleted.iter().flat_map(DeletedApplication::packages)
    }
}

impl DeletedApplication {
    /// The packages of its last release.
    pub(crate) fn packages(&self) -> impl Iterator<Item = &PackageReference> {
        self.definition.packages()
    }
}

impl Transition<'_> {
    /// Keeps the definition of an application that is being deleted, unless the platform had created it.
    pub(crate) fn remember_deleted(&mut self, id: ApplicationId) {
        let state = &*self.state;
        let application = state.applications.get(&id).filter(|one| {
            state.supports(Feature::DeletedApplications)
                && one.current.is_some()
                && one.serves.is_none()
                && state.preview_source(one).is_none()
        });
        let deleted = application.map(|one| DeletedApplication {
            workspace: one.workspace,
            name: one.name.clone(),
            definition: state.definition_of(one),
            expires: self.now().after(REPLACED_DATA_KEPT),
        });
        let all = &mut self.state.deleted;
        all.extend(deleted);
        all.drain(..all.len().saturating_sub(DELETED_DEFINITIONS_MAX));
    }

    /// Drops the definition with which an application has come back.
    pub(super) fn forget_deleted(&mut self, id: ApplicationId) {
        let State { applications, deleted, .. } = &mut *self.state;
        if let Some(application) = applications.get(&id)
            && let Some(position) = deleted
                .iter()
                .rposition(|one| one.workspace == application.workspace && one.name.is_same(application.name.as_str()))
        {
            deleted.remove(position);
        }
        // It must not pass for a failed attempt later.
        for version in applications.get_mut(&id).into_iter().flat_map(|one| one.versions.values_mut()) {
            version.change = Some("came back after its deletion".to_owned());
        }
    }
}
