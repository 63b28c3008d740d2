//! The faults, one story each, named after the cases in the catalog.

mod clocks;
mod crashes;
mod disks;
mod links;
mod members;
mod mix;

use crate::simulation::world::{Verdict, World};

/// The faults that happen in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scenario {
    /// The leader's process is killed several times.
    KillLeader,
    /// All processes are killed at once while they work.
    KillAll,
    /// One machine, then two, then three lose their power, and data that was not flushed.
    PowerLoss,
    /// The leader is cut off from all others.
    PartitionLeader,
    /// The others hear the leader but it does not hear them, or the other way round.
    OneWay,
    /// Two machines cannot reach each other, but both can reach the third.
    Bridge,
    /// Links are cut one by one, and restored in another order.
    Swizzle,
    /// The leader is paused for seconds, and then continues.
    PauseLeader,
    /// A follower accepts everything, but answers nothing.
    HungPeer,
    /// The group has one voter, then three, five, and three others, while processes are killed.
    Members,
    /// A flush fails.
    FlushFails,
    /// A bit flips on a machine that is down.
    BitTurns,
    /// A disk takes up to seconds for a flush.
    SlowDisk,
    /// A disk is full for a while.
    FullDisk,
    /// Wall clocks are moved by a day, or run too fast or too slow.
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
        Self::PauseLeader,
        Self::HungPeer,
        Self::Members,
        Self::FlushFails,
        Self::BitTurns,
        Self::SlowDisk,
        Self::FullDisk,
        Self::SetClocks,
        Self::Mix,
    ];

    /// The story's name in the environment variable.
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
            Self::PauseLeader => crashes::pause_leader(&world).await,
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
            // Two machines that cannot reach each other, and a third that reaches both.
            Self::Bridge => 3,
            Self::KillLeader
            | Self::KillAll
            | Self::PowerLoss
            | Self::PartitionLeader
            | Self::OneWay
            | Self::Swizzle
            | Self::PauseLeader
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
