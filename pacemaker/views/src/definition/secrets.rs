//! Decides whether the new value of a variable is sealed. Every way to set a variable uses this decision.

use std::fmt;

use common::credentials::references::has_reference;
use common::protocol::Feature;
use pacemaker_core::State;
use pacemaker_core::records::settings::{Sealed, Value};

/// The value that a request gives to a variable.
pub struct NewValue<'a> {
    /// The name of the variable.
    pub name: &'a str,
    /// The value, unless the request declares it a secret.
    pub plain: Option<&'a str>,
    /// The value as a secret.
    pub sealed: Sealed,
}

/// Leaves out the value.
impl fmt::Debug for NewValue<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NewValue").field("name", &self.name).finish_non_exhaustive()
    }
}

/// The value to store in place of `current`. A secret stays a secret when it gets a new value.
///
/// A secret that has to stay plain is still hidden wherever it would be shown: see [`Value::is_secret`].
pub fn value_to_store(state: &State, new: NewValue<'_>, current: Option<&Value>) -> Value {
    let Some(text) = new.plain else { return Value::Secret(new.sealed) };
    if current.is_some_and(Value::is_declared_secret) {
        return Value::Secret(new.sealed);
    }

    let plain = Value::Plain(text.to_owned());
    let was_secret = current.is_some_and(|current| current.is_secret(new.name));
    if text.is_empty() || !(was_secret || plain.is_secret(new.name)) {
        return plain;
    }

    // References in sealed values are not resolved, and sealing an unchanged value would restart the application.
    let must_stay_plain = has_reference(text) || current == Some(&plain);
    if must_stay_plain || !state.supports(Feature::RecognizedSecrets) {
        return plain;
    }
    Value::Secret(new.sealed.into_recognized())
}
