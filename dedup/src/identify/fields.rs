//! The field selection: a tree of member names, and whether the named fields are included or excluded.
//!
//! `digest` walks the tree while it parses a message. Equivalent selections compare equal, however they were written.

use std::collections::BTreeSet;

use regex::bytes::{Regex, RegexBuilder};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::digest::{digest, read};
use super::pointer::{POINTERS_MAX, PointerError, pointer_names};
use crate::{Fingerprint, FrameKind};

/// Separates byte-for-byte fingerprints from field fingerprints. Persisted, as are the two seeds below.
const WHOLE_SEED: u64 = 0x6279_7465_666f_7262;
const ALL_BUT_SEED: u64 = 1;
const ONLY_SEED: u64 = 2;
/// Limit on the size of a compiled pattern.
const PATTERN_BYTES_MAX: usize = 256 * 1024;

/// The JSON fields that identify a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fields {
    /// The named fields are excluded and all others are compared.
    pub(super) rest_counts: bool,
    root: FieldTree,
    /// Derived from the selection, so that different selections yield different fingerprints.
    seed: u64,
    pattern: Option<Pattern>,
}

/// A regular expression whose groups are the compared part of a message.
#[derive(Debug, Clone)]
struct Pattern(Regex);

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.0.as_str() == other.0.as_str()
    }
}

impl Eq for Pattern {}

/// The names of one level that lead to a named field.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct FieldTree(Vec<FieldNode>);

#[derive(Debug, Clone, PartialEq, Eq)]
struct FieldNode {
    name: Box<[u8]>,
    /// The name as an array index, if it is a valid one.
    array_index: Option<u64>,
    target: FieldTarget,
}

/// The target of a name in the tree.
#[derive(Debug, Clone, PartialEq, Eq)]
enum FieldTarget {
    /// The next level of names.
    To(FieldTree),
    /// The field itself.
    Field,
    /// The first or second sequence number to extract. It is not part of the digest.
    Number(usize),
}

/// The part of a JSON value that goes into the digest.
#[derive(Debug, Clone, Copy)]
pub(super) enum SelectedPart<'a> {
    All,
    Nothing,
    /// Decided per member, by these names.
    By(&'a FieldTree),
    /// Nothing; the value is extracted as a sequence number.
    Number(usize),
}

/// The digest and sequence numbers extracted from a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ExtractedFields {
    /// Digest of the selected fields.
    pub(super) digest: u128,
    pub(super) numbers: [Option<u64>; 2],
}

impl Fields {
    /// Selects everything except the fields at these JSON pointers.
    ///
    /// # Errors
    /// A pointer is invalid, or there are too many.
    pub fn all_but(pointers: &[&str]) -> Result<Self, PointerError> {
        Self::new(true, pointers)
    }

    /// Selects only the fields at these JSON pointers.
    ///
    /// # Errors
    /// A pointer is invalid, or there are too many.
    pub fn only(pointers: &[&str]) -> Result<Self, PointerError> {
        Self::new(false, pointers)
    }

    /// Applies the selection to what the groups of a regular expression capture, if the message matches. The expression
    /// matches bytes.
    ///
    /// # Errors
    /// The expression is invalid, or has no group.
    pub fn within(self, pattern: &str) -> Result<Self, String> {
        let regex = RegexBuilder::new(pattern).unicode(false).size_limit(PATTERN_BYTES_MAX).build();
        let regex = regex.map_err(|error| error.to_string().lines().last().unwrap_or_default().to_owned())?;
        if regex.captures_len() < 2 {
            return Err("it has no group in parentheses".into());
        }
        Ok(Self { seed: xxh3_64_with_seed(pattern.as_bytes(), self.seed), pattern: Some(Pattern(regex)), ..self })
    }

    /// Returns whether the payload is JSON with one of the selected fields.
    pub(crate) fn are_in(&self, payload: &[u8]) -> bool {
        digest(self, payload).is_some()
    }

    fn new(rest_counts: bool, pointers: &[&str]) -> Result<Self, PointerError> {
        if pointers.len() > POINTERS_MAX {
            return Err(PointerError::TooMany);
        }
        let mut paths: BTreeSet<Vec<String>> = BTreeSet::new();
        for pointer in pointers {
            paths.insert(pointer_names(pointer)?);
        }
        // Sorted, a field precedes the fields nested in it, which are redundant and are skipped.
        let mut seed = if rest_counts { ALL_BUT_SEED } else { ONLY_SEED };
        let mut root = FieldTree::default();
        for path in paths {
            if root.add(&path, &FieldTarget::Field) {
                seed = seed_with(seed, &path);
            }
        }
        Ok(Self { rest_counts, root, seed, pattern: None })
    }

    /// Selects one or two sequence numbers, and the fields that identify their channel.
    pub(super) fn numbered(number: &str, other: Option<&str>, by: &[&str]) -> Result<Self, PointerError> {
        if by.len() > POINTERS_MAX {
            return Err(PointerError::TooMany);
        }
        let mut root = FieldTree::default();
        let mut seed = ONLY_SEED;
        let numbers = [Some(number), other].into_iter().flatten().enumerate();
        let numbers = numbers.map(|(index, pointer)| (pointer, FieldTarget::Number(index)));
        for (pointer, target) in numbers.chain(by.iter().map(|pointer| (*pointer, FieldTarget::Field))) {
            let path = pointer_names(pointer)?;
            if !root.add(&path, &target) {
                return Err(PointerError::Overlap);
            }
            seed = seed_with(seed, &path);
        }
        Ok(Self { rest_counts: false, root, seed, pattern: None })
    }

