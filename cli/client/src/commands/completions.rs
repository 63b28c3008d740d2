//! `pm completions`: scripts for shells.

use clap::{Args, Command};
use clap_complete::Shell;

use crate::error::CommandResult;
use crate::terminal::output::Output;

/// Arguments of `pm completions`.
#[derive(Debug, Args)]
pub(crate) struct CompletionsArguments {
    /// The shell.
    shell: Shell,
}

/// Prints the completion script of a shell.
pub(crate) fn run(arguments: &CompletionsArguments, mut command: Command, output: Output) -> CommandResult {
    let mut script = Vec::new();
    clap_complete::generate(arguments.shell, &mut command, "pm", &mut script);
    output.bytes(&script)
}
