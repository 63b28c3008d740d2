//! The memory, disk space and files that the buffers of all workers share.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use common::id::ApplicationId;
use parking_lot::Mutex;

use crate::config::BufferLimits;

/// One application gets each of the router's limits divided by this number, so that its neighbors keep their buffers.
const APPLICATION_SHARE: u64 = 4;

/// The limits of a router's buffers, and their current use.
#[derive(Debug)]
pub(crate) struct Budget {
    /// The directory on whose disk the files are.
    pub(super) directory: PathBuf,
    /// The largest file of one body.
    pub(crate) request_bytes: u64,
    pub(crate) memory: Arc<Allowance>,
    pub(crate) disk: Arc<Allowance>,
    pub(crate) files: Arc<Allowance>,
    limits_reached: AtomicU64,
}

impl Budget {
    pub(crate) fn new(directory: PathBuf, limits: BufferLimits) -> Self {
        Self {
            directory,
            request_bytes: limits.request_bytes,
            memory: Allowance::new(limits.memory_bytes),
            disk: Allowance::new(limits.disk_bytes),
            files: Allowance::new(limits.files),
            limits_reached: AtomicU64::new(0),
        }
    }

    /// Counts a body that is streamed because its buffer could not grow.
    pub(super) fn count_limit_reached(&self) {
        self.limits_reached.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn limits_reached(&self) -> u64 {
        self.limits_reached.load(Ordering::Relaxed)
    }
}

/// The limit on one resource, and how much of it each application uses.
#[derive(Debug)]
pub(crate) struct Allowance {
    limit: u64,
    usage: Mutex<Usage>,
}

#[derive(Debug, Default)]
struct Usage {
    total: u64,
    by_application: HashMap<ApplicationId, u64>,
}

impl Allowance {
    fn new(limit: u64) -> Arc<Self> {
        Arc::new(Self { limit, usage: Mutex::default() })
    }

    pub(crate) fn used(&self) -> u64 {
        self.usage.lock().total
    }

    /// Takes this amount for an application; `None` if that would exceed its limit or the router's.
    pub(super) fn claim(self: &Arc<Self>, application: ApplicationId, amount: u64) -> Option<Claim> {
        let mut claim = self.empty_claim(application);
        claim.grow(amount, u64::MAX).then_some(claim)
    }

    pub(super) fn empty_claim(self: &Arc<Self>, application: ApplicationId) -> Claim {
        Claim { allowance: Arc::clone(self), application, amount: 0 }
    }
}

/// A part of an [`Allowance`], which is given back when this is dropped.
#[derive(Debug)]
pub(super) struct Claim {
    allowance: Arc<Allowance>,
    application: ApplicationId,
    amount: u64,
}

impl Claim {
    /// Takes more, unless that would exceed a limit. If the machine has little `available`, the router's limit is
    /// lowered to what it can get, and each application's share with it.
    pub(super) fn grow(&mut self, amount: u64, available: u64) -> bool {
        let mut usage = self.allowance.usage.lock();
        let limit = self.allowance.limit.min(usage.total.saturating_add(available));
        let of_application = usage.by_application.get(&self.application).copied().unwrap_or(0);
        if usage.total + amount > limit || of_application + amount > limit / APPLICATION_SHARE {
            return false;
        }

        usage.total += amount;
        usage.by_application.insert(self.application, of_application + amount);
        self.amount += amount;
        true
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let mut usage = self.allowance.usage.lock();
        usage.total -= self.amount;

        let remaining = usage.by_application.remove(&self.application).unwrap_or(0) - self.amount;
        if remaining > 0 {
            usage.by_application.insert(self.application, remaining);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn application_gets_a_quarter_and_all_together_get_the_limit() {
        let allowance = Allowance::new(100);

        let mut claims: Vec<Claim> = (1..=4).map(|id| allowance.claim(ApplicationId(id), 25).unwrap()).collect();
        assert!(allowance.claim(ApplicationId(5), 1).is_none());

        claims.pop();
        assert!(allowance.claim(ApplicationId(1), 1).is_none());
        assert!(allowance.claim(ApplicationId(5), 25).is_some());

        claims.clear();
        assert_eq!(allowance.used(), 0);
        assert!(allowance.usage.lock().by_application.is_empty());
    }

    #[test]
    fn application_gets_only_a_quarter_of_scarce_space() {
        let mut claim = Allowance::new(1_000).empty_claim(ApplicationId(1));

        assert!(claim.grow(10, 40));
        assert!(!claim.grow(1, 30));
    }
}
