//! Limits how many of something each client has at once.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

/// The shares in use, by client.
pub(super) struct Quota<K> {
    most: usize,
    shares: Mutex<BTreeMap<K, Share>>,
}

/// Counts against a quota until it is dropped.
pub(super) type Share = Arc<()>;

impl<K: Ord> Quota<K> {
    pub(super) fn new(most: usize) -> Self {
        Self {
            most,
            shares: Mutex::default(),
        }
    }

    /// One more share, unless the client has reached the limit.
    pub(super) fn take(&self, client: K) -> Option<Share> {
        let mut shares = self.shares.lock();
        // The map's own reference is not a share.
        shares.retain(|_, share| Arc::strong_count(share) > 1);
        let share = shares.entry(client).or_default();
        (Arc::strong_count(share) <= self.most).then(|| Arc::clone(share))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_at_its_limit_does_not_affect_others() {
        let quota = Quota::new(2);
        let held = [quota.take("one"), quota.take("one")];

        assert!(held.iter().all(Option::is_some));
        assert!(quota.take("one").is_none());
        assert!(quota.take("other").is_some());
        drop(held);
        assert!(quota.take("one").is_some());
    }
}
