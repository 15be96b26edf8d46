//! Translation of a Java pattern, character by character, to the syntax of the `regex` crate.

use std::fmt;

/// Escape letters that have the same meaning in both syntaxes.
const SAME_ESCAPES: &str = "dDwWsSbBAztnrfa";
/// Java's named character classes, restricted to ASCII.
const CLASSES: [(&str, &str); 15] = [
    ("Lower", "a-z"),
    ("Upper", "A-Z"),
    ("ASCII", "\\x00-\\x7F"),
    ("Alpha", "A-Za-z"),
    ("Digit", "0-9"),
    ("Alnum", "0-9A-Za-z"),
    ("Punct", "!-/:-@\\[-`{-~"),
    ("Graph", "!-~"),
    ("Print", "\\x20-~"),
    ("Blank", "\\x20\\t"),
    ("Cntrl", "\\x00-\\x1F\\x7F"),
    ("XDigit", "0-9A-Fa-f"),
    ("Space", "\\x09-\\x0D\\x20"),
    ("L", "A-Za-z"),
    ("N", "0-9"),
];

/// A pattern that is invalid or cannot be translated.
#[derive(Debug)]
pub(super) enum PatternError {
    /// Java also rejects the pattern. Formatted as in Java: the index, the pattern, and a caret under the position.
    Syntax {
        why: String,
        at: usize,
        pattern: String,
    },
    PossessiveQuantifier,
    Lookaround,
    AtomicGroup,
    Flags(String),
    Escape(char),
    NamedClass {
        letter: char,
        name: String,
    },
    UnescapedHyphen,
    UnescapedAmpersand,
}

impl fmt::Display for PatternError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Syntax { why, at, pattern } => {
                let mark =
                    if *at < pattern.chars().count() { format!("\n{}^", " ".repeat(*at)) } else { String::new() };
                write!(f, "{why} near index {at}\n{pattern}{mark}")
            }
            Self::PossessiveQuantifier => {
                f.write_str("possessive quantifiers are not supported; remove the trailing +")
            }
            Self::Lookaround => {
                f.write_str("looking ahead or behind is not supported; a predicate with negate=true may do the same")
            }
            Self::AtomicGroup => f.write_str("atomic groups are not supported; use (?:…)"),
            Self::Flags(flags) => write!(f, "the flags (?{flags}) are not supported; use only i, s and m"),
            Self::Escape(letter) => write!(f, "\\{letter} is not supported"),
            Self::NamedClass { letter, name } => {
                write!(f, "the class \\{letter}{{{name}}} is not supported; list its characters instead")
            }
            Self::UnescapedHyphen => f.write_str("write \\- for a hyphen between brackets"),
            Self::UnescapedAmpersand => f.write_str("write \\& for an ampersand between brackets"),
        }
    }
}

impl std::error::Error for PatternError {}

struct Translator {
    pattern: Vec<char>,
    at: usize,
    out: String,
    /// Number of open groups.
    open: usize,
}

/// Translates `pattern` to the syntax of the `regex` crate.
///
/// # Errors
/// Java's message if Java also rejects the pattern, otherwise the unsupported feature.
pub(super) fn translate(pattern: &str) -> Result<String, PatternError> {
    Translator { pattern: pattern.chars().collect(), at: 0, out: String::new(), open: 0 }.run()
}

impl Translator {
    fn peek(&self, ahead: usize) -> Option<char> {
        self.pattern.get(self.at + ahead).copied()
    }

    fn rest_starts_with(&self, text: &str) -> bool {
        text.chars().enumerate().all(|(offset, letter)| self.peek(offset) == Some(letter))
    }

    fn error(&self, why: &str, at: usize) -> PatternError {
        PatternError::Syntax { why: why.to_owned(), at, pattern: self.pattern.iter().collect() }
    }

    fn run(mut self) -> Result<String, PatternError> {
        let mut is_quantifiable = false;
        while let Some(letter) = self.peek(0) {
            match letter {
                '*' | '+' | '?' if !is_quantifiable => {
                    return Err(self.error(&format!("Dangling meta character '{letter}'"), self.at));
                }
                '*' | '+' | '?' | '{' => {
                    self.quantifier()?;
                    is_quantifiable = false;
                    continue;
                }
                '(' => {
                    self.group()?;
                    is_quantifiable = false;
                    continue;
                }
                ')' if self.open == 0 => return Err(self.error("Unmatched closing ')'", self.at.max(1) - 1)),
                ')' => self.open -= 1,
                '[' => {
                    self.class()?;
                    is_quantifiable = true;
                    continue;
                }
                '\\' => {
                    self.escape(false)?;
                    is_quantifiable = true;
                    continue;
                }
                ']' | '}' => self.out.push('\\'),
                _ => {}
            }
            self.out.push(letter);
            is_quantifiable = letter != '|';
            self.at += 1;
        }
        if self.open == 0 { Ok(self.out) } else { Err(self.error("Unclosed group", self.pattern.len())) }
    }

    fn copy(&mut self, count: usize) {
        self.out.extend(&self.pattern[self.at..self.at + count]);
        self.at += count;
    }

