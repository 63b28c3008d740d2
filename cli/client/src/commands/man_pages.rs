//! `pm man-pages`: writes the manual pages for packages, from the same definitions as `--help`.

use std::io;
use std::path::{Path, PathBuf};

use clap::{Args, Command, ValueHint};
use clap_mangen::Man;

use crate::error::{CommandError, CommandResult};
use crate::terminal::value;

/// Arguments of `pm man-pages`.
#[derive(Debug, Args)]
pub(crate) struct ManPagesArguments {
    /// An existing directory.
    #[arg(value_parser = value::path(), value_hint = ValueHint::DirPath)]
    directory: PathBuf,
}

/// Writes `pm.1`, `pm-deploy.1` and so on to an existing directory.
pub(crate) fn run(arguments: &ManPagesArguments, command: Command) -> CommandResult {
    let directory = &arguments.directory;
    let mut command = command.disable_help_subcommand(true);
    command.build();
    write(&command, directory).map_err(|error| {
        let action = format!("write manual pages into {}", directory.display());
        CommandError::file(action, &error)
    })
}

/// Writes the page of a command and the pages of its verbs.
fn write(command: &Command, directory: &Path) -> io::Result<()> {
    Man::new(command.clone())
        .source(concat!("Paasmaker ", env!("CARGO_PKG_VERSION")))
        .manual("Paasmaker")
        .generate_to(directory)?;
    command.get_subcommands().filter(|verb| !verb.is_hide_set()).try_for_each(|verb| write(verb, directory))
}
