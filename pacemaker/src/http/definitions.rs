//! Operations on the definition of an application. The core derives the new one; this checks roles and pins images.

use std::sync::Arc;

use common::api::applications::Observation;
use common::api::definitions::{
    CodeRollback, Defined, PUBLISH, PreviewsRequest, PublishRequest, ROLL_BACK_CODE, SET, SET_PREVIEWS, START, STOP,
    SetRequest, UNDELETE, UndeleteRequest, VALUES,
};
use common::api::settings::SettingChange;
use common::api::{JobStarted, NoQuery};
use common::application::keep::KeptPath;
use common::id::{ApplicationId, InstanceTypeName, VersionNumber, WorkspaceStub};
use common::manifest::overrides::{Overrides, values_of};
use common::protocol::Feature;
use common::rights::UserRole;
use common::secret::Secret;
use common::settings::VariableName;
use http::HeaderMap;
use pacemaker_core::State;
use pacemaker_core::command::{Command, Define, Outcome, SetStopped};
use pacemaker_core::definition::{Operation, read_manifest};
use pacemaker_core::records::applications::{Application, Version};
use pacemaker_core::records::definitions::{DataSource, Definition};
use pacemaker_core::records::settings::{Sealed, Value};
use pacemaker_core::records::users::Scope;

use super::authentication::Caller;
use super::compatibility::is_from_older_pm;
use super::deployments::{cron_key, job_started, may_deploy};
use super::endpoint::{Call, Route, typed};
use super::error::{ApiResult, Failure};
use super::extract::Key;
use super::{Api, images, keep};

pub(crate) fn endpoints() -> Vec<Route> {
    vec![
        typed(&SET, set),
        typed(&VALUES, values),
        typed(&ROLL_BACK_CODE, roll_back_code),
        typed(&STOP, |api, call| set_stopped(api, call, true)),
        typed(&START, |api, call| set_stopped(api, call, false)),
        typed(&PUBLISH, publish),
        typed(&UNDELETE, undelete),
        typed(&SET_PREVIEWS, set_previews),
    ]
}

pub(super) fn invalid(reason: impl Into<String>) -> Failure {
    Failure::unprocessable("invalid", "A value is not allowed.", reason)
}

/// Seals the value of a variable.
pub(super) fn seal(api: &Api, name: &VariableName, value: &Secret) -> ApiResult<Sealed> {
    if !super::settings::is_valid_value(value.reveal()) {
        return Err(super::settings::invalid_value(name));
    }
    Ok(api.context.sealer.seal(name.as_str(), value.reveal()))
}

/// An application and its workspace.
pub(super) fn find(state: &State, id: ApplicationId) -> ApiResult<(&Application, WorkspaceStub)> {
    let found = state.applications().get(&id).zip(state.scope_names(Scope::Application(id)).0);
    found.ok_or_else(|| super::users::unknown_scope(None, Some(id)))
}

/// Derives a command from the newest state, and proposes it.
pub(super) async fn define(
    api: &Api,
    key: Key,
    derive: impl FnOnce(&State) -> ApiResult<Define>,
) -> ApiResult<Outcome> {
    api.catch_up().await;
    propose(api, key, api.read(derive)?).await
}

pub(super) async fn propose(api: &Api, key: Key, mut define: Define) -> ApiResult<Outcome> {
    if define.before == define.wanted && matches!(define.operation, Operation::Edit | Operation::Prepare) {
        return Ok(Outcome::Done);
    }
    images::pin_definition(api, &mut define).await?;
    if define.wanted.kept_paths() != define.before.kept_paths() {
        let id = api.read(|state| Some(state.deployed_to(&define.workspace, &define.application)?.id));
        keep::check_new_paths(api, id, &define.wanted.keep).await?;
    }
    define.cron_key = Some(cron_key(true)?);
    api.propose(key.once(Command::Define(define))).await
}

/// The response to a change that may have started a job.
pub(super) fn defined(outcome: &Outcome) -> Defined {
    Defined { jobs: Vec::from_iter(job_started(outcome, Vec::new())) }
}

async fn values(api: Arc<Api>, call: Call<ApplicationId>) -> ApiResult<Overrides> {
    api.read(|state| {
        let version = find(state, call.path)?.0.current_or_newest();
        let types = version.iter().flat_map(|one| &one.spec.instance_types);
        Ok(types.map(|one| (one.name.clone(), values_of(one))).collect())
    })
}

