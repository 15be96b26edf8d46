//! JSON strings: scanning and unescaping.

use smallvec::SmallVec;

/// Buffer for an unescaped string or an expanded number. Longer ones go to the heap, bounded by the message size.
pub(super) type Scratch = SmallVec<u8, 128>;

const EACH: u64 = 0x0101_0101_0101_0101;
const HIGH: u64 = 0x8080_8080_8080_8080;

/// Finds the first quote, backslash or control character at or after `at`.
#[inline]
pub(super) fn run_end(bytes: &[u8], mut at: usize) -> Option<usize> {
    while let Some(eight) = bytes.get(at..at + 8).and_then(|eight| eight.first_chunk::<8>()) {
        let eight = u64::from_le_bytes(*eight);
        let zero = |word: u64| word.wrapping_sub(EACH) & !word & HIGH;
        // Only the lowest mark is reliable; higher ones may be caused by a carry.
        let marks = zero(eight ^ (EACH * u64::from(b'"')))
            | zero(eight ^ (EACH * u64::from(b'\\')))
            | eight.wrapping_sub(EACH * 0x20) & !eight & HIGH;
        if marks != 0 {
            return Some(at + marks.trailing_zeros() as usize / 8);
        }
        at += 8;
    }
    let rest = bytes.get(at..)?;
    rest.iter().position(|byte| matches!(byte, b'"' | b'\\' | ..0x20)).map(|offset| at + offset)
}

/// Unescapes the string that starts at `at`, after its opening quote; returns the offset after the closing quote.
pub(super) fn unescape(bytes: &[u8], mut at: usize, plain: &mut Scratch) -> Option<usize> {
    loop {
        let end = run_end(bytes, at)?;
        plain.extend(&bytes[at..end]);
        match bytes[end] {
            b'"' => return Some(end + 1),
            b'\\' => at = escape(bytes, end + 1, plain)?,
            _ => return None,
        }
    }
}

fn escape(bytes: &[u8], at: usize, plain: &mut Scratch) -> Option<usize> {
    let byte = match *bytes.get(at)? {
        same @ (b'"' | b'\\' | b'/') => same,
        b'b' => 0x08,
        b'f' => 0x0c,
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'u' => return character(bytes, at + 1, plain),
        _ => return None,
    };
    plain.push(byte);
    Some(at + 1)
}

fn character(bytes: &[u8], at: usize, plain: &mut Scratch) -> Option<usize> {
    let first = hex(bytes, at)?;
    let second = || Some(bytes.get(at + 4..at + 6)? == b"\\u").filter(|is| *is).and_then(|_| hex(bytes, at + 6));
    if (0xd800..0xdc00).contains(&first)
        && let Some(second @ 0xdc00..0xe000) = second()
    {
        encode(0x1_0000 + ((first - 0xd800) << 10 | (second - 0xdc00)), plain);
        return Some(at + 10);
    }
    encode(first, plain);
    Some(at + 4)
}

fn hex(bytes: &[u8], at: usize) -> Option<u32> {
    let digits = bytes.get(at..at + 4)?;
    digits.iter().try_fold(0, |sum, digit| Some(sum << 4 | char::from(*digit).to_digit(16)?))
}

/// Encodes a code point as UTF-8. A lone surrogate is encoded by the same scheme (WTF-8), so it equals only itself.
fn encode(code: u32, plain: &mut Scratch) {
    match char::from_u32(code) {
        Some(character) => plain.extend(character.encode_utf8(&mut [0; 4]).as_bytes()),
        None => plain.extend([0xed, 0x80 | (code >> 6 & 0x3f) as u8, 0x80 | (code & 0x3f) as u8]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plain(text: &str) -> Option<Vec<u8>> {
        let mut plain = Scratch::new();
        let end = unescape(text.as_bytes(), 1, &mut plain)?;
        assert_eq!(end, text.len(), "{text}");
        Some(plain.to_vec())
    }

    #[test]
    fn escapes_stand_for_their_characters() {
        let known = [
            (r#""a\"\\\/b""#, "a\"\\/b"),
            (r#""\b\f\n\r\t""#, "\u{8}\u{c}\n\r\t"),
            (r#""\u0041\u00e9\u20AC\ud83d\ude00""#, "Aé€😀"),
            (r#""a long one without any escape, é€😀""#, "a long one without any escape, é€😀"),
        ];
        for (written, meant) in known {
            assert_eq!(plain(written).as_deref(), Some(meant.as_bytes()), "{written}");
        }
        assert_ne!(plain(r#""\ud83d""#), plain(r#""\ude00""#));
        assert_ne!(plain(r#""\ud83d\u0041""#), plain(r#""\ud83d""#));
        for bad in [r#""\x""#, r#""\u12g4""#, r#""\u12"#, "\"a\nb\"", r#""open"#, r#""\"#, "\"0123456\u{1f}\""] {
            assert_eq!(plain(bad), None, "{bad:?}");
        }
    }

    #[test]
    fn a_run_ends_at_the_first_special_byte_at_any_offset() {
        for length in 0..40 {
            for mark in [b'"', b'\\', 0, 0x1f] {
                let mut bytes = vec![b'!'; length];
                bytes.extend([mark, b'"', b'\\', 0x80, 0xff, b' ', b'#', b'[', b']', b'"']);
                assert_eq!(run_end(&bytes, 0), Some(length), "{mark}");
            }
            assert_eq!(run_end(&vec![0x80; length], 0), None);
        }
    }
}