    /// Extracts the sequence numbers of a message; `None` if it is not JSON.
    pub(super) fn extract(&self, payload: &[u8]) -> Option<ExtractedFields> {
        read(self, payload)
    }

    pub(super) fn seed(&self) -> u64 {
        self.seed
    }

    pub(super) fn root(&self) -> SelectedPart<'_> {
        SelectedPart::By(&self.root)
    }

    pub(super) fn fingerprint(&self, kind: FrameKind, payload: &[u8]) -> Fingerprint {
        let captures = self.pattern.as_ref().and_then(|pattern| pattern.0.captures(payload));
        let groups =
            captures.map(|it| it.iter().skip(1).flatten().map(|group| group.as_bytes()).collect::<Vec<_>>().join(&0));
        let payload = groups.as_deref().unwrap_or(payload);
        match digest(self, payload) {
            Some(digest) => Fingerprint::seeded(kind, &digest.to_le_bytes(), self.seed),
            None => self.fingerprint_of_whole(kind, payload),
        }
    }

    /// Fingerprints all bytes of a payload that cannot be compared by its fields.
    pub(super) fn fingerprint_of_whole(&self, kind: FrameKind, payload: &[u8]) -> Fingerprint {
        Fingerprint::seeded(kind, payload, self.seed ^ WHOLE_SEED)
    }

    pub(super) fn compares_field(&self, pointer: &str) -> bool {
        let Ok(names) = pointer_names(pointer) else { return true };
        let part = names.iter().fold(self.root(), |part, name| self.of_member(part, name.as_bytes()));
        !matches!(part, SelectedPart::Nothing)
    }

    /// Returns the selected part of an object member.
    #[inline]
    pub(super) fn of_member<'a>(&self, part: SelectedPart<'a>, name: &[u8]) -> SelectedPart<'a> {
        // Names are short, so a loop is faster than a call of memcmp.
        self.below(part, |named| named.name.iter().eq(name))
    }

    /// Returns the selected part of an array element.
    #[inline]
    pub(super) fn of_element<'a>(&self, part: SelectedPart<'a>, index: u64) -> SelectedPart<'a> {
        self.below(part, |named| named.array_index == Some(index))
    }

    #[inline]
    fn below<'a>(&self, part: SelectedPart<'a>, is_it: impl Fn(&FieldNode) -> bool) -> SelectedPart<'a> {
        let names = match part {
            SelectedPart::By(names) => names,
            SelectedPart::Number(_) => return SelectedPart::Nothing,
            SelectedPart::All | SelectedPart::Nothing => return part,
        };
        match names.0.iter().find(|named| is_it(named)).map(|named| &named.target) {
            Some(FieldTarget::To(below)) => SelectedPart::By(below),
            Some(FieldTarget::Number(index)) => SelectedPart::Number(*index),
            Some(FieldTarget::Field) if self.rest_counts => SelectedPart::Nothing,
            None if !self.rest_counts => SelectedPart::Nothing,
            Some(FieldTarget::Field) | None => SelectedPart::All,
        }
    }
}

impl FieldTree {
    /// Adds the path to a field; returns false if it is inside, or contains, a field that is already named.
    fn add(&mut self, path: &[String], target: &FieldTarget) -> bool {
        let Some((name, below)) = path.split_first() else { return false };
        if let Some(known) = self.0.iter_mut().find(|named| *named.name == *name.as_bytes()) {
            let FieldTarget::To(names) = &mut known.target else { return false };
            return names.add(below, target);
        }
        // `01` is not an array index (RFC 6901).
        let index = name.parse().ok().filter(|index: &u64| index.to_string() == *name);
        let target = if below.is_empty() {
            target.clone()
        } else {
            let mut names = Self::default();
            names.add(below, target);
            FieldTarget::To(names)
        };
        self.0.push(FieldNode { name: name.as_bytes().into(), array_index: index, target });
        true
    }
}

/// Mixes a path into the seed of a selection.
fn seed_with(seed: u64, path: &[String]) -> u64 {
    let seed = path.iter().fold(seed, |seed, name| xxh3_64_with_seed(name.as_bytes(), seed));
    xxh3_64_with_seed(b"/", seed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equivalent_selections_are_equal() {
        let all_but = |pointers: &[&str]| Fields::all_but(pointers).expect("pointers");
        assert_eq!(all_but(&["/a", "/b/c"]), all_but(&["/b/c", "/a/x", "/a", "/a"]));
        assert_ne!(all_but(&["/a"]), Fields::only(&["/a"]).expect("a pointer"));
        let different = [&["/a/b"][..], &["/a", "/b"], &["/ab"], &["/a"], &[], &["/a~1b"], &["/"]];
        let seeds: BTreeSet<u64> = different.iter().map(|pointers| all_but(pointers).seed).collect();
        assert_eq!(seeds.len(), different.len());
        assert_eq!(Fields::only(&["/a"; POINTERS_MAX + 1]), Err(PointerError::TooMany));
    }

    #[test]
    fn a_pointer_matters_if_it_or_a_nested_field_is_selected() {
        let but = Fields::all_but(&["/a", "/b/0/c"]).expect("pointers");
        let regarded =
            |fields: &Fields| ["/a", "/a/x", "/b", "/b/0/c", "/b/1/c", "/d"].map(|at| fields.compares_field(at));
        assert_eq!(regarded(&but), [false, false, true, false, true, true]);
        let only = Fields::only(&["/a", "/b/0/c"]).expect("pointers");
        assert_eq!(regarded(&only), [true, true, true, true, false, false]);
    }
}
