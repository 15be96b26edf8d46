//! Java regular expressions, translated to the `regex` crate, which matches in linear time for any pattern.
//!
//! Features that the crate lacks (lookaround, backreferences, possessive quantifiers) are rejected, as are constructs
//! that would have a different meaning. Only topic names are matched, so nothing is guaranteed for non-ASCII text.

mod translate;

use std::fmt;

use regex::Regex;
use regex_syntax::hir::{Hir, HirKind};

/// A compiled pattern. Two are equal if their patterns are equal.
#[derive(Debug, Clone)]
pub struct JavaRegex {
    whole: Regex,
    inside: Regex,
    has_empty_loop: bool,
}

/// A parsed replacement: a sequence of literal texts and group references.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Replacement(Vec<Part>);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Part {
    Text(String),
    Group(usize),
}

/// An invalid replacement. The message is Java's if Java also rejects it.
#[derive(Debug)]
pub(crate) enum ReplacementError {
    TrailingBackslash,
    UnclosedGroupName,
    UnknownGroupName(String),
    MissingGroupIndex,
    IllegalGroupReference,
    UnknownGroup(usize),
    EmptyLoop,
}

impl fmt::Display for ReplacementError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TrailingBackslash => f.write_str("character to be escaped is missing"),
            Self::UnclosedGroupName => f.write_str("named capturing group is missing trailing '}'"),
            Self::UnknownGroupName(name) => write!(f, "No group with name {{{name}}}"),
            Self::MissingGroupIndex => f.write_str("Illegal group reference: group index is missing"),
            Self::IllegalGroupReference => f.write_str("Illegal group reference"),
            Self::UnknownGroup(group) => write!(f, "No group {group}"),
            Self::EmptyLoop => f.write_str("a repeated group may be empty, and Java then captures different text"),
        }
    }
}

impl std::error::Error for ReplacementError {}

impl JavaRegex {
    /// Compiles a Java pattern.
    ///
    /// # Errors
    /// The reason the pattern is invalid or unsupported.
    pub fn compile(pattern: &str) -> Result<Self, String> {
        let translated = translate::translate(pattern).map_err(|error| error.to_string())?;
        let compile = |pattern: &str| {
            Regex::new(pattern).map_err(|error| match error {
                regex::Error::CompiledTooBig(bytes) => format!("the compiled pattern exceeds {bytes} bytes"),
                error => error.to_string().lines().last().unwrap_or_default().trim_start_matches("error: ").to_owned(),
            })
        };
        let inside = compile(&translated)?;
        let has_empty_loop = regex_syntax::parse(&translated).is_ok_and(|parsed| has_empty_loop(&parsed));
        Ok(Self { whole: compile(&format!("\\A(?:{translated})\\z"))?, inside, has_empty_loop })
    }

    /// `Matcher.matches`.
    pub fn is_match(&self, text: &str) -> bool {
        self.whole.is_match(text)
    }

    /// `Matcher.replaceFirst`: replaces the first match, which may be shorter than the whole text even if that matches.
    pub(crate) fn replace_first(&self, text: &str, replacement: &Replacement) -> String {
        let Some(found) = self.inside.captures(text) else { return text.to_owned() };
        let Some(all) = found.get(0) else { return text.to_owned() };
        let mut replaced = text[..all.start()].to_owned();
        for part in &replacement.0 {
            match part {
                Part::Text(text) => replaced.push_str(text),
                Part::Group(group) => replaced.push_str(found.get(*group).map_or("", |group| group.as_str())),
            }
        }
        replaced + &text[all.end()..]
    }

