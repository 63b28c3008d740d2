//! The routes where pacemakers check this node's disk, and measure what takes its space.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::get;
use axum::{Json, Router};
use common::api::disks::{CHECK, DiskCheck, DiskMeasurement, DiskPart, LargeEntry, MEASURE_NODE, SLOW_WRITE};
use host::{SizeCounter, spawn_blocking};
use tokio::sync::Mutex;

/// The file that a check writes, in the data directory.
const CHECK_FILE: &str = "disk-check";
/// A measurement is reused for this many times as long as it took. So walking millions of files does not keep the disk
/// busy, and a pacemaker that gave up waiting gets the result when it asks again.
const REUSE_FACTOR: u32 = 10;
/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;
/// An entry is large from the used space divided by this number. Removing a smaller one would hardly relieve the disk.
const LARGE_SHARE: u64 = 10;
/// The directories that contain the files of applications, which are reported by application instead.
const APPLICATION_DIRECTORIES: [&str; 2] = ["heart", "pacemaker"];

/// The state of the routes.
struct DiskRoutes {
    data: PathBuf,
    /// Held during a write, so that a disk that hangs blocks only one thread.
    write_lock: Arc<Mutex<()>>,
    last_measurement: Arc<Mutex<Option<CachedMeasurement>>>,
}

/// A measurement, and until when it is reused.
struct CachedMeasurement {
    until: Instant,
    measurement: DiskMeasurement,
}

/// The routes for this data directory.
pub(super) fn routes(data: PathBuf) -> Router {
    let state = DiskRoutes { data, write_lock: Arc::default(), last_measurement: Arc::default() };
    Router::new().route(CHECK.path, get(check)).route(MEASURE_NODE.path, get(usage)).with_state(Arc::new(state))
}

async fn check(State(disk): State<Arc<DiskRoutes>>) -> Json<DiskCheck> {
    let file = disk.data.join(CHECK_FILE);
    let write = async {
        let guard = Arc::clone(&disk.write_lock).lock_owned().await;
        spawn_blocking(move || {
            // A full disk is reported by its fill.
            if let Err(error) = write_and_flush(&file) {
                tracing::debug!(%error, "could not write to the disk for a check");
            }
            drop(guard);
        })
        .await
    };

    Json(DiskCheck {
        is_slow: tokio::time::timeout(SLOW_WRITE.duration(), write).await.is_err(),
        fill: heart::disk_fill(&disk.data),
        is_by_inodes: host::disk_space(&disk.data).is_some_and(|space| space.is_by_inodes),
    })
}

fn write_and_flush(path: &Path) -> io::Result<()> {
    let mut file = host::write_in_place().open(path)?;
    file.write_all(b"written by `pm cluster status`\n")?;
    file.sync_data()
}

async fn usage(State(disk): State<Arc<DiskRoutes>>) -> Result<Json<DiskMeasurement>, StatusCode> {
    let mut last = Arc::clone(&disk.last_measurement).lock_owned().await;
    let task = spawn_blocking(move || {
        let started = Instant::now();
        if let Some(cached) = last.as_ref()
            && started < cached.until
        {
            return cached.measurement.clone();
        }

        let measurement = measure(&disk.data);
        let until = started + started.elapsed() * REUSE_FACTOR;
        *last = Some(CachedMeasurement { until, measurement: measurement.clone() });
        measurement
    });

    task.await.map(Json).map_err(|error| {
        tracing::error!(%error, "could not measure the data directory");
        StatusCode::INTERNAL_SERVER_ERROR
    })
}

/// Measures all parts and the total in one walk through the data directory.
fn measure(data: &Path) -> DiskMeasurement {
    let mut counter = SizeCounter::default();
    let mut parts = heart::disk_parts(&data.join("heart"), &mut counter);

    // A node without a pacemaker has no such directory.
    let entries = |directory: PathBuf| fs::read_dir(directory).into_iter().flatten().flatten();
    let shards = entries(data.join("pacemaker/packages"));
    parts.extend(shards.flat_map(|shard| entries(shard.path())).filter_map(|file| {
        let digest = file.file_name().to_str()?.parse().ok()?;
        let bytes = file.metadata().ok()?.blocks().saturating_mul(BLOCK_BYTES);
        Some((DiskPart::Package(digest), bytes))
    }));

    parts.extend(entries(data.join("pacemaker/log-copies")).filter_map(|copies| {
        let application = copies.file_name().to_str()?.parse().ok()?;
        let bytes = counter.add(&copies.path());
        Some((DiskPart::OldLogs(common::id::ApplicationId(application)), bytes))
    }));

    let fill = heart::byte_fill(data);
    let large_entries = large_entries(data, fill.used / LARGE_SHARE, &mut counter);
    counter.add(data);

    DiskMeasurement { fill, total: counter.total(), parts, large_entries, ..DiskMeasurement::default() }
}

/// The entries of the data directory that belong to no application, and take more than `min_bytes`.
fn large_entries(data: &Path, min_bytes: u64, counter: &mut SizeCounter) -> Vec<LargeEntry> {
    let mut large = Vec::new();
    for entry in fs::read_dir(data).into_iter().flatten().flatten() {
        if APPLICATION_DIRECTORIES.iter().any(|name| entry.file_name() == *name) {
            continue;
        }
        // An entry that has vanished meanwhile takes no space.
        let Ok(metadata) = entry.metadata() else { continue };

        let path = entry.path();
        let bytes = if metadata.is_dir() { counter.add(&path) } else { metadata.blocks().saturating_mul(BLOCK_BYTES) };
        if bytes > min_bytes {
            large.push(LargeEntry { path: path.display().to_string(), bytes });
        }
    }
    large
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_foreign_files_are_named_and_counted_once() {
        let data = tempfile::tempdir().unwrap();
        for directory in ["heart", "dumps"] {
            fs::create_dir(data.path().join(directory)).unwrap();
        }
        for file in ["heart/database", "dumps/shop.sql", "blog.sql"] {
            fs::write(data.path().join(file), vec![1; 1 << 20]).unwrap();
        }
        fs::write(data.path().join("node.json"), "{}").unwrap();
        std::os::unix::fs::symlink("heart", data.path().join("link")).unwrap();

        let mut counter = SizeCounter::default();
        let large = large_entries(data.path(), 1 << 19, &mut counter);
        counter.add(data.path());

        let mut names: Vec<_> = large.iter().map(|entry| Path::new(&entry.path).file_name().unwrap()).collect();
        names.sort();
        assert_eq!(names, ["blog.sql", "dumps"]);
        assert_eq!(counter.total(), SizeCounter::default().add(data.path()));
    }
}
