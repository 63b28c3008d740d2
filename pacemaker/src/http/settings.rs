//! Settings of applications.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use common::api::NoQuery;
use common::api::settings::{
    CHANGE, ChangeSettings, Credentials, LIST, LIST_MANIFEST, REVEAL, REVEAL_CREDENTIALS, RevealRequest,
    RevealedVariable, SettingFilter, SettingView, SettingsChanged,
};
use common::application::image::interpolation::names;
use common::assignment::service_credentials;
use common::credentials::references::{self, is_secret_variable};
use common::id::{ApplicationId, ApplicationName, InstanceTypeName, ServiceName, WorkspaceStub};
use common::manifest::image_templates;
use common::protocol::Feature;
use common::secret::Secret;
use common::settings::{Settings, VariableName};
use common::suggestions::records_generation;
use pacemaker_core::State;
use pacemaker_core::command::{self, Command, Outcome, RevealCredentials, RevealVariable, SettingChanges};
use pacemaker_core::lookups::previews::{self, preview_source};
use pacemaker_core::lookups::scopes::deployment_scope;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::settings::{Sealed, Value};
use pacemaker_core::records::users::Scope;
use pacemaker_core::releases::change::settings_of_application;
use pacemaker_views::definition::retry::define_retry;
use pacemaker_views::definition::secrets::value_to_store;
use pacemaker_views::deployment::images::define_with_images;
use pacemaker_views::instances::reveal::{self, SealedVariables};
use pacemaker_views::releases::imports::replaces_protected_value;
use pacemaker_views::releases::overrides;
use pacemaker_views::releases::required::ignores_setting;
use pacemaker_views::routes::addresses::addresses;

use super::values::new_value;
use crate::http::Api;
use crate::http::deployments::{job_started, may_deploy};
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::extract::IdempotencyKey;
use crate::http::protocol::is_from_older_pm;
use crate::http::scopes::unknown_scope;
use crate::http::written_files::propose_checked;

/// The values of an application's settings, by instance type and name.
type StoredValues = BTreeMap<(Option<InstanceTypeName>, VariableName), Value>;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![
        typed_route(&LIST, list),
        typed_route(&LIST_MANIFEST, list_manifest),
        typed_route(&CHANGE, change),
        typed_route(&REVEAL, reveal),
        typed_route(&REVEAL_CREDENTIALS, reveal_credentials),
    ]
}

async fn list(api: Arc<Api>, call: Call<ApplicationId, SettingFilter>) -> ApiResult<Vec<SettingView>> {
    let views = api.read(|state| {
        let application = state.applications().get(&call.path)?;
        let settings = match call.query.release {
            Some(release) => &application.versions.get(&release)?.settings,
            None => settings_of_application(application),
        };

        let mut views: Vec<_> = settings
            .iter()
            .map(|setting| SettingView {
                name: setting.name.clone(),
                instance_type: setting.instance_type.cloned(),
                value: (!setting.value.is_secret(setting.name.as_str())).then(|| setting.value.text().to_owned()),
                source: None,
                service: None,
            })
            .collect();
        if call.query.inherited == Some(true) {
            views.extend(inherited_variables(state, application));
            views.extend(from_original(state, application));
        }
        // Upgrade from format 7: its `pm` chooses its rules by these variables.
        if state.supports(Feature::OnePlan) && !is_from_older_pm(&call.headers, Feature::OnePlan) {
            views.retain(|view| view.source.is_none() || !records_generation(view.name.as_str()));
        }
        Some(views)
    });
    views.ok_or_else(|| {
        let text = format!("There is no application {}, or no such release.", call.path);
        Failure::not_found("application_not_found", text)
    })
}

async fn list_manifest(api: Arc<Api>, call: Call<ApplicationId>) -> ApiResult<Vec<SettingView>> {
    let views = api.read(|state| Some(type_variables(state, state.applications().get(&call.path)?)));
    views.ok_or_else(|| unknown_scope(None, Some(call.path)))
}

