//! Finds the settings that a managed server should have, and the next step towards them.
//!
//! A release that changes settings waits for them in its step `services`. After a rollback or a failed job, the server
//! follows the current release as soon as the application is idle.
//!
//! A Redis has no memory limit while a restore has keys next to the live ones, because it would evict keys of both
//! sets. That follows from the state, so it holds through a restart of the server and a change of the leader.

use std::collections::BTreeMap;

use common::application::{ServiceSpec, VersionSpec};
use common::id::{ApplicationId, JobId, ServiceName};
use common::job::StepName;
use common::manifest::overrides::{Overrides, service_settings};
use common::manifest::service::settings::{AssignedSettings, Engine, MAX_MEMORY, SettingValues, SettingsProgress};
use pacemaker_core::State;
use pacemaker_core::command::{ConfigureServer, Rejection};
use pacemaker_core::data::upgrades::has_order;
use pacemaker_core::definition::invalid;
use pacemaker_core::lookups::server_settings::checked_settings;
use pacemaker_core::records::applications::{Application, Version};
use pacemaker_core::records::backups::BackupLocation;
use pacemaker_core::records::backups::orders::BackupOrder;
use pacemaker_core::records::services::ServiceReference;

/// The next thing that the leader does for the settings of a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SettingsStep {
    /// Record other settings.
    Assign(ConfigureServer),
    /// Make the running server use the recorded settings.
    Apply {
        /// The server's service.
        service: ServiceReference,
        /// The recorded settings.
        assigned: AssignedSettings,
        /// The job that waits for them.
        job: Option<JobId>,
    },
}

/// The next step for the settings of a managed server, if one is due.
pub fn next_step(state: &State, server: &Application) -> Option<SettingsStep> {
    let serves = server.serves.as_ref()?;
    let owner = state.applications().get(&serves.application)?;
    let assigned = assigned_values(server);
    let (job, chosen) = match changing_job(state, owner, &serves.service) {
        Some((job, values)) => (Some(job), values),
        None if owner.busy_with().is_some() => (None, assigned.clone()),
        None => (None, current_values(owner, &serves.service).unwrap_or_else(|| assigned.clone())),
    };
    let values = with_room_for_restore(chosen, owner, &serves.service);

    // An earlier refusal does not count for a new job: the machine may have changed.
    let is_retry = job.is_some() && refusal(server).is_some();
    if values != assigned || is_retry {
        let must_wait = restarts(owner, &serves.service, &assigned, &values) && is_occupied(state, server, serves);
        return (!must_wait).then_some(SettingsStep::Assign(ConfigureServer { server: server.id, values }));
    }

    let pending = server.server_settings.as_ref().filter(|record| record.progress == SettingsProgress::Pending)?;
    Some(SettingsStep::Apply { service: serves.clone(), assigned: pending.assigned.clone(), job })
}

/// The reason why an application's job waits for the settings of a service, if it does.
pub fn waiting_reason(state: &State, application: ApplicationId, service: &ServiceName) -> Option<&'static str> {
    let server = state.server_of(application, service)?;
    let owner = state.applications().get(&application)?;
    let (_, chosen) = changing_job(state, owner, service)?;

    if with_room_for_restore(chosen, owner, service) != assigned_values(server) {
        let waits_for_work = next_step(state, server).is_none();
        if waits_for_work {
            return Some("its server restarts for the new settings when the work on its data has ended");
        }
    } else if server.server_settings.as_ref().is_none_or(|record| record.progress == SettingsProgress::Applied) {
        return None;
    }

    Some(match server.wanted_standby() {
        Some(_) => "its server is getting the new settings; before a restart, its standby must have them",
        None => "its server is getting the new settings",
    })
}

/// The memory limit in bytes that an application's release gives its managed Redis, even while a restore lifts it.
pub fn memory_limit(state: &State, application: ApplicationId, service: &ServiceName) -> Option<u64> {
    state.server_of(application, service)?;
    let values = values_of(state.applications().get(&application)?.current_or_newest()?, service)?;
    limit_in(&values)
}

/// True if a managed Redis has a memory limit, or is getting one for a release that is not current yet.
pub fn has_memory_limit(state: &State, application: ApplicationId, service: &ServiceName) -> bool {
    let assigned = state.server_of(application, service).and_then(|server| limit_in(&assigned_values(server)));
    assigned.is_some() || memory_limit(state, application, service).is_some()
}

fn limit_in(values: &SettingValues) -> Option<u64> {
    values.get(MAX_MEMORY)?.parse().ok().filter(|bytes| *bytes > 0)
}

/// False while a managed Redis may still be running with a memory limit.
pub fn has_room_for_restore(state: &State, application: ApplicationId, service: &ServiceName) -> bool {
    let record = state.server_of(application, service).and_then(|server| server.server_settings.as_ref());
    record.is_none_or(|record| {
        record.progress != SettingsProgress::Pending && !record.assigned.values.contains_key(MAX_MEMORY)
    })
}

