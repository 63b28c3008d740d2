//! The disk space that points may take on the pacemakers, whose disks often have live data too.

use std::collections::BTreeMap;

use common::api::disks::DiskFill;
use common::assignment::PackageReference;
use common::size::ByteSize;

use crate::limits::{POINTS_DISK_PERCENT, POINTS_LEAVE_FREE_PERCENT};
use crate::records::applications::{Application, Version};
use crate::records::backups::{BackupLocation, Backups, POINT_AUTHOR};
use crate::state::State;

fn percent_of(disk: DiskFill, percent: u64) -> u64 {
    (disk.used.saturating_add(disk.free) / 100).saturating_mul(percent)
}

impl Backups {
    /// The size that its next backup probably has.
    pub(super) fn last_size(&self) -> u64 {
        self.ordinary_backups().next_back().map_or(0, |backup| backup.content.size)
    }
}

impl State {
    /// The packages of all points.
    pub(crate) fn point_packages(&self) -> impl Iterator<Item = &PackageReference> {
        self.applications
            .values()
            .flat_map(|application| &application.protection)
            .flat_map(|protection| protection.definitions.values())
            .flat_map(|stored| stored.definition.packages())
    }

    /// The bytes that are stored only for points. Equal backups are stored once.
    fn bytes_of_points(&self) -> u64 {
        let backups = self.backups().filter(|backup| {
            backup.place == BackupLocation::Pacemakers && backup.requested_by.as_deref() == Some(POINT_AUTHOR)
        });
        let stored = backups.map(|backup| &backup.content).chain(self.point_packages());
        let mut sizes: BTreeMap<_, _> = stored.map(|content| (&content.digest, content.size)).collect();

        // Packages that a release still uses would be stored anyway.
        let releases = self.protected().flat_map(|application| application.versions.values());
        for package in releases.flat_map(Version::packages) {
            sizes.remove(&package.digest);
        }

        sizes.into_values().fold(0, u64::saturating_add)
    }

    /// The bytes that further backups for points may take. None if backups go to a bucket.
    pub(super) fn room_for_backups(&self, disk: DiskFill) -> Option<u64> {
        let next_round = self.all_backups().map(|(_, _, backups)| backups.last_size());
        let reserve = next_round.fold(percent_of(disk, POINTS_LEAVE_FREE_PERCENT), u64::saturating_add);
        let budget = percent_of(disk, POINTS_DISK_PERCENT).saturating_sub(self.bytes_of_points());

        let room = budget.min(disk.free.saturating_sub(reserve));
        self.buckets.current.is_none().then_some(room)
    }

    /// The reason why a new point cannot keep the package of the current release. None if there is room, or if a point
    /// already keeps that package.
    pub(super) fn lacks_room_for_package(&self, application: &Application, disk: DiskFill) -> Option<String> {
        let is_new = application
            .current_version()?
            .own_packages()
            .any(|package| self.point_packages().all(|point_package| point_package != package));
        let budget = percent_of(disk, POINTS_DISK_PERCENT);

        (is_new && self.bytes_of_points() > budget)
            .then(|| format!("the points of the last week take more than their {} of disk space", ByteSize(budget)))
    }
}
