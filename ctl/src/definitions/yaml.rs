//! Parses YAML into a tree, with its aliases and merge keys resolved. It reads the parser's events, since deserialising
//! a document of unknown shape would turn `007` into a number.

use std::collections::BTreeMap;

use serde_saphyr::granit_parser::{Event, Parser, ScalarStyle, ScanError, StrInput};

use super::{
    problem::{FORMATS, Problem},
    tree::{Budget, Map, Node, Value, repeated},
};

/// Returns whether a text is more likely YAML than .properties, in which `key: value` is also valid.
pub(super) fn is_likely(text: &str) -> bool {
    let mut lines = text.lines().filter(|line| !line.trim().is_empty() && !line.trim_start().starts_with('#'));
    let is_property = |line: &str| {
        let rest = line.trim_start_matches(|c: char| c.is_alphanumeric() || matches!(c, '.' | '_' | '-'));
        rest.len() < line.len() && rest.trim_start().starts_with('=')
    };
    let is_entry =
        |line: &str| line.starts_with(['-', '%', '{', '[']) || line.contains(": ") || line.trim_end().ends_with(':');
    !lines.clone().any(is_property) && lines.next().is_some_and(is_entry)
}

/// Returns the documents that are not empty.
pub(super) fn parse(text: &str) -> Result<Vec<Node>, Problem> {
    let parser = Parser::new_from_str(text);
    let mut reader = Reader { text, parser, anchors: BTreeMap::new(), budget: Budget::default() };
    let mut documents = Vec::new();
    loop {
        match reader.event()? {
            None => return Ok(documents),
            Some((Event::DocumentStart { .. }, _)) => {
                documents.extend(reader.node(0)?.filter(|node| !matches!(node.value, Value::Null)));
            }
            _ => {}
        }
    }
}

struct Reader<'a> {
    text: &'a str,
    parser: Parser<'a, StrInput<'a>>,
    anchors: BTreeMap<usize, Node>,
    budget: Budget,
}

impl<'a> Reader<'a> {
    /// Returns the next event and its line, or `None` after the last event.
    fn event(&mut self) -> Result<Option<(Event<'a>, usize)>, Problem> {
        let next = self.parser.next().transpose().map_err(|error| syntax_error(self.text, &error))?;
        Ok(next.map(|(event, span)| (event, span.start.line())))
    }

    /// Reads the next value. Returns `None` at the end of a list or map.
    fn node(&mut self, depth: usize) -> Result<Option<Node>, Problem> {
        let Some((event, line)) = self.event()? else { return Ok(None) };
        if event.tag().is_some_and(|tag| tag.is_custom() && tag.original() != "!") {
            // An unquoted password that begins with `!` is a tag, so it is not shown.
            return Err(Problem::at(line, "YAML tags are not supported", "put a value that begins with ! in quotes"));
        }
        self.budget.spend(event.scalar().map_or(0, |(text, _)| text.len()), depth, line)?;
        let anchor = event.anchor_id();
        let value = match event {
            Event::Scalar { value: text, style, tag, .. } => {
                let is_word =
                    matches!(style, ScalarStyle::Plain { .. }) && matches!(&*text, "" | "~" | "null" | "Null" | "NULL");
                let is_null = tag.map_or(is_word, |tag| tag.is_yaml_core_schema_tag("null"));
                if is_null { Value::Null } else { Value::Text(text.into_owned()) }
            }
            Event::SequenceStart { .. } => {
                Value::List(std::iter::from_fn(|| self.node(depth + 1).transpose()).collect::<Result<_, _>>()?)
            }
            Event::MappingStart { .. } => Value::Map(self.map(depth + 1)?),
            Event::Alias { anchor_id: id, .. } => {
                let recursive = || Problem::at(line, "an alias is inside its own anchor", FORMATS);
                copy(self.anchors.get(&id).ok_or_else(recursive)?, depth, &mut self.budget)?.value
            }
            _ => return Ok(None),
        };
        let node = Node { value, line, is_anchor: anchor.is_some() };
        if let Some(id) = anchor {
            self.anchors.insert(id, copy(&node, depth, &mut self.budget)?);
        }
        Ok(Some(node))
    }

    fn map(&mut self, depth: usize) -> Result<Map, Problem> {
        let mut entries = BTreeMap::<String, Node>::new();
        let mut merged = Vec::new();
        while let Some(Node { value: key, line, .. }) = self.node(depth)? {
            let Value::Text(key) = key else {
                return Err(Problem::at(
                    line,
                    "a key is not a string",
                    "if this is a template with {{ }}, render it first",
                ));
            };
            let node = Node { line, ..self.node(depth)?.unwrap_or(Node::new(Value::Null, line)) };
            match (node.value, entries.get(&key)) {
                (Value::List(maps), _) if key == "<<" => merged.extend(maps),
                (value, _) if key == "<<" => merged.push(Node::new(value, line)),
                (_, Some(first)) => return Err(repeated(&key, first.line, line, "remove one of them")),
                (value, None) => drop(entries.insert(key, Node { value, ..node })),
            }
        }
        // The map's own keys win over merged ones, and earlier merged ones over later ones.
        for node in merged {
            for (key, node) in node.into_map("the value of <<")?.0 {
                entries.entry(key).or_insert(node);
            }
        }
        Ok(Map(entries.into_iter().collect()))
    }
}

fn syntax_error(text: &str, error: &ScanError) -> Problem {
    let line = error.marker().line();
    // The parser may notice an error only in the next line.
    let hint = if text.lines().skip(line.saturating_sub(2)).take(2).any(|line| line.contains('\u{a0}')) {
        "replace the no-break spaces in or before this line with ordinary ones"
    } else {
        "indent with spaces, and put a value with special characters in single quotes"
    };
    Problem::at(line, format!("invalid YAML: {}", error.info()), hint)
}

/// Clones a value within the budget: a few lines of aliases can stand for gigabytes.
fn copy(node: &Node, depth: usize, budget: &mut Budget) -> Result<Node, Problem> {
    spend(node, depth, budget).map(|()| node.clone())
}

fn spend(node: &Node, depth: usize, budget: &mut Budget) -> Result<(), Problem> {
    budget.spend(if let Value::Text(text) = &node.value { text.len() } else { 0 }, depth, node.line)?;
    match &node.value {
        Value::Null | Value::Text(_) => Ok(()),
        Value::List(items) => items.iter().try_for_each(|item| spend(item, depth + 1, budget)),
        Value::Map(map) => map.0.iter().try_for_each(|(key, node)| {
            budget.spend(key.len(), depth, node.line).and_then(|()| spend(node, depth + 1, budget))
        }),
    }
}
