//! The leaves of a JSON document: every scalar value, by its pointer (RFC 6901). Values are compared as text, since a
//! number may have more digits than a float holds.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::value::RawValue;

/// Maximum depth. Anything deeper is treated as one leaf.
const DEPTH_MAX: usize = 16;
/// Maximum number of leaves. Further ones are ignored.
const LEAVES_MAX: usize = 1_024;

pub(crate) struct Leaves<'a> {
    values: BTreeMap<String, &'a str>,
    /// The document's structure: its pointers without array indices.
    structure: BTreeSet<String>,
}

impl<'a> Leaves<'a> {
    /// Parses a document. Returns `None` unless it is a JSON object or array.
    pub(crate) fn of(bytes: &'a [u8]) -> Option<Self> {
        let document: &RawValue = serde_json::from_slice(bytes).ok()?;
        if !document.get().starts_with(['{', '[']) {
            return None;
        }
        let mut leaves = Self { values: BTreeMap::new(), structure: BTreeSet::new() };
        leaves.add(String::new(), document, 0);
        leaves.structure = leaves.values.keys().map(|pointer| without_indices(pointer)).collect();
        Some(leaves)
    }

    fn add(&mut self, pointer: String, value: &'a RawValue, depth: usize) {
        let text = value.get();
        if self.values.len() >= LEAVES_MAX {
            return;
        }
        if depth < DEPTH_MAX && text.starts_with('{') {
            let members: BTreeMap<String, &RawValue> = serde_json::from_str(text).unwrap_or_default();
            for (name, value) in members {
                self.add(format!("{pointer}/{}", name.replace('~', "~0").replace('/', "~1")), value, depth + 1);
            }
        } else if depth < DEPTH_MAX && text.starts_with('[') {
            let items: Vec<&RawValue> = serde_json::from_str(text).unwrap_or_default();
            for (i, value) in items.into_iter().enumerate() {
                self.add(format!("{pointer}/{i}"), value, depth + 1);
            }
        } else {
            self.values.insert(pointer, text);
        }
    }

    /// Returns whether both documents have the same structure.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        self.structure == other.structure
    }

    /// Returns the pointers, without array indices, that only this document has.
    pub(crate) fn members_not_in(&self, other: &Self) -> Vec<String> {
        self.structure.difference(&other.structure).cloned().collect()
    }

    /// Returns the pointers at which this document has `null`, and the other one a value or a structure.
    pub(crate) fn null_unlike(&self, other: &Self) -> Vec<String> {
        let has_value = |pointer: &String| {
            let below = format!("{pointer}/");
            other.values.iter().any(|(known, value)| known == pointer && *value != "null" || known.starts_with(&below))
        };
        self.values
            .iter()
            .filter(|(pointer, value)| **value == "null" && has_value(pointer))
            .map(|(pointer, _)| pointer.clone())
            .collect()
    }

    /// Returns the percentage of leaves that are equal in both.
    pub(super) fn equal_percent(&self, other: &Self) -> usize {
        let equal = if self.values.len() == other.values.len() {
            self.values.iter().zip(&other.values).filter(|(a, b)| a == b).count()
        } else {
            self.values.iter().filter(|(pointer, value)| other.values.get(*pointer) == Some(value)).count()
        };
        equal * 100 / self.values.len().max(other.values.len()).max(1)
    }

    /// Returns the pointers at which the two differ, or only one has a value.
    pub(super) fn differing(&self, other: &Self) -> Vec<String> {
        let mut pointers: Vec<_> = self.values.keys().chain(other.values.keys()).collect();
        pointers.sort_unstable();
        pointers.dedup();
        let differs = |pointer: &&&String| self.values.get(pointer.as_str()) != other.values.get(pointer.as_str());
        pointers.iter().filter(differs).map(|pointer| (*pointer).clone()).collect()
    }

    /// Returns whether both have a value that no other message of either subscription has, which is unlikely by chance.
    pub(super) fn shares_what_is_unique(&self, other: &Self, [own, others]: [&[&Self]; 2]) -> bool {
        let times = |side: &[&Self], pointer: &str, value: &str| {
            side.iter().filter(|leaves| leaves.values.get(pointer).is_some_and(|known| *known == value)).take(2).count()
        };
        others.len() > 1
            && self.values.iter().any(|(pointer, value)| {
                let is_equal = other.values.get(pointer) == Some(value);
                is_equal && times(own, pointer, value) == 1 && times(others, pointer, value) == 1
            })
    }
}

/// Replaces each array index in a pointer with `*`. A member whose name is a number is replaced too.
fn without_indices(pointer: &str) -> String {
    let parts = pointer
        .split('/')
        .map(|part| if part.bytes().all(|byte| byte.is_ascii_digit()) && !part.is_empty() { "*" } else { part });
    parts.collect::<Vec<_>>().join("/")
}
