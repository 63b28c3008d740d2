//! Reads a snapshot of Redis in its RDB format, one key at a time.
//!
//! Values are not decoded. A value in a snapshot has the same bytes as in the answer to `DUMP`, which only adds a
//! version and a checksum. So it is enough to know where each kind of value ends.
//!
//! An import fits these values to its server: `trailer` lowers their versions, and `convert` rewrites the kinds that
//! the server lacks.

pub(super) mod convert;
mod listpack;
pub(super) mod trailer;

use std::io::{self, Read};

use self::trailer::seal;
use super::wire::VALUE_MAX_BYTES;

/// The newest format whose kinds of values are all known here: that of Redis 7.4 and 8.0.
const NEWEST_VERSION: u16 = 12;
/// The format of Valkey 9, and the beginning of its snapshots. Earlier versions have the format of Redis 7.2.
const VALKEY_VERSION: u16 = 80;
const VALKEY_HEADER: &str = "VALKEY080";
/// The first format of servers with functions.
pub(super) const FUNCTIONS_VERSION: u16 = 10;

/// The first bytes of the records that are not keys.
const FUNCTION: u8 = 245;
const MODULE_DATA: u8 = 247;
const IDLE_TIME: u8 = 248;
const FREQUENCY: u8 = 249;
const SERVER_FACT: u8 = 250;
const DATABASE_SIZE: u8 = 251;
const EXPIRY: u8 = 252;
const DATABASE: u8 = 254;
const END: u8 = 255;

/// The size of a time or a score, and of the ID of a stream's entry.
const NUMBER_BYTES: u64 = 8;
const ID_BYTES: u64 = 16;

pub(super) enum Record {
    /// The following keys are in the database with this number.
    Database(u64),
    Key {
        name: Vec<u8>,
        /// In milliseconds since 1970; 0 if the key does not expire.
        expiry: u64,
        /// The value as `RESTORE` takes it.
        payload: Vec<u8>,
    },
}

/// The beginning of a string.
#[derive(Clone, Copy)]
enum StringHead {
    Length(u64),
    /// A number with this many bytes.
    Number(u64),
    Compressed,
}

pub(super) struct Snapshot<R> {
    reader: ValueReader<R>,
    version: u16,
    /// The records of all functions so far.
    functions: Vec<u8>,
}

impl<R: Read> Snapshot<R> {
    /// Reads the header. Fails if the format is unknown.
    pub(super) fn open(mut input: R) -> io::Result<Self> {
        let mut header = [0; 9];
        input.read_exact(&mut header)?;
        let header = String::from_utf8_lossy(&header);

        let version = match header.strip_prefix("REDIS").and_then(|digits| digits.parse::<u16>().ok()) {
            Some(version) if version <= NEWEST_VERSION => version,
            _ if header == VALKEY_HEADER => VALKEY_VERSION,
            _ => return Err(io::Error::other(format!("its format, {header}, is too new"))),
        };
        Ok(Self { reader: ValueReader { input, bytes: Vec::new() }, version, functions: Vec::new() })
    }

    /// The next key or database; none at the end.
    pub(super) fn next(&mut self) -> io::Result<Option<Record>> {
        let mut expiry = 0;
        loop {
            let reader = &mut self.reader;
            reader.bytes.clear();
            match reader.byte()? {
                END => return Ok(None),
                DATABASE => return Ok(Some(Record::Database(reader.length()?))),
                EXPIRY => expiry = u64::from_le_bytes(reader.array()?),
                FUNCTION => {
                    reader.skip_strings(1)?;
                    self.functions.append(&mut reader.bytes);
                }
                MODULE_DATA => reader.skip_module()?,
                IDLE_TIME => reader.skip_lengths(1)?,
                FREQUENCY => reader.skip(1)?,
                SERVER_FACT => reader.skip_strings(2)?,
                DATABASE_SIZE => reader.skip_lengths(2)?,
                kind => return self.key(kind, expiry).map(Some),
            }
        }
    }