/// Answers only after the audit log has the entry.
async fn reveal(api: Arc<Api>, call: Call<ApplicationId, NoQuery, RevealRequest>) -> ApiResult<RevealedVariable> {
    let RevealRequest { name, instance_type } = call.body;
    api.catch_up().await;
    let variables = api.read(|state| {
        let application = state.applications().get(&call.path)?;
        let mut variables = reveal::variables_with(application, &name, instance_type.as_ref())?;
        variables.add_addresses(state, application, &addresses(state, api.routers));
        Some(variables)
    });
    let Some(SealedVariables { instance_type, mut env, mut secrets, mut services, urls }) = variables else {
        return Err(api.read(|state| missing_variable(state, call.path, &name)));
    };

    let command = Command::RevealVariable(RevealVariable { application: call.path, name: name.clone() });
    api.propose(call.key.without_key().attach_to(command)).await?;

    references::resolve_application(&mut env, &secrets, &urls);
    let sealer = &api.context.sealer;
    sealer
        .open_all(&mut env, &secrets)
        .and_then(|()| sealer.open_services(&mut services, &mut env, &mut secrets))
        .map_err(|error| Failure::internal("opening a secret", &error))?;
    let value = Secret::new(env.remove(name.as_str()).unwrap_or_default());
    Ok(RevealedVariable { name, instance_type, value })
}

/// Answers only after the audit log has the entry.
async fn reveal_credentials(api: Arc<Api>, call: Call<(ApplicationId, ServiceName)>) -> ApiResult<Credentials> {
    let (application, service) = call.path;
    api.catch_up().await;
    let mut services = api.read(|state| {
        let application = state.find_application(application)?;
        let mut variables = reveal::sealed_variables(application, None);
        variables.add_addresses(state, application, &addresses(state, api.routers));
        ApiResult::Ok(variables.services)
    })?;
    services.retain(|name, _| name == service.as_str());
    if services.is_empty() {
        let text = format!("No release has credentials of `{service}` yet: deploy the application.");
        return Err(Failure::not_found("service_not_found", text));
    }

    let command = Command::RevealCredentials(RevealCredentials { application, service });
    api.propose(call.key.without_key().attach_to(command)).await?;

    let opened = api.context.sealer.open_services(&mut services, &mut BTreeMap::new(), &mut BTreeSet::new());
    opened.map_err(|error| Failure::internal("opening a secret", &error))?;
    Ok(services.values().filter_map(|hidden| hidden.reveal().as_object().cloned()).flatten().collect())
}

/// The reason why a variable has no value. A service's variables are listed before a release gives them one.
fn missing_variable(state: &State, id: ApplicationId, name: &VariableName) -> Failure {
    let undeployed = state.applications().get(&id).filter(|application| application.current_or_newest().is_none());
    let service =
        undeployed.and_then(|application| overrides::service_variables(state, application, None).remove(name.as_str()));
    let text = service.map_or_else(
        || format!("There is no variable `{name}`; `pm env list` shows the names."),
        |service| {
            format!(
                "`{name}` has no value yet, because the service `{service}` is only created by the first deployment. \
                 Run `pm deploy` first."
            )
        },
    );
    Failure::not_found("variable_not_found", text)
}

/// The variables of the current release that are not settings. The variables of services count as secrets.
fn inherited_variables(state: &State, application: &Application) -> Vec<SettingView> {
    let services = overrides::service_variables(state, application, application.current_or_newest());
    let mut views = type_variables(state, application);
    let version = application.current_or_newest();

    for name in version.into_iter().flat_map(|version| version.workspace_secrets.keys()) {
        views.retain(|view| view.name != *name);
        views.push(SettingView {
            name: name.clone(),
            instance_type: None,
            value: None,
            source: Some("workspace".to_owned()),
            service: None,
        });
    }

    views.retain(|view| !services.contains_key(view.name.as_str()));
    views.extend(services.iter().filter_map(|(name, service)| {
        Some(SettingView {
            name: name.parse().ok()?,
            instance_type: None,
            value: None,
            source: Some(format!("service {service}")),
            service: Some(ServiceName::clone(service)),
        })
    }));
    views
}

/// The variables that a new preview inherits from its original, which its deployment has no right to read.
fn from_original(state: &State, preview: &Application) -> Vec<SettingView> {
    let is_new = preview.current_or_newest().is_none();
    let original = if is_new { preview_source(state, preview) } else { None };
    let Some(original) = original else { return Vec::new() };

    let mut views = inherited_variables(state, original);
    views.retain(|view| records_generation(view.name.as_str()));
    views
}

