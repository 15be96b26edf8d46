//! Finds the symbols in a list, which is plain text or JSON. A list that could be read in two ways is refused, because a
//! misread list removes symbols.

mod filter;
mod heading;

use std::collections::BTreeSet;

use serde_json::Value;

pub use self::filter::Filter;
use self::heading::FirstEntry;

/// The keys of a market that make its [`Selection`].
pub const LIST: &str = "twinfeed.market.symbols.list";
pub const FIELD: &str = "twinfeed.market.symbols.field";
pub const MATCH: &str = "twinfeed.market.symbols.match";

/// The number of symbols that a message names.
const SHOWN_MAX: usize = 10;
/// This fills 500 connectors of 200 symbols. A longer list is probably the wrong file.
const SYMBOLS_MAX: usize = 100_000;
/// Long enough for the 78-digit identifiers of prediction markets.
const SYMBOL_BYTES_MAX: usize = 128;
/// Begins the title of a section in a watchlist of TradingView: `A,###ALTS,B`.
const SECTION: &str = "###";
const SEPARATORS: [char; 3] = [',', ';', '\t'];
/// Characters that show that the text is markup, a template or a table.
const NOT_IN_A_SYMBOL: [char; 10] = [',', ';', '"', '`', '\\', '<', '>', '{', '}', '\u{fffd}'];

/// Where the symbols are in a JSON document.
#[derive(Debug, Default)]
pub struct Selection {
    /// The pointer to the entries; None for the whole document.
    pub list: Option<String>,
    /// The pointer to the name in an entry. Without it, the name is the entry itself, or its key in an object.
    pub field: Option<String>,
    pub filter: Option<Filter>,
}

impl Selection {
    pub fn needs_json(&self) -> bool {
        self.list.is_some() || self.field.is_some() || self.filter.is_some()
    }
}

/// The content of a list.
#[derive(Debug, Default)]
pub struct Listed {
    /// At least one symbol, in the order of the list. No two are equal, whatever their case.
    pub symbols: Vec<String>,
    pub warnings: Vec<String>,
}

/// Reads the comma-separated value of a key.
pub fn of_key(value: &str) -> Result<Listed, String> {
    let symbols = split(value).filter(|it| !it.starts_with(SECTION)).map(checked).collect::<Result<_, _>>()?;
    distinct(Listed { symbols, warnings: Vec::new() })
}

/// Reads a file or a response.
pub fn of_document(text: &str, selection: &Selection) -> Result<Listed, String> {
    let content = trim(text);
    if content.starts_with(['[', '{']) {
        distinct(Listed { symbols: of_json(content, selection)?, warnings: Vec::new() })
    } else if selection.needs_json() && !content.is_empty() {
        Err(format!("it is not a JSON list or object, which {LIST}, {FIELD} and {MATCH} need"))
    } else {
        distinct(of_lines(text)?)
    }
}

fn of_json(text: &str, selection: &Selection) -> Result<Vec<String>, String> {
    let document: Value = serde_json::from_str(text).map_err(|error| match error.is_eof() {
        true => format!("the JSON is truncated: {error}"),
        false => format!("the JSON is invalid: {error}"),
    })?;
    let place = selection.list.as_deref().unwrap_or_default();
    // An object whose keys are the symbols must be asked for, or the members of an error response would become symbols.
    let entries: Vec<(Option<&str>, &Value)> = match document.pointer(place) {
        Some(Value::Array(entries)) => entries.iter().map(|entry| (None, entry)).collect(),
        Some(Value::Object(entries)) if selection.needs_json() && entries.values().all(Value::is_object) => {
            entries.iter().map(|(key, entry)| (Some(key.as_str()), entry)).collect()
        }
        _ if place.is_empty() => return Err(format!("the JSON is not a list; set {LIST} to the list's pointer")),
        _ => return Err(format!("the JSON has no list at {place}; check {LIST}")),
    };
    let mut symbols = Vec::new();
    for (number, (key, entry)) in (1..).zip(&entries) {
        if selection.filter.as_ref().is_some_and(|filter| !filter.matches(entry)) {
            continue;
        }
        let name = match (&selection.field, key) {
            (Some(field), _) => entry.pointer(field).and_then(name_of).ok_or(format!("it has no name at {field}")),
            (None, Some(key)) => Ok((*key).to_owned()),
            (None, None) => name_of(entry).ok_or(format!("it is not a name; set {FIELD} to the name's pointer")),
        };
        symbols.push(name.and_then(|name| checked(&name)).map_err(|why| format!("entry {number}: {why}"))?);
    }
    if symbols.is_empty() && !entries.is_empty() {
        return Err(format!("none of its {} entries matches {MATCH}", entries.len()));
    }
    Ok(symbols)
}

fn name_of(value: &Value) -> Option<String> {
    match value {
        Value::String(name) => Some(name.clone()),
        Value::Number(number) if number.is_u64() => Some(number.to_string()),
        _ => None,
    }
}

