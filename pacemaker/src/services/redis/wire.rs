//! The parts of Redis' protocol that managing accounts and copying keys need. Values are copied in pieces, however
//! large they are.

use std::io::{self, BufRead, BufReader, BufWriter, Read as _, Write};
use std::time::{Duration, Instant};

use pacemaker_core::records::services::Offer;

use super::stream::{RedisStream, explain_timeout};
use crate::services::tls::TlsPolicy;
use crate::services::{ServiceError, TIMEOUT};

/// The longest line: the text of an error. All other lines contain a number.
const LINE_MAX_BYTES: u64 = 64 * 1024;
/// The longest value that servers accept by default.
pub(super) const VALUE_MAX_BYTES: u64 = 512 << 20;
/// The longest key. Servers accept longer keys, but nobody uses them.
const KEY_MAX_BYTES: u64 = 1 << 20;
/// Keys that are requested from a server at once.
const SCAN_COUNT: &[u8] = b"1000";
/// How long a server may take to write a snapshot. It first waits for any rewrite of its log.
const SNAPSHOT_LIMIT: Duration = Duration::from_secs(30 * 60);

/// A connection for a thread that may block.
pub(super) struct RespClient {
    reader: BufReader<RedisStream>,
    writer: BufWriter<RedisStream>,
}

impl RespClient {
    /// Connects with the administrator's account.
    pub(super) fn open(offer: &Offer, password: &str, policy: TlsPolicy) -> io::Result<Self> {
        let stream = RedisStream::open(offer, policy)?;
        let mut client = Self { reader: BufReader::new(stream.clone()), writer: BufWriter::new(stream) };

        let user = offer.username.as_bytes();
        client.execute(&[b"AUTH", user, password.as_bytes()]).map_err(|error| explain_timeout(offer, error))?;

        client.reader.get_ref().set_read_timeout(TIMEOUT)?;
        Ok(client)
    }

    pub(super) fn is_encrypted(&self) -> bool {
        self.reader.get_ref().is_encrypted()
    }

    /// Queues a command, which is sent when there is enough to send.
    pub(super) fn send(&mut self, args: &[&[u8]]) -> io::Result<()> {
        write_command(&mut self.writer, args)
    }

    /// Sends the queued commands, and reads `answers` replies. Discards every reply that is not an error.
    pub(super) fn drain_replies(&mut self, answers: usize) -> io::Result<()> {
        self.writer.flush()?;
        (0..answers).try_for_each(|_| self.skip())
    }

    /// Sends one command, and discards the reply unless it is an error.
    pub(super) fn execute(&mut self, args: &[&[u8]]) -> io::Result<()> {
        self.send(args)?;
        self.drain_replies(1)
    }

    /// Runs commands with no other client's in between. Fails if one of them does.
    pub(super) fn transaction(&mut self, commands: &[Vec<&[u8]>]) -> io::Result<()> {
        self.send(&[b"MULTI"])?;
        commands.iter().try_for_each(|command| self.send(command))?;
        self.send(&[b"EXEC"])?;
        self.drain_replies(commands.len() + 2)
    }

    /// Sends one command, and returns the string that it answers, if any.
    pub(super) fn value(&mut self, args: &[&[u8]]) -> io::Result<Option<Vec<u8>>> {
        self.send(args)?;
        self.writer.flush()?;
        self.length(b'$')?.map(|length| read_content(&mut self.reader, length, VALUE_MAX_BYTES)).transpose()
    }

    /// Asks for a snapshot, as a replica that wants no later changes, and returns its bytes.
    pub(super) fn into_snapshot(mut self) -> io::Result<io::Take<BufReader<RedisStream>>> {
        self.execute(&[b"REPLCONF", b"rdb-only", b"1"])?;
        self.send(&[b"SYNC"])?;
        self.writer.flush()?;

        // Until the snapshot is complete, the server sends an empty line every second.
        let started = Instant::now();
        while self.reader.fill_buf()?.starts_with(b"\n") {
            self.reader.consume(1);
            if started.elapsed() > SNAPSHOT_LIMIT {
                return Err(io::ErrorKind::TimedOut.into());
            }
        }

        let length = self.length(b'$')?.ok_or_else(protocol_error)?;
        Ok(self.reader.take(length))
    }