    fn quantifier(&mut self) -> Result<(), PatternError> {
        if self.peek(0) == Some('{') {
            let inside: String = self.pattern[self.at + 1..].iter().take_while(|letter| **letter != '}').collect();
            let (min, max) = inside.split_once(',').unwrap_or((&inside, "0"));
            let is_number = |text: &str| text.bytes().all(|digit| digit.is_ascii_digit());
            if min.is_empty() || !is_number(min) || !is_number(max) || self.peek(inside.chars().count() + 1).is_none() {
                return Err(self.error("Illegal repetition", self.at));
            }
            self.copy(inside.len() + 2);
        } else {
            self.copy(1);
        }
        match self.peek(0) {
            Some('?') => self.copy(1),
            Some('+') => return Err(PatternError::PossessiveQuantifier),
            _ => {}
        }
        Ok(())
    }

    fn group(&mut self) -> Result<(), PatternError> {
        self.open += 1;
        if self.peek(1) != Some('?') {
            self.copy(1);
            return Ok(());
        }
        if ["(?=", "(?!", "(?<=", "(?<!"].iter().any(|start| self.rest_starts_with(start)) {
            return Err(PatternError::Lookaround);
        }
        if self.rest_starts_with("(?>") {
            return Err(PatternError::AtomicGroup);
        }
        if self.rest_starts_with("(?:") || self.rest_starts_with("(?<") {
            self.copy(3);
            return Ok(());
        }
        let flags: String =
            self.pattern[self.at + 2..].iter().take_while(|letter| !matches!(letter, ')' | ':')).collect();
        if flags.is_empty() || !flags.chars().all(|flag| "ism-".contains(flag)) {
            return Err(PatternError::Flags(flags));
        }
        match self.peek(2 + flags.len()) {
            Some(')') => self.open -= 1,
            Some(_) => {}
            None => return Err(self.error("Unknown inline modifier", self.pattern.len())),
        }
        self.copy(flags.len() + 3);
        Ok(())
    }

    /// Translates an escape sequence, inside or outside a character class.
    fn escape(&mut self, is_in_class: bool) -> Result<(), PatternError> {
        let Some(letter) = self.peek(1) else {
            return Err(self.error("Unexpected internal error", self.at + 1));
        };
        match letter {
            'Q' => {
                let rest: String = self.pattern[self.at + 2..].iter().collect();
                let (quoted, _) = rest.split_once("\\E").unwrap_or((&rest, ""));
                self.out.push_str(&regex::escape(quoted));
                self.at = (self.at + 4 + quoted.chars().count()).min(self.pattern.len());
            }
            'p' | 'P' => self.named_class(is_in_class)?,
            _ if SAME_ESCAPES.contains(letter) && !(is_in_class && "bBAz".contains(letter)) => self.copy(2),
            _ if letter.is_ascii_alphanumeric() => {
                return Err(PatternError::Escape(letter));
            }
            _ => {
                self.out.push_str(&regex::escape(&letter.to_string()));
                self.at += 2;
            }
        }
        Ok(())
    }

    fn named_class(&mut self, is_in_class: bool) -> Result<(), PatternError> {
        let is_negated = self.peek(1) == Some('P');
        let name: String = match self.peek(2) {
            Some('{') => self.pattern[self.at + 3..].iter().take_while(|letter| **letter != '}').collect(),
            Some(letter) => letter.to_string(),
            None => return Err(self.error("Unknown character property name", self.at)),
        };
        if self.peek(2) == Some('{') && self.peek(name.chars().count() + 3).is_none() {
            return Err(self.error("Unclosed character family", self.pattern.len().max(1) - 1));
        }
        let known = CLASSES.iter().find(|(known, _)| *known == name.strip_prefix("Is").unwrap_or(&name));
        let Some((_, letters)) = known.filter(|_| !is_negated || !is_in_class) else {
            return Err(PatternError::NamedClass { letter: if is_negated { 'P' } else { 'p' }, name });
        };
        self.out.push_str(&match (is_in_class, is_negated) {
            (true, _) => (*letters).to_owned(),
            (false, true) => format!("[^{letters}]"),
            (false, false) => format!("[{letters}]"),
        });
        self.at += if self.peek(2) == Some('{') { name.chars().count() + 4 } else { 3 };
        Ok(())
    }

    fn class(&mut self) -> Result<(), PatternError> {
        let mut depth = 0;
        let mut is_first = false;
        while let Some(letter) = self.peek(0) {
            match letter {
                '[' => {
                    depth += 1;
                    self.copy(1 + usize::from(self.peek(1) == Some('^')));
                    is_first = true;
                    continue;
                }
                ']' if !is_first => {
                    self.copy(1);
                    depth -= 1;
                    if depth == 0 {
                        return Ok(());
                    }
                }
                '\\' => self.escape(true)?,
                // In the `regex` crate, `--` and `~~` are set operations.
                '-' if self.peek(1) == Some('-') => return Err(PatternError::UnescapedHyphen),
                '&' if self.rest_starts_with("&&&") => {
                    return Err(PatternError::UnescapedAmpersand);
                }
                '&' if self.peek(1) == Some('&') => self.copy(2),
                '~' | ':' | ']' => {
                    self.out.push('\\');
                    self.copy(1);
                }
                _ => self.copy(1),
            }
            is_first = false;
        }
        Err(self.error("Unclosed character class", self.pattern.len().max(1) - 1))
    }
}
