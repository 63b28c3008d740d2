//! `cached --observed`: repeats a command of a build only if something that it was seen to read has changed.
//!
//! This program runs inside the build's sandbox, as the application's user. To read how it works, read:
//!
//! - `tracer`, which runs the command and stops it at each system call that `calls` lists;
//! - `accesses`, which turns these calls into the paths that were looked at, read and written;
//! - `entry`, which stores the inputs and outputs in the cache, compares the inputs, and restores the outputs.
//!
//! It uses `ptrace`, because nothing else that needs no privileges sees all of these: a missing file that was looked
//! for, a statically linked program such as esbuild, and a connection.

mod accesses;
mod calls;
mod entry;
mod paths;
mod tracer;

use std::ffi::OsString;
use std::io::{self, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::{env, fmt, fs};

use self::accesses::{Accesses, Obstacle};
use self::entry::Entry;
use self::paths::{RELEASE_VARIABLES, Scope};
use self::tracer::TracedCommand;

/// The status of a command that could not be started, as in a shell.
const NOT_STARTED: u8 = 127;

/// The body of `pm observed CACHE_DIRECTORY IGNORED_PATH… -- COMMAND…`.
///
/// The command's output goes to standard error. Its exit status is printed on standard output, because this program
/// must stay for as long as any process that the command has left behind.
pub fn main() -> ExitCode {
    let arguments = Vec::from_iter(env::args_os().skip(2));
    let mut parts = arguments.splitn(2, |argument| argument == "--");
    let (Some(paths), Some(command)) = (parts.next(), parts.next()) else {
        print(format_args!("pm observed needs a directory, -- and a command"));
        return ExitCode::FAILURE;
    };
    let Some((cache, ignored)) = paths.split_first() else {
        let error = tracer::become_command(command);
        print(format_args!("could not start the command: {error}"));
        return ExitCode::from(NOT_STARTED);
    };

    let outcome = Step::new(Path::new(cache), ignored, command).and_then(|step| step.run_or_restore());
    if let Err(error) = outcome {
        print(format_args!("could not run or reuse the command: {error}; pm deploy --clean empties the cache"));
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

/// A command in its directory.
struct Step<'a> {
    command: &'a [OsString],
    scope: Scope,
    /// The step's name in messages.
    title: String,
    /// The file for its entry in the cache.
    entry_file: PathBuf,
}

impl<'a> Step<'a> {
    fn new(cache: &Path, ignored: &[OsString], command: &'a [OsString]) -> io::Result<Self> {
        let directory = env::current_dir()?;
        let scope = Scope {
            package: fs::canonicalize(env::var_os("HOME").unwrap_or_default())?,
            ignored: ignored.iter().map(PathBuf::from).collect(),
        };
        let title = match directory.strip_prefix(&scope.package) {
            Ok(member) if !member.is_empty() => format!("the build of {}", member.display()),
            Ok(_) | Err(_) => "the build at the top of the project".to_owned(),
        };

        let name = paths::digest_of_words([directory.into_os_string()].iter().chain(command));
        Ok(Self { command, scope, title, entry_file: cache.join(format!("{name:032x}")) })
    }

    fn run_or_restore(&self) -> io::Result<()> {
        let title = &self.title;
        if let Some(entry) = Entry::open(&self.entry_file) {
            match entry.first_change(variables_digest(), &self.scope) {
                Some(change) => print(format_args!("{title} runs again, because {change}")),
                None => {
                    entry.restore()?;
                    print(format_args!(
                        "{title} is reused: nothing that it read has changed (pm deploy --clean renews it)"
                    ));
                    return report_status(0);
                }
            }
        }

        let mut accesses = Accesses::new(&self.scope);
        let mut traced = TracedCommand::start(self.command, &mut accesses)?;
        let status = traced.wait(&mut accesses)?;
        if status == 0
            && let Err(obstacle) = self.store(&accesses)
        {
            print(format_args!("{title} will not be reused, because {obstacle}"));
        }

        report_status(status)?;
        traced.serve_remaining_processes()
    }

    fn store(&self, accesses: &Accesses<'_>) -> Result<(), Obstacle> {
        host::remove_if_present(&self.entry_file)?;
        if self.command.iter().any(|word| paths::names_release_variable(word.as_bytes())) {
            return Err(Obstacle::ReleaseVariable("its command".into()));
        }
        entry::write(&self.entry_file, variables_digest(), accesses)
    }
}

/// The digest of all variables, except those that differ for each release.
fn variables_digest() -> u128 {
    let mut variables = Vec::from_iter(env::vars_os());
    variables.retain(|(name, _)| !RELEASE_VARIABLES.iter().any(|changing| name == changing));
    variables.sort();
    paths::digest_of_words(variables.iter().flat_map(|(name, value)| [name, value]))
}

fn report_status(status: i32) -> io::Result<()> {
    writeln!(io::stdout(), "{status}")
}

/// Writes a line to the build's log. A build does not fail because its log is closed.
fn print(line: fmt::Arguments<'_>) {
    writeln!(io::stderr(), "{line}").ok();
}