    /// One section of the server's `INFO`.
    pub(super) fn info(&mut self, section: &[u8]) -> io::Result<String> {
        self.send(&[b"INFO", section])?;
        self.writer.flush()?;
        let info = read_bulk(&mut self.reader, LINE_MAX_BYTES)?;
        Ok(String::from_utf8_lossy(&info).into_owned())
    }

    /// A number in a section of the server's `INFO`; 0 if the server does not report it.
    pub(super) fn statistic(&mut self, section: &[u8], name: &str) -> io::Result<i64> {
        let info = self.info(section)?;
        let value = info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        value.map_or(Ok(0), |digits| number(digits.as_bytes()))
    }

    /// Whether the first database has a key.
    pub(super) fn has(&mut self, key: &str) -> io::Result<bool> {
        self.execute(&[b"SELECT", b"0"])?;
        self.send(&[b"EXISTS", key.as_bytes()])?;
        self.writer.flush()?;
        Ok(self.number()? > 0)
    }

    /// A string that changes whenever a database is flushed.
    pub(super) fn flushes(&mut self) -> io::Result<String> {
        let info = self.info(b"commandstats")?;
        Ok(info.lines().filter(|line| line.starts_with("cmdstat_flush")).collect())
    }

    /// The numbers of the databases that have keys, always including the first.
    pub(super) fn databases(&mut self) -> io::Result<Vec<String>> {
        let info = self.info(b"keyspace")?;
        let numbers = info.lines().filter_map(|line| {
            let (number, _) = line.strip_prefix("db")?.split_once(':')?;
            (number != "0").then(|| number.to_owned())
        });
        Ok([String::from("0")].into_iter().chain(numbers).collect())
    }

    /// Selects a database, and calls `work` with all keys that have a prefix.
    pub(super) fn scan(
        &mut self,
        database: &str,
        prefix: &str,
        mut work: impl FnMut(&mut Self, &[Vec<u8>]) -> io::Result<()>,
    ) -> io::Result<()> {
        self.execute(&[b"SELECT", database.as_bytes()])?;
        let pattern = format!("{prefix}*");
        let mut cursor = b"0".to_vec();

        loop {
            let pattern = pattern.as_bytes();
            self.send(&[b"SCAN", &cursor, b"MATCH", pattern, b"COUNT", SCAN_COUNT])?;
            self.writer.flush()?;

            self.length(b'*')?;
            cursor = read_bulk(&mut self.reader, KEY_MAX_BYTES)?;
            let count = self.length(b'*')?.unwrap_or_default();
            let keys: Vec<Vec<u8>> =
                (0..count).map(|_| read_bulk(&mut self.reader, KEY_MAX_BYTES)).collect::<io::Result<_>>()?;

            work(self, &keys)?;
            if cursor == b"0" {
                return Ok(());
            }
        }
    }

    /// Reads the length of the next string or list; none if there is no value.
    pub(super) fn length(&mut self, kind: u8) -> io::Result<Option<u64>> {
        read_length(&mut self.reader, kind)
    }

    /// Reads a number.
    pub(super) fn number(&mut self) -> io::Result<i64> {
        number(&read_line(&mut self.reader, b':')?)
    }

    /// Reads a string that contains a number.
    pub(super) fn bulk_number(&mut self) -> io::Result<i64> {
        number(&read_bulk(&mut self.reader, KEY_MAX_BYTES)?)
    }

    /// The underlying reader, for reading the bytes of a string.
    pub(super) fn reader(&mut self) -> &mut impl BufRead {
        &mut self.reader
    }

    /// The underlying writer, for writing the bytes of a command.
    pub(super) fn writer(&mut self) -> &mut impl Write {
        &mut self.writer
    }

