//! Packs and unpacks directories with `tar`, which supports every kind of file.

use std::collections::VecDeque;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read, Write as _};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread::JoinHandle;

use common::application::image::VOLUMES;
use common::assignment::{DISK_RESERVE_BYTES, TEMPORARY_COPY, copy_directory, service_of_directory};
use flate2::Compression;
use flate2::bufread::MultiGzDecoder;
use flate2::write::GzEncoder;
use rustix::fs::fstatvfs;

use super::part::{FAILURES_MAX, FileFailure, Part};
use super::sqlite::Copies;
use crate::error::ToolError;
use crate::failed;

/// The first bytes of gzip files.
const GZIP_MAGIC: &[u8] = &[0x1f, 0x8b];
/// The exit code of `tar` if files changed while it read them.
const FILES_CHANGED_EXIT_CODE: i32 = 1;
/// The directory in which earlier releases unpacked a backup. A restore that was killed may have left it.
const LEGACY_STAGING: &str = "./.restoring";
/// The number of zeros at the end of an archive. If they are missing, files may be missing too.
const END_BYTES: usize = 1024;
const INCOMPLETE_ARCHIVE_MESSAGE: &str = "the archive is incomplete: its end is missing";
/// The most that is read at once.
const CHUNK_BYTES: usize = 256 * 1024;
/// The maximum number of lines shown from `tar`, which may print a line for each file.
const LINES_MAX: usize = 20;
/// Lines of `tar` that only say that it failed, but not why.
const GENERIC_ERRORS: [&str; 2] = ["tar: Exiting with failure", "tar: Error is not recoverable"];
/// The text after the name of a file that `tar` could not read.
const FAILED_READ: &str = ": Warning: ";

/// Writes an archive, in which the copies replace the original databases. Returns the files that could not be read.
pub(super) fn pack(parts: &[Part], copies: &Copies, output: impl io::Write) -> Result<Vec<FileFailure>, ToolError> {
    let mut command = tar();
    command.args(["--create", "--sparse", "--anchored", "--no-wildcards"]);
    command.args(["--ignore-failed-read", "--quoting-style=literal"]);
    command.arg(format!("--exclude={LEGACY_STAGING}"));
    command.arg(option("--exclude-from=", &copies.originals()));
    command.arg(option("--directory=", &copies.directory()));
    command.args(["--null", "--verbatim-files-from"]);
    command.arg(option("--files-from=", &copies.list()));
    for part in parts {
        command.arg(option("--directory=", &part.directory));
        command.arg(&part.name);
    }

    let mut process = TarProcess::start(command.stdin(Stdio::null()).stdout(Stdio::piped()))?;
    let write_error = |error: io::Error| failed(format!("could not write the archive: {error}"));
    // Sites recognize these archives by the blank gzip header and the format of `tar`: see `package::SensitiveContent`.
    let mut encoder = GzEncoder::new(output, Compression::default());
    if let Some(mut archive) = process.child.stdout.take() {
        io::copy(&mut archive, &mut encoder).map_err(write_error)?;
    }

    let unreadable = process.wait_for_exit(&[0, FILES_CHANGED_EXIT_CODE])?;
    encoder.finish().and_then(|mut output| output.flush()).map_err(write_error)?;
    Ok(unreadable)
}

/// Unpacks an archive into an empty directory. Fails if the archive is incomplete.
pub(super) fn unpack(input: impl Read, directory: &Path) -> Result<(), ToolError> {
    let read_error = |error: io::Error| match error.kind() {
        io::ErrorKind::UnexpectedEof => failed(INCOMPLETE_ARCHIVE_MESSAGE),
        _ => failed(format!("could not read the archive: {error}")),
    };

    let mut input = BufReader::with_capacity(CHUNK_BYTES, input);
    let head = input.fill_buf().map_err(read_error)?;
    if head.is_empty() {
        return Err(failed("the archive is empty"));
    }
    let mut input: Box<dyn Read + '_> =
        if head.starts_with(GZIP_MAGIC) { Box::new(MultiGzDecoder::new(input)) } else { Box::new(input) };

    let mut command = tar();
    command.args(["--extract", "--preserve-permissions", "--file=-"]);
    // With volumes, this runs as root of a user namespace. The application's other files belong to that user.
    let is_volumes = |name: &OsStr| {
        service_of_directory(&name.to_string_lossy()) == VOLUMES || name == &*copy_directory(TEMPORARY_COPY)
    };
    if !directory.iter().any(is_volumes) {
        command.arg("--no-same-owner");
    }
    command.arg(option("--directory=", directory));

    let mut process = TarProcess::start(command.stdin(Stdio::piped()).stdout(Stdio::null()))?;
    let mut pipe = process.child.stdin.take();
    let disk = File::open(directory).map_err(read_error)?;
    let mut chunk = vec![0; CHUNK_BYTES];
    let mut trailing_zeros = 0;

    loop {
        let count = input.read(&mut chunk).map_err(read_error)?;
        let chunk = &chunk[..count];
        if count == 0 {
            break;
        }

        check_space(&disk)?;
        let tail = chunk.iter().rev().take_while(|byte| **byte == 0).count();
        trailing_zeros = if tail == count { trailing_zeros + tail } else { tail };

        let Some(pipe) = pipe.as_mut() else { break };
        match pipe.write_all(chunk) {
            // `tar` has ended, and prints why.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => break,
            written => written.map_err(read_error)?,
        }
    }

    drop(pipe);
    process.wait_for_exit(&[0])?;
    if trailing_zeros < END_BYTES {
        return Err(failed(INCOMPLETE_ARCHIVE_MESSAGE));
    }
    Ok(())
}

