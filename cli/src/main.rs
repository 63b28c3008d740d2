//! The `pm` command: parses the arguments, runs the verb, and returns its exit code.
//!
//! Hearts start `pm shim`, `pm static` and `pm server` once per instance. These are dispatched before anything else,
//! because they must start fast and stay small.

mod access;
mod agent;
mod audit;
mod browser;
mod cert;
mod cluster;
mod completions;
mod configuration;
mod confirm;
mod connection;
mod console;
mod credentials;
mod cron;
mod delete;
mod deploy;
mod dev;
mod domain;
mod embedded_manual;
mod env;
mod error;
mod follow;
mod git;
mod habits;
mod init;
mod job;
mod keep;
mod last_output;
mod log_drain;
mod login;
mod logs;
mod machine;
mod man_pages;
mod manifest;
mod new;
mod new_application;
mod node;
mod notify;
mod offer;
mod origin;
mod output;
mod progress;
mod project;
mod promote;
mod publish;
mod registry;
mod release;
mod repository;
mod restart;
mod revision;
mod rollback;
mod route;
mod rules;
mod run;
mod runtime;
mod scale;
mod service;
mod source;
mod ssh_session;
mod status;
mod suggestion;
mod temporary;
mod text_file;
mod token;
mod top;
mod turn;
mod up;
mod usage;
mod user;
mod validate;
mod value;
mod verbs;
mod version;
mod what_if;
mod why;
mod workspace;

use std::ffi::OsString;
use std::io::Write as _;
use std::process::ExitCode;

use common::api::ssh_keys::SESSION_VERB;

use crate::error::{CommandError, code};
use crate::output::{Format, Output};
use crate::verbs::Arguments;

/// Exit code for wrong usage.
const EXIT_USAGE: u8 = 2;

/// Takes much less CPU time than the C library's allocator in the control plane and the router, whose requests use
/// many small allocations that other threads free.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    match std::env::args_os().nth(1) {
        Some(verb) if verb == "shim" => return heart::shim::main(),
        Some(verb) if verb == "static" => return static_site::main(),
        Some(verb) if verb == "server" => return heart::server::main(),
        Some(verb) if verb == SESSION_VERB => {
            return match ssh_session::words() {
                Ok(words) => parse_and_run(words, ssh_session::run),
                Err(error) => report(&error, Output::new(Format::Human)),
            };
        }
        Some(_) | None => {}
    }
    parse_and_run(std::env::args_os().collect(), verbs::run)
}

/// Parses a command line, and runs its verb with `runner`.
fn parse_and_run(
    words: Vec<OsString>,
    runner: fn(Arguments) -> Result<(), CommandError>,
) -> ExitCode {
    let is_json = asks_for_json(words.iter().cloned());
    let arguments = match Arguments::read(words) {
        Ok(arguments) => arguments,
        Err(error) if error.use_stderr() && is_json => return tell_misuse(&error),
        Err(error) => error.exit(),
    };
    let output = Output::new(arguments.global.format);
    runner(arguments).map_or_else(|error| report(&error, output), |()| ExitCode::SUCCESS)
}

fn report(error: &CommandError, output: Output) -> ExitCode {
    if !error.is_told {
        let text = if output.is_json() {
            error.json()
        } else {
            error.human()
        };
        // If stderr is closed, only the exit code tells the caller.
        std::io::stderr()
            .lock()
            .write_all(text.as_bytes())
            .unwrap_or_default();
    }
    ExitCode::from(error.exit_code)
}

/// True if the arguments ask for JSON, although they could not be parsed.
fn asks_for_json(words: impl Iterator<Item = OsString>) -> bool {
    let words: Vec<OsString> = words.collect();
    words
        .windows(2)
        .any(|pair| pair[0] == "--format" && pair[1] == "json")
        || words.iter().any(|word| word == "--format=json")
}

fn tell_misuse(error: &clap::Error) -> ExitCode {
    let why = error.render().to_string();
    let why = why.strip_prefix("error: ").unwrap_or(&why).trim_end();
    let text = CommandError::new(code::USAGE, "understand the command", why).json();
    std::io::stderr()
        .lock()
        .write_all(text.as_bytes())
        .unwrap_or_default();
    ExitCode::from(EXIT_USAGE)
}