    /// Reads one answer, and discards it unless it is an error.
    fn skip(&mut self) -> io::Result<()> {
        let line = read_any_line(&mut self.reader)?;
        let (kind, rest) = line.split_first().ok_or_else(protocol_error)?;
        let length = || number(rest).map(|length| u64::try_from(length).ok());

        match kind {
            b'-' => Err(server_error(rest)),
            b'$' => match length()? {
                Some(length) => copy_bulk(&mut self.reader, length, &mut io::sink()),
                None => Ok(()),
            },
            b'*' => (0..length()?.unwrap_or_default()).try_for_each(|_| self.skip()),
            _ => Ok(()),
        }
    }
}

/// Writes a command in the format of the protocol.
pub(super) fn write_command(out: &mut impl Write, args: &[&[u8]]) -> io::Result<()> {
    write!(out, "*{}\r\n", args.len())?;
    args.iter().try_for_each(|value| write_bulk(out, value))
}

pub(super) fn write_bulk(out: &mut impl Write, value: &[u8]) -> io::Result<()> {
    write!(out, "${}\r\n", value.len())?;
    out.write_all(value)?;
    out.write_all(b"\r\n")
}

/// Copies the bytes of a string with a known length, including the end of the line.
pub(super) fn copy_bulk(from: &mut impl BufRead, length: u64, to: &mut impl Write) -> io::Result<()> {
    copy_exact(from, length.saturating_add(2), to)
}

/// Copies exactly this many bytes.
pub(super) fn copy_exact(from: &mut impl BufRead, length: u64, to: &mut impl Write) -> io::Result<()> {
    let copied = io::copy(&mut from.take(length), to)?;
    if copied == length { Ok(()) } else { Err(protocol_error()) }
}

/// Reads a short string.
pub(super) fn read_bulk(from: &mut impl BufRead, limit: u64) -> io::Result<Vec<u8>> {
    let length = read_length(from, b'$')?.unwrap_or_default();
    read_content(from, length, limit)
}

/// Reads a string whose length has been read.
pub(super) fn read_content(from: &mut impl BufRead, length: u64, limit: u64) -> io::Result<Vec<u8>> {
    if length > limit {
        let reason = format!("it has a string of {length} bytes, but at most {limit} are allowed");
        return Err(io::Error::other(reason));
    }

    let mut value = Vec::new();
    copy_bulk(from, length, &mut value)?;
    value.truncate(value.len().saturating_sub(2));
    Ok(value)
}

/// Reads the length of the next string or list; none if there is no value.
pub(super) fn read_length(from: &mut impl BufRead, kind: u8) -> io::Result<Option<u64>> {
    let length = number(&read_line(from, kind)?)?;
    Ok(u64::try_from(length).ok())
}

/// The content of a line of this type.
fn read_line(from: &mut impl BufRead, kind: u8) -> io::Result<Vec<u8>> {
    let line = read_any_line(from)?;
    match line.split_first() {
        Some((first, rest)) if *first == kind => Ok(rest.to_vec()),
        Some((b'-', rest)) => Err(server_error(rest)),
        _ => Err(protocol_error()),
    }
}

fn read_any_line(from: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    from.take(LINE_MAX_BYTES).read_until(b'\n', &mut line)?;
    line.strip_suffix(b"\r\n").map(<[u8]>::to_vec).ok_or_else(protocol_error)
}

fn number(digits: &[u8]) -> io::Result<i64> {
    std::str::from_utf8(digits).ok().and_then(|digits| digits.parse().ok()).ok_or_else(protocol_error)
}

/// The server's error in its own words.
fn server_error(message: &[u8]) -> io::Error {
    ServiceError::RedisReply(String::from_utf8_lossy(message).into_owned()).into()
}

/// The input ends too early, or has another format.
fn protocol_error() -> io::Error {
    let reason = "it ends too early, or is not in Redis' protocol";
    io::Error::new(io::ErrorKind::InvalidData, reason)
}
