//! Unpacks the base backup and the archived log of a PostgreSQL server, and finds where their replay must stop.

mod position;

use std::fs;
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Component, Path};
use std::sync::mpsc;

use common::wal_archive::FilePart;
use flate2::bufread::MultiGzDecoder;

use super::space::Reserve;

pub(super) use self::position::{SEGMENT_DIGITS, stop_position};

/// The longest description of a part; paths have less than 100 bytes.
const LINE_MAX_BYTES: u64 = 4_096;
/// The largest part. Pacemakers write a quarter of a megabyte.
const PART_MAX_BYTES: u64 = 16 << 20;
/// Parts that may wait between the thread that decompresses and the thread that writes.
const QUEUED_PARTS: usize = 32;
const BUFFER_BYTES: usize = 256 << 10;

/// Writes the parts from standard input to their files.
pub(super) fn unpack(data: &Path, reserve: Reserve) -> io::Result<()> {
    let (sender, parts) = mpsc::sync_channel(QUEUED_PARTS);
    // After a failure of the writer, this thread ends with the process.
    let reader = std::thread::spawn(move || read_parts(&sender));

    for (part, bytes) in parts {
        write_part(data, &part, &bytes)?;
        reserve.check(data, 0)?;
    }
    reader.join().map_err(|_| io::Error::other("could not read the archive"))?
}

fn read_parts(parts: &mpsc::SyncSender<(FilePart, Vec<u8>)>) -> io::Result<()> {
    let input = BufReader::with_capacity(BUFFER_BYTES, io::stdin().lock());
    let mut archive = BufReader::with_capacity(BUFFER_BYTES, MultiGzDecoder::new(input));
    loop {
        let mut line = String::new();
        if archive.by_ref().take(LINE_MAX_BYTES).read_line(&mut line)? == 0 {
            return Ok(());
        }
        let part: FilePart = serde_json::from_str(&line)?;
        if part.length > PART_MAX_BYTES {
            return Err(io::Error::other("it is damaged"));
        }

        let mut bytes = vec![0; usize::try_from(part.length).map_err(io::Error::other)?];
        archive.read_exact(&mut bytes).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => io::Error::other("it is incomplete"),
            _ => error,
        })?;
        parts.send((part, bytes)).map_err(io::Error::other)?;
    }
}

fn write_part(data: &Path, part: &FilePart, bytes: &[u8]) -> io::Result<()> {
    if !Path::new(&part.path).components().all(|name| matches!(name, Component::Normal(_))) {
        return Err(io::Error::other("it names a file outside the data directory"));
    }

    let path = data.join(&part.path);
    if part.path.ends_with('/') {
        return fs::create_dir_all(path);
    }

    let file = host::write_in_place().open(path)?;
    file.set_len(part.size)?;
    file.write_all_at(bytes, part.offset)
}

/// The point at which the replay of a log stops.
#[derive(Clone, Copy, Debug)]
pub(super) enum ReplayTarget<'a> {
    /// The end of the base backup.
    Consistent,
    /// The record at this position.
    Position(u64),
    /// The first commit after this time.
    Time(&'a str),
}

/// The settings with which a server replays the log in its data directory, and then takes `action`.
pub(super) fn begin_replay(data: &Path, target: ReplayTarget<'_>, action: &str) -> io::Result<Vec<String>> {
    fs::write(data.join("recovery.signal"), "")?;

    let target = match target {
        ReplayTarget::Consistent => "recovery_target=immediate".to_owned(),
        ReplayTarget::Position(position) => {
            format!("recovery_target_lsn={:X}/{:X}", position >> 32, position & 0xFFFF_FFFF)
        }
        // The server reads its settings before it knows the names of time zones.
        ReplayTarget::Time(time) => format!("recovery_target_time={}", time.replace('Z', "+00")),
    };
    Ok(vec![
        target,
        format!("recovery_target_action={action}"),
        format!("recovery_target_timeline={}", newest_timeline(data)?),
        // All log is in `pg_wal`, where the server looks after this command has failed.
        "restore_command=exit 1".to_owned(),
        "hot_standby=off".to_owned(),
        // A base gets further log in files that must not have old content.
        "wal_recycle=off".to_owned(),
    ])
}

/// The target for a time, in data that was just unpacked.
pub(super) fn target_at<'a>(program: &Path, data: &Path, time: &'a str) -> io::Result<ReplayTarget<'a>> {
    let stop = stop_position(program, data, time, None)?;
    // Without a position, the server says what is wrong with the log.
    Ok(stop.map_or(ReplayTarget::Time(time), |stop| ReplayTarget::Position(stop.position)))
}

/// The timeline of the last primary. PostgreSQL's own search would stop at a timeline of which nothing was archived.
fn newest_timeline(data: &Path) -> io::Result<String> {
    let files = fs::read_dir(data.join("pg_wal"))?.flatten();
    let timelines =
        files.filter_map(|file| u32::from_str_radix(file.file_name().to_str()?.strip_suffix(".history")?, 16).ok());
    Ok(timelines.max().map_or_else(|| "current".to_owned(), |timeline| timeline.to_string()))
}