/// The variables of each instance type. A deployment merges the workspace's variables into the manifest's.
fn type_variables(state: &State, application: &Application) -> Vec<SettingView> {
    let workspace = state.workspace_records().get(&previews::variables_workspace(state, application));
    let source = |name: &str| {
        let is_from_workspace =
            workspace.iter().flat_map(|workspace| workspace.variables.keys()).any(|key| key.as_str() == name);
        if is_from_workspace { "workspace" } else { "manifest" }
    };

    application
        .current_or_newest()
        .into_iter()
        .flat_map(|version| &version.spec.instance_types)
        .flat_map(|spec| {
            spec.env.iter().filter_map(|(name, value)| {
                Some(SettingView {
                    name: name.parse().ok()?,
                    instance_type: Some(spec.name.clone()),
                    value: (!is_secret_variable(name, value)).then(|| value.clone()),
                    source: Some(source(name).to_owned()),
                    service: None,
                })
            })
        })
        .collect()
}

async fn change(api: Arc<Api>, call: Call<(), NoQuery, ChangeSettings>) -> ApiResult<SettingsChanged> {
    let mut request = call.body;
    api.read(|state| may_deploy(state, &call.caller, &request.workspace, &request.application))?;
    let skipped = skipped_imports(&api, &request).await;
    request.changes.retain(|change| !skipped.contains(&change.name));

    let stored = stored_values(&api, &request);
    api.read(|state| check_references(state, &request, &stored))?;

    let set_names: Vec<VariableName> =
        request.changes.iter().filter(|change| change.value.is_some()).map(|change| change.name.clone()).collect();
    let read_by_build = api.read(|state| read_by_build(state, &request));

    let mut changes: BTreeMap<_, SettingChanges> = BTreeMap::new();
    for change in request.changes {
        let current = stored.get(&(change.instance_type.clone(), change.name.clone()));
        let value = new_value(&api, &change)?.map(|new| api.read(|state| value_to_store(state, new, current)));
        changes.entry(change.instance_type).or_default().insert(change.name, value);
    }

    let settings = || {
        api.read(|state| Some(settings_of_application(find(state, &request.workspace, &request.application)?).clone()))
    };
    let before = settings();
    let replaced_secrets = before.as_ref().map(|before| replaced_secrets(before, &changes)).unwrap_or_default();
    let command = command::ChangeSettings {
        workspace: request.workspace.clone(),
        application: request.application.clone(),
        changes: changes.into_iter().collect(),
    };
    let outcome = match request.retry {
        Some(number) => {
            super::definitions::define(&api, call.key, |state| Ok(define_retry(state, &command, number)?)).await?
        }
        None => propose(&api, call.key, command).await?,
    };

    let overrides = api.read(|state| {
        let application = find(state, &request.workspace, &request.application)?;
        Some(overrides::overrides(state, application, application.current_or_newest(), &set_names))
    });
    let unused =
        api.read(|state| find_unused_names(find(state, &request.workspace, &request.application)?, &set_names));
    let (job, is_changed) = match outcome {
        Outcome::Done => (None, settings() != before),
        outcome => (Some(job_started(&outcome, Vec::new())?), true),
    };

    Ok(SettingsChanged {
        job,
        is_changed,
        overrides: overrides.unwrap_or_default(),
        replaced_secrets,
        skipped,
        unused: unused.unwrap_or_default(),
        read_by_build: if is_changed { read_by_build } else { Vec::new() },
    })
}

/// The variables that an import must leave as they are.
async fn skipped_imports(api: &Api, request: &ChangeSettings) -> Vec<VariableName> {
    let Some(import) = &request.import else {
        return Vec::new();
    };

    // A secret may have been set a moment ago, through another pacemaker.
    api.catch_up().await;
    api.read(|state| {
        let Some(application) = find(state, &request.workspace, &request.application) else {
            return Vec::new();
        };
        request
            .changes
            .iter()
            .filter(|change| !import.replace.contains(&change.name))
            .filter(|change| {
                let text = change.value.as_ref().map_or("", Secret::reveal);
                let sealed = api.context.sealer.seal(change.name.as_str(), text);
                replaces_protected_value(state, application, change, &sealed)
            })
            .map(|change| change.name.clone())
            .collect()
    })
}

