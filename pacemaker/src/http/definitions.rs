//! Operations on the definition of an application. `pacemaker_views` derives the new definition.
//! This module checks roles and pins images.

use std::sync::Arc;

use common::api::applications::Observation;
use common::api::definitions::{
    CodeRollback, DELETED, Defined, DeletedView, PUBLISH, PublishRequest, ROLL_BACK_CODE, SET, START, STOP, SetRequest,
    UNDELETE, UndeleteRequest, VALUES,
};
use common::api::{JobStarted, NoQuery};
use common::application::keep::KeptPath;
use common::id::{ApplicationId, InstanceTypeName, VersionNumber, WorkspaceStub};
use common::manifest::overrides::{Overrides, canonical_key, is_application_key, parse_service_setting, values_of};
use pacemaker_core::State;
use pacemaker_core::command::{Command, Define, Outcome, SetStopped};
use pacemaker_core::definition::define::Operation;
use pacemaker_core::lookups::definitions::definition_of;
use pacemaker_core::lookups::plans;
use pacemaker_core::records::applications::Version;
use pacemaker_core::records::definitions::{DataSource, Definition};
use pacemaker_views::definition::compile::{self, read_manifest};
use pacemaker_views::definition::{self, deleted, publication};
use pacemaker_views::managed_servers::settings::check_has_server;

use super::deployments::{cron_key, job_started, may_deploy};
use super::endpoint::{Call, Route, typed_route};
use super::error::{ApiResult, Failure};
use super::extract::IdempotencyKey;
use super::scopes::find_application;
use super::values::invalid;
use super::written_files::{check_space, propose_checked};
use super::{Api, images};

pub(crate) fn endpoints() -> Vec<Route> {
    vec![
        typed_route(&SET, set),
        typed_route(&VALUES, values),
        typed_route(&ROLL_BACK_CODE, roll_back_code),
        typed_route(&STOP, stop),
        typed_route(&START, start),
        typed_route(&PUBLISH, publish),
        typed_route(&DELETED, list_deleted),
        typed_route(&UNDELETE, undelete),
    ]
}

/// Derives a command from the newest state, and proposes it.
pub(super) async fn define(
    api: &Api,
    key: IdempotencyKey,
    derive: impl FnOnce(&State) -> ApiResult<Define>,
) -> ApiResult<Outcome> {
    api.catch_up().await;
    propose(api, key, api.read(derive)?).await
}

pub(super) async fn propose(api: &Api, key: IdempotencyKey, mut define: Define) -> ApiResult<Outcome> {
    if define.before == define.wanted && matches!(define.operation, Operation::Edit | Operation::Prepare) {
        return Ok(Outcome::Done);
    }

    images::pin_definition(api, &mut define).await?;
    if define.wanted.kept_paths() != define.before.kept_paths()
        && let Some(id) = api.read(|state| Some(state.deployed_to(&define.workspace, &define.application)?.id))
    {
        check_space(api, id).await?;
    }

    define.cron_key = Some(cron_key()?);
    propose_checked(api, key.attach_to(Command::Define(define))).await
}

/// The response to a change that may have started a job.
pub(super) fn to_response(outcome: &Outcome) -> Defined {
    Defined { jobs: Vec::from_iter(job_started(outcome, Vec::new())) }
}

async fn values(api: Arc<Api>, call: Call<ApplicationId>) -> ApiResult<Overrides> {
    api.read(|state| {
        let (application, _) = find_application(state, call.path)?;
        let version = application.current_or_newest();
        Ok(version
            .iter()
            .flat_map(|version| &version.spec.instance_types)
            .map(|spec| (spec.name.clone(), values_of(spec)))
            .collect())
    })
}

