//! A map of large records that is cheap to copy. Every dry run and every comparison copies the state.

use std::collections::BTreeMap;
use std::ops::{Index, RangeBounds};

use common::shared::Shared;
use serde::{Deserialize, Serialize};

/// An ordered map whose copies share each record until one of them changes it. It is stored like a `BTreeMap`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SharedMap<K: Ord, V>(BTreeMap<K, Shared<V>>);

impl<K: Ord, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Ord, V: Clone> SharedMap<K, V> {
    /// The number of records.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// True if it has no record.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// True if it has a record with this key.
    pub fn contains_key(&self, key: &K) -> bool {
        self.0.contains_key(key)
    }

    /// The record with this key.
    pub fn get(&self, key: &K) -> Option<&V> {
        self.0.get(key).map(|record| &**record)
    }

    /// The keys, in ascending order.
    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &K> + ExactSizeIterator + Clone {
        self.0.keys()
    }

    /// The records, in the order of their keys.
    pub fn values(&self) -> impl DoubleEndedIterator<Item = &V> + ExactSizeIterator + Clone {
        self.0.values().map(|record| &**record)
    }

    /// The records with their keys.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &V)> + Clone {
        self.0.iter().map(|(key, record)| (key, &**record))
    }

    /// The records whose keys are in a range.
    pub fn range<R: RangeBounds<K>>(&self, range: R) -> impl DoubleEndedIterator<Item = (&K, &V)> + use<'_, K, V, R> {
        self.0.range(range).map(|(key, record)| (key, &**record))
    }

    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.0.get_mut(key).map(|record| &mut **record)
    }

    /// Copies every record that another map shares.
    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.0.values_mut().map(|record| &mut **record)
    }

    pub(crate) fn insert(&mut self, key: K, record: V) {
        self.0.insert(key, record.into());
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        self.0.remove(key).map(Shared::into_inner)
    }
}

impl<K: Ord, V> Index<&K> for SharedMap<K, V> {
    type Output = V;

    #[expect(clippy::indexing_slicing, reason = "the lint applies to the callers")]
    fn index(&self, key: &K) -> &V {
        &self.0[key]
    }
}
