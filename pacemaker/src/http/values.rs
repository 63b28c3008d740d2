//! Refuses values that are not allowed, and seals the values of variables.

use common::secret::Secret;
use common::settings::{VALUE_MAX_BYTES, VariableName};
use pacemaker_core::records::settings::Sealed;

use super::Api;
use super::error::{ApiResult, Failure};

pub(super) fn invalid(reason: impl Into<String>) -> Failure {
    Failure::unprocessable("invalid", "A value is not allowed.", reason)
}

/// Seals the value of a variable.
pub(super) fn seal(api: &Api, name: &VariableName, value: &Secret) -> ApiResult<Sealed> {
    if !is_valid_value(value.reveal()) {
        return Err(invalid_value(name));
    }
    Ok(api.context.sealer.seal(name.as_str(), value.reveal()))
}

pub(super) fn is_valid_value(value: &str) -> bool {
    value.len() <= VALUE_MAX_BYTES && !value.contains('\0')
}

pub(super) fn invalid_value(name: &VariableName) -> Failure {
    Failure::unprocessable(
        "invalid",
        "A value is not allowed.",
        format!("`{name}` has more than {VALUE_MAX_BYTES} bytes, or contains NUL, which no variable can have."),
    )
}
