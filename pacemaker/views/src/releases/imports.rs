//! The values that an imported file must not replace. Such a file often comes from a developer's machine, and has a
//! sample key and the address of another database.

use common::api::settings::SettingChange;
use common::credentials::references::{has_reference, is_secret_variable, reveals_secret};
use common::id::InstanceTypeName;
use common::secret::Secret;
use pacemaker_core::State;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::settings::{Sealed, Value};
use pacemaker_core::releases::change::settings_of_application;

use crate::releases::overrides::service_variables;

/// True if a change would replace a secret, a reference, or the variable of a service. `sealed` is its new value as a
/// secret: equal values are sealed equally.
pub fn replaces_protected_value(
    state: &State,
    application: &Application,
    change: &SettingChange,
    sealed: &Sealed,
) -> bool {
    let name = change.name.as_str();
    let new_text = change.value.as_ref().map(Secret::reveal);
    let is_protected_text = |text: &str| {
        new_text != Some(text) && (has_reference(text) || reveals_secret(name, text) || is_secret_variable(name, text))
    };
    let is_affected =
        |instance_type: &InstanceTypeName| change.instance_type.as_ref().is_none_or(|target| target == instance_type);

    let settings = settings_of_application(application);
    let for_type = change.instance_type.as_ref().and_then(|target| settings.types.get(target)?.get(&change.name));
    match for_type.or_else(|| settings.all.get(&change.name)) {
        Some(Value::Secret(present)) => return !present.has_value_of(sealed),
        Some(Value::Plain(present)) => return is_protected_text(present),
        None => {}
    }

    let version = application.current_or_newest();
    if service_variables(state, application, version).contains_key(name) {
        return true;
    }

    let Some(version) = version else { return false };
    if let Some(present) = version.workspace_secrets.get(&change.name) {
        return !present.has_value_of(sealed);
    }

    // A plain value of the manifest is only a default, which is meant to be overridden.
    version
        .spec
        .instance_types
        .iter()
        .filter(|spec| is_affected(&spec.name))
        .filter_map(|spec| spec.env.get(name))
        .any(|present| has_reference(present) && new_text != Some(present.as_str()))
}
