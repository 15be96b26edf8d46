//! The match language of all connector keys that end in `.match`, which recognises a feed's greetings, acknowledgements
//! and rejections. The specification parses a match and `feed` evaluates it. Evaluation never fails, however malformed
//! the message, and parses no deeper than a condition requires.

mod members;

use std::{borrow::Cow, fmt};

use memchr::{memchr, memmem};
use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use twinfeed_dedup::{PointerError, pointer_names};
use twinfeed_writer::reader::{Reader, TextReader};

use super::encoding::Encoding;

/// The language in one sentence, for the documentation of keys and for errors.
pub const LANGUAGE: &str = "/a/b=text (the field at a JSON pointer has this value), /a/b (the field exists), 'text' (the message contains it), \
     =text (the whole message equals it), 0x2002 (it begins with these bytes), or * (any message), joined by && and ||";

/// Conditions on a message. It matches if all conditions of any one list hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MessageMatch {
    any_of: Vec<Vec<Condition>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Condition {
    Anything,
    Contains(String),
    Equals(String),
    Begins(Vec<u8>),
    Has(Pointer),
    Is(Pointer, String),
}

/// A JSON pointer (RFC 6901) to a member, with its escapes resolved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pointer(Vec<String>);

impl MessageMatch {
    /// Parses a match.
    ///
    /// # Errors
    /// The syntax error and where it is.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut any_of = vec![Vec::new()];
        let mut rest = text.trim();
        loop {
            let (condition, after) = Condition::parse(rest)?;
            any_of.last_mut().expect("it begins with one list").push(condition);
            if after.is_empty() {
                return Ok(Self { any_of });
            }
            rest = if let Some(next) = after.strip_prefix("&&") {
                next
            } else if let Some(next) = after.strip_prefix("||") {
                any_of.push(Vec::new());
                next
            } else {
                return Err(format!("expected && or || before {after}"));
            }
            .trim_start();
        }
    }

    /// Returns whether every message matches.
    pub fn is_any(&self) -> bool {
        self.any_of.iter().any(|all| all.iter().all(|condition| *condition == Condition::Anything))
    }

    /// Returns whether `message` matches.
    pub fn is(&self, message: &[u8]) -> bool {
        self.any_of.iter().any(|all| all.iter().all(|condition| condition.holds(message)))
    }

    /// Returns [`Self::is`] as a function for the writer.
    #[doc(hidden)]
    pub fn into_reader(self) -> Reader<bool> {
        Reader::new(move |message| self.is(message))
    }
}

impl Condition {
    /// Parses the condition at the start of `text`, and returns it with the rest.
    fn parse(text: &str) -> Result<(Self, &str), String> {
        if let Some(rest) = text.strip_prefix('*') {
            return Ok((Self::Anything, rest.trim_start()));
        }
        if let Some((quoted, rest)) = quoted(text)? {
            if quoted.is_empty() {
                return Err("an empty string matches every message; use * for that".into());
            }
            return Ok((Self::Contains(quoted.to_owned()), rest));
        }
        if let Some(rest) = text.strip_prefix("0x") {
            let (digits, rest) = rest.split_at(end(rest));
            let bytes = Encoding::Hex.decode(digits.as_bytes()).filter(|bytes| !bytes.is_empty());
            return Ok((Self::Begins(bytes.ok_or("0x must be followed by pairs of hexadecimal digits")?), rest));
        }
        if !text.starts_with(['/', '=']) {
            let found = if text.is_empty() { "nothing" } else { text };
            return Err(format!("expected a condition, found {found}"));
        }
        let (pointer, rest) = text.split_at(text.find('=').unwrap_or(text.len()).min(end(text)));
        let pointer = pointer.trim_end();
        let Some(value) = rest.strip_prefix('=') else { return Ok((Self::Has(Pointer::parse(pointer)?), rest)) };
        let value = value.trim_start();
        let (value, rest) = match quoted(value)? {
            Some(found) => found,
            None => {
                let (bare, rest) = value.split_at(end(value));
                (bare.trim_end(), rest)
            }
        };
        if value.is_empty() && !text[..text.len() - rest.len()].trim_end().ends_with(['\'', '"']) {
            return Err(format!("{pointer}= has no value; write '' for an empty string"));
        }
        let value = value.to_owned();
        let condition = match pointer {
            "" => Self::Equals(value),
            _ => Self::Is(Pointer::parse(pointer)?, value),
        };
        Ok((condition, rest))
    }

    fn holds(&self, message: &[u8]) -> bool {
        match self {
            Self::Anything => true,
            Self::Contains(text) => contains(message, text),
            Self::Equals(text) => message.trim_ascii() == text.as_bytes(),
            Self::Begins(bytes) => message.starts_with(bytes),
            Self::Has(pointer) => may_have(message, pointer, "") && pointer.find(message).is_some(),
            Self::Is(pointer, expected) => {
                may_have(message, pointer, expected)
                    && pointer.text(message).is_some_and(|text| text == expected.as_str())
            }
        }
    }
}

