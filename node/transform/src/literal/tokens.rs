//! The tokeniser for literals: delimiters and the text between them.

const DELIMITERS: [char; 7] = [':', ',', '{', '}', '[', ']', '"'];

pub(super) struct Tokens {
    letters: Vec<char>,
    at: usize,
    /// A token that has been read but not consumed.
    waiting: Option<Vec<char>>,
}

fn is_blank(token: &[char]) -> bool {
    token.iter().all(|letter| *letter <= ' ')
}

impl Tokens {
    pub(super) fn new(text: &str) -> Self {
        Self { letters: text.chars().collect(), at: 0, waiting: None }
    }

    /// Returns the position of the next token.
    pub(super) fn mark(&self) -> usize {
        self.at - self.waiting.as_ref().map_or(0, Vec::len)
    }

    pub(super) fn rewind(&mut self, mark: usize) {
        self.at = mark;
        self.waiting = None;
    }

    pub(super) fn has_next(&self) -> bool {
        self.waiting.is_some() || self.at < self.letters.len()
    }

    pub(super) fn next(&mut self) -> String {
        self.waiting.take().unwrap_or_else(|| self.read()).into_iter().collect()
    }

    /// Consumes the next four tokens and returns their text; None if there are fewer.
    pub(super) fn next_four(&mut self) -> Option<String> {
        let start = self.mark();
        for _ in 0..4 {
            if !self.has_next() {
                self.rewind(start);
                return None;
            }
            self.next();
        }
        Some(self.letters[start..self.at].iter().collect())
    }

    /// Consumes the next token if it is `expected`, ignoring whitespace before and around it.
    pub(super) fn take(&mut self, expected: &str) -> bool {
        if !self.has_next() {
            return false;
        }
        let mut token = self.waiting.take().unwrap_or_else(|| self.read());
        while is_blank(&token) && self.at < self.letters.len() {
            token = self.read();
        }
        let text: String = token.iter().collect();
        let is_expected = text.trim_matches(|letter| letter <= ' ') == expected;
        if !is_expected {
            self.waiting = Some(token);
        }
        is_expected
    }

    fn read(&mut self) -> Vec<char> {
        let start = self.at;
        let mut is_escaped = false;
        while let Some(letter) = self.letters.get(self.at) {
            if DELIMITERS.contains(letter) && !is_escaped {
                self.at += usize::from(start == self.at);
                break;
            }
            is_escaped = *letter == '\\' && !is_escaped;
            self.at += 1;
        }
        self.letters[start..self.at].to_vec()
    }
}
