//! A single-pass JSON parser that computes the digest of the selected fields without building a document.
//!
//! A member's digest covers its name and value. An object's digest is derived from the sum of its members' digests, so
//! order is irrelevant and nothing is sorted or buffered. An array element uses its index as its name. Digests are
//! persisted in fingerprints: the values in the `golden_fingerprints` test must not change.

use xxhash_rust::xxh3::{xxh3_128, xxh3_128_with_seed};

use super::fields::{ExtractedFields, Fields, SelectedPart};
use super::number::number;
use super::text::{Scratch, run_end, unescape};

/// Maximum nesting depth, so that a hostile message cannot overflow the stack.
const DEPTH_MAX: u32 = 64;

/// Type tags, so that `"1"`, `1`, `[]` and `{}` differ.
const TEXT: u64 = 0x7465_7874_0000_0001;
const NUMBER: u64 = 0x6e75_6d62_0000_0002;
const WORD: u64 = 0x776f_7264_0000_0003;
const OBJECT: u64 = 0x6f62_6a65_0000_0004;
const LIST: u64 = 0x6c69_7374_0000_0005;

/// Multiplier that spreads array indices over all bits.
const INDEX_MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

/// Returns the digest of the selected fields; `None` if the message is not JSON, is too deep, or has none of them.
pub(super) fn digest(fields: &Fields, payload: &[u8]) -> Option<u128> {
    read(fields, payload).map(|caught| caught.digest).filter(|digest| *digest != NOTHING)
}

/// Returns the digest and the requested sequence numbers; `None` if the message is not JSON or is too deep.
pub(super) fn read(fields: &Fields, payload: &[u8]) -> Option<ExtractedFields> {
    let mut reading = DigestParser { bytes: payload, at: 0, fields, numbers: [None; 2] };
    let digest = reading.value(0, fields.root(), 0)?;
    reading.skip_space();
    (reading.at == payload.len()).then_some(ExtractedFields { digest, numbers: reading.numbers })
}

/// The digest of an ignored value. A real value has it with probability 2^-128.
const NOTHING: u128 = 0;

struct DigestParser<'a> {
    bytes: &'a [u8],
    at: usize,
    fields: &'a Fields,
    numbers: [Option<u64>; 2],
}

