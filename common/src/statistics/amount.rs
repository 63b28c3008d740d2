//! The metrics of one period.

use super::Latency;
use crate::time::Span;

/// The metrics of an application, or a part of one, in one period.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeriodMetrics {
    /// The number of completed requests, by latency.
    pub latency: Latency,
    /// How many of these requests got a 5xx response, or were broken off by the application.
    pub errors: u64,
    /// The size of all request bodies in bytes.
    pub bytes_in: u64,
    /// The size of all response bodies in bytes.
    pub bytes_out: u64,
    /// The peak memory use in bytes.
    pub memory: u64,
    /// The processor time in milliseconds.
    pub cpu_ms: u64,
}

impl PeriodMetrics {
    /// Adds the metrics of another part in the same period.
    pub fn add_part(&mut self, other: &Self) {
        self.add(other);
        self.memory = self.memory.saturating_add(other.memory);
    }

    /// Adds the metrics of the same part in another period.
    pub fn add_period(&mut self, later: &Self) {
        self.add(later);
        self.memory = self.memory.max(later.memory);
    }

    fn add(&mut self, other: &Self) {
        self.latency.add(&other.latency);
        self.errors = self.errors.saturating_add(other.errors);
        self.bytes_in = self.bytes_in.saturating_add(other.bytes_in);
        self.bytes_out = self.bytes_out.saturating_add(other.bytes_out);
        self.cpu_ms = self.cpu_ms.saturating_add(other.cpu_ms);
    }
}

/// The metrics of a machine in one period.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Machine {
    /// How much of the period has data.
    pub measured_time: Span,
    /// The processor time in milliseconds.
    pub cpu_ms: u64,
    /// The peak memory use in bytes.
    pub memory: u64,
    /// The least free space on the disk with its data directory, in bytes.
    pub disk_free: u64,
}

impl Machine {
    /// Adds the metrics of another period.
    pub fn add_period(&mut self, later: &Self) {
        self.measured_time = Span(self.measured_time.0.saturating_add(later.measured_time.0));
        self.cpu_ms = self.cpu_ms.saturating_add(later.cpu_ms);
        self.memory = self.memory.max(later.memory);
        self.disk_free = self.disk_free.min(later.disk_free);
    }

    /// The average processor use, in thousandths of a core.
    pub fn cpu_milli(&self) -> u64 {
        self.cpu_ms.saturating_mul(1000).checked_div(self.measured_time.0).unwrap_or(0)
    }
}
