//! JSON parsing as in JsonConverter. Objects become maps, and [`Numbers`] decides what numbers become. Leading zeros are
//! accepted, and anything after the first value is ignored.

use std::{borrow::Cow, sync::Arc};

use super::names;
use crate::{
    data::{Decimal, JavaMap, Value},
    exception::{Exception, data},
};

/// Jackson's limits.
const DEPTH_MAX: usize = 1000;
const DIGITS_MAX: usize = 1000;
const NAME_CHARS_MAX: usize = 50_000;
const STRING_CHARS_MAX: usize = 20_000_000;

/// Every integer with this many digits fits into a long.
const LONG_DIGITS: usize = 18;

/// An object starts with space for this many members, unless the text is so long that many small objects would waste much.
const USUAL_MEMBERS: usize = 16;
const RESERVING_BYTES_MAX: usize = 2_048;

/// The values that numbers are read as. An integer that fits into a long is always a long.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Numbers {
    /// As Connect does without a schema: an integer keeps its low 64 bits, and any other number is rounded to a double.
    Java,
    /// A double if that loses no digit, and otherwise a decimal.
    Exact,
    /// A decimal, for a schema to convert later. Objects keep the order of their members for the same reason.
    Decimal,
}

/// Creates Connect's error for invalid JSON.
pub(crate) fn invalid() -> Exception {
    data("Converting byte[] to Kafka Connect data failed due to serialization error: ")
}

/// Parses the first value in `payload` as Connect does without a schema. Returns None for invalid JSON.
pub(crate) fn read(payload: &[u8]) -> Option<Value> {
    Reader::new(payload, Numbers::Java)?.document()
}

