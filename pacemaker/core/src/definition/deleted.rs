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
pub(super) const UNDELETE_DESCRIPTION: &str = "undid its deletion";

impl State {
    /// The definition with which a deleted application comes back.
    ///
    /// # Errors
    /// If there is none, or another application has taken its name.
    pub fn undeleted(&self, workspace: &WorkspaceStub, name: &ApplicationName) -> Result<Definition, Rejection> {
        let id = self.find_workspace(workspace)?.id;
        let existing = self.application_by_name(id, name);

        // An application whose undeletion has failed is still stopped, and has only the releases of such attempts.
        let is_failed_attempt = |application: &Application| {
            application.stopped == Some(Stopped::All)
                && application.versions.values().all(|version| version.change.as_deref() == Some(UNDELETE_DESCRIPTION))
        };
        if existing.is_some_and(|application| application.current.is_some() && !is_failed_attempt(application)) {
            return Err(RejectionCode::VersionState.with(format!(
                "`{name}` exists. `pm service show` lists the final backups of an earlier application of this name"
            )));
        }

        let candidates = self.deleted.iter().filter(|candidate| candidate.workspace == id);
        let Some(deleted) = candidates.clone().rfind(|candidate| candidate.name.is_same(name.as_str())) else {
            let names: Vec<&str> = candidates.map(|candidate| candidate.name.as_str()).collect();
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
        if state.supports(Feature::DeletedApplications)
            && let Some(application) = state.applications.get(&id)
            && application.current.is_some()
            && application.serves.is_none()
            && state.preview_source(application).is_none()
        {
            let deleted = DeletedApplication {
                workspace: application.workspace,
                name: application.name.clone(),
                definition: state.definition_of(application),
                expires: self.now().after(REPLACED_DATA_KEPT),
            };
            self.state.deleted.push(deleted);
        }

        let surplus = self.state.deleted.len().saturating_sub(DELETED_DEFINITIONS_MAX);
        self.state.deleted.drain(..surplus);
    }

    /// Removes a restored application's definition from the list of deleted applications.
    pub(super) fn forget_deleted(&mut self, id: ApplicationId) {
        let State { applications, deleted, .. } = &mut *self.state;
        if let Some(application) = applications.get(&id)
            && let Some(position) = deleted.iter().rposition(|entry| {
                entry.workspace == application.workspace && entry.name.is_same(application.name.as_str())
            })
        {
            deleted.remove(position);
        }

        // Replace `UNDELETE_DESCRIPTION`, so that `undeleted` does not mistake the application for a failed attempt
        // later.
        for version in applications.get_mut(&id).into_iter().flat_map(|application| application.versions.values_mut()) {
            version.change = Some("came back after its deletion".to_owned());
        }
    }
}
