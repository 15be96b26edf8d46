//! A string-keyed map with the iteration order of `java.util.HashMap` or `LinkedHashMap`.
//!
//! Connect writes the members of a JSON object in `HashMap` order, so identical bytes require the same order. It depends
//! on the keys' hashes, the table size, and insertion order within a bucket. With nine or more entries in one bucket of
//! a table of 64 or more, Java converts the bucket to a tree and may order those entries differently than this map
//! does; the object is still equal.

use std::{collections::HashMap, sync::Arc};

use smallvec::SmallVec;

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
    /// The position of each key in `entries`; None while the map is small.
    index: Option<HashMap<Arc<str>, usize>>,
}

#[derive(Debug, Clone)]
struct Entry<V> {
    hash: u32,
    key: Arc<str>,
    value: V,
}

/// `String.hashCode`, spread as `HashMap` does.
fn spread_hash(key: &str) -> u32 {
    let add = |hash: u32, unit: u32| hash.wrapping_mul(31).wrapping_add(unit);
    let hash = if key.is_ascii() {
        key.bytes().map(u32::from).fold(0, add)
    } else {
        key.encode_utf16().map(u32::from).fold(0, add)
    };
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
        Self { entries: Vec::new(), capacity, index: None }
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

    /// Makes space for this many more entries. Unlike Java's capacity, it does not affect their order.
    pub(crate) fn reserve(&mut self, entries: usize) {
        self.entries.reserve(entries);
    }

    fn position(&self, key: &str, hash: u32) -> Option<usize> {
        match &self.index {
            Some(index) => index.get(key).copied(),
            None => self.entries.iter().position(|entry| entry.hash == hash && *entry.key == *key),
        }
    }

    /// Returns the value of `key`.
    pub fn get(&self, key: &str) -> Option<&V> {
        self.position(key, spread_hash(key)).map(|position| &self.entries[position].value)
    }

    /// Inserts an entry. An existing key gets the new value and keeps its position.
    pub fn put(&mut self, key: Arc<str>, value: V) {
        let hash = spread_hash(&key);
        match self.position(&key, hash) {
            Some(position) => self.entries[position].value = value,
            None => self.push(Entry { hash, key, value }),
        }
    }

    fn push(&mut self, entry: Entry<V>) {
        if let Some(capacity) = &mut self.capacity {
            *capacity = grown(*capacity, &self.entries, entry.hash);
        }
        if let Some(index) = &mut self.index {
            index.insert(Arc::clone(&entry.key), self.entries.len());
        }
        self.entries.push(entry);
        if self.entries.len() == INDEXED + 1 {
            self.build_index();
        }
    }

    pub(crate) fn remove(&mut self, key: &str) {
        if let Some(position) = self.position(key, spread_hash(key)) {
            self.entries.remove(position);
            self.build_index();
        }
    }

    fn build_index(&mut self) {
        let positions = self.entries.iter().enumerate().map(|(position, entry)| (Arc::clone(&entry.key), position));
        self.index = (self.entries.len() > INDEXED).then(|| positions.collect());
    }

    /// Returns the mask that selects a hash's bucket. In insertion order, there is only one.
    fn bucket_mask(&self) -> u32 {
        self.capacity.map_or(0, |capacity| capacity - 1)
    }

    /// Iterates in Java's order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&Arc<str>, &V)> {
        // Entries of one bucket keep their insertion order, however often the table has grown.
        let rank =
            |(position, entry): (usize, &Entry<V>)| u64::from(entry.hash & self.bucket_mask()) << 32 | position as u64;
        let mut order: SmallVec<u64, INDEXED> = self.entries.iter().enumerate().map(rank).collect();
        order.sort_unstable();
        order.into_iter().map(|rank| &self.entries[rank as u32 as usize]).map(|entry| (&entry.key, &entry.value))
    }

    /// `map = new HashMap<>(map)`, which changes the order with the size of the table.
    pub(crate) fn rehash_as_copy(&mut self) {
        let mask = self.bucket_mask();
        let entries = &mut self.entries;
        if !entries.is_sorted_by_key(|entry| entry.hash & mask) {
            entries.sort_by_key(|entry| entry.hash & mask);
            self.build_index();
        }
        let first = if self.is_empty() { CAPACITY } else { capacity_for(self.len()) };
        let insertions = self.entries.iter().enumerate().skip(TREEIFY_THRESHOLD);
        self.capacity =
            Some(insertions.fold(first, |capacity, (at, entry)| grown(capacity, &self.entries[..at], entry.hash)));
    }
}

impl<V: Clone> JavaMap<V> {
    /// `new HashMap<>(map)`.
    pub(crate) fn copy_of(map: &Self) -> Self {
        let mut copy = map.clone();
        copy.rehash_as_copy();
        copy
    }
}

/// Returns the size of a table with these entries after one with `hash` is added.
fn grown<V>(mut capacity: u32, entries: &[Entry<V>], hash: u32) -> u32 {
    let in_bucket = |entry: &&Entry<V>| (entry.hash ^ hash) & (capacity - 1) == 0;
    let may_be_crowded = capacity < MIN_TREEIFY_CAPACITY && entries.len() >= TREEIFY_THRESHOLD;
    if may_be_crowded && entries.iter().filter(in_bucket).count() >= TREEIFY_THRESHOLD {
        capacity *= 2;
    }
    if entries.len() as u64 + 1 > u64::from(capacity) * 3 / 4 && capacity < CAPACITY_MAX {
        capacity *= 2;
    }
    capacity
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

    #[test]
    fn a_rehashed_map_equals_one_that_is_filled_again() {
        let colliding = (0..16).map(|bits| (0..4).map(|bit| ["Aa", "BB"][bits >> bit & 1]).collect::<String>());
        let distinct = (0..70).map(|number| format!("{}é", number * 37));
        for (words, empty) in [colliding.collect::<Vec<_>>(), distinct.collect()].iter().flat_map(|words| {
            (1..=words.len())
                .flat_map(|count| [JavaMap::hashed(), JavaMap::linked()].map(|empty| (&words[..count], empty)))
        }) {
            let mut map = empty;
            let mut filled = JavaMap::with_table(Some(capacity_for(words.len())));
            words.iter().zip(0..).for_each(|(word, number)| map.put(Arc::from(word.as_str()), number));
            map.iter().for_each(|(key, value)| filled.put(Arc::clone(key), *value));
            map.rehash_as_copy();
            assert_eq!((keys(&map), map.capacity), (keys(&filled), filled.capacity));
            assert!(filled == map, "every key is found");
        }
    }
}
