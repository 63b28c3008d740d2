//! Refuses values that are not allowed, and seals the values of variables and the commands of rehearsals.

use common::api::rehearsals::RehearsalOptions;
use common::api::settings::SettingChange;
use common::secret::Secret;
use common::settings::{VALUE_MAX_BYTES, VariableName};
use pacemaker_core::records::rehearsals::{RehearsalOrder, SealedCommand};
use pacemaker_core::records::settings::Sealed;
use pacemaker_views::definition::secrets::NewValue;

use super::Api;
use super::error::{ApiResult, Failure};
use crate::nodes::one_off::SEALED_COMMAND;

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

/// The value that a change sets; none if it unsets the variable.
pub(super) fn new_value<'a>(api: &Api, change: &'a SettingChange) -> ApiResult<Option<NewValue<'a>>> {
    let Some(value) = &change.value else { return Ok(None) };

    Ok(Some(NewValue {
        name: change.name.as_str(),
        plain: (!change.is_secret).then(|| value.reveal()),
        sealed: seal(api, &change.name, value)?,
    }))
}

/// Turns the options of a rehearsal into its order, and seals its command.
pub(super) fn rehearsal_order(api: &Api, options: RehearsalOptions) -> ApiResult<RehearsalOrder> {
    let RehearsalOptions { paths, command, time_limit, lock_limit, accepted } = options;
    let Some(program) = command.first() else {
        return Ok(RehearsalOrder { paths, command: None, time_limit, lock_limit, accepted });
    };

    let json = serde_json::to_string(&command).map_err(|error| Failure::internal("serializing a command", &error))?;
    if program.is_empty() || json.len() > VALUE_MAX_BYTES || command.iter().any(|word| word.contains('\0')) {
        return Err(invalid(format!(
            "`command` must be a program and its arguments, at most {VALUE_MAX_BYTES} bytes without NUL."
        )));
    }

    let command = SealedCommand { program: program.clone(), words: api.context.sealer.seal(SEALED_COMMAND, &json) };
    Ok(RehearsalOrder { paths, command: Some(command), time_limit, lock_limit, accepted })
}

pub(super) fn is_valid_value(value: &str) -> bool {
    value.len() <= VALUE_MAX_BYTES && !value.contains('\0')
}

fn invalid_value(name: &VariableName) -> Failure {
    Failure::unprocessable(
        "invalid",
        "A value is not allowed.",
        format!("`{name}` has more than {VALUE_MAX_BYTES} bytes, or contains NUL, which no variable can have."),
    )
}