impl DigestParser<'_> {
    #[inline]
    fn skip_space(&mut self) {
        while let Some(b' ' | b'\n' | b'\t' | b'\r') = self.bytes.get(self.at) {
            self.at += 1;
        }
    }

    /// Consumes the next byte that is not white space.
    #[inline]
    fn next(&mut self) -> Option<u8> {
        self.skip_space();
        let byte = *self.bytes.get(self.at)?;
        self.at += 1;
        Some(byte)
    }

    /// Returns the digest of the next value. `seed` is derived from the value's name.
    fn value(&mut self, seed: u64, part: SelectedPart<'_>, depth: u32) -> Option<u128> {
        let counts = match part {
            SelectedPart::All => true,
            SelectedPart::Nothing => false,
            // A scalar cannot contain the named fields.
            SelectedPart::By(_) => self.fields.rest_counts,
            SelectedPart::Number(index) => return self.number(index, depth),
        };
        let of = |form: &[u8], kind: u64| if counts { xxh3_128_with_seed(form, seed ^ kind) } else { NOTHING };
        match self.next()? {
            b'"' => self.text(|text| of(text, TEXT)),
            b'{' if depth < DEPTH_MAX => {
                self.object(part, depth).map(|sum| self.container_digest(sum, seed, OBJECT, part))
            }
            b'[' if depth < DEPTH_MAX => self.list(part, depth).map(|sum| self.container_digest(sum, seed, LIST, part)),
            b'-' | b'0'..=b'9' => {
                let mut scratch = Scratch::new();
                let (end, form) = number(self.bytes, self.at - 1, &mut scratch)?;
                self.at = end;
                Some(of(form, NUMBER))
            }
            b't' => self.word(b"true").map(|word| of(word, WORD)),
            b'f' => self.word(b"false").map(|word| of(word, WORD)),
            b'n' => self.word(b"null").map(|word| of(word, WORD)),
            _ => None,
        }
    }

    /// Extracts a sequence number, which many feeds send as a string. Any other value yields no number.
    fn number(&mut self, index: usize, depth: u32) -> Option<u128> {
        let of = |digits: &[u8]| std::str::from_utf8(digits).ok()?.parse::<u64>().ok();
        self.skip_space();
        self.numbers[index] = match self.bytes.get(self.at)? {
            b'"' => {
                self.at += 1;
                self.text(of)?
            }
            b'0'..=b'9' => {
                let mut scratch = Scratch::new();
                let (end, form) = number(self.bytes, self.at, &mut scratch)?;
                self.at = end;
                of(form)
            }
            _ => return self.value(0, SelectedPart::Nothing, depth),
        };
        Some(NOTHING)
    }

    /// Returns the digest of an object or array. If it only leads to named fields, it counts only when one is present.
    #[inline]
    fn container_digest(&self, sum: u128, seed: u64, kind: u64, part: SelectedPart<'_>) -> u128 {
        let counts = match part {
            SelectedPart::All => true,
            SelectedPart::Nothing => false,
            SelectedPart::By(_) => self.fields.rest_counts || sum != NOTHING,
            SelectedPart::Number(_) => false,
        };
        if counts { xxh3_128_with_seed(&sum.to_le_bytes(), seed ^ kind) } else { NOTHING }
    }

    fn object(&mut self, part: SelectedPart<'_>, depth: u32) -> Option<u128> {
        let mut sum = NOTHING;
        let mut byte = self.next()?;
        if byte == b'}' {
            return Some(sum);
        }
        loop {
            if byte != b'"' {
                return None;
            }
            let fields = self.fields;
            let (below, name) = self.text(|name| match fields.of_member(part, name) {
                SelectedPart::Nothing => (SelectedPart::Nothing, NOTHING),
                below => (below, xxh3_128(name)),
            })?;
            if self.next()? != b':' {
                return None;
            }
            let value = self.value(name as u64, below, depth + 1)?;
            if value != NOTHING {
                sum = sum.wrapping_add(value).wrapping_add(name);
            }
            match self.next()? {
                b',' => byte = self.next()?,
                b'}' => return Some(sum),
                _ => return None,
            }
        }
    }

    fn list(&mut self, part: SelectedPart<'_>, depth: u32) -> Option<u128> {
        let mut sum = NOTHING;
        self.skip_space();
        if self.bytes.get(self.at) == Some(&b']') {
            self.at += 1;
            return Some(sum);
        }
        for index in 0_u64.. {
            let below = self.fields.of_element(part, index);
            let seed = (index + 1).wrapping_mul(INDEX_MULTIPLIER);
            sum = sum.wrapping_add(self.value(seed, below, depth + 1)?);
            match self.next()? {
                b',' => {}
                b']' => return Some(sum),
                _ => return None,
            }
        }
        None
    }

    /// Parses a string whose opening quote has been consumed.
    #[inline]
    fn text<T>(&mut self, take: impl FnOnce(&[u8]) -> T) -> Option<T> {
        let end = run_end(self.bytes, self.at)?;
        if self.bytes[end] == b'"' {
            let taken = take(&self.bytes[self.at..end]);
            self.at = end + 1;
            return Some(taken);
        }
        let mut plain = Scratch::new();
        self.at = unescape(self.bytes, self.at, &mut plain)?;
        Some(take(&plain))
    }

    /// Parses the rest of a literal whose first letter has been consumed.
    fn word(&mut self, word: &'static [u8]) -> Option<&'static [u8]> {
        let from = self.at - 1;
        self.at = from + word.len();
        (self.bytes.get(from..self.at)? == word).then_some(word)
    }
}
