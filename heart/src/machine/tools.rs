//! Runs programs of the system, such as `ip` and `nft`, whatever the agent's own environment is.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use rustix::fs::{MemfdFlags, memfd_create};

const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// The lines at the end of a program's errors that explain its failure.
const ERROR_LINES: usize = 4;

/// Finds a program of the system.
pub(crate) fn find_tool(name: &str) -> Option<PathBuf> {
    PATH.split(':').map(|directory| Path::new(directory).join(name)).find(|path| path.is_file())
}

/// Runs a program with this input, in the network of the calling thread, and returns its output. An error has its
/// last messages.
pub(crate) fn run_tool(name: &str, arguments: &[&str], input: &str) -> io::Result<String> {
    let program = find_tool(name).ok_or_else(|| io::Error::other(format!("`{name}` is not installed")))?;

    // A pipe would stay open in a program that continues in the background, and break if the agent restarts.
    let buffer = || memfd_create("output", MemfdFlags::CLOEXEC).map(File::from);
    let output = buffer()?;
    let errors = buffer()?;

    let mut command = Command::new(program);
    command.args(arguments).env_clear().env("PATH", PATH);
    let mut child = command.stdin(Stdio::piped()).stdout(output.try_clone()?).stderr(errors.try_clone()?).spawn()?;
    let written = child.stdin.take().map_or(Ok(()), |mut pipe| pipe.write_all(input.as_bytes()));
    if child.wait()?.success() {
        return written.and_then(|()| read(output));
    }

    let errors = read(errors)?;
    let last_lines = errors.lines().skip(errors.lines().count().saturating_sub(ERROR_LINES));
    let words: Vec<&str> = last_lines.flat_map(str::split_whitespace).collect();
    Err(io::Error::other(format!("{name}: {}", words.join(" "))))
}

fn read(mut file: File) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.rewind()?;
    file.read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
