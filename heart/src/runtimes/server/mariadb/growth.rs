//! A small MariaDB starts with small caches and a small log. `pm server grow` enlarges them once they matter.
//!
//! The server fills the index of each cache at its start, and allocates its whole log, so their full sizes cost an idle
//! server 20 MB of memory and 80 MB of disk space. All three can grow while it runs.

use std::net::SocketAddr;
use std::os::unix::process::parent_id;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{fs, io};

use rustix::process::{Signal, set_parent_process_death_signal};

use super::{client, files};
use crate::runtimes::server::{ServerSettings, log, this_program};

/// The pool of a small server. It is below the smallest that users can set, so it is never taken for theirs.
const SMALL_POOL_BYTES: u64 = 24 << 20;
/// The tables that fit into that pool, next to the server's own pages.
const SMALL_DATA_BYTES: u64 = 16 << 20;
const SMALL_OPTIONS: [&str; 2] = ["--innodb-log-file-size=16M", "--key-buffer-size=4M"];

/// The time between two looks at the server.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The processor time in that interval from which a server counts as busy, in ticks of 10 ms.
const BUSY_TICKS: u64 = 80;
/// The delay after a failure, such as a disk that has no room for the larger log.
const RETRY_DELAY: Duration = Duration::from_secs(60);

/// Makes the server of this command small, unless it has much data, a chosen pool, or an older version. The watcher
/// becomes the server's child, because this process is about to execute the server.
pub(super) fn start_small(
    server: &mut Command,
    settings: &ServerSettings,
    data: &Path,
    version: &str,
) -> io::Result<()> {
    let has_chosen_pool = settings.assigned.values.contains_key("innodb_buffer_pool_size");
    if has_chosen_pool || !can_resize(version) || files::size(data)? > SMALL_DATA_BYTES {
        return Ok(());
    }

    let mut watcher = this_program();
    watcher.args(["server", "grow", &settings.own_address().to_string(), &settings.memory.to_string()]).arg(data);
    watcher.stdin(Stdio::null()).spawn()?;

    // The last value of an option counts.
    server.arg(format!("--innodb-buffer-pool-size={SMALL_POOL_BYTES}")).args(SMALL_OPTIONS);
    Ok(())
}

/// True for a version such as `10.11.19-MariaDB` that resizes its pool and its log safely. Both were rewritten in the
/// releases of May 2025.
fn can_resize(version: &str) -> bool {
    let numbers = version.split(['.', '-']).map_while(|number| number.parse::<u32>().ok());
    match numbers.collect::<Vec<_>>()[..] {
        [10, 11, patch] => patch >= 12,
        [11, 4, patch] => patch >= 6,
        [major, minor, patch] => [major, minor, patch] >= [11, 8, 2],
        _ => false,
    }
}

/// Watches the parent process until it is busy or has outgrown its pool, and then enlarges it.
pub(in crate::runtimes::server) fn run(arguments: &[String]) -> io::Result<()> {
    let [address, pool_bytes, data] = arguments else {
        return Err(io::Error::other("`pm server grow` is started by a server: ADDRESS POOL DATA"));
    };
    let address: SocketAddr = address.parse().map_err(io::Error::other)?;
    let pool_bytes: u64 = pool_bytes.parse().map_err(io::Error::other)?;

    // This process has inherited the lock of the data.
    let server = parent_id();
    set_parent_process_death_signal(Some(Signal::KILL))?;

    let mut ticks = None;
    while parent_id() == server {
        std::thread::park_timeout(POLL_INTERVAL);
        let before = ticks.replace(processor_ticks(server)?);
        let is_busy = ticks.zip(before).is_some_and(|(now, before)| now - before >= BUSY_TICKS);
        // A table may be dropped during the look.
        if !is_busy && files::size(Path::new(data)).is_ok_and(|bytes| bytes <= SMALL_DATA_BYTES) {
            continue;
        }

        match client::query(address, &enlarge(pool_bytes)) {
            Ok(_) => return Ok(()),
            Err(error) => log(&format!("could not enlarge the caches and the log yet: {error}")),
        }
        std::thread::park_timeout(RETRY_DELAY);
    }
    Ok(())
}

/// The statements that give the server its full sizes. A pool that a user has set since the start stays.
fn enlarge(pool_bytes: u64) -> String {
    format!(
        "EXECUTE IMMEDIATE IF(@@innodb_buffer_pool_size = {SMALL_POOL_BYTES}, \
         'SET GLOBAL innodb_buffer_pool_size = {pool_bytes}', 'DO 0'); \
         SET GLOBAL key_buffer_size = DEFAULT; SET GLOBAL innodb_log_file_size = DEFAULT"
    )
}

/// The processor time that a process has used.
fn processor_ticks(process: u32) -> io::Result<u64> {
    /// The positions of the user time and the system time after the program's name.
    const TIMES: std::ops::Range<usize> = 11..13;

    let status = fs::read_to_string(format!("/proc/{process}/stat"))?;
    let fields = status.rsplit_once(") ").map_or("", |(_, fields)| fields).split(' ');
    fields.skip(TIMES.start).take(TIMES.len()).map(|ticks| ticks.parse::<u64>().map_err(io::Error::other)).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_versions_that_resize_safely_start_small() {
        for version in ["10.11.19-MariaDB-0+deb12u1", "11.4.6-MariaDB", "11.8.2-MariaDB", "12.0.1-MariaDB"] {
            assert!(can_resize(version), "{version}");
        }
        for version in ["10.6.22-MariaDB", "10.11.6-MariaDB", "11.4.5-MariaDB", "11.7.2-MariaDB", ""] {
            assert!(!can_resize(version), "{version}");
        }
    }
}
