//! Templates for replies to a server message, with placeholders for its fields: `{"pong":{{/ping}}}`. Parsed by the
//! specification; `feed` resolves the references and fills the placeholders. A placeholder takes the raw JSON from the
//! message, including quotes, so a server cannot inject more than one value.

use super::{message_match::Pointer, placeholder::Placeholder, secret::Secret};
pub use crate::deprecated::reply::*;

/// A reply template: literal texts, each followed by an optional placeholder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplyTemplate<T = Secret>(Vec<(T, Option<Placeholder>)>);

impl ReplyTemplate {
    /// Parses a reply template.
    ///
    /// # Errors
    /// The reason why a placeholder is invalid.
    pub fn parse(text: &str) -> Result<Self, String> {
        Self::parse_with(text, Placeholder::parse)
    }

    /// Parses a template whose placeholders may convert their values.
    pub(crate) fn parse_converting(text: &str) -> Result<Self, String> {
        Self::parse_with(text, Placeholder::parse_converting)
    }

    fn parse_with(text: &str, parse: fn(&str) -> Result<Placeholder, &'static str>) -> Result<Self, String> {
        let mut pieces = Vec::new();
        let mut rest = text;
        // `{{/` is not valid JSON syntax, so it can mark a placeholder.
        while let Some((before, placeholder)) = rest.split_once("{{/") {
            let (pointer, after) =
                placeholder.split_once("}}").ok_or("a placeholder that begins with {{/ is not closed by }}")?;
            pieces.push((Secret::new(before), Some(parse(&format!("/{pointer}"))?)));
            rest = after;
        }
        pieces.push((Secret::new(rest), None));
        Ok(Self(pieces))
    }

    /// Returns the literal texts, in order.
    pub fn texts(&self) -> impl Iterator<Item = &Secret> {
        self.0.iter().map(|(text, _)| text)
    }

    /// Returns the placeholders, in order.
    #[doc(hidden)]
    pub fn pointers(&self) -> impl Iterator<Item = &Pointer> {
        self.0.iter().filter_map(|(_, placeholder)| Some(&placeholder.as_ref()?.pointer))
    }

    pub(super) fn pieces(&self) -> &[(Secret, Option<Placeholder>)] {
        &self.0
    }

    /// Returns the template with its literal texts replaced. `texts` must have one for each.
    pub fn with_texts(&self, texts: Vec<String>) -> ReplyTemplate<String> {
        ReplyTemplate(
            texts.into_iter().zip(&self.0).map(|(text, (_, placeholder))| (text, placeholder.clone())).collect(),
        )
    }
}

impl ReplyTemplate<String> {
    /// Returns the reply to `message`.
    pub fn to(&self, message: &[u8]) -> String {
        let mut answer = String::new();
        for (text, placeholder) in &self.0 {
            answer.push_str(text);
            if let Some(placeholder) = placeholder {
                answer.push_str(&placeholder.value(message));
            }
        }
        answer
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answered(reply: &str, message: &str) -> String {
        let reply = ReplyTemplate::parse(reply).expect("a reply");
        let texts = reply.texts().map(|text| text.expose().to_owned()).collect();
        reply.with_texts(texts).to(message.as_bytes())
    }

    #[test]
    fn fields_of_the_message_are_copied_verbatim() {
        for (reply, message, expected) in [
            (r#"{"pong":{{/ping}}}"#, r#"{"ping":1492420473027}"#, r#"{"pong":1492420473027}"#),
            (r#"{"id":{{/id}},"t":{{/p/0}}}"#, r#"{"id":"a\"b","p":[{"x":1}]}"#, r#"{"id":"a\"b","t":{"x":1}}"#),
            (r#"{"a":{"b":{{/x}}}}"#, "{}", r#"{"a":{"b":null}}"#),
            ("3", "2", "3"),
            ("{{x}} {{", "{}", "{{x}} {{"),
        ] {
            assert_eq!(answered(reply, message), expected);
        }
    }

    #[test]
    fn an_invalid_placeholder_is_refused() {
        for (bad, why) in [(r#"{"pong":{{/canary}"#, "not closed"), ("{{/canary~}}", "a JSON pointer in double braces")]
        {
            let refusal = ReplyTemplate::parse(bad).expect_err(bad);
            assert!(refusal.contains(why) && !refusal.contains("canary"), "{refusal}");
        }
    }
}
