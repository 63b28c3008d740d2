//! Copies keys out of a Redis server and into one, as commands in its own protocol, which `redis-cli --pipe` also
//! reads.
//!
//! ```text
//! SELECT 0   RESTORE key expiry value REPLACE ABSTTL   RESTORE …   FUNCTION RESTORE functions REPLACE
//! ```
//! Transfers use the administrator's account, because applications may not list keys on a shared server, nor use
//! `RESTORE`. An export leaves out the prefix of the application's keys, so it can be imported with any other prefix,
//! or none. An import fits each value to its server, which may be older than the exporting one, or another engine.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Write};

use common::size::ByteSize;
use flate2::bufread::MultiGzDecoder;

use super::functions;
use super::rdb::convert::{ConvertedValue, FIELD_EXPIRY_FORMATS, convert, oldest_format};
use super::rdb::trailer::{copy_with_format, seal};
use super::wire::{
    RespClient, VALUE_MAX_BYTES, copy_bulk, read_bulk, read_content, read_length, write_bulk, write_command,
};
use crate::services::ServiceError;

/// Values that are requested at once: the server keeps them in memory until they are read.
const VALUE_BATCH: usize = 16;
/// Commands that are sent before their answers are read.
const COMMAND_BATCH: usize = 64;
/// The longest key, and the longest name of a command.
const KEY_MAX_BYTES: u64 = 1 << 20;
const NAME_MAX_BYTES: u64 = 32;
/// The beginnings of gzip files, and of servers' snapshots.
const GZIP_MAGIC: &[u8] = &[0x1f, 0x8b];
const SNAPSHOT_MAGICS: [&[u8]; 2] = [b"REDIS0", b"VALKEY"];
/// The command that creates a key in one step; exports contain no other command that writes keys.
const RESTORE_COMMAND: &[u8] = b"RESTORE";
/// The words of that command up to its value: its name, the key, the expiry and the value.
const RESTORE_WORDS: u64 = 4;
/// Other commands in servers' append-only files whose next word is the key.
const WRITE_COMMANDS: [&[u8]; 13] = [
    b"SET",
    b"RPUSH",
    b"SADD",
    b"ZADD",
    b"HSET",
    b"HMSET",
    b"HPEXPIREAT",
    b"XADD",
    b"XSETID",
    b"XCLAIM",
    b"PEXPIREAT",
    b"EXPIREAT",
    RESTORE_COMMAND,
];

/// Exports all keys with a prefix, except for those with a hidden prefix.
pub(super) fn export(
    client: &mut RespClient,
    prefix: &str,
    hidden_prefix: Option<&str>,
    out: &mut impl Write,
) -> io::Result<()> {
    let is_hidden =
        |key: &Vec<u8>| hidden_prefix.is_some_and(|hidden_prefix| key.starts_with(hidden_prefix.as_bytes()));
    for database in client.databases()? {
        write_command(out, &[b"SELECT", database.as_bytes()])?;
        client.scan(&database, prefix, |client, keys| {
            let keys: Vec<&Vec<u8>> = keys.iter().filter(|key| !is_hidden(key)).collect();
            keys.chunks(VALUE_BATCH).try_for_each(|keys| copy_out(client, keys, prefix, out))
        })?;
    }
    out.flush()
}

/// Exports some keys, each as it is at one moment.
fn copy_out(client: &mut RespClient, keys: &[&Vec<u8>], prefix: &str, out: &mut impl Write) -> io::Result<()> {
    for key in keys {
        client.send(&[b"MULTI"])?;
        client.send(&[b"TIME"])?;
        client.send(&[b"PTTL", key])?;
        client.send(&[b"DUMP", key])?;
        client.send(&[b"EXEC"])?;
    }
    client.drain_replies(0)?;

    for key in keys {
        // The answers to `MULTI` and to the queued commands.
        client.drain_replies(4)?;
        client.length(b'*')?;
        client.length(b'*')?;
        let seconds = client.bulk_number()?;
        let micros = client.bulk_number()?;
        let remaining_millis = client.number()?;
        let Some(length) = client.length(b'$')? else {
            // The key has been deleted in the meantime.
            continue;
        };

        let key = key.strip_prefix(prefix.as_bytes()).unwrap_or(key);
        if length > VALUE_MAX_BYTES {
            let key = String::from_utf8_lossy(key);
            let limit = ByteSize(VALUE_MAX_BYTES);
            let reason = format!("key `{key}` has more than {limit}, which is too large for any Redis to import");
            return Err(io::Error::other(reason));
        }
        let expiry = match remaining_millis {
            // The key does not expire.
            ..0 => 0,
            remaining_millis => seconds * 1_000 + micros / 1_000 + remaining_millis,
        };

        write!(out, "*6\r\n")?;
        write_bulk(out, RESTORE_COMMAND)?;
        write_bulk(out, key)?;
        write_bulk(out, expiry.to_string().as_bytes())?;
        write!(out, "${length}\r\n")?;
        copy_bulk(client.reader(), length, out)?;
        write_bulk(out, b"REPLACE")?;
        write_bulk(out, b"ABSTTL")?;
    }
    Ok(())
}

