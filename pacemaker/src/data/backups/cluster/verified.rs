//! Remembers the objects that have passed a check, so that the check after a fault does not download them again.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use common::time::{Span, Timestamp};
use node::tls::wall_clock;
use parking_lot::Mutex;

/// The time at which each object was read, by the number of its bucket and its name. Clones share their state.
///
/// It is only in memory, so a new leader reads everything once.
#[derive(Clone, Debug, Default)]
pub(super) struct VerifiedObjects(Arc<Mutex<BTreeMap<(u32, String), Timestamp>>>);

impl VerifiedObjects {
    /// Runs `read`, unless the object has already passed.
    pub(super) async fn verify(
        &self,
        bucket: u32,
        object: &str,
        read: impl Future<Output = io::Result<()>>,
    ) -> io::Result<()> {
        let key = (bucket, object.to_owned());
        if self.0.lock().contains_key(&key) {
            return Ok(());
        }

        read.await?;
        self.0.lock().insert(key, wall_clock());
        Ok(())
    }

    /// Forgets an object that is written again.
    pub(super) fn forget(&self, bucket: u32, object: &str) {
        self.0.lock().remove(&(bucket, object.to_owned()));
    }

    /// Forgets the objects that were read at least this long ago.
    pub(super) fn forget_older_than(&self, age: Span) {
        let now = wall_clock();
        self.0.lock().retain(|_, read_at| now.since(*read_at) < age);
    }
}
