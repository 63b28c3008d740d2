//! The one budget that the caches of all applications on a node share.
//!
//! An application keeps or loses all of its caches together, because tools do not expect half of their files.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::time::{Duration, SystemTime};

use common::api::disks::DiskFill;
use common::assignment::IMAGES_MAX_BYTES;
use common::id::ApplicationId;

use crate::machine::directories::Directories;
use crate::machine::disk_usage::entries;

/// The largest budget: enough for the pulled layers of two releases of the maximum size.
const MAX_BYTES: u64 = 2 * IMAGES_MAX_BYTES;
/// Caches take at most one in this many bytes of the disk, because losing them only costs time.
const DISK_SHARE: u64 = 5;
/// The time for which the caches of an application outlast its last build. After a month, much of them is outdated.
const UNUSED_MAX_AGE: Duration = Duration::from_hours(30 * 24);

/// The budget of a disk, in bytes.
pub(crate) fn max_bytes(fill: DiskFill) -> u64 {
    match fill.used.saturating_add(fill.free) {
        // The disk does not report its size.
        0 => MAX_BYTES,
        size => MAX_BYTES.min(size / DISK_SHARE),
    }
}

/// The caches of one application.
#[derive(Clone, Copy, Debug)]
struct CacheUsage {
    last_used: SystemTime,
    bytes: u64,
}

/// The sizes of a node's caches, as last measured.
#[derive(Clone, Debug, Default)]
pub(crate) struct CacheSizes(BTreeMap<ApplicationId, CacheUsage>);

impl CacheSizes {
    /// Measures the caches that were used since the last call. A cache that is still in use keeps its earlier size.
    /// Blocks.
    pub(crate) fn update(&mut self, directories: &Directories, is_in_use: impl Fn(ApplicationId) -> bool) {
        let applications = applications_with_caches(directories);
        self.0.retain(|application, _| applications.contains(application));

        for application in applications {
            let Some(last_used) = last_use(directories, application) else { continue };
            let is_unchanged = self.0.get(&application).is_some_and(|usage| usage.last_used == last_used);
            if is_unchanged || is_in_use(application) {
                continue;
            }

            let mut counter = host::SizeCounter::default();
            let bytes = directories.caches_of(application).iter().map(|path| counter.add(path)).sum();
            self.0.insert(application, CacheUsage { last_used, bytes });
        }
    }

    /// The applications whose caches are too old, or do not fit next to more recently used ones. A cache that is too
    /// large by itself displaces no other.
    pub(crate) fn surplus(&self, max_bytes: u64, now: SystemTime) -> Vec<ApplicationId> {
        let mut newest_first: Vec<_> = self.0.iter().filter(|(_, usage)| usage.bytes > 0).collect();
        newest_first.sort_by_key(|(_, usage)| Reverse(usage.last_used));

        let mut remaining = max_bytes;
        let mut surplus = Vec::new();
        for (application, usage) in newest_first {
            let is_too_old = now.duration_since(usage.last_used).is_ok_and(|age| age > UNUSED_MAX_AGE);
            if is_too_old || usage.bytes > remaining {
                surplus.push(*application);
            } else {
                remaining -= usage.bytes;
            }
        }
        surplus
    }
}

/// The applications that have a directory in one of the stores. Blocks.
pub(crate) fn applications_with_caches(directories: &Directories) -> BTreeSet<ApplicationId> {
    let stores = directories.cache_stores();
    let names = stores.iter().flat_map(|store| entries(store)).map(|(name, _)| name);
    names.filter_map(|name| name.parse().ok().map(ApplicationId)).collect()
}

/// When an application's caches were last used. This is the time of the last change, which a build cannot set.
fn last_use(directories: &Directories, application: ApplicationId) -> Option<SystemTime> {
    let paths = directories.caches_of(application);
    let times = paths.iter().filter_map(|path| {
        let metadata = fs::metadata(path).ok()?;
        let seconds = u64::try_from(metadata.ctime()).ok()?;
        let nanoseconds = u32::try_from(metadata.ctime_nsec()).ok()?;
        Some(SystemTime::UNIX_EPOCH + Duration::new(seconds, nanoseconds))
    });
    times.max()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The surplus of a budget of 100 bytes. Each cache has an age in days and a size. Applications count from 1.
    fn surplus_of(caches: &[(u64, u64)]) -> Vec<u64> {
        let now = SystemTime::now();
        let usages = caches
            .iter()
            .map(|(days, bytes)| CacheUsage { last_used: now - Duration::from_hours(days * 24), bytes: *bytes });
        let sizes = CacheSizes((1..).map(ApplicationId).zip(usages).collect());
        sizes.surplus(100, now).iter().map(|application| application.0).collect()
    }

    #[test]
    fn caches_that_each_fit_the_budget_must_also_fit_together() {
        assert_eq!(surplus_of(&[(2, 40), (3, 40), (1, 40)]), [2]);
        assert_eq!(surplus_of(&[(2, 60), (1, 40)]), [0; 0]);
    }

    #[test]
    fn cache_that_exceeds_the_budget_displaces_no_other() {
        assert_eq!(surplus_of(&[(0, 101), (5, 90)]), [1]);
    }

    #[test]
    fn cache_is_dropped_a_month_after_its_last_build() {
        assert_eq!(surplus_of(&[(29, 1), (31, 1), (31, 0)]), [2]);
    }

    #[test]
    fn budget_is_a_fifth_of_a_small_disk() {
        assert_eq!(max_bytes(DiskFill { used: 30 << 30, free: 5 << 30 }), 7 << 30);
        assert_eq!(max_bytes(DiskFill { used: 0, free: 1 << 40 }), 32 << 30);
    }

    #[test]
    fn pulled_layers_count_with_the_build_cache_once_the_build_has_ended() {
        let data = tempfile::tempdir().unwrap();
        let directories = Directories::new(data.path().to_owned());
        let application = ApplicationId(7);
        for directory in directories.caches_of(application) {
            host::write_private(&directory.join("file"), &vec![1; 100_000]).unwrap();
        }
        let mut sizes = CacheSizes::default();

        sizes.update(&directories, |_| true);
        let during_the_build = sizes.surplus(150_000, SystemTime::now());
        sizes.update(&directories, |_| false);

        assert!(during_the_build.is_empty());
        assert_eq!(sizes.surplus(150_000, SystemTime::now()), [application]);
    }
}