/// Rules most messages out without parsing them: unless it has escapes, a message with a field contains its names and its value.
fn may_have(message: &[u8], pointer: &Pointer, value: &str) -> bool {
    let mut names = pointer.0.iter().filter(|name| name.parse::<usize>().is_err());
    contains(message, value) && names.all(|name| contains(message, name)) || memchr(b'\\', message).is_some()
}

/// Returns the end of an unquoted condition.
fn end(text: &str) -> usize {
    ["&&", "||"].into_iter().filter_map(|operator| text.find(operator)).min().unwrap_or(text.len())
}

/// Returns the quoted string at the start of `text`, and the rest. There are no escapes: use the other kind of quote.
fn quoted(text: &str) -> Result<Option<(&str, &str)>, String> {
    let Some(quote) = text.chars().next().filter(|first| matches!(first, '\'' | '"')) else { return Ok(None) };
    match text[1..].split_once(quote) {
        Some((inside, rest)) => Ok(Some((inside, rest.trim_start()))),
        None => Err(format!("missing closing {quote} in {text}")),
    }
}

fn contains(message: &[u8], text: &str) -> bool {
    memmem::find(message, text.as_bytes()).is_some()
}

impl Pointer {
    /// Parses a JSON pointer.
    ///
    /// # Errors
    /// The reason why it is invalid.
    pub fn parse(text: &str) -> Result<Self, String> {
        pointer_names(text).map(Self).map_err(|why| match why {
            PointerError::NoSlash => format!("{text} is not a JSON pointer such as /a/b"),
            _ => format!("in the JSON pointer {text}, ~ must be ~0 and / inside a name must be ~1"),
        })
    }

    /// Returns the raw JSON that the pointer selects in `message`, or None if it is absent or the JSON is invalid. Data
    /// after the JSON is ignored, since some protocols end a message with a separator.
    pub fn find<'a>(&self, message: &'a [u8]) -> Option<&'a str> {
        let (mut found, tokens) = match self.0.split_first().map(|(first, rest)| (members::find(message, first), rest))
        {
            Some((Ok(member), rest)) => (member?, rest),
            _ => (str::from_utf8(message).ok()?, self.0.as_slice()),
        };
        for token in tokens {
            let mut json = serde_json::Deserializer::from_str(found);
            let member = match found.trim_ascii_start().as_bytes().first()? {
                b'{' => json.deserialize_map(Member(token)),
                b'[' => json.deserialize_seq(Member(token)),
                _ => return None,
            };
            found = member.ok()??.get();
        }
        Some(found)
    }

    /// Like `find`, but returns a JSON string unquoted and unescaped.
    pub fn text<'a>(&self, message: &'a [u8]) -> Option<Cow<'a, str>> {
        let found = self.find(message)?;
        Some(match found.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
            Some(escaped) if escaped.contains('\\') => {
                serde_json::from_str(found).map_or(Cow::Borrowed(found), Cow::Owned)
            }
            plain => Cow::Borrowed(plain.unwrap_or(found)),
        })
    }

    /// Returns the pointer with each of its names replaced.
    #[doc(hidden)]
    pub fn with_names(&self, replace: impl Fn(&str) -> String) -> Self {
        Self(self.0.iter().map(|name| replace(name)).collect())
    }

    /// Returns [`Self::text`] as a function for the writer.
    #[doc(hidden)]
    pub fn into_reader(self) -> TextReader {
        TextReader::new(move |message| self.text(message))
    }
}

impl fmt::Display for Pointer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|name| write!(f, "/{}", name.replace('~', "~0").replace('/', "~1")))
    }
}

/// Extracts one member of an object or array and skips the others without recursion, so nesting uses no stack.
struct Member<'t>(&'t str);

impl<'de> Visitor<'de> for Member<'_> {
    type Value = Option<&'de RawValue>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or an array")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Self::Value, A::Error> {
        let mut found = None;
        while let Some(is_it) = members.next_key_seed(Named(self.0))? {
            if is_it {
                // The last duplicate wins, as in browsers.
                found = Some(members.next_value()?);
            } else {
                members.next_value::<IgnoredAny>()?;
            }
        }
        Ok(found)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Self::Value, A::Error> {
        let wanted = self.0.parse::<usize>().ok().filter(|index| index.to_string() == self.0);
        let mut found = None;
        let mut index = 0;
        while let Some(element) = elements.next_element::<&'de RawValue>()? {
            if Some(index) == wanted {
                found = Some(element);
            }
            index += 1;
        }
        Ok(found)
    }
}

/// Deserialises a key to whether it equals this name.
struct Named<'t>(&'t str);

impl<'de> DeserializeSeed<'de> for Named<'_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<bool, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl Visitor<'_> for Named<'_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name")
    }

    fn visit_str<E>(self, name: &str) -> Result<bool, E> {
        Ok(name == self.0)
    }
}

#[cfg(test)]
#[path = "message_match_test.rs"]
mod tests;
