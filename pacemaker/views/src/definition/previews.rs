//! Derives the definitions of previews, of their template, and of the copy in which the data is scrubbed.

pub(crate) mod addresses;
pub mod inheritance;

use std::collections::BTreeMap;

use common::api::definitions::Stopped;
use common::application::{ReleaseSpec, ShellScript, VersionSpec};
use common::id::{ApplicationId, WorkspaceStub};
use common::manifest::service::PARAMETERS;
use common::protocol::Feature;
use pacemaker_core::command::{Define, Rejection};
use pacemaker_core::definition::define::Operation;
use pacemaker_core::definition::invalid;
use pacemaker_core::definition::operations::{self, add_services, union};
use pacemaker_core::definition::previews::DATA_COMMAND_TIMEOUT;
use pacemaker_core::instances::progress::is_type_settled;
use pacemaker_core::lookups::air_gaps;
use pacemaker_core::lookups::definitions::definition_of;
use pacemaker_core::lookups::previews;
use pacemaker_core::lookups::previews::roles::{original_of_template, pull_request_of};
use pacemaker_core::procedures::rehearsing::release::spec_for_copy;
use pacemaker_core::records::applications::{Application, Version};
use pacemaker_core::records::definitions::{Code, DataSource, Definition};
use pacemaker_core::records::previews::DataRecipe;
use pacemaker_core::{State, managed_servers};

use self::inheritance::{inherited_definition, production_variables};
use crate::definition::compile;
use crate::definition::operations::following;

/// The idle previews whose originals have changed, each with its workspace.
pub fn outdated_previews(state: &State) -> Vec<(ApplicationId, WorkspaceStub)> {
    let mut inherited = BTreeMap::new();
    let mut outdated = Vec::new();
    for preview in state.applications().values() {
        let Some((original, _)) = pull_request_of(state, preview) else { continue };
        if preview.current.is_none() || preview.busy_with().is_some() || original.repository.is_none() {
            continue;
        }

        let wanted = inherited.entry(original.id).or_insert_with(|| inherited_definition(state, original));
        if preview.followed.as_deref() != Some(wanted) || has_older_release(state, preview) {
            outdated.extend(managed_servers::stub_of(state, preview.workspace).ok().map(|stub| (original.id, stub)));
        }
    }
    outdated
}

/// Upgrade from format 7: its previews did not sleep, and got the secrets of their original's workspace.
fn has_older_release(state: &State, preview: &Application) -> bool {
    let own_secrets = state.workspace_records().get(&preview.workspace).map(|workspace| &workspace.secrets);
    let is_older = |version: &Version| {
        version.types().any(|spec| spec.sleep.is_none())
            || version.workspace_secrets.keys().any(|name| own_secrets.is_none_or(|own| !own.contains(name)))
    };
    state.supports(Feature::SafePreviews) && preview.current_version().is_some_and(is_older)
}

/// The command that gives a new preview or template the settings of its original, or brings a preview up to date.
///
/// # Errors
/// If the original's settings do not fit the branch.
pub fn follow_original(state: &State, original: ApplicationId, workspace: &WorkspaceStub) -> Result<Define, Rejection> {
    let original = state.find_application(original)?;
    let preview = state.deployed_to(workspace, &original.name);
    let present = preview.map(|preview| definition_of(state, preview)).unwrap_or_default();
    let old = preview.and_then(|preview| preview.followed.clone()).unwrap_or_default();
    let new = inherited_definition(state, original);

    let mut wanted = following(present, &old, new.clone());
    // Upgrade from format 7: its previews inherited these services, with production's credentials.
    wanted.services.retain(|service| service.plugin.as_str() != PARAMETERS || !old.services.contains(service));
    if preview.is_some_and(|preview| has_older_release(state, preview))
        && let Some(code) = &mut wanted.code
    {
        code.workspace_secrets.clear();
        compile::fit_to_preview(state, workspace, &mut code.spec);
    }
    compile::define(state, workspace, &original.name, wanted, Operation::Follow(Box::new(new)))
}