    /// All functions, as `FUNCTION RESTORE` takes them. None if the server is too old to have any.
    pub(super) fn into_functions(self) -> Option<Vec<u8>> {
        (self.version >= FUNCTIONS_VERSION).then(|| seal(self.functions, self.version))
    }

    fn key(&mut self, kind: u8, expiry: u64) -> io::Result<Record> {
        let name = self.reader.string()?;
        self.reader.bytes = vec![kind];
        self.reader.skip_value(kind).map_err(|error| {
            io::Error::new(error.kind(), format!("could not read key `{}`: {error}", String::from_utf8_lossy(&name)))
        })?;

        let payload = seal(std::mem::take(&mut self.reader.bytes), self.version);
        Ok(Record::Key { name, expiry, payload })
    }
}

/// Reads the parts of values.
struct ValueReader<R> {
    input: R,
    /// The bytes that have been read of the present record or value.
    bytes: Vec<u8>,
}

impl<R: Read> ValueReader<R> {
    fn skip_value(&mut self, kind: u8) -> io::Result<()> {
        match kind {
            // A string, or a small collection that is packed into a string.
            0 | 9..=13 | 16 | 17 | 20 => self.skip_strings(1),
            // A list or a set.
            1 | 2 | 14 => self.repeat(|item| item.skip_strings(1)),
            // A hash.
            4 => self.repeat(|field| field.skip_strings(2)),
            // A sorted set.
            5 => self.repeat(|member| member.skip_strings(1).and_then(|()| member.skip(NUMBER_BYTES))),
            7 => self.skip_module(),
            // A list whose parts each have a format.
            18 => self.repeat(|part| part.skip_lengths(1).and_then(|()| part.skip_strings(1))),
            15 | 19 | 21 => self.skip_stream(kind),
            // A hash of Valkey with fields that expire.
            22 => self.repeat(|field| field.skip_strings(2).and_then(|()| field.skip(NUMBER_BYTES))),
            // A large and a small hash of Redis with fields that expire. Both begin with the first expiry.
            24 => {
                self.skip(NUMBER_BYTES)?;
                self.repeat(|field| field.skip_lengths(1).and_then(|()| field.skip_strings(2)))
            }
            25 => self.skip(NUMBER_BYTES).and_then(|()| self.skip_strings(1)),
            _ => Err(invalid(&format!("a value of the unknown kind {kind}"))),
        }
    }

    /// Redis 7.0 (kind 19) has added counters to streams and their groups, and 7.2 (kind 21) a time to each consumer.
    fn skip_stream(&mut self, kind: u8) -> io::Result<()> {
        let has_counters = kind >= 19;
        let consumer_times = if kind >= 21 { 2 } else { 1 };

        self.repeat(|entries| entries.skip_strings(2))?;
        self.skip_lengths(if has_counters { 8 } else { 3 })?;
        self.repeat(|group| {
            group.skip_strings(1)?;
            group.skip_lengths(if has_counters { 3 } else { 2 })?;
            group.repeat(|pending| pending.skip(ID_BYTES + NUMBER_BYTES).and_then(|()| pending.skip_lengths(1)))?;
            group.repeat(|consumer| {
                consumer.skip_strings(1)?;
                consumer.skip(consumer_times * NUMBER_BYTES)?;
                consumer.repeat(|pending| pending.skip(ID_BYTES))
            })
        })
    }

    /// A module writes its ID, and then fields that each begin with their type.
    fn skip_module(&mut self) -> io::Result<()> {
        self.skip_lengths(1)?;
        loop {
            match self.length()? {
                0 => return Ok(()),
                1 | 2 => self.skip_lengths(1)?,
                3 => self.skip(4)?,
                4 => self.skip(NUMBER_BYTES)?,
                5 => self.skip_strings(1)?,
                _ => return Err(invalid("an unknown field of a module")),
            }
        }
    }

    /// Reads a count, and then that many items.
    fn repeat(&mut self, mut skip_item: impl FnMut(&mut Self) -> io::Result<()>) -> io::Result<()> {
        (0..self.length()?).try_for_each(|_| skip_item(self))
    }

