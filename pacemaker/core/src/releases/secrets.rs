//! Going back to an earlier release keeps the secrets that have been replaced since, because the old values may have
//! leaked. The instances of that release have the old values, so a new release repeats it.

use std::collections::{BTreeMap, BTreeSet};

use common::api::VersionState;
use common::credentials::references::is_secret_variable;
use common::protocol::Feature;
use common::settings::VariableName;

use crate::records::applications::{Application, Version};
use crate::records::settings::Value;
use crate::state::State;
use crate::text::truncate_message;

/// An earlier release with the current values of its secrets. None if it has these values, and if nothing else has
/// changed since: going back is then meant to undo the replacement.
pub(super) fn with_current_secrets(state: &State, application: &Application, earlier: &Version) -> Option<Version> {
    let current = application.current_version()?;
    if !state.supports(Feature::KeptSecrets) || earlier.is_untried || earlier.number >= current.number {
        return None;
    }

    let mut settings = earlier.settings.clone();
    let mut names = update_secrets(&mut settings.all, &current.settings.all);
    for (instance_type, values) in &mut settings.types {
        if let Some(current_values) = current.settings.types.get(instance_type) {
            names.extend(update_secrets(values, current_values));
        }
    }
    // Every new release gets the present secrets of its workspace.
    names.extend(outdated_workspace_secrets(current, earlier).cloned());

    let has_only_replaced_secrets = settings == current.settings && has_same_code_and_services(current, earlier);
    if names.is_empty() || has_only_replaced_secrets {
        return None;
    }

    let names: Vec<&str> = names.iter().map(VariableName::as_str).collect();
    let summary = format!("went back to release {}, but kept the current `{}`", earlier.number, names.join("`, `"));
    Some(Version {
        settings,
        state: VersionState::Prepared,
        change: Some(truncate_message(&summary)),
        auto_rollback_reason: None,
        ..earlier.clone()
    })
}

/// True if going back to an earlier release would bring back a secret that was replaced or removed.
pub(super) fn would_revive(state: &State, application: &Application, earlier: &Version) -> bool {
    let Some(current) = application.current_version() else { return false };
    let updated = with_current_secrets(state, application, earlier);
    if updated.is_none() && outdated_workspace_secrets(current, earlier).next().is_some() {
        return true;
    }

    let next = updated.as_ref().unwrap_or(earlier);
    next.settings.iter().filter(|setting| setting.value.is_secret(setting.name.as_str())).any(|secret| {
        current.settings.iter().all(|setting| setting.name != secret.name || setting.value != secret.value)
    })
}

/// Gives each secret its current value. Returns the names of the secrets that this has changed.
fn update_secrets(
    values: &mut BTreeMap<VariableName, Value>,
    current_values: &BTreeMap<VariableName, Value>,
) -> BTreeSet<VariableName> {
    let mut names = BTreeSet::new();
    for (name, value) in values {
        let Some(current) = current_values.get(name) else { continue };
        if *value != *current && (value.is_secret(name.as_str()) || current.is_secret(name.as_str())) {
            value.clone_from(current);
            names.insert(name.clone());
        }
    }
    names
}

fn outdated_workspace_secrets<'a>(
    current: &'a Version,
    earlier: &'a Version,
) -> impl Iterator<Item = &'a VariableName> {
    let sealed = earlier
        .workspace_secrets
        .iter()
        .filter(move |(name, value)| current.workspace_secrets.get(*name) != Some(*value))
        .map(|(name, _)| name);
    let plain = current.workspace_secrets.keys().filter(move |name| has_as_plain_secret(earlier, name));
    sealed.chain(plain)
}

/// True if a release got a secret as a plain variable, as it did from a workspace before secrets were recognized.
fn has_as_plain_secret(version: &Version, name: &VariableName) -> bool {
    let mut texts = version.types().filter_map(|spec| spec.env.get(name.as_str()));
    !version.workspace_secrets.contains_key(name) && texts.any(|text| is_secret_variable(name.as_str(), text))
}

fn has_same_code_and_services(current: &Version, earlier: &Version) -> bool {
    let deployment = |version: &Version| version.repeats.unwrap_or(version.number);
    deployment(current) == deployment(earlier)
        && current.overrides == earlier.overrides
        && current.spec.services == earlier.spec.services
}