/// Reads one symbol on each line, or a single line of separated symbols. `#` begins a comment.
fn of_lines(text: &str) -> Result<Listed, String> {
    let lines = (1..).zip(text.lines().flat_map(|line| line.split('\r')).map(trim));
    let lines: Vec<(usize, &str)> = lines.filter(|(_, line)| !line.is_empty()).collect();
    let mut listed = Listed::default();
    let mut rows: Vec<(usize, Vec<&str>)> = Vec::new();
    for &(number, line) in &lines {
        let (content, comment) = line.split_at(comment_start(line, lines.len() == 1));
        if content.contains(SEPARATORS) && comment.contains(SEPARATORS) {
            listed.warnings.push(format!("line {number}: # begins a comment, so the rest of the line is not read"));
        }
        rows.extend(Some((number, cells(content))).filter(|(_, cells)| !cells.is_empty()));
    }
    let is_single_line = rows.len() == 1;
    let entries: Vec<&str> = rows.iter().flat_map(|(_, cells)| cells).copied().collect();
    if let Some((number, cells)) = rows.first_mut().filter(|(_, cells)| is_single_line || cells.len() == 1) {
        let first = cells[0];
        match heading::classify(first, &entries[1..]) {
            FirstEntry::Heading => {
                listed.warnings.push(format!("line {number}: {first:?} is read as a heading, and not as a symbol"));
                cells.remove(0);
            }
            FirstEntry::Doubtful => listed.warnings.push(format!(
                "line {number}: {first:?} is read as a symbol, but is spelled unlike the others; remove it if it is a heading"
            )),
            FirstEntry::Symbol => {}
        }
    }
    for (number, cells) in rows {
        if cells.len() > 1 && !is_single_line {
            return Err(format!("line {number} has {} columns; write one symbol on each line", cells.len()));
        }
        for cell in cells {
            let symbol = checked(cell).map_err(|why| format!("line {number}: {why}"))?;
            if symbol.contains(char::is_whitespace) {
                return Err(format!("line {number}: {symbol:?} contains a space; begin a comment with #"));
            }
            listed.symbols.push(symbol);
        }
    }
    Ok(listed)
}

/// Returns where the line's comment begins, or its length. The title of a section among symbols is no comment.
fn comment_start(line: &str, is_only_line: bool) -> usize {
    let begins_comment = |at: &usize| {
        let (before, rest) = line.split_at(*at);
        let is_in_list = if before.is_empty() { is_only_line } else { before.trim_end().ends_with(SEPARATORS) };
        (before.is_empty() || before.ends_with(char::is_whitespace)) && !(is_in_list && rest.starts_with(SECTION))
    };
    line.match_indices('#').map(|(at, _)| at).find(begins_comment).unwrap_or(line.len())
}

/// Returns the cells that may be symbols, without their quotes.
fn cells(line: &str) -> Vec<&str> {
    // Excel may begin a file with a line that names the separator.
    if line.strip_prefix("sep=").is_some_and(|separator| separator.len() <= 1) {
        return Vec::new();
    }
    let cells = line.split(SEPARATORS).map(|cell| unquoted(trim(cell)));
    cells.filter(|cell| !cell.is_empty() && !cell.starts_with(SECTION)).collect()
}

fn unquoted(cell: &str) -> &str {
    let quotes = [('"', '"'), ('\'', '\''), ('“', '”'), ('‘', '’')];
    quotes.into_iter().find_map(|(open, close)| cell.strip_prefix(open)?.strip_suffix(close)).map_or(cell, trim)
}

/// Also removes what editors leave invisibly: byte order marks, zero-width spaces and the end-of-file mark of DOS.
fn trim(text: &str) -> &str {
    text.trim_matches(|letter: char| letter.is_whitespace() || matches!(letter, '\u{feff}' | '\u{200b}' | '\u{1a}'))
}

fn checked(symbol: &str) -> Result<String, String> {
    let symbol = trim(symbol);
    if symbol.is_empty() || symbol.len() > SYMBOL_BYTES_MAX {
        return Err(format!("a symbol has {} bytes, but must have 1 to {SYMBOL_BYTES_MAX}", symbol.len()));
    }
    match symbol.chars().find(|letter| letter.is_control() || NOT_IN_A_SYMBOL.contains(letter)) {
        Some(letter) => Err(format!("{symbol:?} is not a symbol, because it contains {letter:?}")),
        None => Ok(symbol.to_owned()),
    }
}

/// Keeps the first of equal symbols, and checks their number. Nodes compare symbols regardless of case.
fn distinct(Listed { symbols, mut warnings }: Listed) -> Result<Listed, String> {
    let mut seen = BTreeSet::new();
    let (symbols, repeated): (Vec<_>, Vec<_>) = symbols.into_iter().partition(|it| seen.insert(it.to_lowercase()));
    if !repeated.is_empty() {
        warnings.push(format!("symbols that are listed again are used once: {}", some_of(&repeated)));
    }
    match symbols.len() {
        0 => Err("the list is empty".to_owned()),
        1..=SYMBOLS_MAX => Ok(Listed { symbols, warnings }),
        count => Err(format!("the list has {count} symbols, but the limit is {SYMBOLS_MAX}")),
    }
}

/// Returns the symbols in the value of a key.
pub fn split(value: &str) -> impl Iterator<Item = &str> {
    value.split(',').map(str::trim).filter(|symbol| !symbol.is_empty())
}

/// Names the first few symbols, for a message.
pub fn some_of(symbols: &[String]) -> String {
    let more = if symbols.len() > SHOWN_MAX { ", ..." } else { "" };
    format!("{}{more}", symbols[..symbols.len().min(SHOWN_MAX)].join(", "))
}
