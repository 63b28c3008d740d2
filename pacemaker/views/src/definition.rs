//! Derives new definitions of applications, and shows what a change would do.
//!
//! `operations`, `document`, `previews`, `publication`, `retry` and `deleted` derive a definition, and `compile` turns
//! it into the command that `pacemaker_core::definition` stores. `builds` decides whether published code is built
//! again. `baseline` compares an application before and after any command, including commands that change a single
//! part, such as `Scale`. The other modules add effects and risks to that comparison.

pub mod baseline;
pub(crate) mod builds;
pub mod compile;
pub mod deleted;
pub mod document;
pub mod dropped_files;
pub mod found_files;
pub mod operations;
pub mod previews;
pub mod publication;
mod release_effects;
pub mod retry;
mod returning;
mod risks;
pub(crate) mod rollbacks;
pub mod secrets;
mod verdicts;

use common::application::ServiceSpec;
use common::id::{ApplicationName, WorkspaceStub};
use pacemaker_core::State;
use pacemaker_core::definition::variable_name;
use pacemaker_core::lookups::definitions::definition_of;
use pacemaker_core::records::applications::{Application, Version};
use pacemaker_core::records::definitions::Definition;
use pacemaker_core::records::settings::{Sealed, Value};
use pacemaker_core::releases::change::settings_of_application;

/// Decrypts a sealed value, given its variable's name.
pub type OpenSecret<'a> = &'a dyn Fn(&str, &Sealed) -> Option<String>;

/// The definition of an application; blank if it does not exist.
pub fn definition(state: &State, workspace: &WorkspaceStub, name: &ApplicationName) -> Definition {
    state.deployed_to(workspace, name).map(|application| definition_of(state, application)).unwrap_or_default()
}

/// True if commands have changed an application's settings since a release was created.
pub fn has_changed_since(application: &Application, release: &Version) -> bool {
    if application.current.is_some_and(|current| release.number >= current) {
        return false;
    }

    let lacks = |service: &ServiceSpec| release.spec.services.iter().all(|spec| spec.name != service.name);
    *settings_of_application(application) != release.settings
        || *application.overrides() != release.overrides
        || application.current_version().is_some_and(|current| current.workspace_secrets != release.workspace_secrets)
        || application.attached.iter().any(lacks)
        || application.keep.iter().any(|path| !path.is_in(&release.spec.keep))
}

/// The last release that ran other code than the current release, and did not keep crashing.
pub fn previous_code(application: &Application) -> Option<&Version> {
    let current = application.current_version()?;
    let previous = application.previous.and_then(|number| application.versions.get(&number));
    previous.into_iter().chain(application.versions.values().rev()).find(|version| {
        !version.is_untried
            && version.auto_rollback_reason.is_none()
            && (&version.package, &version.manifest) != (&current.package, &current.manifest)
    })
}

/// True for a secret, and for a plain value that looks like one.
fn is_secret(key: &str, value: &Value) -> bool {
    value.is_secret(variable_name(key))
}
