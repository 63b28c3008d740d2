//! Decides whether another workspace can run a package, or must build its source again.
//!
//! A build gets all variables of its application, and does not report which of them it has written into its files. So
//! any difference in a variable that a user has set counts. The variables of services and of the platform differ
//! between all workspaces, so they count only if the build is known to read them.

use std::collections::{BTreeMap, BTreeSet};

use common::application::VersionSpec;
use common::credentials::default_variables;
use common::credentials::references::has_reference;
use common::settings::{Settings, VariableName};
use pacemaker_core::State;
use pacemaker_core::lookups::service_kinds;
use pacemaker_core::records::applications::{Application, Version};
use pacemaker_core::records::definitions::Variables;
use pacemaker_core::records::settings::{Sealed, Value};
use pacemaker_core::workspaces::policy;

/// The variables of the platform that describe an application's place in its workspace.
const PLATFORM_VARIABLES: [&str; 4] = ["PM_METADATA", "PM_PUBLIC_URL", "PM_SERVICES", "PM_URLS"];

/// The release that the code of another workspace is about to become.
#[derive(Clone, Copy)]
pub(crate) struct TargetRelease<'a> {
    pub(crate) application: &'a Application,
    pub(crate) spec: &'a VersionSpec,
    pub(crate) settings: &'a Settings<Value>,
}

/// The reason why the current package of `original` does not fit the target. None if the target can run it.
pub(crate) fn rebuild_reason(state: &State, original: &Application, target: TargetRelease<'_>) -> Option<String> {
    if !target.spec.build_runs_commands() {
        return None;
    }
    let Some(built) = built_release(original) else {
        return Some("the variables of its build are no longer known".to_owned());
    };

    let mut names = differing_variables(state, built, target);
    names.extend(workspace_specific_variables(state, original, built));

    let names = Vec::from_iter(names);
    (!names.is_empty()).then(|| format!("its build may contain other values of {}", names.join(", ")))
}

/// The release that has built the current package. Later releases have changed variables without a build.
fn built_release(application: &Application) -> Option<&Version> {
    let current = application.current_version()?;
    let built = application.versions.get(&current.repeats.unwrap_or(current.number))?;
    (built.package == current.package).then_some(built)
}

/// The variables that a build in the target would get with another value, or that only one of the builds has.
fn differing_variables(state: &State, built: &Version, target: TargetRelease<'_>) -> BTreeSet<String> {
    let old = build_variables(&built.spec, &built.workspace_secrets, &built.settings);
    let spec = policy::with_workspace(state, target.application, target.spec);
    let secrets = policy::secrets_from_workspace(state, target.application, target.spec);
    let new = build_variables(&spec, &secrets, target.settings);

    // The same reference, such as `${{app.url}}`, has another value in each workspace.
    let is_reference = |name: &String| matches!(old.get(name), Some(Value::Plain(text)) if has_reference(text));
    old.keys()
        .chain(new.keys())
        .filter(|name| old.get(*name) != new.get(*name) || is_reference(name))
        .cloned()
        .collect()
}

/// The variables that users have given to a build. Equal secrets have equal sealed values.
fn build_variables(
    spec: &VersionSpec,
    workspace_secrets: &BTreeMap<VariableName, Sealed>,
    settings: &Settings<Value>,
) -> Variables {
    let mut variables = Variables::new();
    if let Some(prepare) = &spec.prepare {
        variables.extend(prepare.env.iter().map(|(name, text)| (name.clone(), Value::Plain(text.clone()))));
    }
    variables.extend(workspace_secrets.iter().map(|(name, sealed)| (name.to_string(), Value::Secret(sealed.clone()))));
    variables.extend(settings.all.iter().map(|(name, value)| (name.to_string(), value.clone())));
    variables
}

/// The variables of services and of the platform that a build is known to have read.
fn workspace_specific_variables(state: &State, application: &Application, built: &Version) -> BTreeSet<String> {
    let mut names: BTreeSet<String> = BTreeSet::new();
    for service in &built.spec.services {
        let kind = service_kinds::kind_of(state, application.id, service).unwrap_or_else(|| service.plugin.clone());
        names.extend(default_variables(kind.as_str()).map(str::to_owned));
        names.extend(service.env.keys().cloned());
    }
    names.retain(|name| built.spec.build_reads(name));

    names.extend(PLATFORM_VARIABLES.into_iter().filter(|name| built.spec.build_names(name)).map(str::to_owned));
    names
}
