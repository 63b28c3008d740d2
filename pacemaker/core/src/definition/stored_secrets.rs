//! Seals the secrets that are stored as plain values, because they were set before the cluster recognized secrets.
//!
//! Stored values are compared with each other: a release with the previous one, a preview with its original, and a
//! definition with that of a point. So one command seals a value wherever it is stored, and no comparison changes.
//! Processes get the same text as before, so nothing restarts.

use std::collections::BTreeSet;

use common::credentials::references::{has_reference, is_secret_variable};
use common::digest::Digest;
use common::protocol::Feature;
use common::settings::Settings;
use serde::{Deserialize, Serialize};

use crate::definition::variable_name;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::Application;
use crate::records::definitions::{Definition, Variables};
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::records::protection::OwnedDefinition;
use crate::records::settings::{Imported, Sealed, Value};
use crate::state::State;
use crate::transition::Transition;

/// Replaces plain values by their sealed form, in all applications.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealStoredSecrets {
    /// The values to replace.
    pub secrets: Vec<StoredSecret>,
}

/// A plain value of a variable, and its sealed form.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredSecret {
    name: String,
    /// The digest of the plain value, which must not enter the log again.
    digest: Digest,
    sealed: Sealed,
}

impl StoredSecret {
    /// The replacement for a value. It is a recognized secret, so it stays a build argument of a Dockerfile.
    pub fn new(name: &str, text: &str, sealed: Sealed) -> Self {
        Self { name: name.to_owned(), digest: Digest::of(text.as_bytes()), sealed: sealed.into_recognized() }
    }

    fn replaces(&self, name: &str, value: &Value) -> bool {
        name == self.name && matches!(value, Value::Plain(text) if Digest::of(text.as_bytes()) == self.digest)
    }

    fn is_in(&self, application: &Application) -> bool {
        values_of(application).into_iter().any(|(name, value)| self.replaces(name, value))
    }

    fn seal_application(&self, application: &mut Application) {
        self.seal_settings(&mut application.settings);
        self.seal_variables(&mut application.previews.variables);
        for version in application.versions.values_mut() {
            self.seal_settings(&mut version.settings);
            self.update_imported(&mut version.imported);
        }

        if let Some(followed) = &mut application.followed {
            self.seal_definition(followed);
        }
        for owned in application.protection.iter_mut().flat_map(|protection| protection.definitions.values_mut()) {
            self.seal_definition(&mut owned.definition);
            *owned = OwnedDefinition::new(owned.definition.clone(), owned.lenders.clone());
        }

        application.once_plain_secrets.insert((self.name.clone(), self.sealed.clone()));
    }

    fn seal_definition(&self, definition: &mut Definition) {
        self.seal_variables(&mut definition.variables);
        self.seal_variables(&mut definition.previews.variables);
    }

    fn seal_settings(&self, settings: &mut Settings<Value>) {
        for (name, value) in settings.all.iter_mut().chain(settings.types.values_mut().flatten()) {
            self.seal_value(name.as_str(), value);
        }
    }

    fn seal_variables(&self, variables: &mut Variables) {
        for (key, value) in variables {
            self.seal_value(variable_name(key), value);
        }
    }

    fn seal_value(&self, name: &str, value: &mut Value) {
        if self.replaces(name, value) {
            *value = Value::Secret(self.sealed.clone());
        }
    }

    /// A setting only follows its file while it has the recorded digest.
    fn update_imported(&self, imported: &mut Imported) {
        for (key, digest) in imported {
            if variable_name(key) == self.name && digest.as_ref() == Some(&self.digest) {
                *digest = Some(Digest::of(self.sealed.0.as_bytes()));
            }
        }
    }
}

impl LogCommand for SealStoredSecrets {
    fn needs(&self) -> Option<Feature> {
        Some(Feature::RecognizedSecrets)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let mut replacements = Vec::new();
        for secret in &self.secrets {
            for application in change.state.applications.values().filter(|application| secret.is_in(application)) {
                // A job has further copies of the definition, with which it goes back after a failure.
                if application.busy_with().is_some() {
                    return Err(stale("an application with one of these secrets has a job"));
                }
                replacements.push((application.id, secret));
            }
        }

        for (id, secret) in replacements {
            if let Some(application) = change.application(id) {
                secret.seal_application(application);
            }
        }
        for deleted in &mut change.state.deleted {
            for secret in &self.secrets {
                secret.seal_definition(&mut deleted.definition);
            }
        }
        Ok(Outcome::Done)
    }
}

/// The name and the text of each plain value that can be sealed. References are only resolved in plain values.
pub fn secrets_to_seal(state: &State) -> BTreeSet<(&str, &str)> {
    let of_applications = state.applications.values().flat_map(values_of);
    let of_deleted = state.deleted.iter().flat_map(|deleted| values_of_definition(&deleted.definition));

    let mut secrets = BTreeSet::new();
    for (name, value) in of_applications.chain(of_deleted) {
        if let Value::Plain(text) = value {
            secrets.insert((name, text.as_str()));
        }
    }
    secrets.retain(|(name, text)| !has_reference(text) && is_secret_variable(name, text));
    secrets
}

/// Every value that an application stores, with the name of its variable.
fn values_of(application: &Application) -> Vec<(&str, &Value)> {
    let all_settings = application.versions.values().map(|version| &version.settings).chain([&application.settings]);
    let settings = all_settings.flat_map(Settings::iter).map(|setting| (setting.name.as_str(), setting.value));

    let of_points = application.protection.iter().flat_map(|protection| protection.definitions.values());
    let definitions = of_points.map(|owned| &owned.definition).chain(application.followed.as_deref());

    settings
        .chain(named_values(&application.previews.variables))
        .chain(definitions.flat_map(values_of_definition))
        .collect()
}

fn values_of_definition(definition: &Definition) -> impl Iterator<Item = (&str, &Value)> {
    named_values(&definition.variables).chain(named_values(&definition.previews.variables))
}

fn named_values(variables: &Variables) -> impl Iterator<Item = (&str, &Value)> {
    variables.iter().map(|(key, value)| (variable_name(key), value))
}
