//! Derives the definitions of previews from their originals, and checks the commands that scrub their data.

use common::id::{ApplicationId, WorkspaceStub};
use common::manifest::service::PARAMETERS;
use common::protocol::Feature;
use common::settings::VariableName;
use pacemaker_core::command::{Define, Rejection};
use pacemaker_core::definition::define::Operation;
use pacemaker_core::definition::{invalid, operations, variable_name};
use pacemaker_core::instances::progress::is_type_settled;
use pacemaker_core::lookups::backups;
use pacemaker_core::lookups::definitions::definition_of;
use pacemaker_core::lookups::previews::{self, preview_source};
use pacemaker_core::records::applications::{Application, Version};
use pacemaker_core::records::definitions::{DataSource, Definition};
use pacemaker_core::{State, managed_servers};

use crate::definition::{self, compile};
use crate::releases::overrides;

/// The idle previews whose originals have changed, each with its workspace.
pub fn outdated_previews(state: &State) -> Vec<(ApplicationId, WorkspaceStub)> {
    if !state.supports(Feature::Previews) {
        return Vec::new();
    }

    state
        .applications()
        .values()
        .filter(|application| application.current.is_some() && application.busy_with().is_none())
        .filter_map(|preview| {
            let original = preview_source(state, preview)
                .filter(|source| source.name == preview.name && source.repository.is_some())?;
            let is_outdated =
                preview.followed.as_deref() != Some(&operations::previewed(definition_of(state, original)));
            is_outdated.then_some((original.id, managed_servers::stub_of(state, preview.workspace).ok()?))
        })
        .collect()
}

/// The command that creates the preview in a workspace, or brings it up to date.
///
/// # Errors
/// If the original's settings do not fit the branch, or its data cannot be copied safely.
pub fn define_preview(state: &State, original: ApplicationId, workspace: &WorkspaceStub) -> Result<Define, Rejection> {
    let application = state.find_application(original)?;
    let name = &application.name;
    let definition = definition_of(state, application);

    let preview = state.deployed_to(workspace, name);
    let old = preview.and_then(|preview| preview.followed.clone()).unwrap_or_default();
    let new = operations::previewed(definition.clone());
    let mut wanted =
        definition::operations::following(definition::definition(state, workspace, name), &old, new.clone());

    let is_new = preview.is_none_or(|preview| preview.versions.is_empty());
    if is_new && definition.previews.scrub.is_some() && !backups::copied_services(state, application).is_empty() {
        check_scrub(state, application, &definition)?;
        wanted.code = definition.code;
        return compile::define(state, workspace, name, wanted, Operation::Transfer(DataSource::Previewed(original)));
    }

    compile::define(state, workspace, name, wanted, Operation::Follow(Box::new(new)))
}

/// True while a scrubbing command must wait for private servers to start.
pub(crate) fn awaits_scrub_servers(state: &State, application: &Application, version: &Version) -> bool {
    version.types().any(|spec| {
        previews::serves_scrub(state, application, version, spec) && !is_type_settled(state, application, version, spec)
    })
}

/// Refuses a scrubbing command that would evidently reach live data instead of the copy.
///
/// # Errors
/// Names the variable or service that leads there.
pub fn check_scrub(state: &State, application: &Application, definition: &Definition) -> Result<(), Rejection> {
    let service_variables = overrides::service_variables(state, application, application.current_version());
    let settings = definition.variables.keys().map(|key| variable_name(key));
    let inherited = definition.types().flat_map(|spec| spec.env.keys()).map(String::as_str);
    let secrets = definition.code.iter().flat_map(|code| code.workspace_secrets.keys()).map(VariableName::as_str);

    let variable = settings
        .chain(inherited)
        .chain(secrets)
        .filter(|name| {
            definition
                .previews
                .variables
                .get(*name)
                .is_none_or(|for_previews| Some(for_previews) == definition.variables.get(*name))
        })
        .find(|name| *name == "DATABASE_URL" || service_variables.contains_key(*name));

    let reason = if let Some(name) = variable {
        format!(
            "`{name}`: give previews their own with `pm repository previews {} {name}`",
            state.application_argument(application.id)
        )
    } else if let Some(service) = definition.used_services().find(|service| service.plugin.as_str() == PARAMETERS) {
        format!("the outside service `{}`", service.name)
    } else {
        return Ok(());
    };
    Err(invalid(format!("the scrubbing command could reach live data through {reason}")))
}
