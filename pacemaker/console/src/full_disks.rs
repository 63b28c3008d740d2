//! The nodes whose disks are full, according to their statistics. Unlike measuring a disk, this is cheap.

use common::api::disks::LOW_FREE_BYTES;
use common::api::statistics::NodeSeries;
use common::assignment::DISK_RESERVE_BYTES;
use common::size::ByteSize;
use maud::{Html, html};

use crate::labels::{Tone, state};

/// A disk with so little free space that the applications on its node have a problem.
pub(crate) struct FullDisk<'a> {
    series: &'a NodeSeries,
    free: u64,
}

impl<'a> FullDisk<'a> {
    /// None if the node's disk has enough space, or if that is not known.
    pub(crate) fn of(series: &'a NodeSeries) -> Option<Self> {
        // Steps without data are filled with zeros.
        let free = series.points.iter().rfind(|point| point.cpu_milli.is_some())?.disk_free;
        let is_full = series.disk_size > 0 && free < LOW_FREE_BYTES;
        is_full.then_some(Self { series, free })
    }

    const fn fill(&self) -> &'static str {
        if self.free < DISK_RESERVE_BYTES { "full" } else { "nearly full" }
    }

    /// The mark next to the node's state.
    pub(crate) fn mark(&self) -> Html {
        state(Tone::Bad, &format!("disk {}", self.fill()))
    }

    /// The box at the top of the Storage page.
    pub(crate) fn warning(&self) -> Html {
        let series = self.series;
        html! {
            section .trouble {
                h2 { "The disk of node " (series.node) " (" (series.name) ") is " (self.fill()) }
                p {
                    "It has " (ByteSize(self.free)) " free of " (ByteSize(series.disk_size)) ". "
                    "Delete something, or enlarge the disk."
                }
                div .actions { a .button .main href="?measure=true#disks" { "Show what takes the space" } }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use common::api::statistics::NodePoint;
    use common::id::NodeId;

    use super::*;

    /// A series whose last step has no data yet.
    fn series_with(disk_free: u64) -> NodeSeries {
        NodeSeries {
            node: NodeId(2),
            name: "small".to_owned(),
            cores_milli: 1_000,
            memory_size: 1 << 30,
            disk_size: 1 << 32,
            points: vec![NodePoint { cpu_milli: Some(1), memory: 1, disk_free }, NodePoint::default()],
        }
    }

    #[test]
    fn disk_is_judged_by_its_last_step_with_data() {
        let [full, low, spacious] = [1 << 20, 100 << 20, 1 << 30].map(series_with);

        let warning = FullDisk::of(&full).unwrap().warning().into_string();
        let mark = FullDisk::of(&low).unwrap().mark().into_string();

        assert!(warning.contains("The disk of node 2 (small) is full"), "{warning}");
        assert!(mark.contains("Disk nearly full"), "{mark}");
        assert!(FullDisk::of(&spacious).is_none());
    }
}
