//! A string-keyed map with the iteration order of `java.util.HashMap` or `LinkedHashMap`.
//!
//! Connect writes the members of a JSON object in `HashMap` order, so identical bytes require the same order. It depends
//! on the keys' hashes, the table size, and insertion order within a bucket. With nine or more entries in one bucket of
//! a table of 64 or more, Java converts the bucket to a tree and may order those entries differently than this map
//! does; the object is still equal.

use std::{collections::HashMap, sync::Arc};

const CAPACITY: u32 = 16;
/// Java's maximum table size.
const CAPACITY_MAX: u32 = 1 << 30;
/// Bucket size at which Java grows a small table, or converts the bucket to a tree in a large one.
const TREEIFY_THRESHOLD: usize = 8;
const MIN_TREEIFY_CAPACITY: u32 = 64;
/// Up to this many entries, a linear search is faster than an index.
const INDEXED: usize = 16;

/// A map from strings that iterates in the order of its Java counterpart.
#[derive(Debug, Clone)]
pub struct JavaMap<V> {
    entries: Vec<Entry<V>>,
    /// The size of Java's table; None for insertion order.
    capacity: Option<u32>,
    /// The position of each key in `entries`; empty while the map is small.
    index: HashMap<Arc<str>, usize>,
}

#[derive(Debug, Clone)]
struct Entry<V> {
    hash: u32,
    key: Arc<str>,
    value: V,
}

/// `String.hashCode`, spread as `HashMap` does.
fn spread_hash(key: &str) -> u32 {
    let hash = key.encode_utf16().fold(0_u32, |hash, unit| hash.wrapping_mul(31).wrapping_add(u32::from(unit)));
    hash ^ (hash >> 16)
}

/// Returns the power of two that holds `size` entries without growing.
fn capacity_for(size: usize) -> u32 {
    // Java computes size / 0.75 and rounds up.
    let wanted = (size as u64 * 4).div_ceil(3);
    u32::try_from(wanted.next_power_of_two()).unwrap_or(CAPACITY_MAX).min(CAPACITY_MAX)
}

impl<V> JavaMap<V> {
    /// `new HashMap<>()`.
    pub fn hashed() -> Self {
        Self::with_table(Some(CAPACITY))
    }

    /// `new HashMap<>(size)`: the size of the table, which grows once it is three quarters full.
    pub(crate) fn with_capacity(size: usize) -> Self {
        let size = u32::try_from(size).unwrap_or(CAPACITY_MAX).min(CAPACITY_MAX);
        Self::with_table(Some(size.next_power_of_two()))
    }

