//! The complete `pm` for Linux: adds the verbs of a server to the client.
//!
//! Hearts start `pm shim`, `pm static`, `pm server` and `pm kept-paths` for instances. These are dispatched before
//! anything else, because they must start fast and stay small.

#[cfg(test)]
mod tests;

use std::process::ExitCode;

use clap::{ArgMatches, Args as _, Command, FromArgMatches};
use client::command_line::wait;
use client::connection::access::GlobalArguments;
use client::error::{CommandError, CommandResult};
use client::program::{Program, ServerParts, ServerVerb};
use client::terminal::output::Output;

use crate::commands::cluster::{backup, init, recover};
use crate::commands::machine::room;
use crate::commands::{agent, dev, force_primary, machine};
use crate::embedded_manual::MANUAL;

/// Takes much less CPU time than the C library's allocator in the control plane and the router, whose requests use
/// many small allocations that other threads free.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

static PARTS: ServerParts = ServerParts {
    add_arguments,
    run,
    connect_to_node: agent::connect,
    verify_backup: backup::verify,
    rehearse_restore: |source, copy, output| wait(backup::check::run(source, copy, output)),
    backup_source: backup::source::opener,
    unsupported_rules: static_site::unsupported_rules,
};

pub(crate) fn main() -> ExitCode {
    match std::env::args_os().nth(1) {
        Some(verb) if verb == "shim" => heart::process::shim::main(),
        Some(verb) if verb == "fence" => heart::fence::process::main(),
        Some(verb) if verb == "static" => static_site::main(),
        Some(verb) if verb == "sendmail" => heart::sendmail::main(),
        Some(verb) if verb == "observed" => heart::observe_command(),
        Some(verb) if verb == "server" => heart::runtimes::server::main(),
        Some(verb) if verb == "kept-paths" => service_tools::kept_paths::main(),
        Some(_) | None => client::main(program()),
    }
}

fn program() -> Program {
    Program { manual: MANUAL, server: Some(&PARTS) }
}

fn add_arguments(verb: ServerVerb, command: Command) -> Command {
    match verb {
        ServerVerb::Dev => dev::DevArguments::augment_args(command),
        ServerVerb::Agent => agent::AgentArguments::augment_args(command),
        ServerVerb::Machine => command,
        ServerVerb::Init => init::InitArguments::augment_args(command),
        ServerVerb::Recover => recover::RecoverArguments::augment_args(command),
        ServerVerb::ForcePrimary => force_primary::ForceArguments::augment_args(command),
        ServerVerb::Room => room::RoomArguments::augment_args(command),
        ServerVerb::Client => service_tools::ClientArguments::augment_args(command),
    }
}

fn run(verb: ServerVerb, matches: &ArgMatches, global: &GlobalArguments) -> CommandResult {
    let output = Output::new(global.format);
    match verb {
        ServerVerb::Dev => dev::run(&read(matches)?, global),
        ServerVerb::Agent => agent::run(read(matches)?, output),
        ServerVerb::Machine => wait(machine::run(global)),
        ServerVerb::Init => init::run(&read(matches)?, output),
        ServerVerb::Recover => wait(recover::run(&read(matches)?, output)),
        ServerVerb::ForcePrimary => force_primary::run(&read(matches)?, output),
        ServerVerb::Room => room::run(&read(matches)?, output),
        ServerVerb::Client => service_tools::run(&read(matches)?).map_err(|failure| {
            let mut error = CommandError::failed(failure.action, failure.reason);
            error.next = failure.next;
            error
        }),
    }
}

/// The arguments of a verb, which the client has already checked against their definition.
fn read<T: FromArgMatches>(matches: &ArgMatches) -> CommandResult<T> {
    T::from_arg_matches(matches).map_err(|error| CommandError::usage("understand the command", error.to_string()))
}