/// Like [`follow_original`], but nothing runs, so the release cannot fail. This suits a template, and a preview that
/// must lose a variable although it does not work without it.
///
/// # Errors
/// If the original is gone.
pub fn follow_stopped(state: &State, original: ApplicationId, workspace: &WorkspaceStub) -> Result<Define, Rejection> {
    let mut define = follow_original(state, original, workspace)?;
    define.wanted.stopped = Some(Stopped::All);
    if let Some(code) = &mut define.wanted.code {
        code.spec.release = None;
    }
    Ok(define)
}

/// The command that gives a new preview the code and the data of a template, over which its branch is then deployed.
///
/// # Errors
/// If the preview's settings do not fit that code.
pub fn clone_template(state: &State, workspace: &WorkspaceStub, template: &Application) -> Result<Define, Rejection> {
    // A preview that inherits nothing does not exist yet.
    let own = state.deployed_to(workspace, &template.name).map(|preview| definition_of(state, preview));
    let own = own.unwrap_or_default();
    let of_template = definition_of(state, template);
    let wanted = Definition {
        code: of_template.code,
        services: add_services(own.services, of_template.services),
        keep: union(own.keep, of_template.keep),
        ..own
    };

    compile::define(state, workspace, &template.name, wanted, Operation::Transfer(DataSource::Template(template.id)))
}

/// The command that loads the data of a scrubbed copy or an earlier template into a template.
///
/// # Errors
/// If its workspace is gone.
pub fn fill_template(state: &State, template: &Application, source: DataSource) -> Result<Define, Rejection> {
    let workspace = managed_servers::stub_of(state, template.workspace)?;
    compile::define(state, &workspace, &template.name, definition_of(state, template), Operation::Transfer(source))
}

/// The command that copies production's release and data into a workspace without a way out, and scrubs them there.
///
/// # Errors
/// If production has no release, or no node can isolate it.
pub fn copy_for_scrubbing(
    state: &State,
    original: &Application,
    workspace: &WorkspaceStub,
) -> Result<Define, Rejection> {
    let current = original.current_version().ok_or_else(|| invalid("production has no current release"))?;
    let spec = spec_for_copy(state, original, current);
    air_gaps::check_nodes(state, &spec)?;

    let definition = Definition { variables: production_variables(state, original), ..definition_of(state, original) };
    let wanted = Definition {
        code: Some(Code { spec: Box::new(spec), ..current.code() }),
        // The spec already has them, each as a service of the copy's own.
        services: Vec::new(),
        ..operations::previewed(definition)
    };

    Ok(Define {
        workspace: workspace.clone(),
        application: original.name.clone(),
        before: Box::default(),
        wanted: Box::new(wanted),
        operation: Operation::Transfer(DataSource::Previewed(original.id)),
        cron_key: None,
        observation: None,
        undeletes: None,
    })
}

/// Adds the seeding command to the release commands of a template. Any other template needs no migrations, because its
/// data brings its schema.
pub(crate) fn fit_to_template(state: &State, application: &Application, spec: &mut VersionSpec) {
    let attempt =
        original_of_template(state, application).and_then(|original| original.preview_records.attempt.as_ref());
    let Some(attempt) = attempt else { return };

    let DataRecipe::Seed(command) = &attempt.template.inputs.recipe else {
        spec.release = None;
        return;
    };
    let release = spec.release.get_or_insert_with(|| ReleaseSpec {
        script: ShellScript { commands: Vec::new() },
        instance_type: spec.instance_types.first().map(|first| first.name.clone()),
        timeout: DATA_COMMAND_TIMEOUT,
        env: BTreeMap::new(),
    });
    release.script.commands.push(command.clone());
    release.timeout = release.timeout.max(DATA_COMMAND_TIMEOUT);
}

/// True while a scrubbing command must wait for private servers to start.
pub(crate) fn awaits_scrub_servers(state: &State, application: &Application, version: &Version) -> bool {
    version.types().any(|spec| {
        previews::serves_scrub(state, application, version, spec) && !is_type_settled(state, application, version, spec)
    })
}
