//! Texts with references to values that are computed for each connection or message, such as `${time:ms}`
//! (docs/logins.md). The specification checks them and `feed` fills them in. Secrets stay in the literal text.

use std::ops::Range;

use super::{message_match::Pointer, reply::ReplyTemplate, secret::Secret};

/// The providers of computed values.
const PROVIDERS: [&str; 7] = ["time", "counter", "var", "greeting", "cursor", "ack", "last"];

/// The server's messages that a reference can take a member from. Each is a predefined variable, whose name no
/// configured variable can have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ServerMessages {
    /// `${ack:/a}`
    Acknowledgements,
    /// `${last:/a}`
    All,
}

impl ServerMessages {
    const fn variable_name(self) -> &'static str {
        match self {
            Self::Acknowledgements => "ack:",
            Self::All => "last:",
        }
    }
}

/// The format of `${time:…}`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeFormat {
    /// A number of units of this many nanoseconds.
    Units(u64),
    Iso,
}

/// A reference to a computed value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reference {
    Time {
        format: TimeFormat,
        offset_ns: i128,
    },
    Counter,
    /// `member` selects from the response of an HTTP call, or from [`ServerMessages`].
    Variable {
        name: String,
        member: Option<Pointer>,
    },
    Greeting(Pointer),
    Cursor,
    /// A member of the message that is being answered, as raw JSON.
    Field(Pointer),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Piece {
    Text(Secret),
    Value(Reference),
}

/// Literal texts and references, in order.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Template(pub Vec<Piece>);

/// An invalid reference in a template. The error gives its position, but none of the text around it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the reference at character {position} {problem}")]
#[non_exhaustive]
pub struct TemplateError {
    /// Counted in characters, from 1.
    position: usize,
    problem: ReferenceError,
}

/// What is wrong with a reference. The text is the rest of a sentence that begins with the reference.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
enum ReferenceError {
    #[error("is not closed")]
    NotClosed,
    #[error("needs a JSON pointer, such as /a/b")]
    Pointer,
    #[error("must be ${{time:s}}, ms, us, ns or iso, with an optional offset such as ${{time:ms+5000}}")]
    Time,
    #[error("must be ${{counter:next}}")]
    Counter,
    #[error("must be ${{cursor:value}}")]
    Cursor,
    #[error("needs the name of a variable: letters, digits, _ and -")]
    VariableName,
}

impl Template {
    /// Parses a template.
    pub fn parse(text: &str) -> Result<Self, TemplateError> {
        let mut pieces = Vec::new();
        let mut from = 0;
        for span in computed_spans(text) {
            let reference = text[span.start + 2..span.end].strip_suffix('}').ok_or(ReferenceError::NotClosed);
            let reference = reference
                .and_then(Reference::parse)
                .map_err(|problem| TemplateError { position: text[..span.start].chars().count() + 1, problem })?;
            pieces.extend((from < span.start).then(|| Piece::Text(Secret::new(&text[from..span.start]))));
            pieces.push(Piece::Value(reference));
            from = span.end;
        }
        pieces.extend((from < text.len()).then(|| Piece::Text(Secret::new(&text[from..]))));
        Ok(Self(pieces))
    }

    /// Parses the texts of a reply, whose placeholders become references.
    pub fn of_reply(reply: &ReplyTemplate) -> Result<Self, TemplateError> {
        let mut pieces = Vec::new();
        for (text, placeholder) in reply.pieces() {
            pieces.extend(Self::parse(text.expose())?.0);
            pieces.extend(placeholder.clone().map(|it| Piece::Value(Reference::Field(it.pointer))));
        }
        Ok(Self(pieces))
    }

    /// Returns the literal text alone, with a digit for each computed value.
    pub fn literal(&self) -> Secret {
        let text = self.0.iter().map(|piece| if let Piece::Text(text) = piece { text.expose() } else { "1" });
        Secret::new(text.collect::<String>())
    }

    pub fn references(&self) -> impl Iterator<Item = &Reference> {
        self.0.iter().filter_map(|piece| if let Piece::Value(reference) = piece { Some(reference) } else { None })
    }

    /// Returns the names of the configured variables that it refers to.
    pub fn variables(&self) -> impl Iterator<Item = &str> {
        let references = self.references().filter(|reference| reference.server_member().is_none());
        references.filter_map(|it| if let Reference::Variable { name, .. } = it { Some(&**name) } else { None })
    }
}

