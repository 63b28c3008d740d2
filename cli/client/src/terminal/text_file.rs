//! Reads a small text file that a user names, such as a key or a certificate.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use super::value::STANDARD_STREAM;
use crate::error::{CommandError, CommandResult, code};

/// More than a bundle of all public root certificates.
const MAX_BYTES: u64 = 1024 * 1024;

/// The text of a file, or of standard input for `-`.
pub(crate) fn read(path: &Path) -> CommandResult<String> {
    common::text::decode(&read_bytes(path)?).map_err(|error| refuse(path, format!("line {}: {error}", error.line)))
}

/// Like [`read`], but refuses an empty file.
pub(crate) fn read_page(path: &Path) -> CommandResult<String> {
    let text = read(path)?;
    if text.trim().is_empty() {
        return Err(refuse(path, "it is empty".to_owned()));
    }
    Ok(text)
}

/// Like [`read`], but for certificates and their keys. These are ASCII, and the comments around them are ignored.
pub(crate) fn read_pem(path: &Path) -> CommandResult<String> {
    Ok(common::text::decode_lossy(&read_bytes(path)?).into_owned())
}

fn refuse(path: &Path, reason: String) -> CommandError {
    CommandError::new(code::FILE, format!("read {}", path.display()), reason)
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
