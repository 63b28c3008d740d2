//! The faults, one story each, named after the cases in the catalog.

mod clocks;
mod crashes;
mod disks;
mod links;
mod members;
mod mix;

use crate::raft::simulation::world::{Verdict, World};

/// The faults that happen in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scenario {
    /// R1: the leader's process is killed several times.
    KillLeader,
    /// R2: all processes are killed at once while they work.
    KillAll,
    /// R3: one machine, then two, then three lose their power, and data that was not flushed.
    PowerLoss,
    /// R4: the leader is cut off from all others.
    PartitionLeader,
    /// R5: the others hear the leader but it does not hear them, or the other way round.
    OneWay,
    /// R6: two machines cannot reach each other, but both can reach the third.
    Bridge,
    /// R7: links are cut one by one, and restored in another order.
    Swizzle,
    /// R8: the leader is paused for seconds, and then continues.
    DelayLeader,
    /// R10: a follower accepts everything, but answers nothing.
    HungPeer,
    /// R11: the group has one voter, then three, five, and three others, while processes are killed.
    Members,
    /// E1: a flush fails.
    FlushFails,
    /// E2: a bit flips on a machine that is down.
    BitTurns,
    /// E3: a disk takes up to seconds for a flush.
    SlowDisk,
    /// E4: a disk is full for a while.
    FullDisk,
    /// E5: wall clocks are moved by a day, or run too fast or too slow.
    SetClocks,
    /// All kinds of faults, in random order.
    Mix,
}

impl Scenario {
    /// All stories.
    pub(crate) const ALL: [Self; 16] = [
        Self::KillLeader,
        Self::KillAll,
        Self::PowerLoss,
        Self::PartitionLeader,
        Self::OneWay,
        Self::Bridge,
        Self::Swizzle,
        Self::DelayLeader,
        Self::HungPeer,
        Self::Members,
        Self::FlushFails,
        Self::BitTurns,
        Self::SlowDisk,
        Self::FullDisk,
        Self::SetClocks,
        Self::Mix,
    ];

    /// Its name in the environment variable.
    pub(crate) fn name(self) -> String {
        format!("{self:?}")
    }

    /// Plays the story.
    pub(crate) async fn run(self, seed: u64, is_verbose: bool) -> Verdict {
        let world = World::new(seed, self.machines(seed), is_verbose).await;
        world.advance(100..400).await;
        match self {
            Self::KillLeader => crashes::kill_leader(&world).await,
            Self::KillAll => crashes::kill_all(&world).await,
            Self::PowerLoss => crashes::power_loss(&world).await,
            Self::DelayLeader => crashes::pause_leader(&world).await,
            Self::PartitionLeader => links::partition_leader(&world).await,
            Self::OneWay => links::one_way(&world).await,
            Self::Bridge => links::bridge(&world).await,
            Self::Swizzle => links::swizzle(&world).await,
            Self::HungPeer => links::hung_peer(&world).await,
            Self::Members => members::grow_and_shrink(&world).await,
            Self::FlushFails => disks::flush_fails(&world).await,
            Self::BitTurns => disks::bit_flip(&world).await,
            Self::SlowDisk => disks::slow_disk(&world).await,
            Self::FullDisk => disks::full_disk(&world).await,
            Self::SetClocks => clocks::set_clocks(&world).await,
            Self::Mix => mix::random_faults(&world).await,
        }
        world.finish().await
    }

    fn machines(self, seed: u64) -> u64 {
        match self {
            Self::Members => 1,
            // Two that cannot reach each other, and one between them.
            Self::Bridge => 3,
            Self::KillLeader
            | Self::KillAll
            | Self::PowerLoss
            | Self::PartitionLeader
            | Self::OneWay
            | Self::Swizzle
            | Self::DelayLeader
            | Self::HungPeer
            | Self::FlushFails
            | Self::BitTurns
            | Self::SlowDisk
            | Self::FullDisk
            | Self::SetClocks
            | Self::Mix => {
                if seed.is_multiple_of(4) {
                    5
                } else {
                    3
                }
            }
        }
    }
}
