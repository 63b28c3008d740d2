//! The client: parses the arguments of `pm`, runs the verb, and returns its exit code. It depends on no role.
//!
//! On Linux, the crate `paasmaker` adds the verbs of a server through [`program::ServerParts`]. Items are public only
//! where those verbs need them.

pub mod command_line;
pub mod commands;
pub mod connection;
pub mod error;
mod mcp;
pub mod program;
mod projects;
mod ssh_session;
mod system;
pub mod terminal;

use std::ffi::OsString;
use std::io::Write as _;
use std::process::ExitCode;

use common::api::ssh_keys::SESSION_VERB;

use crate::command_line::{Arguments, IncompleteLine};
use crate::error::{CommandError, CommandResult, mask_url_passwords};
use crate::program::Program;
use crate::terminal::output::Format;

/// Exit code for wrong usage.
const EXIT_USAGE: u8 = 2;

/// Runs the command line of this process.
pub fn main(program: Program) -> ExitCode {
    program.register();
    let words: Vec<OsString> = std::env::args_os().collect();
    if words.get(1).is_none_or(|verb| verb != SESSION_VERB) {
        return parse_and_run(&words);
    }

    match ssh_session::read_command_line() {
        Ok(words) => match Arguments::read(words.clone()) {
            Ok(arguments) => finish(&words, ssh_session::run(arguments)),
            Err(error) => report_usage_error(&words, &error),
        },
        Err(error) => finish(&[], Err(error)),
    }
}

/// Runs a command line on the user's own machine, where the directory may supply the application.
fn parse_and_run(words: &[OsString]) -> ExitCode {
    let error = match Arguments::read(words.to_vec()) {
        Ok(arguments) => {
            return finish(words, command_line::run(arguments).map_err(|error| advise(words, error)));
        }
        Err(error) => error,
    };

    let line = if error.use_stderr() { IncompleteLine::new(words) } else { None };
    let Some(line) = line else {
        return report_usage_error(words, &error);
    };
    match line.complete().transpose() {
        Some(arguments) => finish(words, arguments.and_then(command_line::run)),
        None => report_usage_error(words, &line.explain(error)),
    }
}

/// Improves the error of a line such as `pm keep uploads`, where a word was taken for the application.
fn advise(words: &[OsString], error: CommandError) -> CommandError {
    if error.reason == connection::NO_SUCH_APPLICATION
        && let Some(line) = IncompleteLine::new(words)
        && let Some(advice) = line.advice()
    {
        return error.next(advice);
    }
    error
}

/// Prints the error, if there is one, and returns the exit code.
fn finish(words: &[OsString], result: CommandResult) -> ExitCode {
    let Err(error) = result else {
        return ExitCode::SUCCESS;
    };
    if !error.is_reported {
        let text = if wants_json(words) || terminal::session::is_mcp() { error.json() } else { error.human() };
        // If stderr is closed, only the exit code tells the caller.
        std::io::stderr().lock().write_all(text.as_bytes()).unwrap_or_default();
    }
    ExitCode::from(error.exit_code)
}

/// True if the arguments ask for JSON, even if they cannot be parsed.
fn wants_json(words: &[OsString]) -> bool {
    if let Ok(arguments) = Arguments::read(words.to_vec()) {
        return arguments.global.format == Format::Json;
    }
    let own_words = words.split(|word| word == "--").next().unwrap_or_default();
    own_words.windows(2).any(|pair| pair == ["--format", "json"] || pair[1] == "--format=json")
}

fn report_usage_error(words: &[OsString], error: &clap::Error) -> ExitCode {
    let original = error.render().to_string();
    let mut text = mask_url_passwords(&original);
    if error.use_stderr() && wants_json(words) {
        let reason = text.strip_prefix("error: ").unwrap_or(&text).trim_end();
        text = CommandError::usage("understand the command", reason).json();
    } else if !error.use_stderr() || text == original {
        // Only clap prints in color.
        error.exit();
    }

    // If stderr is closed, only the exit code tells the caller.
    std::io::stderr().lock().write_all(text.as_bytes()).unwrap_or_default();
    ExitCode::from(EXIT_USAGE)
}
