//! Finds and stops the application processes of a data directory without a heart.
//!
//! Used after a `pm dev` or `pm agent` has ended, to report what is still running, and to stop it. Relies only on the
//! records that the heart's shims leave on disk, and never touches a process that they do not name.

use std::path::Path;
use std::time::Duration;

use common::grace::ShorteningReason;
use heart::process::shim::{ProcessRecord, request_stop, shorten_default_grace};

use crate::error::Error;

/// How often to check whether the processes have stopped.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The records of all runs whose shim is alive.
///
/// Reads only the platform's own directories, because an application can write anything into its directories.
pub fn running(heart: &Path) -> Vec<ProcessRecord> {
    running_where(heart, |_| true)
}

/// Like [`running`], for the run directories that `is_wanted` accepts.
pub(crate) fn running_where(heart: &Path, is_wanted: fn(&Path) -> bool) -> Vec<ProcessRecord> {
    heart::run_directories(heart)
        .iter()
        .filter(|directory| is_wanted(directory))
        .filter_map(|directory| read_or_report(directory))
        .filter(|record| record.shim.is_alive())
        .collect()
}

/// The record of a run. A damaged record is reported and skipped, so that the other runs can still be stopped.
fn read_or_report(directory: &Path) -> Option<ProcessRecord> {
    ProcessRecord::read(directory).unwrap_or_else(|error| {
        tracing::warn!(
            %error,
            directory = %directory.display(),
            "could not read the record of a process: it may still be running"
        );
        None
    })
}

/// Asks processes of a heart to stop, and waits until they have; their grace period limits the wait. Someone waits for
/// this, so workers get 30 seconds by default, like other instances.
///
/// # Errors
/// If a process cannot be asked to stop.
pub async fn stop(heart: &Path, records: &[ProcessRecord]) -> Result<(), Error> {
    shorten_grace_periods(heart, records);
    for record in records {
        request_stop(&record.shim).map_err(|error| {
            let pid = record.application.pid;
            Error::new(format!("stop the application with process {pid}"), error)
        })?;
    }

    let mut interval = tokio::time::interval(POLL_INTERVAL);
    while records.iter().any(|record| record.shim.is_alive()) {
        interval.tick().await;
    }
    Ok(())
}

/// A failure is only reported, because the process can still be stopped, although that may take longer.
fn shorten_grace_periods(heart: &Path, records: &[ProcessRecord]) {
    for directory in heart::run_directories(heart) {
        let is_stopping = read_or_report(&directory).is_some_and(|record| records.contains(&record));
        if is_stopping && let Err(error) = shorten_default_grace(&directory, ShorteningReason::NodeStops) {
            tracing::warn!(%error, directory = %directory.display(), "could not shorten the grace period of a process");
        }
    }
}

/// Stops everything that runs from a heart's directory; returns the number of processes. Blocks until they have
/// stopped.
///
/// # Errors
/// If a process cannot be asked to stop.
pub fn stop_all(heart: &Path) -> Result<usize, Error> {
    let running = running(heart);
    host::single_threaded_runtime()
        .map_err(|error| Error::new("start the runtime", error))?
        .block_on(stop(heart, &running))?;
    heart::mesh::stop(heart).map_err(|error| Error::new("stop the tunnel", error))?;
    heart::fence::process::stop(heart).map_err(|error| Error::new("stop renewing the leases of data", error))?;
    Ok(running.len())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use heart::machine::processes::ProcessIdentity;

    use super::*;

    #[test]
    fn process_records_inside_application_code_are_ignored() {
        let heart = tempfile::tempdir().unwrap();
        let identity = ProcessIdentity::of(std::process::id()).unwrap();
        let record = ProcessRecord {
            shim: identity.clone(),
            application: identity,
            output_pipe: 0,
            watches_data_lease: false,
            protocol: None,
        };
        let write_record = |path: &str| {
            let directory = heart.path().join(path);
            fs::create_dir_all(&directory).unwrap();
            let text = serde_json::to_vec(&record).unwrap();
            fs::write(directory.join("process.json"), text).unwrap();
        };

        write_record("instances/1/code");
        write_record("instances/1/code/run");
        write_record("builds/2/code");
        assert_eq!(running(heart.path()), []);

        write_record("instances/1/run");
        assert_eq!(running(heart.path()), std::slice::from_ref(&record));
    }
}
