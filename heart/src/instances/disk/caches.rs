//! Deletes the caches of builds: those that exceed the node's budget, and all of them if the disk is nearly full.

use std::io;
use std::time::{Duration, SystemTime};

use common::id::ApplicationId;
use host::Interval;

use super::DiskGuard;
use crate::builds::cache::Cache;
use crate::builds::cache::budget::{self, CacheSizes};
use crate::instances::execute::needed_packages;
use crate::instances::server_copies::trim_bases;
use crate::machine::disk_usage::disk_fill;
use crate::process::kind::ProcessKind;

/// The time between two checks of the budget. A check walks only the caches that a build has used in the meantime.
const BUDGET_INTERVAL: Interval = Interval::new("cache_budget", Duration::from_secs(60));

/// The owner of the cache with the downloads of toolchains.
const NO_APPLICATION: ApplicationId = ApplicationId(0);

impl DiskGuard {
    /// Keeps the caches within the node's budget. Never returns.
    pub(super) async fn watch_caches(&self) {
        let mut sizes = CacheSizes::default();
        let mut ticker = host::aligned_ticker(BUDGET_INTERVAL.get());
        loop {
            ticker.tick().await;
            let guard = self.clone();
            sizes = host::spawn_blocking(move || guard.enforce_budget(sizes)).await.unwrap_or_else(|error| {
                tracing::error!(%error, "could not check the size of the build caches");
                CacheSizes::default()
            });
        }
    }

    /// Deletes the caches that exceed the budget. Returns the sizes for the next call. Blocks.
    fn enforce_budget(&self, mut sizes: CacheSizes) -> CacheSizes {
        let directories = &self.executor.directories;
        trim_bases(directories);
        sizes.update(directories, |application| self.is_cache_in_use(application));

        let max_bytes = budget::max_bytes(disk_fill(&directories.caches()));
        for application in sizes.surplus(max_bytes, SystemTime::now()) {
            self.delete_unless_in_use(application, || {
                tracing::info!(%application, "deleting a build cache that is old or exceeds the node's budget");
                directories.caches_of(application).map(Cache).iter().try_for_each(Cache::clear_with_old_pushes)
            });
        }
        sizes
    }

    /// Deletes unused packages and toolchains, pulled layers, and the caches that no build is using. Blocks.
    pub(super) fn delete_caches(&self) {
        let Some(assignment) = self.assignments.borrow().clone() else { return };
        if let Err(error) = self.executor.packages.evict(&needed_packages(&assignment), &[]) {
            tracing::warn!(%error, "could not remove unused packages");
        }

        let directories = &self.executor.directories;
        trim_bases(directories);
        for application in budget::applications_with_caches(directories) {
            let caches = [directories.cache(application), directories.last_source(application)].map(Cache);
            self.delete_unless_in_use(application, || caches.iter().try_for_each(Cache::clear));
        }
    }

    fn delete_unless_in_use(&self, application: ApplicationId, delete: impl FnOnce() -> io::Result<()>) {
        // No toolchain may be fetched while its cache is deleted.
        let lock = (application == NO_APPLICATION).then(|| self.executor.fetched_toolchains.try_lock());
        if matches!(lock, Some(Err(_))) || self.is_building(application) {
            return;
        }

        if let Err(error) = delete() {
            tracing::warn!(%application, %error, "could not delete a build cache");
        }
    }

    fn is_cache_in_use(&self, application: ApplicationId) -> bool {
        if application == NO_APPLICATION {
            return self.executor.fetched_toolchains.try_lock().is_err();
        }
        self.is_building(application)
    }

    /// True during a build, and while the heart does not know its builds yet.
    fn is_building(&self, application: ApplicationId) -> bool {
        let Some(assignment) = self.assignments.borrow().clone() else { return true };
        assignment.builds.iter().any(|build| {
            build.subject.application_id == application && ProcessKind::of_build(build) == ProcessKind::Build
        })
    }
}
