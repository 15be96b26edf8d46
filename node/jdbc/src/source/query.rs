//! Finds the start and the end of a statement that a user has written, without parsing it. Pure.

use crate::connection::Dialect;

/// The words with which a subquery can start.
const SELECTS: [&str; 4] = ["SELECT", "WITH", "VALUES", "TABLE"];

/// Returns the text before its final semicolons, or None if another statement follows one.
pub(super) fn only_statement(text: &str, dialect: Dialect) -> Option<&str> {
    let mut rest = tokens(text, dialect).skip_while(|(_, token)| *token != ";");
    let end = rest.next().map_or(text.len(), |(start, _)| start);
    rest.all(|(_, token)| token == ";").then(|| text[..end].trim_end())
}

/// Returns whether a statement can be a subquery.
pub(super) fn is_select(text: &str, dialect: Dialect) -> bool {
    let first = tokens(text, dialect).find(|(_, token)| *token != "(");
    first.is_some_and(|(_, token)| SELECTS.iter().any(|word| word.eq_ignore_ascii_case(token)))
}

/// Returns whether a `WITH` has a part that changes data, or ends in such a statement.
pub(super) fn changes_data(text: &str, dialect: Dialect) -> bool {
    let words: Vec<String> = tokens(text, dialect).map(|(_, token)| token.to_ascii_uppercase()).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    // In PostgreSQL these verbs can also be names, so only those count that stand where a statement begins.
    let begins_change =
        |rest: &[&str]| matches!(rest.first(), Some(&("INSERT" | "UPDATE" | "DELETE" | "MERGE" | "REPLACE")));
    let (mut depth, mut has_selected) = (0, false);
    (0..words.len()).any(|at| {
        depth += i32::from(words[at] == "(") - i32::from(words[at] == ")");
        has_selected |= depth == 0 && words[at] == "SELECT";
        match &words[at..] {
            ["AS" | "MATERIALIZED", "(", rest @ ..] => begins_change(rest),
            [")", rest @ ..] => depth == 0 && !has_selected && begins_change(rest),
            _ => false,
        }
    })
}

/// Returns the words, quoted texts and other characters with their positions, without comments and spaces.
fn tokens(text: &str, dialect: Dialect) -> impl Iterator<Item = (usize, &str)> {
    let mut rest = text;
    std::iter::from_fn(move || {
        rest = rest.trim_start();
        while let Some(length) = comment_length(rest, dialect) {
            rest = rest[length..].trim_start();
        }
        let start = text.len() - rest.len();
        let token;
        (token, rest) = rest.split_at(token_length(rest, dialect)?);
        Some((start, token))
    })
}

fn comment_length(text: &str, dialect: Dialect) -> Option<usize> {
    let is_line_comment = match (dialect, text.strip_prefix("--")) {
        (Dialect::MySql, Some(rest)) => rest.chars().next().is_none_or(char::is_whitespace),
        (Dialect::MySql, None) => text.starts_with('#'),
        (_, rest) => rest.is_some(),
    };
    if is_line_comment {
        return Some(end_of(text, 0, "\n"));
    }
    text.strip_prefix("/*")?;
    let mut end = end_of(text, 2, "*/");
    // PostgreSQL's comments can be nested.
    while dialect == Dialect::Postgres
        && end < text.len()
        && text[..end].matches("/*").count() > text[..end].matches("*/").count()
    {
        end = end_of(text, end, "*/");
    }
    Some(end)
}

fn token_length(text: &str, dialect: Dialect) -> Option<usize> {
    let is_in_word = |letter: char| letter.is_alphanumeric() || letter == '_';
    let first = text.chars().next()?;
    let dollar_tag = text.strip_prefix('$').and_then(|rest| rest.split_once('$')).map(|(tag, _)| tag);
    Some(match (dialect, first, dollar_tag) {
        (Dialect::Postgres, 'E' | 'e', _) if text[1..].starts_with('\'') => 1 + escaped_length(&text[1..], '\''),
        (Dialect::Postgres, _, Some(tag)) if tag.chars().all(is_in_word) => {
            let delimiter = &text[..tag.len() + 2];
            end_of(text, delimiter.len(), delimiter)
        }
        (Dialect::MySql, '\'' | '"', _) => escaped_length(text, first),
        (Dialect::Sqlite, '[', _) => end_of(text, 1, "]"),
        // A doubled quote is read as two adjacent texts.
        (_, '\'' | '"', _) | (Dialect::MySql | Dialect::Sqlite, '`', _) => end_of(text, 1, &text[..1]),
        _ if is_in_word(first) => text.find(|letter| !is_in_word(letter) && letter != '$').unwrap_or(text.len()),
        _ => first.len_utf8(),
    })
}

/// Returns the position after the first `delimiter` from `start` on, or the length of the text.
fn end_of(text: &str, start: usize, delimiter: &str) -> usize {
    text[start..].find(delimiter).map_or(text.len(), |at| start + at + delimiter.len())
}

/// Returns the length of a quoted text in which a backslash escapes the next character.
fn escaped_length(text: &str, quote: char) -> usize {
    let mut letters = text.char_indices().skip(1).peekable();
    while let Some((at, letter)) = letters.next() {
        if letter == '\\' {
            letters.next();
        } else if letter == quote && letters.next_if(|(_, next)| *next == quote).is_none() {
            return at + 1;
        }
    }
    text.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_semicolon_in_a_quoted_text_or_a_comment_ends_nothing() {
        let statements = [
            (Dialect::Postgres, r#"SELECT 'a\', ';b', E'c''\';d', $x$;e$x$, $$;f$$, ";g" /* /* ; */ ;h */"#),
            (Dialect::MySql, "SELECT 'a\\';b', `;c`, 1--1 # ;d\n, 2"),
            (Dialect::Sqlite, "SELECT [;a], 'ü'';b' -- ;c\n, 2"),
        ];
        for (dialect, statement) in statements {
            assert_eq!(only_statement(&format!("{statement} ; -- end"), dialect), Some(statement));
            assert_eq!(only_statement(&format!("{statement}; SELECT 1"), dialect), None);
        }
    }
}
