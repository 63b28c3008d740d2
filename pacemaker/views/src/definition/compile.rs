//! Derives what runs from a definition: the manifest, then the overrides, services and kept paths.
//!
//! The proposer does this. Programs of different versions may read a manifest differently, so the log has the result.

use common::application::image::{is_reference, repository};
use common::application::keep::KeptPath;
use common::application::{InstanceTypeSpec, VersionSpec};
use common::id::{ApplicationName, InstanceTypeName, WorkspaceStub};
use common::manifest::overrides::{Overrides, canonical_key, is_application_key};
use common::manifest::{self, CheckedManifest, Notice};
use common::suggestions::SKIP_IN_PREVIEWS;
use common::time::Span;
use common::workspace::{HOSTNAMES_KEY, PREVIEW_OF};
use pacemaker_core::State;
use pacemaker_core::command::{Define, Rejection, RejectionCode};
use pacemaker_core::definition::define::Operation;
use pacemaker_core::definition::invalid;
use pacemaker_core::lookups::previews::roles::role_of;
use pacemaker_core::records::definitions::Definition;

use crate::definition;
use crate::managed_servers::settings;
use crate::nodes::offers;
use crate::toolchains::{self, Inheritance};

/// The time for which a preview's workers and private types outlast its last awake public instance.
const FOLLOWER_SLEEP: Span = Span::seconds(60);

/// The command that gives an application a definition. Images whose tags are new must still be pinned.
///
/// # Errors
/// If the parts of the definition conflict.
pub fn define(
    state: &State,
    workspace: &WorkspaceStub,
    name: &ApplicationName,
    mut wanted: Definition,
    operation: Operation,
) -> Result<Define, Rejection> {
    let before = definition::definition(state, workspace, name);
    let has_new_paths = wanted.keep.iter().any(|path| !before.keep.contains(path) && !path.is_in(before.kept_paths()));
    let is_changed = has_new_paths
        || wanted.code != before.code
        || wanted.overrides != before.overrides
        || wanted.services != before.services;
    if is_changed && operation != Operation::Prepare {
        compile(state, workspace, &mut wanted, before.kept_paths())?;
    }

    Ok(Define {
        workspace: workspace.clone(),
        application: name.clone(),
        before: Box::new(before),
        wanted: Box::new(wanted),
        operation,
        cron_key: None,
        observation: None,
        undeletes: None,
    })
}

/// Derives the spec of a definition's code again. Only a deployment stops keeping a path, so `kept_paths` stay.
fn compile(
    state: &State,
    workspace: &WorkspaceStub,
    definition: &mut Definition,
    kept_paths: &[KeptPath],
) -> Result<(), Rejection> {
    let Some(code) = &mut definition.code else {
        return Ok(());
    };

    let mut spec = read_manifest(&code.manifest, &definition.overrides)?.spec;
    for new in &mut spec.instance_types {
        if let Some(old) = code.spec.instance_types.iter().find(|old| old.name == new.name) {
            new.pin_like(old);
        }
    }

    if !spec.store_volumes() {
        return Err(invalid("a service has the name that the volumes need"));
    }
    spec.add_services(&definition.services);
    settings::check_overrides(&spec, &definition.overrides)?;

    let previous_tools: Vec<_> = code.spec.tools().into_iter().cloned().collect();
    toolchains::fit_tools(state, &mut spec, &previous_tools, Inheritance::SamePackage);
    if code.spec.fetched_languages().next().is_some() {
        offers::fetch_missing_languages(state, &mut spec);
    }

    drop_hostnames(state, workspace, &mut spec);
    fit_to_preview(state, workspace, &mut spec);
    leave_out_standbys(state, workspace, &mut spec);
    spec.add_kept_paths(&[&code.spec.keep, kept_paths, &definition.keep].concat()).map_err(invalid)?;
    if code.spec.overlaps_on_uploads() {
        spec.allow_overlap_on_uploads(&code.spec.keep);
    }

    *code.spec = spec;
    Ok(())
}

/// Removes the manifest's hostnames and TCP ports in a workspace that allows none, so that one manifest works in
/// all workspaces. A preview loses them too, because they belong to the application that the pull request changes.
pub(crate) fn drop_hostnames(state: &State, workspace: &WorkspaceStub, spec: &mut VersionSpec) -> Option<Notice> {
    let record = state.workspace_by_stub(workspace)?;
    if !record.policy.forbids_domains && !record.tags.contains_key(PREVIEW_OF) {
        return None;
    }

    let dropped: usize = spec
        .instance_types
        .iter_mut()
        .map(|instance_type| {
            instance_type.hostnames.drain(..).count().saturating_add(instance_type.rules.tcp.drain(..).count())
        })
        .sum();

    (dropped > 0 && record.policy.forbids_domains).then(|| {
        let message = format!(
            "workspace `{workspace}` allows no custom domains, so the manifest's `hostnames` and `tcp` ports \
             are left out"
        );
        Notice::general(HOSTNAMES_KEY, message)
    })
}