async fn set(api: Arc<Api>, call: Call<ApplicationId, NoQuery, SetRequest>) -> ApiResult<Defined> {
    let derive = |state: &State| {
        let (application, workspace) = find_application(state, call.path)?;
        let mut wanted = definition_of(state, application);
        // After a failed first deployment, the values must fit the manifest that is tried again.
        wanted.code = application.current_or_newest().map(Version::code);

        let assigned_keys = call.body.values.iter().filter(|(_, value)| value.is_some());
        for (service, _) in assigned_keys.filter_map(|(key, _)| parse_service_setting(key)) {
            check_has_server(state, application, &service)?;
        }

        for (position, instance_type) in chosen_types(&wanted, &call.body)?.iter().enumerate() {
            if let Some(image) = &call.body.image {
                compile::set_image(&mut wanted, instance_type, image)?;
            }
            // Only the first of the chosen types gets the port.
            for (key, value) in call.body.values.iter().filter(|(key, _)| position == 0 || *key != "port") {
                compile::set_key(&mut wanted, instance_type, key, value.as_deref())?;
            }
        }

        for volume in &call.body.volumes {
            let path = KeptPath::in_image(&format!("{volume}/")).map_err(|error| invalid(error.to_string()))?;
            if !path.is_in(&wanted.keep) {
                wanted.keep.push(path);
            }
        }

        if application.current.is_none()
            && call.body.image.is_none()
            && let Some(failed_code) = wanted.code.take()
        {
            read_manifest(&failed_code.manifest, &wanted.overrides)?;
        }

        let operation = if call.body.no_promote {
            Operation::Try
        } else if call.body.backup {
            Operation::Update
        } else {
            Operation::Edit
        };
        let promotes_image = call.body.image.is_some() && !call.body.no_promote;
        Ok(Define {
            observation: promotes_image.then(Observation::default),
            ..compile::define(state, &workspace, &application.name, wanted, operation)?
        })
    };

    Ok(to_response(&define(&api, call.key, derive).await?))
}

fn chosen_types(definition: &Definition, request: &SetRequest) -> ApiResult<Vec<InstanceTypeName>> {
    let candidates: Vec<_> =
        definition.types().filter(|spec| spec.static_files.is_none()).map(|spec| spec.name.clone()).collect();
    let chosen = match (&request.instance_type, &request.image) {
        (Some(instance_type), _) => vec![instance_type.clone()],
        (None, Some(image)) => compile::types_for_image(definition, image),
        (None, None) => {
            let usual = candidates.iter().find(|name| candidates.len() == 1 || name.as_str() == "web");
            match usual {
                Some(name) => vec![name.clone()],
                // Any type can hold the keys of the application.
                None if has_only_application_keys(request) => {
                    definition.types().take(1).map(|spec| spec.name.clone()).collect()
                }
                None => Vec::new(),
            }
        }
    };

    if chosen.is_empty() {
        let names: Vec<&str> = candidates.iter().map(InstanceTypeName::as_str).collect();
        return Err(invalid(format!("Choose the instance type with `pm set --type`: {}", names.join(", "))));
    }
    Ok(chosen)
}

fn has_only_application_keys(request: &SetRequest) -> bool {
    request.values.keys().all(|key| canonical_key(key, "").is_ok_and(|key| is_application_key(&key)))
}

/// The command that runs the code of a release with the current settings.
fn define_from_release(state: &State, id: ApplicationId, release: &Version) -> ApiResult<Define> {
    let (application, workspace) = find_application(state, id)?;
    let mut wanted = definition_of(state, application);
    wanted.code = Some(release.code());
    Ok(compile::define(state, &workspace, &application.name, wanted, Operation::Reuse(release.number))?)
}

async fn roll_back_code(api: Arc<Api>, call: Call<ApplicationId, NoQuery, CodeRollback>) -> ApiResult<JobStarted> {
    let derive = |state: &State| {
        let (application, _) = find_application(state, call.path)?;
        let release = match call.body.release {
            Some(number) => application.versions.get(&number),
            None => definition::previous_code(application),
        };
        let Some(release) = release else {
            return Err(Failure::conflict(
                "nothing_to_roll_back",
                "There is no release to roll back to.",
                "There is no such release, or none with other code: `pm release list` shows them.",
            ));
        };
        define_from_release(state, call.path, release)
    };

    job_started(&define(&api, call.key, derive).await?, Vec::new())
}

/// A request that may be answered by trying a release again.
#[derive(Clone, Copy)]
pub(super) struct RetryRequest<'a> {
    pub(super) key: &'a IdempotencyKey,
    pub(super) application: ApplicationId,
    /// Without a number, the release is the newest of an application whose first deployment has failed.
    pub(super) number: Option<VersionNumber>,
}

