//! String and byte encoding compatible with Jackson.

use std::fmt::Write as _;

use super::scan::first_special;

const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

/// Writes a quoted string. Escapes control characters and those beyond 16 bits; other non-ASCII text is unchanged.
pub(crate) fn write_string(out: &mut String, text: &str) {
    out.push('"');
    // UTF-8 starts a character beyond 16 bits with a byte of 0xf0 or more.
    let is_special = |byte| (byte < 0x20) | (byte == b'"') | (byte == b'\\') | (byte >= 0xf0);
    let plain = first_special(text.as_bytes(), is_special).unwrap_or(text.len());
    let (plain, text) = text.split_at(plain);
    out.push_str(plain);
    for letter in text.chars() {
        match letter {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\u{8}' => out.push_str("\\b"),
            '\u{c}' => out.push_str("\\f"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            ..' ' | '\u{10000}'.. => {
                for unit in letter.encode_utf16(&mut [0; 2]) {
                    let _ = write!(out, "\\u{unit:04X}");
                }
            }
            _ => out.push(letter),
        }
    }
    out.push('"');
}

/// Encodes bytes as Base64 with padding and without line breaks.
pub(crate) fn base64(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len().div_ceil(3) * 4);
    for group in bytes.chunks(3) {
        let bits = group.iter().fold(0_u32, |bits, byte| bits << 8 | u32::from(*byte)) << (8 * (3 - group.len()));
        for position in 0..4 {
            let sextet = (bits >> (18 - 6 * position)) as usize & 63;
            text.push(if position <= group.len() { char::from(ALPHABET[sextet]) } else { '=' });
        }
    }
    text
}

/// Decodes Base64 as Jackson does: padding is required, and whitespace is allowed between groups of four.
pub(crate) fn from_base64(text: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::with_capacity(text.len() / 4 * 3);
    let mut rest = text.as_bytes();
    while let Some(start) = rest.iter().position(|letter| *letter > b' ') {
        let (group, after) = rest[start..].split_first_chunk::<4>()?;
        let letters = group.strip_suffix(b"==").or_else(|| group.strip_suffix(b"=")).unwrap_or(group);
        let bits = letters.iter().try_fold(0_u32, |bits, letter| Some(bits << 6 | u32::from(sextet(*letter)?)))?;
        bytes.extend_from_slice(&(bits << (6 * (4 - letters.len()))).to_be_bytes()[1..letters.len()]);
        rest = after;
    }
    Some(bytes)
}

const fn sextet(letter: u8) -> Option<u8> {
    Some(match letter {
        b'A'..=b'Z' => letter - b'A',
        b'a'..=b'z' => letter - b'a' + 26,
        b'0'..=b'9' => letter - b'0' + 52,
        b'+' => 62,
        b'/' => 63,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_padded_to_groups() {
        let texts = [("", ""), ("f", "Zg=="), ("fo", "Zm8="), ("foo", "Zm9v"), ("foob", "Zm9vYg==")];
        for (bytes, text) in texts {
            assert_eq!(base64(bytes.as_bytes()), text);
        }
    }
}