async fn set(api: Arc<Api>, call: Call<ApplicationId, NoQuery, SetRequest>) -> ApiResult<Defined> {
    let derive = |state: &State| {
        let (application, workspace) = find(state, call.path)?;
        let mut wanted = state.definition_of(application);
        // After a failed first deployment, the values must fit the manifest that is tried again.
        wanted.code = application.current_or_newest().map(Version::code);
        for (position, of) in chosen_types(&wanted, &call.body)?.iter().enumerate() {
            call.body.image.iter().try_for_each(|image| wanted.set_image(of, image))?;
            for (key, value) in call.body.values.iter().filter(|(key, _)| position == 0 || *key != "port") {
                wanted.set(of, key, value.as_deref())?;
            }
        }
        for volume in &call.body.volumes {
            let path = KeptPath::in_image(&format!("{volume}/")).map_err(|error| invalid(error.to_string()))?;
            if !path.is_in(&wanted.keep) {
                wanted.keep.push(path);
            }
        }
        if let Some(failed) = wanted.code.take_if(|_| application.current.is_none() && call.body.image.is_none()) {
            read_manifest(&failed.manifest, &wanted.overrides)?;
        }
        let operation = if call.body.no_promote {
            Operation::Try
        } else if call.body.backup {
            Operation::Update
        } else {
            Operation::Edit
        };
        let is_visited = call.body.image.is_some() && !call.body.no_promote;
        Ok(Define {
            observation: observation(state, &call.headers).filter(|_| is_visited),
            ..state.define(&workspace, &application.name, wanted, operation)?
        })
    };
    Ok(defined(&define(&api, call.key, derive).await?))
}

/// The observation of a release without facts about its project. None if the caller observes it itself.
fn observation(state: &State, headers: &HeaderMap) -> Option<Observation> {
    (state.supports(Feature::FirstStarts) && !is_from_older_pm(headers, Feature::FirstStarts))
        .then(Observation::default)
}

fn chosen_types(definition: &Definition, request: &SetRequest) -> ApiResult<Vec<InstanceTypeName>> {
    let all: Vec<_> = definition.types().filter(|one| one.static_files.is_none()).map(|one| one.name.clone()).collect();
    let chosen = match (&request.instance_type, &request.image) {
        (Some(of), _) => vec![of.clone()],
        (None, Some(image)) => definition.types_for_image(image),
        (None, None) => all.iter().filter(|one| all.len() == 1 || one.as_str() == "web").cloned().collect(),
    };
    if chosen.is_empty() {
        let names: Vec<&str> = all.iter().map(InstanceTypeName::as_str).collect();
        return Err(invalid(format!("Choose the instance type with `pm set --type`: {}", names.join(", "))));
    }
    Ok(chosen)
}

/// The command that runs the code of a release with the current settings.
fn reuse(state: &State, id: ApplicationId, release: &Version) -> ApiResult<Define> {
    let (application, workspace) = find(state, id)?;
    let mut wanted = state.definition_of(application);
    wanted.code = Some(release.code());
    Ok(state.define(&workspace, &application.name, wanted, Operation::Reuse(release.number))?)
}

async fn roll_back_code(api: Arc<Api>, call: Call<ApplicationId, NoQuery, CodeRollback>) -> ApiResult<JobStarted> {
    let derive = |state: &State| {
        let (application, _) = find(state, call.path)?;
        let release =
            call.body.release.map_or_else(|| application.previous_code(), |number| application.versions.get(&number));
        let missing = || {
            Failure::conflict(
                "nothing_to_roll_back",
                "There is no release to roll back to.",
                "There is no such release, or none with other code: `pm release list` shows them.",
            )
        };
        reuse(state, call.path, release.ok_or_else(missing)?)
    };
    job_started(&define(&api, call.key, derive).await?, Vec::new())
}