/// Deletes all keys with a prefix.
pub(super) fn empty(client: &mut RespClient, prefix: &str) -> io::Result<()> {
    for database in client.databases()? {
        client.scan(&database, prefix, |client, keys| {
            let args: Vec<&[u8]> = keys.iter().map(Vec::as_slice).collect();
            if args.is_empty() { Ok(()) } else { client.execute(&[&[&b"UNLINK"[..]], &args[..]].concat()) }
        })?;
    }
    Ok(())
}

/// Imports an export, which may be compressed. Its keys replace those with the same names. Returns its functions.
pub(super) fn import(client: &mut RespClient, prefix: &str, mut input: impl BufRead) -> io::Result<Option<Vec<u8>>> {
    let mut input: Box<dyn BufRead> = if input.fill_buf()?.starts_with(GZIP_MAGIC) {
        Box::new(BufReader::new(MultiGzDecoder::new(input)))
    } else {
        Box::new(input)
    };
    check_header(input.fill_buf()?)?;

    let mut import =
        Import { client, prefix, key: None, pending_reply_count: 0, functions: None, formats: BTreeMap::new() };
    while !input.fill_buf()?.is_empty() {
        if let Err(error) = import.take(&mut input) {
            // If the server has closed the connection, its answer says why.
            import.drain_replies()?;
            return Err(error);
        }
    }
    import.drain_replies()?;
    Ok(import.functions)
}

fn check_header(header: &[u8]) -> io::Result<()> {
    let reason = if header.is_empty() {
        "the input is empty"
    } else if SNAPSHOT_MAGICS.iter().any(|magic| header.starts_with(magic)) {
        "it is an RDB file, which only a Redis server can read: load it into a server of your own, and let that write \
         its keys as commands, as the manual shows under Databases"
    } else if !header.starts_with(b"*") {
        "it is neither an export of a Redis nor an append-only file of commands"
    } else {
        return Ok(());
    };
    Err(io::Error::new(io::ErrorKind::InvalidInput, reason))
}

/// The progress of an import.
struct Import<'a> {
    client: &'a mut RespClient,
    prefix: &'a str,
    /// The last key in this database.
    key: Option<Vec<u8>>,
    /// The number of commands whose replies have not been read yet.
    pending_reply_count: usize,
    functions: Option<Vec<u8>>,
    /// The formats that have been tried, and whether the server accepts them.
    formats: BTreeMap<u16, bool>,
}

