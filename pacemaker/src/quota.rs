//! Limits how many of something each client has at once.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

/// The shares in use, by client.
pub(crate) struct Quota<K> {
    limit: usize,
    permits: Mutex<BTreeMap<K, Permit>>,
}

/// Counts against a quota until it is dropped.
pub(crate) type Permit = Arc<()>;

impl<K: Ord> Quota<K> {
    pub(crate) fn new(limit: usize) -> Self {
        Self { limit, permits: Mutex::default() }
    }

    /// One more share, unless the client has reached the limit.
    pub(crate) fn acquire(&self, client: K) -> Option<Permit> {
        let mut permits = self.permits.lock();
        // The map's own reference is not a share.
        permits.retain(|_, permit| Arc::strong_count(permit) > 1);
        let permit = permits.entry(client).or_default();
        (Arc::strong_count(permit) <= self.limit).then(|| Arc::clone(permit))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_at_its_limit_does_not_affect_others() {
        let quota = Quota::new(2);
        let permits = [quota.acquire("one"), quota.acquire("one")];

        assert!(permits.iter().all(Option::is_some));
        assert!(quota.acquire("one").is_none());
        assert!(quota.acquire("other").is_some());
        drop(permits);
        assert!(quota.acquire("one").is_some());
    }
}