impl Reference {
    /// Returns the messages and the member of `${ack:…}` or `${last:…}`, and `None` for any other reference.
    pub fn server_member(&self) -> Option<(ServerMessages, &Pointer)> {
        let Self::Variable { name, member: Some(member) } = self else { return None };
        let mut all = [ServerMessages::Acknowledgements, ServerMessages::All].into_iter();
        all.find(|messages| messages.variable_name() == name).map(|messages| (messages, member))
    }

    fn of_server(messages: ServerMessages, member: Pointer) -> Self {
        Self::Variable { name: messages.variable_name().to_owned(), member: Some(member) }
    }

    fn parse(inside: &str) -> Result<Self, ReferenceError> {
        let pointer = |text| Pointer::parse(text).map_err(|_| ReferenceError::Pointer);
        match inside.split_once(':').unwrap_or_default() {
            ("time", format) => Self::time(format).ok_or(ReferenceError::Time),
            ("counter", "next") => Ok(Self::Counter),
            ("counter", _) => Err(ReferenceError::Counter),
            ("cursor", "value") => Ok(Self::Cursor),
            ("cursor", _) => Err(ReferenceError::Cursor),
            ("greeting", member) => pointer(member).map(Self::Greeting),
            ("ack", member) => pointer(member).map(|member| Self::of_server(ServerMessages::Acknowledgements, member)),
            ("last", member) => pointer(member).map(|member| Self::of_server(ServerMessages::All, member)),
            (_, rest) => {
                let (name, member) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
                if !is_variable_name(name) {
                    return Err(ReferenceError::VariableName);
                }
                let member = Some(member).filter(|member| !member.is_empty()).map(pointer).transpose()?;
                Ok(Self::Variable { name: name.to_owned(), member })
            }
        }
    }

    fn time(text: &str) -> Option<Self> {
        let (unit, offset) = text.split_at(text.find(['+', '-']).unwrap_or(text.len()));
        let unit_ns = match unit {
            "s" | "iso" => 1_000_000_000,
            "ms" => 1_000_000,
            "us" => 1_000,
            "ns" => 1,
            _ => return None,
        };
        let offset = if offset.is_empty() { 0 } else { offset.parse::<i64>().ok()? };
        let format = if unit == "iso" { TimeFormat::Iso } else { TimeFormat::Units(unit_ns) };
        Some(Self::Time { format, offset_ns: i128::from(offset) * i128::from(unit_ns) })
    }
}

pub(crate) fn is_variable_name(name: &str) -> bool {
    !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '-'))
}

/// Returns whether the text after `${` begins a reference to a computed value.
pub(super) fn is_computed(inside: &str) -> bool {
    PROVIDERS.iter().any(|provider| inside.strip_prefix(provider).is_some_and(|rest| rest.starts_with(':')))
}

/// Returns the references to computed values, valid or not. One that is not closed reaches to the end.
fn computed_spans(text: &str) -> impl Iterator<Item = Range<usize>> {
    let mut end = 0;
    text.match_indices("${").filter_map(move |(start, _)| {
        if start < end || !is_computed(&text[start + 2..]) {
            return None;
        }
        end = text[start..].find('}').map_or(text.len(), |length| start + length + 1);
        Some(start..end)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn computed_references_are_separated_from_text_and_secrets() {
        let template = Template::parse("a${time:ms-5}${env:X}${var:t/a/0}${x}").expect("valid");
        let time = Reference::Time { format: TimeFormat::Units(1_000_000), offset_ns: -5_000_000 };
        let variable = Reference::Variable { name: "t".into(), member: Pointer::parse("/a/0").ok() };
        assert_eq!(template.references().collect::<Vec<_>>(), [&time, &variable]);
        assert_eq!(template.literal().expose(), "a1${env:X}1${x}");
    }

    #[test]
    fn an_invalid_reference_is_refused_with_its_position_and_without_the_text() {
        for (text, why) in [
            ("é${time:min}", "character 2 must be ${time:s}"),
            ("${time:s+x}", "character 1 must be ${time:s}"),
            ("${time:s}canary${counter:}", "character 16 must be ${counter:next}"),
            ("${cursor:canary}", "must be ${cursor:value}"),
            ("${var:a canary}", "needs the name of a variable"),
            ("${greeting:canary}", "needs a JSON pointer"),
            ("ab${var:canary", "character 3 is not closed"),
        ] {
            let refusal = Template::parse(text).expect_err(text).to_string();
            assert!(refusal.contains(why) && !refusal.contains("canary"), "{refusal}");
        }
    }
}
