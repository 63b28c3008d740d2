//! The functions of a Redis (`FUNCTION LOAD`). They belong to the whole server, so only a managed server gets any.
//!
//! An export has all of them in one `FUNCTION RESTORE`. Next to the live data, they wait in a key.

use std::io::{self, BufRead, Write};

use super::rdb::FUNCTIONS_VERSION;
use super::rdb::trailer::{seal, unseal};
use super::wire::{RespClient, VALUE_MAX_BYTES, read_bulk, write_command};

/// The name of the command.
pub(super) const COMMAND: &[u8] = b"FUNCTION";

/// The key for the functions of a set of keys. It is deleted with the set, but is not one of its keys.
pub(super) fn key(set: &str) -> String {
    format!("{set}.functions")
}

/// The server's functions. None if it is too old to have any.
pub(super) fn dump(client: &mut RespClient) -> io::Result<Option<Vec<u8>>> {
    if !client.info(b"memory")?.contains("number_of_functions:") {
        return Ok(None);
    }
    client.value(&[COMMAND, b"DUMP"])
}

/// The functions that wait with a set of keys. None if the set came from a backup without functions.
pub(super) fn waiting(client: &mut RespClient, set: &str) -> io::Result<Option<Vec<u8>>> {
    client.execute(&[b"SELECT", b"0"])?;
    client.value(&[b"GET", key(set).as_bytes()])
}

/// Adds functions to an export.
pub(super) fn write(out: &mut impl Write, payload: &[u8]) -> io::Result<()> {
    write_command(out, &[COMMAND, b"RESTORE", payload, b"REPLACE"])
}

/// Reads what follows the name of a `FUNCTION` command with this many words, and returns the functions.
pub(super) fn read(input: &mut impl BufRead, word_count: u64) -> io::Result<Vec<u8>> {
    let mut word = || read_bulk(input, VALUE_MAX_BYTES);
    if word_count != 4 || !word()?.eq_ignore_ascii_case(b"RESTORE") {
        let reason = "it has a `FUNCTION` command that cannot be imported";
        return Err(io::Error::new(io::ErrorKind::InvalidInput, reason));
    }

    let payload = word()?;
    // The last word says what happens to existing functions, but that depends on the kind of import.
    word()?;

    // All servers store functions in the same way. A damaged payload stays as it is, so that the server refuses it.
    let portable = unseal(&payload).map(|(functions, _)| seal(functions.to_vec(), FUNCTIONS_VERSION));
    Ok(portable.unwrap_or(payload))
}

/// Replaces the live libraries that have the same names.
pub(super) fn add(client: &mut RespClient, payload: &[u8]) -> io::Result<()> {
    client.execute(&[COMMAND, b"RESTORE", payload, b"REPLACE"])
}

/// The command that replaces all live functions. If it fails, they stay as they are.
pub(super) fn replace_all(payload: &[u8]) -> Vec<&[u8]> {
    vec![COMMAND, b"RESTORE", payload, b"FLUSH"]
}