/// The secrets to which a change gives another value, for all types or for one. Equal values are sealed equally.
fn replaced_secrets(
    before: &Settings<Value>,
    changes: &BTreeMap<Option<InstanceTypeName>, SettingChanges>,
) -> Vec<VariableName> {
    let old_value = |instance_type: Option<&InstanceTypeName>, name: &VariableName| {
        let setting = before.iter().find(|setting| setting.instance_type == instance_type && setting.name == name)?;
        Some(setting.value.clone())
    };

    let mut names = BTreeSet::new();
    for (instance_type, values) in changes {
        for (name, new) in values {
            let old = old_value(instance_type.as_ref(), name).or_else(|| old_value(None, name));
            if old.as_ref().is_some_and(|old| old.is_secret(name.as_str())) && new.is_some() && *new != old {
                names.insert(name.clone());
            }
        }
    }
    names.into_iter().collect()
}

/// The names that neither a process nor the name of an image uses.
fn find_unused_names(application: &Application, set_names: &[VariableName]) -> Option<Vec<VariableName>> {
    let version = application.current_or_newest()?;
    let mut unused: Vec<_> = set_names.iter().filter(|name| ignores_setting(version, name)).cloned().collect();
    if !unused.is_empty() {
        let used_by_images: Vec<String> =
            image_templates(&version.manifest).into_values().flat_map(|template| names(&template)).collect();
        unused.retain(|name| !used_by_images.contains(&name.to_string()));
    }
    Some(unused)
}

/// Proposes a change of settings. If the settings name another image, the release gets that image too.
async fn propose(api: &Api, key: IdempotencyKey, command: command::ChangeSettings) -> ApiResult<Outcome> {
    let define = api.read(|state| {
        define_with_images(state, &command, &|name, Sealed(sealed)| api.context.sealer.open(name, sealed).ok())
    })?;
    match define {
        Some(define) => super::definitions::propose(api, key, define).await,
        None => propose_checked(api, key.attach_to(Command::ChangeSettings(command))).await,
    }
}

/// Refuses references that would stay literal. Before the first release, the services are not known yet.
fn check_references(state: &State, request: &ChangeSettings, stored: &StoredValues) -> ApiResult<()> {
    let current = find(state, &request.workspace, &request.application).and_then(Application::current_version);
    let services = current
        .map(|version| version.credentials.clone().unwrap_or_else(|| service_credentials(&version.spec.services)));
    let refuse = |detail: String| Failure::unprocessable("invalid", "A reference is not valid.", detail);

    for change in request.changes.iter().filter(|change| !change.is_secret) {
        let name = &change.name;
        let value = change.value.as_ref().map_or("", Secret::reveal);
        let current = stored.get(&(change.instance_type.clone(), name.clone()));
        if references::has_reference(value) && current.is_some_and(Value::is_declared_secret) {
            return Err(refuse(format!(
                "`{name}` is a secret, and references in secrets are not resolved; remove it first with `pm env unset`."
            )));
        }
        if let Some(services) = &services
            && let Some(unknown) = references::describe_unknown(value, services)
        {
            return Err(refuse(format!("`{name}` refers to {unknown}.")));
        }
    }
    Ok(())
}

/// The variables of a change that the current version's build probably read.
fn read_by_build(state: &State, request: &ChangeSettings) -> Vec<VariableName> {
    let current = find(state, &request.workspace, &request.application).and_then(Application::current_version);
    request
        .changes
        .iter()
        .filter(|change| change.instance_type.is_none())
        .map(|change| change.name.clone())
        .filter(|name| current.is_some_and(|version| version.spec.build_reads(name.as_str())))
        .collect()
}

/// Finds an application by its workspace and name.
fn find<'a>(state: &'a State, workspace: &WorkspaceStub, name: &ApplicationName) -> Option<&'a Application> {
    let Scope::Application(id) = deployment_scope(state, workspace, name)? else {
        return None;
    };
    state.applications().get(&id)
}

/// The settings that a request changes.
fn stored_values(api: &Api, request: &ChangeSettings) -> StoredValues {
    api.read(|state| {
        let Some(application) = find(state, &request.workspace, &request.application) else {
            return StoredValues::new();
        };
        let retried = request.retry.and_then(|number| application.versions.get(&number));

        retried
            .map_or_else(|| settings_of_application(application), |release| &release.settings)
            .iter()
            .map(|setting| ((setting.instance_type.cloned(), setting.name.clone()), setting.value.clone()))
            .collect()
    })
}