/// Starts a release that was built but was never current, and gives it the current settings, if it has older ones.
pub(super) async fn retry(api: &Api, request: RetryRequest<'_>) -> ApiResult<Option<JobStarted>> {
    let RetryRequest { key, application: id, number } = request;
    api.catch_up().await;

    let define = api.read(|state| {
        let application = state.applications().get(&id)?;
        let release = match number {
            Some(number) => application.versions.get(&number)?,
            None => application.current_or_newest()?,
        };

        let is_built_but_untried = release.is_untried && release.package.is_some();
        let is_outdated = number.is_none() || definition::has_changed_since(application, release);
        if !is_built_but_untried || !is_outdated {
            return None;
        }

        let is_first = application.current.is_none() && plans::is_observed(state, &release.spec);
        let observation = is_first.then(Observation::default);
        Some(define_from_release(state, id, release).map(|define| Define { observation, ..define }))
    });
    let Some(define) = define.transpose()? else {
        return Ok(None);
    };

    let outcome = propose(api, key.clone(), define).await?;
    job_started(&outcome, Vec::new()).map(Some)
}

async fn stop(api: Arc<Api>, call: Call<ApplicationId>) -> ApiResult<JobStarted> {
    set_stopped(&api, call.key, SetStopped { application: call.path, is_stopped: true }).await
}

async fn start(api: Arc<Api>, call: Call<ApplicationId>) -> ApiResult<JobStarted> {
    set_stopped(&api, call.key, SetStopped { application: call.path, is_stopped: false }).await
}

async fn set_stopped(api: &Api, key: IdempotencyKey, change: SetStopped) -> ApiResult<JobStarted> {
    let command = Command::SetStopped(change);
    job_started(&api.propose(key.attach_to(command)).await?, Vec::new())
}

async fn publish(api: Arc<Api>, call: Call<ApplicationId, NoQuery, PublishRequest>) -> ApiResult<JobStarted> {
    let derive = |state: &State| {
        let (original, _) = find_application(state, call.path)?;
        let target = &call.body.workspace;
        may_deploy(state, &call.caller, target, &original.name)?;
        if original.current.is_none() || original.serves.is_some() {
            return Err(invalid("Only an application with a current release can be published."));
        }

        if !call.body.with_data {
            return Err(data_not_requested());
        }

        Ok(publication::define_publication(state, original, target)?)
    };

    job_started(&define(&api, call.key, derive).await?, Vec::new())
}

/// The refusal of a publication that does not ask for the data. If it continued without the data, its sender might
/// believe that the data was copied, and delete the original.
fn data_not_requested() -> Failure {
    Failure::unprocessable(
        "with_data_required",
        "The request does not ask to copy the data.",
        "This request would replace the data in the other workspace. To keep that data, send it to \
         `/v1/applications/ID/copies` instead, or add `--code-only` to the command. To replace the data, set \
         `with_data` to true, or add `--with-data`.",
    )
}

async fn list_deleted(api: Arc<Api>, call: Call<WorkspaceStub>) -> ApiResult<Vec<DeletedView>> {
    let now = api.replica.now();
    Ok(api.read(|state| {
        let workspace = state.workspace_by_stub(&call.path).map(|workspace| workspace.id);
        let newest_first = state.deleted_applications().iter().rev();
        newest_first
            .filter(|deleted| Some(deleted.workspace) == workspace && now < deleted.expires)
            .map(|deleted| DeletedView { name: deleted.name.clone(), id: deleted.id, expires: deleted.expires })
            .collect()
    }))
}

async fn undelete(api: Arc<Api>, call: Call<WorkspaceStub, NoQuery, UndeleteRequest>) -> ApiResult<JobStarted> {
    let workspace = &call.path;
    let name = &call.body.application;
    let undeletes = call.body.id;
    let derive = |state: &State| {
        let wanted = match undeletes {
            Some(id) => deleted::undeleted_by_id(state, workspace, name, id)?,
            None => deleted::undeleted(state, workspace, name)?,
        };
        let operation = Operation::Transfer(DataSource::FinalBackups);
        Ok(Define { undeletes, ..compile::define(state, workspace, name, wanted, operation)? })
    };
    job_started(&define(&api, call.key, derive).await?, Vec::new())
}