    fn skip_lengths(&mut self, count: usize) -> io::Result<()> {
        (0..count).try_for_each(|_| self.length().map(drop))
    }

    fn skip_strings(&mut self, count: usize) -> io::Result<()> {
        for _ in 0..count {
            let head = self.string_head()?;
            self.string_body(head)?;
        }
        Ok(())
    }

    fn string(&mut self) -> io::Result<Vec<u8>> {
        let head = self.string_head()?;
        let body = self.string_body(head)?;
        match (head, body) {
            (StringHead::Length(_), _) => Ok(body.to_vec()),
            (StringHead::Number(_), &[a]) => Ok(i8::from_le_bytes([a]).to_string().into_bytes()),
            (StringHead::Number(_), &[a, b]) => Ok(i16::from_le_bytes([a, b]).to_string().into_bytes()),
            (StringHead::Number(_), &[a, b, c, d]) => Ok(i32::from_le_bytes([a, b, c, d]).to_string().into_bytes()),
            _ => decompress(body).ok_or_else(|| invalid("a damaged string")),
        }
    }

    fn string_body(&mut self, head: StringHead) -> io::Result<&[u8]> {
        let length = match head {
            StringHead::Length(length) | StringHead::Number(length) => length,
            StringHead::Compressed => {
                let compressed_length = self.length()?;
                self.skip_lengths(1)?;
                compressed_length
            }
        };

        let start = self.bytes.len();
        self.skip(length)?;
        Ok(&self.bytes[start..])
    }

    fn string_head(&mut self) -> io::Result<StringHead> {
        let first = self.byte()?;
        Ok(match first {
            0x00..=0x3f => StringHead::Length(first.into()),
            0x40..=0x7f => StringHead::Length(u16::from_be_bytes([first & 0x3f, self.byte()?]).into()),
            0x80 => StringHead::Length(u32::from_be_bytes(self.array()?).into()),
            0x81 => StringHead::Length(u64::from_be_bytes(self.array()?)),
            0xc0..=0xc2 => StringHead::Number(1 << (first & 0x03)),
            0xc3 => StringHead::Compressed,
            _ => return Err(invalid("an unknown form of a length")),
        })
    }

    fn length(&mut self) -> io::Result<u64> {
        match self.string_head()? {
            StringHead::Length(length) => Ok(length),
            StringHead::Number(_) | StringHead::Compressed => Err(invalid("a string in place of a length")),
        }
    }

    fn byte(&mut self) -> io::Result<u8> {
        self.array().map(u8::from_le_bytes)
    }

    fn array<const LENGTH: usize>(&mut self) -> io::Result<[u8; LENGTH]> {
        let mut array = [0; LENGTH];
        self.input.read_exact(&mut array)?;
        self.bytes.extend(array);
        Ok(array)
    }

    /// Adds bytes to the present value, without looking at them.
    fn skip(&mut self, length: u64) -> io::Result<()> {
        let start = self.bytes.len();
        let end = length.saturating_add(start as u64);
        if end > VALUE_MAX_BYTES {
            return Err(io::Error::other("its value is too large for any Redis to import"));
        }

        self.bytes.resize(usize::try_from(end).map_err(io::Error::other)?, 0);
        self.input.read_exact(&mut self.bytes[start..])
    }
}

/// Unpacks LZF, which alternates between literal bytes and repetitions of earlier output.
fn decompress(packed: &[u8]) -> Option<Vec<u8>> {
    let mut packed = packed.iter().copied();
    let mut output: Vec<u8> = Vec::new();

    while let Some(control) = packed.next().map(usize::from) {
        if output.len() as u64 > VALUE_MAX_BYTES {
            return None;
        }

        let mut length = control >> 5;
        if length == 0 {
            output.extend(packed.by_ref().take(control + 1));
            continue;
        }

        if length == 7 {
            length += usize::from(packed.next()?);
        }
        let distance = ((control & 0x1f) << 8) + usize::from(packed.next()?) + 1;
        for _ in 0..length + 2 {
            output.push(output[output.len().checked_sub(distance)?]);
        }
    }
    Some(output)
}

fn invalid(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the data has {what}"))
}
