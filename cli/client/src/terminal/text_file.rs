//! Reads a small text file that a user names, such as a key or a certificate.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use super::value::STANDARD_STREAM;
use crate::error::{CommandError, CommandResult, code};

/// More than a bundle of all public root certificates.
const MAX_BYTES: u64 = 1024 * 1024;

/// The text of a file, or of standard input for `-`, in any encoding that editors save.
pub(crate) fn read(path: &Path) -> CommandResult<String> {
    let bytes = read_bytes(path)?;
    // Only comments can be in a legacy encoding: keys and certificates are ASCII.
    Ok(common::text::decode(&bytes).unwrap_or_else(|_| String::from_utf8_lossy(&bytes).into_owned()))
}

/// Like [`read`], but for a page that people will read, where a legacy encoding is an error.
pub(crate) fn read_page(path: &Path) -> CommandResult<String> {
    let refuse = |reason: String| CommandError::new(code::FILE, format!("read {}", path.display()), reason);
    match common::text::decode(&read_bytes(path)?) {
        Ok(text) if text.trim().is_empty() => Err(refuse("it is empty".to_owned())),
        Ok(text) => Ok(text),
        Err(error) => Err(refuse(format!("line {}: {error}", error.line))),
    }
}

fn read_bytes(path: &Path) -> CommandResult<Vec<u8>> {
    let action = format!("read {}", path.display());
    let mut bytes = Vec::new();
    let read = if path == Path::new(STANDARD_STREAM) {
        io::stdin().take(MAX_BYTES + 1).read_to_end(&mut bytes)
    } else {
        File::open(path).and_then(|file| file.take(MAX_BYTES + 1).read_to_end(&mut bytes))
    };
    read.map_err(|error| CommandError::file(&action, &error))?;
    if bytes.len() as u64 > MAX_BYTES {
        return Err(CommandError::new(code::FILE, action, "it is larger than 1 MiB"));
    }
    Ok(bytes)
}