    /// `new HashSet<>(keys)`.
    pub(crate) fn set_of<'a>(keys: impl ExactSizeIterator<Item = &'a Arc<str>>) -> Self
    where
        V: Default,
    {
        let mut set = Self::with_table(Some(capacity_for(keys.len().max(12))));
        for key in keys {
            set.put(Arc::clone(key), V::default());
        }
        set
    }

    /// `new LinkedHashMap<>()`.
    pub fn linked() -> Self {
        Self::with_table(None)
    }

    fn with_table(capacity: Option<u32>) -> Self {
        Self { entries: Vec::new(), capacity, index: HashMap::new() }
    }

    pub(crate) fn is_linked(&self) -> bool {
        self.capacity.is_none()
    }

    /// Returns true if there are no entries.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    fn position(&self, key: &str) -> Option<usize> {
        if self.entries.len() > INDEXED {
            return self.index.get(key).copied();
        }
        self.entries.iter().position(|entry| *entry.key == *key)
    }

    /// Returns the value of `key`.
    pub fn get(&self, key: &str) -> Option<&V> {
        self.position(key).map(|position| &self.entries[position].value)
    }

    /// Inserts an entry. An existing key gets the new value and keeps its position.
    pub fn put(&mut self, key: Arc<str>, value: V) {
        if let Some(position) = self.position(&key) {
            self.entries[position].value = value;
            return;
        }
        let hash = spread_hash(&key);
        if let Some(capacity) = self.capacity {
            let in_place = |entry: &&Entry<V>| (entry.hash ^ hash) & (capacity - 1) == 0;
            let mut capacity = capacity;
            if capacity < MIN_TREEIFY_CAPACITY && self.entries.iter().filter(in_place).count() >= TREEIFY_THRESHOLD {
                capacity *= 2;
            }
            if self.entries.len() as u64 + 1 > u64::from(capacity) * 3 / 4 && capacity < CAPACITY_MAX {
                capacity *= 2;
            }
            self.capacity = Some(capacity);
        }
        self.entries.push(Entry { hash, key: Arc::clone(&key), value });
        match self.entries.len() {
            ..=INDEXED => {}
            count if count == INDEXED + 1 => self.build_index(),
            count => {
                self.index.insert(key, count - 1);
            }
        }
    }

    pub(crate) fn remove(&mut self, key: &str) {
        if let Some(position) = self.position(key) {
            self.entries.remove(position);
            self.build_index();
        }
    }

    fn build_index(&mut self) {
        let positions = self.entries.iter().enumerate().map(|(position, entry)| (Arc::clone(&entry.key), position));
        self.index = if self.entries.len() > INDEXED { positions.collect() } else { HashMap::new() };
    }

    /// Iterates in Java's order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&Arc<str>, &V)> {
        let mut order: Vec<&Entry<V>> = self.entries.iter().collect();
        if let Some(capacity) = self.capacity {
            // The sort is stable: entries of one bucket keep their insertion order, however often the table has grown.
            order.sort_by_key(|entry| entry.hash & (capacity - 1));
        }
        order.into_iter().map(|entry| (&entry.key, &entry.value))
    }
}

impl<V: Clone> JavaMap<V> {
    /// `new HashMap<>(map)`.
    pub(crate) fn copy_of(map: &Self) -> Self {
        let mut copy = if map.is_empty() { Self::hashed() } else { Self::with_table(Some(capacity_for(map.len()))) };
        for (key, value) in map.iter() {
            copy.put(Arc::clone(key), value.clone());
        }
        copy
    }
}

/// Maps are equal if they have the same entries, in any order.
impl<V: PartialEq> PartialEq for JavaMap<V> {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.entries.iter().all(|entry| other.get(&entry.key) == Some(&entry.value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(map: &JavaMap<u8>) -> String {
        map.iter().map(|(key, _)| key.to_string()).collect::<Vec<_>>().join(",")
    }

    #[test]
    fn entries_are_iterated_in_javas_order() {
        let mut map = JavaMap::hashed();
        for key in ["price", "symbol", "quantity", "time", "a"] {
            map.put(Arc::from(key), 0);
        }
        // As `new HashMap<>()` of Java 25 prints them.
        assert_eq!(keys(&map), "symbol,a,quantity,price,time");
        map.remove("a");
        assert_eq!((map.len(), map.get("a"), map.get("time")), (4, None, Some(&0)));
    }

    #[test]
    fn a_large_map_finds_its_members_and_grows_its_table() {
        let mut map = JavaMap::hashed();
        for key in 0..40 {
            map.put(Arc::from(key.to_string()), key);
        }
        assert_eq!((map.capacity, map.get("39")), (Some(64), Some(&39)));
        map.remove("0");
        assert_eq!((map.get("39"), map.get("0"), map.len()), (Some(&39), None, 39));
    }

    #[test]
    fn a_crowded_bucket_grows_a_small_table() {
        // `Aa` and `BB` have the same hash, and so do all equally long words built from them.
        let words: Vec<String> =
            (0..16).map(|bits| (0..4).map(|bit| if bits >> bit & 1 == 0 { "Aa" } else { "BB" }).collect()).collect();
        let mut map = JavaMap::hashed();
        for word in &words[..9] {
            map.put(Arc::from(word.as_str()), 0);
        }
        assert_eq!(map.capacity, Some(32));
    }
}
