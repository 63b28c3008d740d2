//! The settings that a release requires, and the settings that it ignores.

use common::credentials::default_variables;
use common::settings::{Settings, VariableName};
use pacemaker_core::State;
use pacemaker_core::command::{Deploy, Rejection, RejectionCode};
use pacemaker_core::records::applications::{Application, Version};
use pacemaker_core::records::settings::Value;
use pacemaker_core::releases::change::settings_to_copy;
use pacemaker_core::releases::required::missing_settings;
use pacemaker_core::workspaces::policy;

/// Refuses a deployment that lacks required settings, apart from those that it copies or generates.
pub(crate) fn check_required(
    state: &State,
    application: &Application,
    deploy: &Deploy,
    mut settings: Settings<Value>,
) -> Result<(), Rejection> {
    let workspace = &deploy.workspace;
    let spec = &*deploy.spec;
    let generated = &deploy.secrets;

    if let Some(copy) = deploy.settings_of.and_then(|id| settings_to_copy(state, id, workspace)) {
        copy.apply_to(&mut settings);
    }

    let workspace_secrets = policy::secrets_from_workspace(state, application, spec);
    let is_known = |name: &str| {
        let is_secret = workspace_secrets.keys().chain(generated.keys()).any(|secret| secret.as_str() == name);
        is_secret
            || spec.services.iter().chain(&application.attached).any(|service| {
                service.env.contains_key(name)
                    || default_variables(service.plugin.as_str()).any(|variable| variable == name)
            })
    };

    let spec = policy::with_workspace(state, application, spec);
    let missing = Vec::from_iter(missing_settings(&spec, &settings, &is_known));
    if missing.is_empty() {
        return Ok(());
    }

    Err(RejectionCode::Invalid.with(format!(
        "the application requires a value for {}: run `pm env set {} {} --workspace {workspace}`",
        missing.join(", "),
        spec.application,
        missing.join(" ")
    )))
}

/// True if no process gets a setting, because each has only the variables under its `environment`.
pub fn ignores_setting(version: &Version, name: &VariableName) -> bool {
    version.types().all(|spec| version.used_names(spec).is_some_and(|names| !names.contains(name.as_str())))
}
