//! The definition that an application gets back from a point, and the release that puts it into effect.

use common::api::VersionState;
use common::api::definitions::Stopped;
use common::api::protection::ReturnPoint;
use common::id::ApplicationId;
use common::job::{JobKind, StepName};

use crate::definition::write::{settings_of, with_definition, write_definition};
use crate::jobs::lifecycle::end_canary;
use crate::jobs::sequences::switching_steps;
use crate::lookups::definitions::{self, definition_of};
use crate::records::applications::{Application, Version, VersionGoal};
use crate::records::definitions::{Code, Definition};
use crate::records::outcome::{Outcome, Rejection};
use crate::records::services::Lenders;
use crate::releases::restart;
use crate::scaling::scale::Scale;
use crate::state::State;
use crate::transition::Transition;
use crate::workspaces::quota::{VersionPlacement, check_quota};

/// The definition of a point, without the domains that other applications have by now.
pub fn definition_at(state: &State, application: &Application, point: &ReturnPoint) -> Definition {
    let present = definition_of(state, application);
    let Some(recorded) = application.definition_of_point(point) else {
        // A point of protocol version 5 only names a release.
        return match point.release.and_then(|number| application.versions.get(&number)) {
            Some(release) => definitions::rolled_back(present, release),
            None => present,
        };
    };

    let mut wanted = recorded.clone();
    wanted.domains.retain(|name, _| state.claims.get(name.as_str()).is_none_or(|owner| *owner == application.id));
    // The copy of its data has ended by now.
    wanted.stopped.take_if(|stopped| *stopped >= Stopped::Publishing);
    keep_found_paths(application, &mut wanted);

    // Code that has been deployed cannot be taken away again.
    match application.current_version() {
        Some(release) if wanted.code.is_none() => definitions::rolled_back(wanted, release),
        _ => wanted,
    }
}

/// Adds the paths that were found after the point. The instances had these files at the point too, so a release without
/// the paths would start without them.
fn keep_found_paths(application: &Application, wanted: &mut Definition) {
    let Some(protection) = &application.protection else { return };
    let Some(code) = &mut wanted.code else { return };

    for path in &protection.found_paths {
        if !application.keep.contains(path) || code.spec.persists(&path.to_string()) {
            continue;
        }

        // If the path conflicts with the earlier code, the comparison warns that it is no longer kept.
        let mut spec = code.spec.clone();
        if spec.add_kept_paths(std::slice::from_ref(path)).is_ok() {
            code.spec = spec;
            wanted.keep.push(path.clone());
        }
    }
}

/// The release that runs a definition; none if the current release does. It gets nothing from today's workspace.
pub(crate) fn release_for(
    state: &State,
    application: &Application,
    wanted: &Definition,
) -> Result<Option<Version>, Rejection> {
    let (Some(code), Some(current)) = (wanted.code.clone(), application.current_version()) else {
        return Ok(None);
    };

    let Code { manifest, source, package, revision, has_sandbox, spec, workspace_secrets } = code;
    let repeated =
        application.versions.values().rfind(|version| version.package == package && version.manifest == manifest);
    let mut version = Version {
        repeats: repeated.map(|version| version.repeats.unwrap_or(version.number)),
        credentials: if current.spec.services == spec.services { current.credentials.clone() } else { None },
        settings: settings_of(&wanted.variables)?,
        overrides: wanted.overrides.clone(),
        quantities: wanted.quantities.clone(),
        // As in a rollback, older migrations must not run on newer data.
        is_released: true,
        auto_rollback_reason: None,
        manifest,
        source,
        package,
        revision,
        has_sandbox,
        spec,
        workspace_secrets,
        ..repeated.unwrap_or(current).clone()
    };

    let node = application.data_node.and_then(|node| state.nodes.get(&node));
    let pinned = application.current_types().find_map(|spec| spec.placement.node.as_deref());
    version.pin_to_data_node(node.map(|node| node.node.description.key.as_str()).or(pinned));

    let is_current = version.code() == current.code()
        && version.settings == current.settings
        && version.overrides == current.overrides;
    Ok((!is_current).then_some(version))
}

/// Gives an idle application a definition that it has had before, with a release if its processes change.
/// `lenders` has the attached services whose origin changes.
pub(crate) fn reinstate(
    change: &mut Transition<'_>,
    id: ApplicationId,
    wanted: &Definition,
    lenders: &Lenders,
    summary: String,
) -> Result<(), Rejection> {
    let application = change.state.find_application(id)?;
    let before = definition_of(change.state, application);
    let defined = with_definition(change.state, application.clone(), wanted, change.author.as_deref())?;

    let mut release = release_for(change.state, application, wanted)?;
    if !lenders.is_empty() {
        let version = release.or_else(|| application.current_version().cloned());
        release = version.map(|version| Version { credentials: None, ..version });
    }

    if let Some(version) = release {
        application.check_names(&version.spec.services)?;
        check_quota(change.state, application, &version, VersionPlacement::Current)?;
        begin_release(change, id, Version { change: Some(summary), ..version })?;
    } else {
        Scale { application: id, quantities: wanted.quantities.clone() }.apply_definition(change)?;
    }

    write_definition(change, defined, &before, wanted);
    if let Some(application) = change.application(id) {
        application.borrowed.extend(lenders.clone());
    }
    Ok(())
}

fn begin_release(change: &mut Transition<'_>, id: ApplicationId, wanted: Version) -> Result<(), Rejection> {
    let lacks_services = wanted.credentials.is_none() && !wanted.spec.services.is_empty();
    let services_step = lacks_services.then_some(StepName::Services);
    let steps: Vec<StepName> = services_step.into_iter().chain(switching_steps()).collect();

    if let Outcome::Job { version, .. } = restart::redeploy(change, id, &wanted, JobKind::Rollback, &steps)?
        && let Some(version) = change.version(id, version)
    {
        let data_node = version.spec.instance_types.first().and_then(|spec| spec.placement.node.clone());
        version.spec = wanted.spec;
        version.pin_to_data_node(data_node.as_deref());
        version.workspace_secrets = wanted.workspace_secrets;
        version.repeats = wanted.repeats;
    }
    Ok(())
}

/// Stops the releases that run next to the current release, except the warm release. No definition has them.
pub(crate) fn stop_other_releases(change: &mut Transition<'_>, id: ApplicationId) {
    end_canary(change, id);
    let Some(application) = change.application(id) else {
        return;
    };

    let needed = [application.current, application.warm.map(|warm| warm.version)];
    for version in application.versions.values_mut() {
        if version.state == VersionState::Running && !needed.contains(&Some(version.number)) {
            version.goal = VersionGoal::Registered;
            version.state = VersionState::Ready;
        }
    }
}