/// Gives each type of a preview at most one instance, which sleeps. A number from `pm scale` still applies.
pub(crate) fn fit_to_preview(state: &State, workspace: &WorkspaceStub, spec: &mut VersionSpec) -> Option<Notice> {
    let (original, _) = role_of(state, state.workspace_by_stub(workspace)?.id)?;
    let sleep = original.previews.options.sleep_or_default();
    let gets_requests =
        |instance_type: &InstanceTypeSpec| instance_type.is_public() || instance_type.static_files.is_some();
    let follower_sleep = if spec.instance_types.iter().any(gets_requests) { sleep.min(FOLLOWER_SLEEP) } else { sleep };

    for instance_type in &mut spec.instance_types {
        let longest = if gets_requests(instance_type) { sleep } else { follower_sleep };
        instance_type.sleep = Some(instance_type.sleep.map_or(longest, |own| own.min(longest)));
        instance_type.quantity = instance_type.quantity.min(1);
        instance_type.scale = None;
    }

    skip_background_work(spec)
}

/// Removes the standbys of a preview, whose data is not worth a second server.
pub(crate) fn leave_out_standbys(state: &State, workspace: &WorkspaceStub, spec: &mut VersionSpec) {
    if state.workspace_by_stub(workspace).is_some_and(|workspace| role_of(state, workspace.id).is_some()) {
        spec.standby = false;
        for service in &mut spec.services {
            service.standby = false;
        }
    }
}

/// Leaves out the workers and crons that a manifest has marked.
fn skip_background_work(spec: &mut VersionSpec) -> Option<Notice> {
    let mut names = Vec::new();
    for instance_type in &mut spec.instance_types {
        if !instance_type.env.contains_key(SKIP_IN_PREVIEWS) {
            continue;
        }

        instance_type.crons.clear();
        if instance_type.standalone {
            instance_type.quantity = 0;
        }
        names.push(format!("`{}`", instance_type.name));
    }

    (!names.is_empty()).then(|| {
        let message = format!("a preview does not start the background work of {}", names.join(", "));
        Notice::general("instances", message)
    })
}

/// Reads a manifest that is valid by itself, with overrides.
///
/// # Errors
/// If the overrides do not fit the manifest.
pub fn read_manifest(text: &str, overrides: &Overrides) -> Result<CheckedManifest, Rejection> {
    manifest::parse_with(text, overrides).map_err(|faults| {
        let faults: Vec<String> = faults.iter().map(|fault| format!("`{}`: {}", fault.path, fault.message)).collect();
        invalid(format!("the values of `pm set` do not fit the manifest: {}", faults.join("; ")))
    })
}

/// Overrides a key of the manifest. Without a value, removes the override.
///
/// # Errors
/// If the key cannot be overridden, or the type does not exist.
pub fn set_key(
    definition: &mut Definition,
    instance_type: &InstanceTypeName,
    key: &str,
    value: Option<&str>,
) -> Result<(), Rejection> {
    let key = canonical_key(key, value.unwrap_or_default()).map_err(invalid)?;
    if value.is_some() && !definition.overrides.contains_key(instance_type) {
        check_type(definition, instance_type)?;
    }

    if is_application_key(&key) {
        // The key has one value, even if it was set for another type before.
        for values in definition.overrides.values_mut() {
            values.remove(&key);
        }
    }

    let values = definition.overrides.entry(instance_type.clone()).or_default();
    match value {
        Some(value) => values.insert(key, value.to_owned()),
        None => values.remove(&key),
    };
    definition.overrides.retain(|_, values| !values.is_empty());
    Ok(())
}

pub(super) fn check_type(definition: &Definition, name: &InstanceTypeName) -> Result<(), Rejection> {
    if definition.code.is_none() || definition.instance_type(name).is_some() {
        return Ok(());
    }

    let names: Vec<&str> = definition.types().map(|spec| spec.name.as_str()).collect();
    Err(RejectionCode::InstanceTypeNotFound
        .with(format!("there is no instance type `{name}`; the application has {}", names.join(", "))))
}

/// The types that run the repository of an image, or else the only type with an image from a registry.
pub fn types_for_image(definition: &Definition, image: &str) -> Vec<InstanceTypeName> {
    let mut types: Vec<_> = definition.types().filter_map(|spec| Some((&spec.name, spec.image_reference()?))).collect();
    if types.len() > 1 {
        types.retain(|(_, reference)| repository(reference) == repository(image));
    }
    types.into_iter().map(|(name, _)| name.clone()).collect()
}

/// Replaces the image of a type, and nothing else.
///
/// # Errors
/// If the name is not valid, or the type runs no image from a registry.
pub fn set_image(definition: &mut Definition, instance_type: &InstanceTypeName, image: &str) -> Result<(), Rejection> {
    if !is_reference(image) {
        return Err(invalid(format!("`{image:.100}` is not the name of an image")));
    }

    let refusal = || invalid(format!("`{instance_type}` runs no image from a registry"));
    let code = definition.code.as_mut().ok_or_else(refusal)?;
    code.manifest = manifest::with_image(&code.manifest, instance_type, image).ok_or_else(refusal)?;
    code.package = None;
    code.spec.instance_types.iter_mut().filter(|spec| spec.name == *instance_type).for_each(InstanceTypeSpec::unpin);
    Ok(())
}
