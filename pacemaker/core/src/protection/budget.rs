//! The disk space that points may take on the pacemakers, whose disks often have live data too.

use std::collections::BTreeMap;

use common::api::disks::DiskFill;
use common::assignment::PackageReference;
use common::size::ByteSize;

use crate::data::backups::nightly;
use crate::data::backups::plans::stored_backups;
use crate::limits::{POINTS_DISK_PERCENT, POINTS_LEAVE_FREE_PERCENT};
use crate::protection::protected;
use crate::records::applications::{Application, Version};
use crate::records::backups::{BackupLocation, Backups, POINT_AUTHOR};
use crate::state::State;

fn percent_of(disk: DiskFill, percent: u64) -> u64 {
    (disk.used.saturating_add(disk.free) / 100).saturating_mul(percent)
}

/// The size that its next backup probably has.
pub(super) fn last_size(backups: &Backups) -> u64 {
    backups.ordinary_backups().next_back().map_or(0, |backup| backup.content.size)
}

/// The packages of all points.
pub(crate) fn point_packages(state: &State) -> impl Iterator<Item = &PackageReference> {
    state
        .applications
        .values()
        .flat_map(|application| &application.protection)
        .flat_map(|protection| protection.definitions.values())
        .flat_map(|stored| stored.definition.packages())
}

/// The bytes that are stored only for points. Equal backups are stored once.
fn bytes_of_points(state: &State) -> u64 {
    let backups = stored_backups(state).filter(|backup| {
        backup.place == BackupLocation::Pacemakers && backup.requested_by.as_deref() == Some(POINT_AUTHOR)
    });
    let stored = backups.flat_map(|backup| backup.objects().map(|(content, _)| content)).chain(point_packages(state));
    let mut sizes: BTreeMap<_, _> = stored.flat_map(|content| state.archives_of(content)).collect();

    // Packages that a release still uses would be stored anyway.
    let releases = protected(state).flat_map(|application| application.versions.values());
    for (archive, _) in releases.flat_map(Version::packages).flat_map(|package| state.archives_of(package)) {
        sizes.remove(archive);
    }

    sizes.into_values().fold(0, u64::saturating_add)
}

/// The bytes that further backups for points may take. None if backups go to a bucket.
pub(super) fn room_for_backups(state: &State, disk: DiskFill) -> Option<u64> {
    let next_round = nightly::all_backups(state).map(|(_, _, backups)| last_size(backups));
    let reserve = next_round.fold(percent_of(disk, POINTS_LEAVE_FREE_PERCENT), u64::saturating_add);
    let budget = percent_of(disk, POINTS_DISK_PERCENT).saturating_sub(bytes_of_points(state));

    let room = budget.min(disk.free.saturating_sub(reserve));
    state.buckets.current.is_none().then_some(room)
}

/// The reason why a new point cannot keep the package of the current release. None if there is room, or if a point
/// already keeps that package.
pub(super) fn lacks_room_for_package(state: &State, application: &Application, disk: DiskFill) -> Option<String> {
    let is_new = application
        .current_version()?
        .own_packages()
        .any(|package| point_packages(state).all(|point_package| point_package != package));
    let budget = percent_of(disk, POINTS_DISK_PERCENT);

    (is_new && bytes_of_points(state) > budget)
        .then(|| format!("the points of the last week take more than their {} of disk space", ByteSize(budget)))
}