impl Import<'_> {
    /// Passes one command on.
    fn take(&mut self, input: &mut impl BufRead) -> io::Result<()> {
        let count = read_length(input, b'*')?.unwrap_or_default();
        let name = read_bulk(input, NAME_MAX_BYTES)?.to_ascii_uppercase();
        let mut first_words = vec![name.clone()];
        let has_key = match name.as_slice() {
            b"SELECT" => {
                self.key = None;
                false
            }
            functions::COMMAND => {
                self.functions = Some(functions::read(input, count)?);
                return Ok(());
            }
            b"XGROUP" => {
                first_words.push(read_bulk(input, NAME_MAX_BYTES)?);
                true
            }
            write if WRITE_COMMANDS.contains(&write) => true,
            unknown => {
                let name = String::from_utf8_lossy(unknown);
                let reason = format!("it has the command `{name}`, which cannot be imported");
                return Err(io::Error::new(io::ErrorKind::InvalidInput, reason));
            }
        };

        if has_key {
            let key = read_bulk(input, KEY_MAX_BYTES)?;
            let key = [self.prefix.as_bytes(), &key].concat();
            // Commands that add to a key must start with an empty key.
            if name != RESTORE_COMMAND && self.key.as_ref() != Some(&key) {
                self.client.send(&[b"UNLINK", &key])?;
                self.pending_reply_count += 1;
            }
            self.key = Some(key.clone());
            if name == RESTORE_COMMAND && count >= RESTORE_WORDS {
                return self.restore(&key, count, input);
            }
            first_words.push(key);
        }

        let writer = self.client.writer();
        write!(writer, "*{count}\r\n")?;
        first_words.iter().try_for_each(|word| write_bulk(writer, word))?;
        self.finish_command(count.saturating_sub(first_words.len() as u64), input)
    }

    /// Passes on the rest of a `RESTORE` with this many words. Only a value that must be converted is held in memory.
    fn restore(&mut self, key: &[u8], count: u64, input: &mut impl BufRead) -> io::Result<()> {
        let expiry = read_bulk(input, NAME_MAX_BYTES)?;
        let length = read_length(input, b'$')?.unwrap_or_default();
        let format = input.fill_buf()?.first().copied().and_then(oldest_format);
        let converted = match format {
            Some(format) if !self.accepts(format)? => Some(self.convert_value(key, length, input)?),
            Some(_) | None => None,
        };

        let writer = self.client.writer();
        write!(writer, "*{count}\r\n")?;
        [RESTORE_COMMAND, key, expiry.as_slice()].iter().try_for_each(|word| write_bulk(writer, word))?;
        if let Some(converted) = &converted {
            write_bulk(writer, &converted.payload)?;
        } else {
            write!(writer, "${length}\r\n")?;
            // A value of an unknown kind keeps its format.
            copy_with_format(input, length, format.unwrap_or(u16::MAX), writer)?;
        }
        self.finish_command(count - RESTORE_WORDS, input)?;

        for (field, expiry) in converted.into_iter().flat_map(|converted| converted.expiries) {
            let expiry = expiry.to_string();
            self.client.send(&[b"HPEXPIREAT", key, expiry.as_bytes(), b"FIELDS", b"1", &field])?;
            self.expect_reply()?;
        }
        Ok(())
    }

    /// Reads a value of a kind that the server lacks, and converts it.
    fn convert_value(&mut self, key: &[u8], length: u64, input: &mut impl BufRead) -> io::Result<ConvertedValue> {
        let name = String::from_utf8_lossy(key.strip_prefix(self.prefix.as_bytes()).unwrap_or(key));
        let refusal = |reason: &str| {
            io::Error::new(io::ErrorKind::InvalidInput, format!("key `{name}` cannot be imported: {reason}"))
        };

        let payload = read_content(input, length, VALUE_MAX_BYTES)?;
        let converted = convert(&payload).map_err(|error| refusal(&error.to_string()))?;
        // Without their expiry, fields such as sessions and locks would last forever.
        if !converted.expiries.is_empty() && !self.has_field_expiry()? {
            return Err(refusal("it has fields that expire, which needs Redis 7.4, Valkey 9 or a later version"));
        }
        Ok(converted)
    }

    fn has_field_expiry(&mut self) -> io::Result<bool> {
        let [of_redis, of_valkey] = FIELD_EXPIRY_FORMATS;
        Ok(self.accepts(of_redis)? || self.accepts(of_valkey)?)
    }

    /// True if the server accepts values of a format. It is offered an empty string that has already expired, which it
    /// checks, but does not store.
    fn accepts(&mut self, format: u16) -> io::Result<bool> {
        if let Some(is_accepted) = self.formats.get(&format) {
            return Ok(*is_accepted);
        }

        self.drain_replies()?;
        let key = format!("{}paasmaker+format", self.prefix);
        let payload = seal(vec![0, 0], format);
        let reply = self.client.execute(&[RESTORE_COMMAND, key.as_bytes(), b"1", &payload, b"ABSTTL"]);
        let is_accepted = match reply.map_err(ServiceError::from) {
            Ok(()) => true,
            // Other replies, such as `OOM` and `LOADING`, say nothing about the format.
            Err(ServiceError::RedisReply(reply)) if reply.starts_with("ERR") => false,
            Err(error) => return Err(error.into()),
        };

        self.formats.insert(format, is_accepted);
        Ok(is_accepted)
    }

    /// Passes on this many last words of a command.
    fn finish_command(&mut self, count: u64, input: &mut impl BufRead) -> io::Result<()> {
        let writer = self.client.writer();
        for _ in 0..count {
            let length = read_length(input, b'$')?.unwrap_or_default();
            write!(writer, "${length}\r\n")?;
            copy_bulk(input, length, writer)?;
        }
        self.expect_reply()
    }

    /// Counts a command that was sent, and reads the replies of a full batch.
    fn expect_reply(&mut self) -> io::Result<()> {
        self.pending_reply_count += 1;
        if self.pending_reply_count >= COMMAND_BATCH {
            self.drain_replies()?;
        }
        Ok(())
    }

    fn drain_replies(&mut self) -> io::Result<()> {
        self.client.drain_replies(std::mem::take(&mut self.pending_reply_count))
    }
}
