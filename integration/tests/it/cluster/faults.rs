//! The faults that the machines of a test can suffer.

use std::collections::BTreeSet;

use anyhow::Result;
use integration::NamespaceCluster;

/// Something that happens to a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    PowerCut,
    CutOff,
    Frozen,
    FullDisk,
    WrongClock,
    /// The machine cannot reach the given machine, but both reach the third.
    PartedFrom(u8),
    /// No machine can reach another machine's pacemaker, so there is no leader.
    NoLeader,
}

/// The faults that have not been repaired.
#[derive(Debug, Default)]
pub(crate) struct Faults(Vec<(u8, Fault)>);

impl Faults {
    /// Causes a fault. A machine that is off suffers no further faults.
    pub(crate) async fn inject(&mut self, cluster: &mut NamespaceCluster, machine: u8, fault: Fault) -> Result<()> {
        if self.0.contains(&(machine, Fault::PowerCut)) || self.0.contains(&(machine, fault)) {
            return Ok(());
        }

        self.0.push((machine, fault));
        match fault {
            Fault::PowerCut => cluster.lose_power(&[machine]).await,
            Fault::CutOff => cluster.network.isolate(machine),
            Fault::Frozen => cluster.pause_machine(machine),
            Fault::FullDisk => cluster.fill_disk(machine, 0),
            Fault::WrongClock => cluster.set_clock(machine, 3_600),
            Fault::PartedFrom(other) => cluster.network.part(machine, other),
            Fault::NoLeader => (1..=3).try_for_each(|machine| cluster.network.block_api(machine)),
        }
    }

    /// Ends all faults.
    pub(crate) fn repair(&mut self, cluster: &mut NamespaceCluster) -> Result<()> {
        cluster.network.heal()?;

        let mut powered_off = BTreeSet::new();
        for (machine, fault) in self.0.drain(..) {
            match fault {
                Fault::PowerCut => powered_off.extend([machine]),
                Fault::Frozen => cluster.resume_machine(machine)?,
                Fault::FullDisk => cluster.empty_disk(machine)?,
                Fault::WrongClock => cluster.set_clock(machine, 0)?,
                Fault::CutOff | Fault::PartedFrom(_) | Fault::NoLeader => {}
            }
        }

        powered_off.into_iter().try_for_each(|machine| cluster.restore_power(machine))
    }
}
