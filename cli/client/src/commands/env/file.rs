//! Reads the variables of a `.env` file, for `pm env import`.

use std::io::Read as _;
use std::path::Path;

use common::manifest::nearest;
use common::text::decode;
use node::dotenv::{self, Dotenv};

use crate::connection::Connection;
use crate::error::{CommandError, CommandResult, code};

/// The largest `.env` file that is read.
const MAX_BYTES: u64 = 1024 * 1024;

/// Reads a file, or standard input for `-`, without the variables in `except`. Those must be in the file: otherwise a
/// misspelled name would let its variable through.
pub(super) fn read(connection: &Connection, path: &Path, except: &[String]) -> CommandResult<Dotenv> {
    let is_input = path == Path::new("-");
    let name = match is_input {
        true => "standard input".to_owned(),
        false => path.display().to_string(),
    };
    let action = format!("read the variables of {name}");
    let failed = |reason: String| CommandError::new(code::FILE, &action, reason);
    let mut bytes = Vec::new();
    let read = match is_input {
        true => std::io::stdin().lock().take(MAX_BYTES + 1).read_to_end(&mut bytes),
        false => std::fs::File::open(path).and_then(|file| file.take(MAX_BYTES + 1).read_to_end(&mut bytes)),
    };
    read.map_err(|error| CommandError::file(&action, &error))?;
    if bytes.len() as u64 > MAX_BYTES {
        return Err(failed("it is larger than 1 MiB".to_owned()));
    }
    let text = decode(&bytes).map_err(|error| failed(format!("line {}: {}", error.line, error.message)))?;
    let mut found = dotenv::parse(&text).map_err(|error| failed(error.to_string()))?;
    let except = except.iter().map(|name| name.trim());
    for name in except.filter(|name| !name.is_empty()) {
        let before = found.variables.len();
        found.variables.retain(|known, _| known.as_str() != name);
        if found.variables.len() == before && found.reserved.remove(name).is_none() {
            let known = found.variables.keys().map(|known| known.as_str());
            let suggestion = nearest(name, known);
            let suggestion =
                suggestion.map_or_else(String::new, |suggestion| format!("; did you mean `{suggestion}`?"));
            let reason = format!("--except names `{name}`, which it does not have{suggestion}");
            return Err(CommandError::usage(action, reason));
        }
    }
    for name in found.reserved.keys() {
        let notice = format!("left out `{name}`, because Paasmaker sets it");
        connection.inform(&notice);
    }
    Ok(found)
}