/// Removes the memory limit from the start of a restore until all keys next to the live ones are deleted.
fn with_room_for_restore(mut values: SettingValues, owner: &Application, service: &ServiceName) -> SettingValues {
    let Some(backups) = owner.backups.get(service) else {
        return values;
    };

    let is_loading = backups.wanted.as_ref().is_some_and(BackupOrder::loads_backup);
    let keeps_other_keys = backups.kept.iter().any(|backup| matches!(backup.place, BackupLocation::Beside { .. }));
    if is_loading || keeps_other_keys || !backups.discarded.is_empty() {
        values.remove(MAX_MEMORY);
    }
    values
}

/// The reason why a server does not run with the settings that it was last given.
pub(crate) fn refusal(server: &Application) -> Option<&str> {
    let SettingsProgress::Refused(reason) = &server.server_settings.as_ref()?.progress else {
        return None;
    };
    Some(reason)
}

/// The settings of a service in a release as users wrote them, by the server's own names.
pub(crate) fn written_settings(version: &Version, service: &ServiceName) -> BTreeMap<String, String> {
    let settings = checked_settings(version, service).unwrap_or_default();
    settings.into_iter().map(|setting| (setting.name.to_owned(), setting.text)).collect()
}

/// Says for each existing server whose settings a release changes whether that restarts it.
pub(crate) fn describe_changes(state: &State, owner: &Application, current: &Version, next: &Version) -> Vec<String> {
    let describe = |service: &ServiceSpec| {
        let name = &service.name;
        state.server_of(owner.id, name)?;
        let old = values_of(current, name)?;
        let new = values_of(next, name).filter(|new| *new != old)?;

        let causes = Engine::of(service.plugin.as_str())?.restart_causes(&old, &new);
        Some(if causes.is_empty() {
            format!("the server of `{name}` gets its new settings without a restart")
        } else {
            format!("the server of `{name}` restarts for `{}`, which closes its connections", causes.join("` and `"))
        })
    };
    next.spec.services.iter().filter_map(describe).collect()
}

/// Refuses new settings for a service without a managed server.
///
/// # Errors
/// If the current release does not use the service, or its server belongs to someone else.
pub fn check_has_server(state: &State, owner: &Application, service: &ServiceName) -> Result<(), Rejection> {
    if owner.current_version().and_then(|version| find_service(&version.spec, service)).is_none() {
        let name = &owner.name;
        return Err(invalid(format!("the current release of `{name}` has no service `{service}`: deploy it first")));
    }
    if state.server_of(owner.id, service).is_none() {
        return Err(invalid(format!("`{service}` has no managed server of its own, so it has no settings")));
    }
    Ok(())
}

/// Refuses overrides that do not fit the servers of a release. An override for an absent service has no effect.
pub(crate) fn check_overrides(spec: &VersionSpec, overrides: &Overrides) -> Result<(), Rejection> {
    for service in &spec.services {
        for (name, text) in service_settings(overrides, &service.name) {
            let engine = Engine::of(service.plugin.as_str()).ok_or_else(|| {
                invalid(format!("`{}` has no settings: only PostgreSQL, MariaDB and Redis have them", service.name))
            })?;
            engine.check(name, text).map_err(|error| invalid(error.to_string()))?;
        }
    }
    Ok(())
}

fn find_service<'a>(spec: &'a VersionSpec, name: &ServiceName) -> Option<&'a ServiceSpec> {
    spec.services.iter().find(|service| service.name == *name)
}

fn values_of(version: &Version, service: &ServiceName) -> Option<SettingValues> {
    let settings = checked_settings(version, service)?;
    Some(settings.into_iter().map(|setting| (setting.name.to_owned(), setting.value)).collect())
}

fn current_values(owner: &Application, service: &ServiceName) -> Option<SettingValues> {
    values_of(owner.current_version()?, service)
}

fn assigned_values(server: &Application) -> SettingValues {
    server.server_settings.as_ref().map(|record| record.assigned.values.clone()).unwrap_or_default()
}

/// The job that waits for other settings than the current release has, with these settings. A release that is only
/// being tried changes nothing.
fn changing_job(state: &State, owner: &Application, service: &ServiceName) -> Option<(JobId, SettingValues)> {
    let record = state.running_job(owner)?;
    let promotes = record.job.steps.iter().any(|step| step.name == StepName::Promote);
    if !promotes || record.step() != Some(StepName::Services) {
        return None;
    }

    let values = values_of(owner.versions.get(&record.job.version_number)?, service)?;
    let is_changed = values != current_values(owner, service).unwrap_or_default();
    is_changed.then_some((record.job.id, values))
}

fn restarts(owner: &Application, service: &ServiceName, old: &SettingValues, new: &SettingValues) -> bool {
    let spec = owner.services.iter().rfind(|spec| spec.name == *service);
    let engine = spec.and_then(|spec| Engine::of(spec.plugin.as_str()));
    engine.is_some_and(|engine| !engine.restart_causes(old, new).is_empty())
}

/// True while a restart would interrupt a backup, a restore, a move or an upgrade.
fn is_occupied(state: &State, server: &Application, serves: &ServiceReference) -> bool {
    let is_moving = server.backups.values().any(|backups| backups.wanted.is_some());
    has_order(state, serves) || is_moving || server.upgrade.is_some()
}