/// Starts a built release that was never current with today's settings, if it has older ones. Without a number, this
/// is the newest release of an application whose first deployment has failed.
pub(super) async fn retry(
    api: &Api,
    (key, headers): (&Key, &HeaderMap),
    id: ApplicationId,
    number: Option<VersionNumber>,
) -> ApiResult<Option<JobStarted>> {
    api.catch_up().await;
    let outdated = api.read(|state| {
        let application = state.applications().get(&id).filter(|_| state.supports(Feature::Definitions))?;
        let release =
            number.map_or_else(|| application.current_or_newest(), |number| application.versions.get(&number))?;
        let is_due = release.is_untried
            && release.package.is_some()
            && (number.is_none() || application.has_changed_since(release));
        let is_first = application.current.is_none() && release.spec.has_current_plan();
        let observation = observation(state, headers).filter(|_| is_first);
        is_due.then(|| reuse(state, id, release).map(|define| Define { observation, ..define }))
    });
    match outdated {
        Some(define) => job_started(&propose(api, key.clone(), define?).await?, Vec::new()).map(Some),
        None => Ok(None),
    }
}

async fn set_stopped(api: Arc<Api>, call: Call<ApplicationId>, is_stopped: bool) -> ApiResult<JobStarted> {
    let command = Command::SetStopped(SetStopped { application: call.path, is_stopped });
    job_started(&api.propose(call.key.once(command)).await?, Vec::new())
}

async fn publish(api: Arc<Api>, call: Call<ApplicationId, NoQuery, PublishRequest>) -> ApiResult<JobStarted> {
    let derive = |state: &State| {
        let ((original, _), to) = (find(state, call.path)?, &call.body.workspace);
        may_deploy(state, &call.caller, to, &original.name)?;
        if original.current.is_none() || original.serves.is_some() {
            return Err(invalid("Only an application with a current release can be published."));
        }
        let wanted = state.definition(to, &original.name).published(state.definition_of(original));
        Ok(state.define(to, &original.name, wanted, Operation::Transfer(DataSource::Published(call.path)))?)
    };
    job_started(&define(&api, call.key, derive).await?, Vec::new())
}

async fn undelete(api: Arc<Api>, call: Call<WorkspaceStub, NoQuery, UndeleteRequest>) -> ApiResult<JobStarted> {
    let (workspace, name) = (&call.path, &call.body.application);
    let derive = |state: &State| {
        Ok(state.define(
            workspace,
            name,
            state.undeleted(workspace, name)?,
            Operation::Transfer(DataSource::FinalBackups),
        )?)
    };
    job_started(&define(&api, call.key, derive).await?, Vec::new())
}

async fn set_previews(api: Arc<Api>, call: Call<ApplicationId, NoQuery, PreviewsRequest>) -> ApiResult<Defined> {
    let derive = |state: &State| {
        let (application, workspace) = find(state, call.path)?;
        let mut wanted = state.definition_of(application);
        let previews = &mut wanted.previews;
        for SettingChange { name, value, is_secret, .. } in &call.body.variables {
            let was_secret = matches!(previews.variables.remove(name.as_str()), Some(Value::Secret(_)));
            let value = match value {
                Some(value) if *is_secret || was_secret => Value::Secret(seal(&api, name, value)?),
                Some(value) => Value::Plain(value.reveal().to_owned()),
                None => continue,
            };
            previews.variables.insert(name.to_string(), value);
        }
        if let Some(command) = &call.body.scrub {
            previews.scrub = Some(command.clone()).filter(|command| !command.trim().is_empty());
        }
        let define = state.define(&workspace, &application.name, wanted, Operation::Edit)?;
        check_scrub(state, &call.caller, &define)?;
        Ok(define)
    };
    Ok(defined(&define(&api, call.key, derive).await?))
}

/// Only an operator can give previews a copy of the data, or change how it is scrubbed.
pub(super) fn check_scrub(state: &State, caller: &Caller, define: &Define) -> ApiResult<()> {
    let scrub = &define.wanted.previews.scrub;
    if scrub.is_none() || *scrub == define.before.previews.scrub {
        return Ok(());
    }
    let scope = state.deployment_scope(&define.workspace, &define.application).unwrap_or(Scope::Cluster);
    if !caller.has_role(state, UserRole::Operator, scope) {
        let reason = "To give previews a copy of the data, you need the role `operator`.";
        return Err(Failure::token_forbids(reason));
    }
    let application = state.deployed_to(&define.workspace, &define.application);
    Ok(application.into_iter().try_for_each(|one| state.check_scrub(one, &define.wanted))?)
}
