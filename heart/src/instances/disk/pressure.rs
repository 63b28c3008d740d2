//! Decides how short of space a disk is, and whose `/tmp` is worth a restart. Pure.

use std::time::Duration;

use common::api::disks::DiskFill;

/// The fastest growth that is noticed in time, in bytes per millisecond.
const GROWTH_MAX: u64 = 1 << 20;
/// The bounds of the time between two checks, in milliseconds.
const DELAY_MILLIS: (u64, u64) = (100, 10_000);

/// The shortage of space. Each level includes the remedies of the levels before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum DiskPressure {
    /// The disk has room, or does not report its size.
    None,
    /// Stopped instances lose their `/tmp`.
    Crowded,
    /// Caches and unused packages are deleted.
    High,
    /// An instance may be restarted.
    Critical,
}

impl DiskPressure {
    pub(super) fn of(fill: DiskFill) -> Self {
        if fill.excess() == 0 {
            Self::None
        } else if fill.spare() > 0 {
            Self::Crowded
        } else if fill.free >= fill.margin() {
            Self::High
        } else {
            Self::Critical
        }
    }
}

/// The time until the next check.
pub(super) fn delay(fill: DiskFill) -> Duration {
    let millis = fill.free.saturating_sub(fill.margin()) / GROWTH_MAX;
    Duration::from_millis(millis.clamp(DELAY_MILLIS.0, DELAY_MILLIS.1))
}

/// True if so much was written between two checks that a search for a culprit could have another result.
pub(super) fn has_grown(before: DiskFill, now: DiskFill) -> bool {
    before.free.saturating_sub(now.free) > now.margin() / 128
}

/// True if there is time to let a deletion finish, which may make a restart unnecessary.
pub(super) fn can_wait(before: DiskFill, now: DiskFill) -> bool {
    now.free > now.margin() / 4 * 3 || !has_grown(before, now)
}

/// Chooses the `/tmp` to delete, and returns its index in `sizes`.
///
/// Deleting it must free half the margin, or double the free space. Otherwise, data or other programs have filled the
/// disk, and a restart would not help.
pub(super) fn choose(sizes: &[u64], fill: DiskFill) -> Option<usize> {
    let worthwhile = fill.free.clamp(fill.margin() / 8, fill.margin() / 2);
    let (index, bytes) = sizes.iter().enumerate().max_by_key(|(_, bytes)| **bytes)?;
    (DiskPressure::of(fill) == DiskPressure::Critical && *bytes >= worthwhile).then_some(index)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A disk of 100 GiB with this many MiB free.
    fn disk(free: u64) -> DiskFill {
        DiskFill { used: (100 << 30) - (free << 20), free: free << 20 }
    }

    #[test]
    fn caches_go_before_an_instance_is_restarted() {
        assert_eq!(DiskPressure::of(DiskFill::default()), DiskPressure::None);
        assert_eq!(DiskPressure::of(disk(30_000)), DiskPressure::None);
        assert_eq!(DiskPressure::of(disk(2000)), DiskPressure::Crowded);
        assert_eq!(DiskPressure::of(disk(1000)), DiskPressure::High);
        assert_eq!(DiskPressure::of(disk(700)), DiskPressure::Critical);
    }

    #[test]
    fn largest_tmp_is_chosen_only_on_a_critical_disk() {
        let sizes = [1 << 30, 8 << 30, 0];

        assert_eq!(choose(&sizes, disk(700)), Some(1));
        assert_eq!(choose(&sizes, disk(1000)), None);
    }

    #[test]
    fn disk_that_others_have_filled_restarts_nothing() {
        assert_eq!(choose(&[300 << 20], disk(700)), None);
        assert_eq!(choose(&[90 << 20], disk(0)), None);
    }

    #[test]
    fn smaller_tmp_is_chosen_before_it_takes_the_last_space() {
        assert_eq!(choose(&[160 << 20], disk(150)), Some(0));
    }

    #[test]
    fn deletion_is_awaited_unless_it_loses_the_race() {
        assert!(can_wait(disk(710), disk(700)));
        assert!(can_wait(disk(100), disk(100)));
        assert!(!can_wait(disk(510), disk(500)));
    }

    #[test]
    fn checks_are_rare_until_space_is_short() {
        assert_eq!(delay(disk(30_000)), Duration::from_secs(10));
        assert_eq!(delay(disk(800)), Duration::from_millis(100));
    }
}
