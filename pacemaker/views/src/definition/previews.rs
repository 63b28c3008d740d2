//! Derives the definitions of previews from their originals, and checks the commands that scrub their data.

pub(crate) mod addresses;

use common::id::{ApplicationId, WorkspaceStub};
use common::manifest::service::PARAMETERS;
use common::settings::VariableName;
use pacemaker_core::command::{Define, Rejection};
use pacemaker_core::definition::define::Operation;
use pacemaker_core::definition::{invalid, operations, variable_name};
use pacemaker_core::instances::progress::is_type_settled;
use pacemaker_core::lookups::backups;
use pacemaker_core::lookups::definitions::definition_of;
use pacemaker_core::lookups::previews::{self, original_of};
use pacemaker_core::records::applications::{Application, Version};
use pacemaker_core::records::definitions::{DataSource, Definition};
use pacemaker_core::{State, managed_servers};

use self::addresses::Production;
use crate::definition::OpenSecret;
use crate::definition::compile;
use crate::definition::operations::following;
use crate::releases::overrides;

/// The idle previews whose originals have changed, each with its workspace.
pub fn outdated_previews(state: &State, open: OpenSecret<'_>) -> Vec<(ApplicationId, WorkspaceStub)> {
    state
        .applications()
        .values()
        .filter(|application| application.current.is_some() && application.busy_with().is_none())
        .filter_map(|preview| {
            let original = original_of(state, preview).filter(|original| original.repository.is_some())?;
            let followed = preview.followed.as_deref();
            // The first comparison spares most previews the decryption of their secrets.
            let is_outdated = followed != Some(&operations::previewed(definition_of(state, original)))
                && followed != Some(&next_definition(state, original, Some(preview), open).followed);
            is_outdated.then_some((original.id, managed_servers::stub_of(state, preview.workspace).ok()?))
        })
        .collect()
}

/// A preview after it has followed its original.
struct NextDefinition {
    /// The preview's definition.
    wanted: Definition,
    /// What the preview has taken from its original.
    followed: Definition,
    /// True if following would give it production's address of an outside database or queue.
    is_held: bool,
}

fn next_definition(
    state: &State,
    original: &Application,
    preview: Option<&Application>,
    open: OpenSecret<'_>,
) -> NextDefinition {
    let present = preview.map(|preview| definition_of(state, preview)).unwrap_or_default();
    let old = preview.and_then(|preview| preview.followed.clone()).unwrap_or_default();
    let new = operations::previewed(definition_of(state, original));

    let wanted = following(present.clone(), &old, new.clone());
    let is_held = !Production::new(state, original, open).shared_addresses(&wanted, Some(&new)).is_empty();
    if !is_held || present.code.is_none() {
        return NextDefinition { wanted, followed: new, is_held };
    }

    // Other changes would make a release, and so run the branch's migrations against production.
    let followed = Definition { access: new.access, error_pages: new.error_pages, ..(*old).clone() };
    NextDefinition { wanted: following(present, &old, followed.clone()), followed, is_held }
}

/// The command that creates the preview in a workspace, or brings it up to date.
///
/// # Errors
/// If the original's settings do not fit the branch, or its data cannot be copied safely.
pub fn define_preview(
    state: &State,
    original: ApplicationId,
    workspace: &WorkspaceStub,
    open: OpenSecret<'_>,
) -> Result<Define, Rejection> {
    let application = state.find_application(original)?;
    let name = &application.name;
    let definition = definition_of(state, application);
    let preview = state.deployed_to(workspace, name);
    let NextDefinition { mut wanted, followed, is_held } = next_definition(state, application, preview, open);

    // The scrubbing command must not reach production either. The deployment of the branch then reports the reason.
    let may_copy = !is_held && preview.is_none_or(|preview| preview.versions.is_empty());
    if may_copy && definition.previews.scrub.is_some() && !backups::copied_services(state, application).is_empty() {
        check_scrub(state, application, &definition)?;
        wanted.code = definition.code;
        return compile::define(state, workspace, name, wanted, Operation::Transfer(DataSource::Previewed(original)));
    }

    compile::define(state, workspace, name, wanted, Operation::Follow(Box::new(followed)))
}

/// True if the preview in a workspace is idle, and its next deployment would get no address of production.
pub fn has_own_addresses(
    state: &State,
    original: &Application,
    workspace: &WorkspaceStub,
    open: OpenSecret<'_>,
) -> bool {
    match state.deployed_to(workspace, &original.name) {
        Some(preview) if preview.busy_with().is_some() => false,
        // A running preview must follow its original first. Other previews do that when they are fetched.
        Some(preview) if preview.current.is_some() => Production::new(state, original, open)
            .shared_addresses(&definition_of(state, preview), preview.followed.as_deref())
            .is_empty(),
        preview => !next_definition(state, original, preview, open).is_held,
    }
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
