//! A template's placeholder for a field of a message, such as `{{/price}}` or `{{/side ~ b=buy s=sell}}`. Pure.

use std::{borrow::Cow, collections::BTreeMap};

use jiff::Timestamp;
use serde_json::{Number, Value};

use crate::{event_time, message_match::Pointer};

/// The value of a placeholder whose field is missing from the message.
const MISSING: &str = "null";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Placeholder {
    pub(crate) pointer: Pointer,
    conversion: Option<Conversion>,
}

/// How an archive's notation becomes that of the feed. A value that does not fit is copied as it is.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Conversion {
    Number,
    Rfc3339,
    Replace(BTreeMap<String, String>),
}

impl Placeholder {
    /// The error does not quote the text, which may contain a secret.
    pub(crate) fn parse(text: &str) -> Result<Self, &'static str> {
        let pointer = Pointer::parse(text);
        let pointer = pointer.map_err(|_| "a placeholder must be a JSON pointer in double braces, such as {{/id}}")?;
        Ok(Self { pointer, conversion: None })
    }

    /// Also accepts a conversion. No pointer contains its separator, because a pointer's `~` precedes a digit.
    pub(crate) fn parse_converting(text: &str) -> Result<Self, &'static str> {
        let Some((pointer, conversion)) = text.split_once(" ~ ") else { return Self::parse(text) };
        let pair = |word: &str| word.split_once('=').map(|(from, to)| (from.to_owned(), to.to_owned()));
        let conversion = match conversion.trim() {
            "number" => Some(Conversion::Number),
            "rfc3339" => Some(Conversion::Rfc3339),
            "" => None,
            pairs => pairs.split_whitespace().map(pair).collect::<Option<_>>().map(Conversion::Replace),
        };
        let conversion = Some(conversion.ok_or("a conversion must be number, rfc3339, or pairs such as b=buy s=sell")?);
        Ok(Self { conversion, ..Self::parse(pointer.trim_end())? })
    }

    /// Returns one JSON value.
    pub(crate) fn value<'a>(&self, message: &'a [u8]) -> Cow<'a, str> {
        let converted = self.conversion.as_ref().and_then(|conversion| conversion.apply(&self.pointer.text(message)?));
        converted.map_or_else(|| self.pointer.find(message).unwrap_or(MISSING).into(), Cow::Owned)
    }
}

impl Conversion {
    fn apply(&self, text: &str) -> Option<String> {
        match self {
            Self::Number => text.parse::<Number>().is_ok().then(|| text.to_owned()),
            Self::Rfc3339 => {
                let time = Timestamp::from_microsecond(event_time::us(text)?.try_into().ok()?).ok()?;
                Some(format!("\"{time:.6}\""))
            }
            Self::Replace(values) => values.get(text).map(|value| Value::from(value.as_str()).to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_converted_if_it_fits_and_is_copied_otherwise() {
        let item = br#"["30243.40000","1,2",1688669597.8277369,"b","x"]"#;
        for (text, expected) in [
            ("/0 ~ number", "30243.40000"),
            ("/1 ~ number", r#""1,2""#),
            ("/2 ~ rfc3339", r#""2023-07-06T18:53:17.827736Z""#),
            ("/3 ~ rfc3339", r#""b""#),
            ("/3 ~ b=buy s=sell", r#""buy""#),
            ("/4 ~ b=buy s=sell", r#""x""#),
            ("/9 ~ number", "null"),
        ] {
            assert_eq!(Placeholder::parse_converting(text).unwrap().value(item), expected, "{text}");
        }
        for text in ["/0 ~ ", "/0 ~ integer", "/0 ~ b=buy sell", "/0~ number"] {
            assert!(Placeholder::parse_converting(text).is_err(), "{text}");
        }
        assert!(Placeholder::parse("/0 ~ number").is_err());
    }
}
