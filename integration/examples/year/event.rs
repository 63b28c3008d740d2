//! The events of the simulated year, in order.

use std::fmt::{self, Display, Formatter};

use anyhow::{Context as _, Result};

use crate::admin::Admin;
use crate::{instances, machines, network, pacemakers, storage};

/// Something that happens to a cluster, with what its admin does about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    /// A new machine joins.
    Join,
    /// An agent dies.
    Crash,
    /// The machine that leads loses its power.
    LeaderPower,
    /// A machine that only serves loses its power.
    HeartPower,
    /// A machine is replaced by another.
    Replace,
    /// A cable is pulled.
    Cable,
    /// Two machines are cut off from the others.
    Partition,
    /// Every machine gets a new `pm`.
    Upgrade,
    /// The disk of a pacemaker that follows fills up.
    FollowerDisk,
    /// The disk of the pacemaker that leads fills up.
    LeaderDisk,
    /// The leader's clock is wrong for a moment.
    Clock,
    /// Machines get new addresses.
    Move,
    /// A firewall closes the leader's API port.
    Firewall,
    /// The leader loses the address that it advertises.
    LeaderMove,
    /// A machine's cable loses a fifth of its packets.
    BadCable,
    /// A follower's disk takes two seconds per write.
    SlowDisk,
    /// An application is too slow for its load.
    SlowApplication,
    /// All instances end up on one machine, which is lost next.
    Crowding,
    /// Instances are spread evenly after a machine was drained.
    Rebalance,
    /// Two of three pacemakers are lost for good.
    LoseMajority,
    /// Everything is lost but the backup.
    Restore,
}

impl Event {
    /// The whole year.
    const ALL: [Self; 21] = [
        Self::Join,
        Self::Crash,
        Self::LeaderPower,
        Self::HeartPower,
        Self::Replace,
        Self::Cable,
        Self::Partition,
        Self::Upgrade,
        Self::FollowerDisk,
        Self::LeaderDisk,
        Self::Clock,
        Self::Move,
        Self::Firewall,
        Self::LeaderMove,
        Self::BadCable,
        Self::SlowDisk,
        Self::SlowApplication,
        Self::Crowding,
        Self::Rebalance,
        Self::LoseMajority,
        Self::Restore,
    ];

    /// The events with these names; all of them when none is named.
    pub(crate) fn select(names: impl Iterator<Item = String>) -> Result<Vec<Self>> {
        let find = |name: String| {
            let choices = Self::ALL.map(Self::name).join(", ");
            Self::ALL
                .into_iter()
                .find(|event| event.name() == name)
                .with_context(|| format!("there is no event {name}; there are {choices}"))
        };
        let selected: Vec<Self> = names.map(find).collect::<Result<_>>()?;
        Ok(if selected.is_empty() { Self::ALL.into() } else { selected })
    }

    /// The name on the command line.
    fn name(self) -> &'static str {
        match self {
            Self::Join => "join",
            Self::Crash => "crash",
            Self::LeaderPower => "leader-power",
            Self::HeartPower => "heart-power",
            Self::Replace => "replace",
            Self::Cable => "cable",
            Self::Partition => "partition",
            Self::Upgrade => "upgrade",
            Self::FollowerDisk => "follower-disk",
            Self::LeaderDisk => "leader-disk",
            Self::Clock => "clock",
            Self::Move => "move",
            Self::Firewall => "firewall",
            Self::LeaderMove => "leader-move",
            Self::BadCable => "bad-cable",
            Self::SlowDisk => "slow-disk",
            Self::SlowApplication => "slow-application",
            Self::Crowding => "crowding",
            Self::Rebalance => "rebalance",
            Self::LoseMajority => "lose-majority",
            Self::Restore => "restore",
        }
    }

    /// The description of the event in the table.
    pub(crate) fn description(self) -> &'static str {
        match self {
            Self::Join => "a machine joins",
            Self::Crash => "an agent is killed, and its service starts it again",
            Self::LeaderPower => "the machine that leads loses its power, and has it back",
            Self::HeartPower => "a machine with applications loses its power, and has it back",
            Self::Replace => "a machine is drained and removed, and a new one takes its place",
            Self::Cable => "a machine's cable is pulled, and put back",
            Self::Partition => "two machines, the leader among them, are cut off from the others",
            Self::Upgrade => "every machine gets a new `pm`, one after the other",
            Self::FollowerDisk => "the disk of a pacemaker that follows is full",
            Self::LeaderDisk => "the disk of the pacemaker that leads is full",
            Self::Clock => "the leader's clock is an hour ahead for ten seconds; then a machine joins",
            Self::Move => "a pacemaker and a machine with applications get new addresses",
            Self::Firewall => "a firewall closes the leader's API port",
            Self::LeaderMove => "the leader loses the address that it advertises",
            Self::BadCable => "a machine's cable loses a fifth of its packets",
            Self::SlowDisk => "a follower's disk takes two seconds per write",
            Self::SlowApplication => "an application is too slow for its load",
            Self::Crowding => "all instances end up on one machine, which is lost next",
            Self::Rebalance => "instances are spread evenly after a machine was drained",
            Self::LoseMajority => "two of three pacemakers are lost for good",
            Self::Restore => "all machines are lost, and the backup is restored",
        }
    }

    /// Whether requests have nowhere to go for a while.
    pub(crate) fn ends_everything(self) -> bool {
        self == Self::Restore
    }

    /// Causes the event, and reacts as an administrator would. Fails if the cluster misbehaves.
    pub(crate) async fn run(self, admin: &mut Admin) -> Result<()> {
        match self {
            Self::Join => machines::join(admin).await,
            Self::Crash => machines::crash(admin).await,
            Self::LeaderPower => machines::leader_power_cut(admin).await,
            Self::HeartPower => machines::heart_power_cut(admin).await,
            Self::Replace => machines::replace(admin).await,
            Self::Cable => network::pull_cable(admin).await,
            Self::Partition => network::partition(admin).await,
            Self::Upgrade => machines::upgrade(admin).await,
            Self::FollowerDisk => storage::follower_disk(admin).await,
            Self::LeaderDisk => storage::leader_disk(admin).await,
            Self::Clock => pacemakers::clock(admin).await,
            Self::Move => network::new_addresses(admin).await,
            Self::Firewall => network::firewall(admin).await,
            Self::LeaderMove => network::leader_address(admin).await,
            Self::BadCable => network::bad_cable(admin).await,
            Self::SlowDisk => storage::slow_disk(admin).await,
            Self::SlowApplication => instances::slow_application(admin).await,
            Self::Crowding => instances::crowding(admin).await,
            Self::Rebalance => instances::rebalance(admin).await,
            Self::LoseMajority => pacemakers::lose_majority(admin).await,
            Self::Restore => pacemakers::restore(admin).await,
        }
    }
}

impl Display for Event {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
