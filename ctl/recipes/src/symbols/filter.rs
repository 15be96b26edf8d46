//! Selects entries of a JSON list of symbols. The syntax is the part of a connector's match expressions that concerns
//! JSON fields: `/a=text` and `/a`, joined by `&&` and `||`.

use serde_json::Value;

/// An entry matches if all conditions of any one list hold.
#[derive(Debug)]
pub struct Filter {
    any_of: Vec<Vec<Condition>>,
}

#[derive(Debug)]
struct Condition {
    pointer: String,
    /// None if the field only has to exist.
    value: Option<String>,
}

impl Filter {
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut any_of = Vec::new();
        let mut all = Vec::new();
        let mut rest = text;
        loop {
            let (condition, after) = Condition::parse(rest.trim_start())?;
            all.push(condition);
            if let Some(next) = after.strip_prefix("&&") {
                rest = next;
                continue;
            }
            any_of.push(std::mem::take(&mut all));
            match after.strip_prefix("||") {
                Some(next) => rest = next,
                None if after.is_empty() => return Ok(Self { any_of }),
                None => return Err(format!("expected && or || before {after}")),
            }
        }
    }

    pub(super) fn matches(&self, entry: &Value) -> bool {
        self.any_of.iter().any(|all| all.iter().all(|condition| condition.holds(entry)))
    }
}

impl Condition {
    /// Parses the condition at the start of `text`, and returns it with the rest.
    fn parse(text: &str) -> Result<(Self, &str), String> {
        if !text.starts_with('/') {
            return Err(format!("expected a condition such as /status=TRADING, found {text:?}"));
        }
        let (pointer, rest) = text.split_at(text.find('=').unwrap_or(text.len()).min(next_operator(text)));
        let pointer = pointer.trim_end().to_owned();
        let Some(rest) = rest.strip_prefix('=').map(str::trim_start) else {
            return Ok((Self { pointer, value: None }, rest));
        };
        let (value, rest) = match rest.chars().next() {
            Some(quote @ ('\'' | '"')) => rest[1..].split_once(quote).ok_or(format!("missing closing {quote}"))?,
            _ => match rest.split_at(next_operator(rest)) {
                ("", _) => return Err(format!("{pointer}= has no value; write '' for an empty string")),
                (bare, rest) => (bare.trim_end(), rest),
            },
        };
        Ok((Self { pointer, value: Some(value.to_owned()) }, rest.trim_start()))
    }

    fn holds(&self, entry: &Value) -> bool {
        match (entry.pointer(&self.pointer), &self.value) {
            (None, _) => false,
            (Some(_), None) => true,
            (Some(Value::String(text)), Some(expected)) => text == expected,
            (Some(other), Some(expected)) => expected.parse::<Value>().is_ok_and(|expected| expected == *other),
        }
    }
}

fn next_operator(text: &str) -> usize {
    ["&&", "||"].into_iter().filter_map(|operator| text.find(operator)).min().unwrap_or(text.len())
}