    /// Parses a replacement for this pattern.
    ///
    /// # Errors
    /// Java's message for an invalid replacement.
    pub(crate) fn replacement(&self, text: &str) -> Result<Replacement, ReplacementError> {
        let groups = self.inside.captures_len() - 1;
        let mut parts = Vec::new();
        let mut literal = String::new();
        let mut letters = text.chars().peekable();
        while let Some(letter) = letters.next() {
            let group = match letter {
                '\\' => {
                    literal.push(letters.next().ok_or(ReplacementError::TrailingBackslash)?);
                    continue;
                }
                '$' if letters.next_if_eq(&'{').is_some() => {
                    let mut name = String::new();
                    while let Some(letter) = letters.next_if(char::is_ascii_alphanumeric) {
                        name.push(letter);
                    }
                    if name.is_empty() {
                        return Err(ReplacementError::UnclosedGroupName);
                    }
                    letters.next_if_eq(&'}').ok_or(ReplacementError::UnclosedGroupName)?;
                    let position = self.inside.capture_names().position(|known| known == Some(&name));
                    position.ok_or(ReplacementError::UnknownGroupName(name))?
                }
                '$' => {
                    let next = letters.next().ok_or(ReplacementError::MissingGroupIndex)?;
                    let mut group = next.to_digit(10).ok_or(ReplacementError::IllegalGroupReference)? as usize;
                    if group > groups {
                        return Err(ReplacementError::UnknownGroup(group));
                    }
                    // Further digits are part of the group number as long as such a group exists.
                    while let Some(more) = letters.peek().and_then(|letter| letter.to_digit(10)) {
                        let longer = group * 10 + more as usize;
                        if longer > groups {
                            break;
                        }
                        group = longer;
                        letters.next();
                    }
                    group
                }
                other => {
                    literal.push(other);
                    continue;
                }
            };
            parts.push(Part::Text(std::mem::take(&mut literal)));
            parts.push(Part::Group(group));
        }
        if self.has_empty_loop && parts.iter().any(|part| matches!(part, Part::Group(1..))) {
            return Err(ReplacementError::EmptyLoop);
        }
        parts.push(Part::Text(literal));
        Ok(Replacement(parts))
    }
}

impl PartialEq for JavaRegex {
    fn eq(&self, other: &Self) -> bool {
        self.inside.as_str() == other.inside.as_str()
    }
}

impl Eq for JavaRegex {}

/// Returns true if a repeated group can match nothing. Java then iterates once more, which leaves the group empty.
fn has_empty_loop(pattern: &Hir) -> bool {
    match pattern.kind() {
        HirKind::Repetition(repetition) => {
            let inside = repetition.sub.properties();
            let is_empty_loop = repetition.max != Some(1) && inside.minimum_len() == Some(0);
            is_empty_loop && inside.explicit_captures_len() > 0 || has_empty_loop(&repetition.sub)
        }
        HirKind::Capture(capture) => has_empty_loop(&capture.sub),
        HirKind::Concat(parts) | HirKind::Alternation(parts) => parts.iter().any(has_empty_loop),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_as_in_java() {
        let matches = [
            ("a|ab", "ab", true),
            ("\\Qa.b\\E+", "a.bb", true),
            ("[a-z&&[^b]]+", "abc", false),
            ("\\p{Lower}\\p{Digit}{2}", "a12", true),
            ("(?i)FEED", "feed", true),
            ("[]a]", "]", true),
            ("\\.[.~:]", ".:", true),
            ("(?<name>x)y", "xy", true),
        ];
        for (pattern, text, is_match) in matches {
            assert_eq!(JavaRegex::compile(pattern).unwrap().is_match(text), is_match, "{pattern}");
        }
    }

    #[test]
    fn unsupported_and_incompatible_patterns_are_rejected() {
        let refused = [
            "(?!a)b",
            "(?<=a)b",
            "(a)\\1",
            "a*+",
            "a{2}+",
            "(?>a)",
            "a**",
            "*a",
            "a{,5}",
            "(",
            ")",
            "[a",
            "[a--z]",
            "[a&&&b]",
            "(?P<a>b)",
            "(?x)a",
            "\\p{IsGreek}",
            "\\u0041",
            "\\h",
        ];
        for pattern in refused {
            assert!(JavaRegex::compile(pattern).is_err(), "{pattern}");
        }
    }

    #[test]
    fn a_truncated_pattern_does_not_panic() {
        let pattern = "(?i:a)[^b-d&&[e]]{2,3}?\\Qf\\E\\p{Lower}(?<g>h|\\w)+(?s)\\pL";
        assert!(JavaRegex::compile(pattern).is_ok());
        for end in 0..pattern.len() {
            let _ = JavaRegex::compile(&pattern[..end]);
            let _ = JavaRegex::compile(&pattern[end..]);
        }
    }

    #[test]
    fn a_replacement_takes_as_many_digits_as_there_are_groups() {
        let regex = JavaRegex::compile("(?<a>.)(.*)").unwrap();
        let replace = |text: &str| regex.replace_first("feed", &regex.replacement(text).unwrap());
        assert_eq!((replace("$2$1"), replace("$11-${a}-\\$1")), ("eedf".to_owned(), "f1-f-$1".to_owned()));
        for text in ["$3", "$", "$x", "${b}", "${a", "a\\"] {
            assert!(regex.replacement(text).is_err(), "{text}");
        }
    }
}