fn tar() -> Command {
    let mut tar = Command::new("tar");
    tar.env("LC_ALL", "C").args(["--xattrs", "--acls", "--numeric-owner"]);
    tar
}

fn option(name: &str, path: &Path) -> OsString {
    let mut option = OsString::from(name);
    option.push(path);
    option
}

/// Fails before the disk is full, because the application needs space too.
fn check_space(disk: &File) -> Result<(), ToolError> {
    let usage = fstatvfs(disk).map_err(|error| failed(format!("could not measure the free disk space: {error}")))?;
    if usage.f_bavail.saturating_mul(usage.f_frsize) > DISK_RESERVE_BYTES {
        return Ok(());
    }
    Err(failed("the disk of its machine cannot hold the new files next to the old ones"))
}

/// A running `tar`. Dropping this value kills the process.
struct TarProcess {
    child: Child,
    stderr: Option<JoinHandle<TarMessages>>,
}

impl TarProcess {
    fn start(command: &mut Command) -> Result<Self, ToolError> {
        let mut child =
            command.stderr(Stdio::piped()).spawn().map_err(|error| failed(format!("could not start tar: {error}")))?;
        let stderr = child.stderr.take().map(|errors| std::thread::spawn(move || TarMessages::read(errors)));
        Ok(Self { child, stderr })
    }

    /// Waits for `tar` to end, and returns the files that it could not read. If the exit code is not in `ok_codes`, the
    /// last message is the reason.
    fn wait_for_exit(mut self, ok_codes: &[i32]) -> Result<Vec<FileFailure>, ToolError> {
        let status = self.child.wait().map_err(|error| failed(format!("could not wait for tar: {error}")))?;
        let stderr = self.stderr.take().and_then(|stderr| stderr.join().ok()).unwrap_or_default();

        if status.code().is_some_and(|code| ok_codes.contains(&code)) {
            for line in stderr.last_lines {
                // A closed standard error is no reason to fail after `tar` has succeeded.
                writeln!(io::stderr(), "{line}").ok();
            }
            return Ok(stderr.unreadable);
        }

        let is_reason = |line: &&String| !GENERIC_ERRORS.iter().any(|generic| line.starts_with(generic));
        let reason = stderr.last_lines.iter().rfind(is_reason);
        Err(failed(reason.map_or_else(|| format!("tar ended with {status}"), Clone::clone)))
    }
}

impl Drop for TarProcess {
    fn drop(&mut self) {
        // Fails if the process has already ended.
        self.child.kill().and_then(|()| self.child.wait()).ok();
    }
}

/// The error output of `tar`.
#[derive(Default)]
struct TarMessages {
    unreadable: Vec<FileFailure>,
    /// The last of all other lines.
    last_lines: VecDeque<String>,
}

impl TarMessages {
    fn read(errors: impl Read) -> Self {
        let mut messages = Self::default();
        for line in BufReader::new(errors).split(b'\n').map_while(Result::ok) {
            let line = String::from_utf8_lossy(&line).into_owned();
            if let Some(failure) = failed_read(&line) {
                messages.unreadable.push(failure);
                messages.unreadable.truncate(FAILURES_MAX);
                continue;
            }

            if messages.last_lines.len() == LINES_MAX {
                messages.last_lines.pop_front();
            }
            messages.last_lines.push_back(line);
        }
        messages
    }
}

/// Reads a line such as `tar: ./notes: Warning: Cannot open: Permission denied`. Warnings about attributes do not
/// count, because many file systems have none.
fn failed_read(line: &str) -> Option<FileFailure> {
    let (path, warning) = line.trim_start_matches("tar: ").rsplit_once(FAILED_READ)?;
    if warning.contains("xattr") || warning.contains("acl_") {
        return None;
    }

    let reason = warning.rsplit(": ").next().unwrap_or(warning);
    Some(FileFailure { path: path.into(), reason: reason.to_owned() })
}
