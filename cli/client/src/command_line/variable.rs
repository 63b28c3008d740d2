//! The `PM_` variables behind the flags: empty variables are ignored, and errors name a variable with a wrong value.

use std::ffi::{OsStr, OsString};

use clap::error::{ContextKind, ContextValue};
use clap::{Arg, Command, Error};

/// The command without the variables that are empty, as after `PM_WORKSPACE= pm status` or a line of an environment
/// file that was never filled in.
pub(super) fn without_empty(command: Command) -> Command {
    let is_empty = |name: &OsStr| std::env::var_os(name).is_some_and(|value| value.is_empty());
    command
        .mut_args(|flag| if flag.get_env().is_some_and(is_empty) { flag.env(None::<&'static str>) } else { flag })
        .mut_subcommands(without_empty)
}

/// Names the variable that a wrong value came from: the error itself names a flag, which the user did not type.
pub(super) fn name_source(mut error: Error, command: &Command, words: &[OsString]) -> Error {
    let text = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) => Some(text.clone()),
        Some(_) | None => None,
    };
    let source = text(ContextKind::InvalidArg)
        .and_then(|mention| find(command, &mention))
        .filter(|flag| !is_typed(flag, words))
        .and_then(|flag| flag.get_env()?.to_str().map(str::to_owned));

    if let Some(variable) = source {
        let tip = format!("the value comes from the variable {variable}");
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    error
}

/// The flag that an error names, as `--workspace <STUB>`.
fn find<'a>(command: &'a Command, mention: &str) -> Option<&'a Arg> {
    let name = mention.strip_prefix("--")?.split([' ', '=', '[']).next()?;
    command
        .get_arguments()
        .find(|flag| flag.get_long() == Some(name))
        .or_else(|| command.get_subcommands().find_map(|verb| find(verb, mention)))
}

fn is_typed(flag: &Arg, words: &[OsString]) -> bool {
    let Some(name) = flag.get_long() else {
        return true;
    };
    let is_flag = |word: &OsString| {
        let word = word.to_string_lossy();
        word.strip_prefix("--")
            .and_then(|word| word.strip_prefix(name))
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('='))
    };
    words.iter().any(is_flag)
}
