//! The metrics of everything that was active in a second, a minute, or another period.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use super::{Machine, PeriodMetrics};
use crate::api::statistics::SeriesGrouping;
use crate::id::{ApplicationId, InstanceId, InstanceTypeName, VersionNumber};

/// An application, or a part of one, that metrics belong to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subject {
    /// The application.
    pub application: ApplicationId,
    /// The instance type; none for all types together.
    pub instance_type: Option<InstanceTypeName>,
    /// The version; none for all versions together, and for requests that reached no instance.
    pub version: Option<VersionNumber>,
    /// The instance; none for all instances together, and for requests that reached no instance.
    pub instance: Option<InstanceId>,
}

impl Subject {
    /// An application as a whole.
    pub fn of(application: ApplicationId) -> Self {
        Self { application, instance_type: None, version: None, instance: None }
    }

    /// The key for metrics with reduced detail.
    #[must_use]
    pub fn grouped_by(self, series: SeriesGrouping) -> Self {
        let total = Self::of(self.application);
        match series {
            SeriesGrouping::Application => total,
            SeriesGrouping::InstanceType => Self { instance_type: self.instance_type, ..total },
            SeriesGrouping::Version => Self { version: self.version, ..total },
            SeriesGrouping::Instance => self,
        }
    }
}

/// The metrics of one period, as recorded by one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Moment {
    /// The metrics of the node itself; none if they were not measured.
    pub machine: Option<Machine>,
    /// The metrics of the applications that were active.
    pub amounts: BTreeMap<Subject, PeriodMetrics>,
}

impl Moment {
    /// Adds metrics of an application in the same period.
    pub fn add(&mut self, subject: Subject, amount: PeriodMetrics) {
        match self.amounts.entry(subject) {
            Entry::Vacant(slot) => _ = slot.insert(amount),
            Entry::Occupied(mut sum) => sum.get_mut().add_part(&amount),
        }
    }

    /// Adds a later period.
    pub fn add_period(&mut self, later: Self) {
        match (&mut self.machine, later.machine) {
            (Some(machine), Some(later)) => machine.add_period(&later),
            (machine @ None, later) => *machine = later,
            (Some(_), None) => {}
        }

        for (subject, amount) in later.amounts {
            match self.amounts.entry(subject) {
                Entry::Vacant(slot) => _ = slot.insert(amount),
                Entry::Occupied(mut sum) => sum.get_mut().add_period(&amount),
            }
        }
    }
}

/// A node's metrics for the steps of a [`Window`](super::Window).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// The node's processor cores, in thousandths.
    pub cores_milli: u64,
    /// The node's memory in bytes.
    pub memory_size: u64,
    /// The size of the disk with its data directory, in bytes.
    pub disk_size: u64,
    /// The moments by number of the step. Steps without data are omitted.
    pub steps: BTreeMap<u64, Moment>,
}
