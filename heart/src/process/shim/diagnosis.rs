//! Explains why a program could not be executed, because the kernel has one message for ten causes.
//!
//! The kernel says "No such file or directory" about a program that is not in the `PATH`, a script whose interpreter
//! is missing or that has Windows line endings, and a binary without its loader. This looks at the same files as the
//! kernel, after the failure, and names what is missing. It never executes anything.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};

use super::specification::Specification;
use super::{binary, launch};

/// How much of a script's first line the kernel reads.
const FIRST_LINE_MAX_BYTES: u64 = 256;

/// How many interpreters of interpreters to follow; the kernel's limit.
const INTERPRETERS_MAX: usize = 4;

/// The UTF-8 byte order mark, which some editors write at the start of a file.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// A script's first line.
struct FirstLine {
    /// The text after `#!`, unchanged.
    text: String,
    /// The interpreter of the script.
    interpreter: String,
    /// The rest of the line, which the kernel passes as a single argument.
    argument: String,
}

/// Why the program of a specification cannot be executed, or ends immediately because something that it needs is
/// missing. `None` if nothing is wrong with it.
pub(crate) fn explain(specification: &Specification) -> Option<String> {
    let program = specification.arguments.first()?;
    let directory = &specification.directory;
    if !specification.host_path(Path::new("")).is_dir() {
        return Some(format!("its directory {} does not exist", directory.display()));
    }

    match find(program, specification) {
        Some(path) => diagnose(&path, specification, INTERPRETERS_MAX),
        None if program.contains('/') => Some(format!("there is no file `{program}`")),
        None => Some(describe_missing(program, specification)),
    }
}

/// The file that a program's name refers to: the first executable one, or else the first one.
fn find(program: &str, specification: &Specification) -> Option<PathBuf> {
    let existing: Vec<PathBuf> = launch::programs(program, specification)
        .iter()
        .map(|candidate| specification.directory.join(candidate))
        .filter(|path| specification.host_path(path).symlink_metadata().is_ok())
        .collect();
    let executable = existing.iter().find(|path| {
        let file = specification.host_path(path);
        file.is_file() && access(&file, Access::EXEC_OK).is_ok()
    });
    executable.or_else(|| existing.first()).cloned()
}

/// Describes a program that cannot be found, with a suggestion if possible.
fn describe_missing(program: &str, specification: &Specification) -> String {
    let mut text = format!("there is no `{program}` in the PATH of this node, {}", launch::path(specification));
    let newer = format!("{program}3");
    if find(&newer, specification).is_some() {
        text.push_str(&format!("; there is a `{newer}`"));
    } else if specification.host_path(Path::new(program)).is_file() {
        text.push_str(&format!("; the file of that name in the application is `./{program}`"));
    }
    text
}

/// Describes what is wrong with an existing file, or with a file that it needs.
fn diagnose(path: &Path, specification: &Specification, interpreters_left: usize) -> Option<String> {
    let name = path.strip_prefix(&specification.directory).unwrap_or(path).display();
    let file = specification.host_path(path);
    let Ok(metadata) = file.metadata() else {
        // The target only adds to the message about a start that has already failed.
        let target = fs::read_link(&file).unwrap_or_default();
        return Some(format!("`{name}` is a link to {}, which does not exist on this node", target.display()));
    };
    if metadata.is_dir() {
        return Some(format!("`{name}` is a directory"));
    }
    if metadata.permissions().mode() & 0o111 == 0 {
        return Some(format!(
            "`{name}` is not executable: run `chmod +x {name}`, or start the command with its interpreter"
        ));
    }
    if access(&file, Access::EXEC_OK).is_err() {
        return Some(format!(
            "the application may not execute `{name}` on this node: \
             it belongs to another user, or its file system is mounted with `noexec`"
        ));
    }

    let start = match read_prefix(&file) {
        Ok(start) => start,
        Err(error) => return Some(format!("could not read `{name}`: {error}")),
    };
    if let Some(line) = start.strip_prefix(b"#!") {
        let line = FirstLine::of(line);
        return line.diagnose(&name.to_string(), specification, interpreters_left);
    }
    if start.starts_with(BYTE_ORDER_MARK) {
        return Some(format!(
            "`{name}` begins with a byte order mark, which hides its first line: save it as UTF-8 without one"
        ));
    }
    if binary::is_binary(&start) {
        return binary::diagnose(&file, &start).map(|fault| format!("`{name}` {fault}"));
    }
    Some(if start.is_empty() {
        format!("`{name}` is empty")
    } else {
        format!(
            "`{name}` does not name its interpreter: begin it with a line such as `#!/bin/sh`, or start the command \
             with the interpreter"
        )
    })
}

fn read_prefix(path: &Path) -> io::Result<Vec<u8>> {
    let mut start = Vec::new();
    File::open(path)?.take(FIRST_LINE_MAX_BYTES).read_to_end(&mut start)?;
    Ok(start)
}

impl FirstLine {
    /// Parses the line like the kernel: spaces and tabs separate words, and a carriage return is an ordinary
    /// character.
    fn of(line: &[u8]) -> Self {
        let end = line.iter().position(|byte| *byte == b'\n');
        let line = String::from_utf8_lossy(&line[..end.unwrap_or(line.len())]);
        let text = line.trim_matches([' ', '\t']);
        let (interpreter, argument) = text.split_once([' ', '\t']).unwrap_or((text, ""));
        Self {
            text: text.to_owned(),
            interpreter: interpreter.to_owned(),
            argument: argument.trim_start_matches([' ', '\t']).to_owned(),
        }
    }

    fn diagnose(&self, name: &str, specification: &Specification, interpreters_left: usize) -> Option<String> {
        let Self { text, interpreter, argument } = self;
        if text.ends_with('\r') {
            return Some(format!(
                "the first line of `{name}` has a Windows line ending, which becomes part of `{}`: \
                 save it with Unix line endings (`sed -i 's/\\r$//' {name}`)",
                text.trim_end()
            ));
        }

        let intro = format!("`{name}` asks for `{interpreter}` in its first line");
        let path = specification.directory.join(interpreter);
        if interpreter.is_empty() || specification.host_path(&path).symlink_metadata().is_err() {
            return Some(format!("{intro}, which does not exist on this node"));
        }
        if path.as_os_str().as_bytes().ends_with(b"/env") {
            return diagnose_env(name, argument, specification);
        }

        let depth_left = interpreters_left.checked_sub(1)?;
        let fault = diagnose(&path, specification, depth_left)?;
        Some(format!("{intro}: {fault}"))
    }
}

/// What is wrong with a script that finds its interpreter with `env`.
fn diagnose_env(name: &str, argument: &str, specification: &Specification) -> Option<String> {
    let split_string = argument.strip_prefix("-S").or_else(|| argument.strip_prefix("--split-string="));
    if split_string.is_none() && argument.contains([' ', '\t']) && !argument.starts_with('-') {
        return Some(format!(
            "`env` reads `{argument}` in the first line of `{name}` as a single name: \
             write `#!/usr/bin/env -S {argument}`"
        ));
    }

    let program = split_string
        .unwrap_or(argument)
        .split_ascii_whitespace()
        .find(|word| !word.starts_with('-') && !word.contains('='))?;
    if find(program, specification).is_some() {
        return None;
    }
    Some(format!("`{name}` asks for `{program}` in its first line, but {}", describe_missing(program, specification)))
}

#[cfg(test)]
mod tests;
