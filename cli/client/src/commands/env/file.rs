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

/// Reads a file, or standard input for `-`, without the variables in `except`. These variables must be in the file:
/// otherwise a misspelled name would let its variable through.
pub(super) fn read(connection: &Connection, path: &Path, except: &[String]) -> CommandResult<Dotenv> {
    let is_input = path == Path::new("-");
    let name = if is_input { "standard input".to_owned() } else { path.display().to_string() };
    let action = format!("read the variables of {name}");
    let failed = |reason: String| CommandError::new(code::FILE, &action, reason);

    let mut bytes = Vec::new();
    let read = if is_input {
        std::io::stdin().lock().take(MAX_BYTES + 1).read_to_end(&mut bytes)
    } else {
        std::fs::File::open(path).and_then(|file| file.take(MAX_BYTES + 1).read_to_end(&mut bytes))
    };
    read.map_err(|error| CommandError::file(&action, &error))?;
    if bytes.len() as u64 > MAX_BYTES {
        return Err(failed("it is larger than 1 MiB".to_owned()));
    }

    let text = decode(&bytes).map_err(|error| failed(format!("line {}: {}", error.line, error.message)))?;
    let mut parsed = dotenv::parse(&text).map_err(|error| failed(error.to_string()))?;

    for name in except.iter().map(|name| name.trim()).filter(|name| !name.is_empty()) {
        let count_before = parsed.variables.len();
        parsed.variables.retain(|variable, _| variable.as_str() != name);
        if parsed.variables.len() == count_before && parsed.reserved.remove(name).is_none() {
            let names = parsed.variables.keys().map(|variable| variable.as_str());
            let suggestion =
                nearest(name, names).map_or_else(String::new, |suggestion| format!("; did you mean `{suggestion}`?"));
            let reason = format!("--except names `{name}`, which it does not have{suggestion}");
            return Err(CommandError::usage(action, reason));
        }
    }

    for name in parsed.reserved.keys() {
        connection.inform(&format!("left out `{name}`, because Paasmaker sets it"));
    }
    Ok(parsed)
}