/// A cursor in a JSON text. Its methods return None for invalid JSON.
pub(crate) struct Reader<'a> {
    text: &'a str,
    at: usize,
    depth: usize,
    numbers: Numbers,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(payload: &'a [u8], numbers: Numbers) -> Option<Self> {
        let text = std::str::from_utf8(payload).ok()?;
        Some(Self { text: text.strip_prefix('\u{feff}').unwrap_or(text), at: 0, depth: 0, numbers })
    }

    /// Parses a text that must be exactly one value.
    pub(crate) fn whole(payload: &'a [u8], numbers: Numbers) -> Option<Value> {
        let mut reader = Self::new(payload, numbers)?;
        reader.peek()?;
        reader.document().filter(|_| reader.peek().is_none())
    }

    /// Parses the top-level value, or null if there is none.
    pub(crate) fn document(&mut self) -> Option<Value> {
        if self.peek().is_none() {
            return Some(Value::Null);
        }
        let value = self.value()?;
        // A top-level number must be followed by whitespace; all other values are self-delimiting.
        let is_number = matches!(value, Value::Int64(_) | Value::Float64(_) | Value::Decimal(_));
        let next = self.text.as_bytes().get(self.at).filter(|_| is_number);
        next.is_none_or(|byte| matches!(byte, b' ' | b'\t' | b'\r' | b'\n')).then_some(value)
    }

    /// Returns the text that has not been read yet.
    pub(crate) fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    /// Skips a value that the caller has recognised.
    pub(crate) const fn skip(&mut self, bytes: usize) {
        self.at += bytes;
    }

    /// Skips whitespace and returns the next byte.
    pub(crate) fn peek(&mut self) -> Option<u8> {
        let rest = &self.text.as_bytes()[self.at..];
        let blank = rest.iter().take_while(|byte| matches!(byte, b' ' | b'\t' | b'\r' | b'\n')).count();
        self.at += blank;
        rest.get(blank).copied()
    }

    fn take(&mut self, byte: u8) -> Option<()> {
        (self.peek()? == byte).then(|| self.at += 1)
    }

    fn word(&mut self, word: &str, value: Value) -> Option<Value> {
        let rest = self.text[self.at..].strip_prefix(word)?;
        let is_whole = !rest.starts_with(|letter: char| letter.is_alphanumeric() || matches!(letter, '_' | '$'));
        self.at += word.len();
        is_whole.then_some(value)
    }

    pub(crate) fn value(&mut self) -> Option<Value> {
        match self.peek()? {
            b'{' => self.object(),
            b'[' => self.array(),
            b'"' => self.string(STRING_CHARS_MAX).map(Value::string),
            b't' => self.word("true", Value::Boolean(true)),
            b'f' => self.word("false", Value::Boolean(false)),
            b'n' => self.word("null", Value::Null),
            _ => self.number(),
        }
    }

    fn enter(&mut self) -> Option<()> {
        self.at += 1;
        self.depth += 1;
        (self.depth <= DEPTH_MAX).then_some(())
    }

    fn leave(&mut self) {
        self.at += 1;
        self.depth -= 1;
    }

    fn object(&mut self) -> Option<Value> {
        let mut members = if self.numbers == Numbers::Decimal { JavaMap::linked() } else { JavaMap::hashed() };
        if self.text.len() <= RESERVING_BYTES_MAX {
            members.reserve(USUAL_MEMBERS);
        }
        self.members(|reader, name| reader.value().map(|value| members.put(name, value)))?;
        Some(Value::map(members))
    }

    /// Parses the object at the cursor. `member` is given each name, and must consume the value.
    pub(crate) fn members(&mut self, mut member: impl FnMut(&mut Self, Arc<str>) -> Option<()>) -> Option<()> {
        self.enter()?;
        if self.peek()? != b'}' {
            loop {
                if self.peek()? != b'"' {
                    return None;
                }
                let name = names::shared(&self.string(NAME_CHARS_MAX)?);
                self.take(b':')?;
                member(self, name)?;
                match self.peek()? {
                    b',' => self.at += 1,
                    b'}' => break,
                    _ => return None,
                }
            }
        }
        self.leave();
        Some(())
    }

    fn array(&mut self) -> Option<Value> {
        self.enter()?;
        let mut values = Vec::new();
        if self.peek()? != b']' {
            loop {
                values.push(self.value()?);
                match self.peek()? {
                    b',' => self.at += 1,
                    b']' => break,
                    _ => return None,
                }
            }
        }
        self.leave();
        Some(Value::Array(Arc::new(values)))
    }

    fn string(&mut self, chars_max: usize) -> Option<Cow<'a, str>> {
        self.at += 1;
        let start = self.at;
        let mut unescaped = String::new();
        let mut copied = start;
        loop {
            let rest = &self.text.as_bytes()[self.at..];
            let plain = super::scan::first_special(rest, |byte| (byte == b'"') | (byte == b'\\') | (byte < 0x20))?;
            self.at += plain;
            match rest[plain] {
                b'"' => break,
                b'\\' => {
                    unescaped.push_str(&self.text[copied..self.at]);
                    unescaped.push(self.escape()?);
                    copied = self.at;
                }
                _ => return None,
            }
        }
        let last = &self.text[copied..self.at];
        self.at += 1;
        let text = if copied == start { Cow::Borrowed(last) } else { Cow::Owned(unescaped + last) };
        let is_short = text.len() <= chars_max || text.encode_utf16().count() <= chars_max;
        is_short.then_some(text)
    }

    fn escape(&mut self) -> Option<char> {
        let letter = *self.text.as_bytes().get(self.at + 1)?;
        self.at += 2;
        Some(match letter {
            b'"' | b'\\' | b'/' => char::from(letter),
            b'b' => '\u{8}',
            b'f' => '\u{c}',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            b'u' => {
                let unit = self.unit()?;
                if !(0xd800..0xdc00).contains(&unit) {
                    return char::from_u32(unit.into());
                }
                // A low surrogate must follow. Java also accepts unpaired surrogates, but a record cannot hold them.
                self.text[self.at..].starts_with("\\u").then(|| self.at += 2)?;
                let low = self.unit()?;
                char::decode_utf16([unit, low]).next()?.ok()?
            }
            _ => return None,
        })
    }

    fn unit(&mut self) -> Option<u16> {
        let digits = self.text.get(self.at..self.at + 4)?;
        self.at += 4;
        digits.bytes().all(|digit| digit.is_ascii_hexdigit()).then(|| u16::from_str_radix(digits, 16).ok())?
    }

    fn number(&mut self) -> Option<Value> {
        let rest = &self.text[self.at..];
        if let Some((integer, length)) = short_integer(rest.as_bytes()) {
            self.at += length;
            return Some(Value::Int64(integer));
        }
        let length =
            rest.bytes().take_while(|byte| matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E')).count();
        let number = &rest[..length];
        let unsigned = number.strip_prefix('-').unwrap_or(number);
        let (significand, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = significand.split_once('.').unwrap_or((significand, "0"));
        let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        let exponent = exponent.strip_prefix(['+', '-']).unwrap_or(exponent);
        let digits = number.bytes().filter(u8::is_ascii_digit).count();
        if ![whole, fraction, exponent].into_iter().all(is_digits) || digits > DIGITS_MAX {
            return None;
        }
        self.at += length;
        let is_whole = whole.len() == unsigned.len();
        // Fast path, except for zeros and exponents: Java drops the sign of a zero, and an exponent may be too large.
        let is_double = match self.numbers {
            Numbers::Java => true,
            Numbers::Exact => digits <= f64::DIGITS as usize,
            Numbers::Decimal => false,
        };
        let plain = if is_whole {
            number.parse().ok().map(Value::Int64)
        } else if is_double && exponent == "0" {
            number.parse().ok().filter(|float| *float != 0.0).map(Value::Float64)
        } else {
            None
        };
        if plain.is_some() {
            return plain;
        }
        let decimal = Decimal::parse(number).ok()?;
        let exact = (self.numbers == Numbers::Exact && !is_whole).then(|| decimal.as_exact_double()).flatten();
        match (self.numbers, exact) {
            (Numbers::Java, _) if is_whole => Some(Value::Int64(decimal.to_long())),
            (Numbers::Java, _) => Some(Value::Float64(decimal.to_float())),
            (_, Some(float)) => Some(Value::Float64(float)),
            _ => decimal.has_usable_scale().then(|| Value::Decimal(Arc::new(decimal))),
        }
    }
}

/// Returns the integer at the start of `text` and its length, if it certainly fits into a long.
fn short_integer(text: &[u8]) -> Option<(i64, usize)> {
    let sign = usize::from(text.first() == Some(&b'-'));
    let digits = text[sign..].iter().take(LONG_DIGITS).take_while(|byte| byte.is_ascii_digit());
    let (magnitude, length) =
        digits.fold((0, sign), |(sum, length), digit| (sum * 10 + i64::from(digit - b'0'), length + 1));
    let is_whole = length > sign && !matches!(text.get(length), Some(b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E'));
    is_whole.then_some((if sign == 0 { magnitude } else { -magnitude }, length))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_json_is_rejected() {
        let broken = [
            "{",
            "[1,]",
            "{\"a\":1,}",
            "{a:1}",
            "'a'",
            "\"a",
            "\"\n\"",
            "\"\\x\"",
            "nul",
            "nulls",
            "+1",
            "1.",
            ".5",
            "-",
            "1x",
            "1,2",
            "\"\\ud800\"",
        ];
        for text in broken {
            assert_eq!(read(text.as_bytes()), None, "{text}");
        }
        assert_eq!(read(b"\"\xff\""), None);
    }

    #[test]
    fn a_truncated_payload_does_not_panic() {
        let text = br#" {"a\u00e9\ud83d\ude00":[1.5e-3,{"b":null}],"c":"\n"} "#;
        assert!(read(text).is_some());
        for end in 2..text.len() {
            assert_eq!(read(&text[..end]).is_some(), end == text.len() - 1, "{end}");
        }
    }

    #[test]
    fn numbers_are_truncated_and_rounded_as_in_java() {
        let numbers = [
            ("007", Value::Int64(7)),
            ("-999999999999999999", Value::Int64(-999_999_999_999_999_999)),
            ("-9223372036854775808", Value::Int64(i64::MIN)),
            ("18446744073709551617", Value::Int64(1)),
            ("1e2", Value::Float64(100.0)),
            ("1e400", Value::Float64(f64::INFINITY)),
            ("9007199254740993", Value::Int64(9_007_199_254_740_993)),
        ];
        for (text, value) in numbers {
            assert_eq!(read(text.as_bytes()), Some(value), "{text}");
        }
    }

    #[test]
    fn the_deepest_value_fits_into_the_stack_of_a_thread() {
        let nested = |depth: usize| "[".repeat(depth) + &"]".repeat(depth);
        assert!(read(nested(DEPTH_MAX).as_bytes()).is_some());
        assert!(read(nested(DEPTH_MAX + 1).as_bytes()).is_none());
    }
}
