//! Field paths: a single name in syntax V1; dot-separated names in V2, with backticks around names that contain dots.

use std::sync::Arc;

use crate::section::Section;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FieldPath {
    /// The path as configured.
    pub(crate) text: String,
    pub(crate) steps: Vec<Arc<str>>,
}

/// Reads the path in key `name`, and `field.syntax.version`. Returns None after recording an error in either.
pub(crate) fn read_path(section: &mut Section<'_>, name: &'static str) -> Option<FieldPath> {
    let version = section.optional("field.syntax.version").unwrap_or_else(|| "V1".to_owned());
    let is_nested = version.eq_ignore_ascii_case("V2");
    if !is_nested && !version.eq_ignore_ascii_case("V1") {
        section.invalid("field.syntax.version", &version, "String must be one of (case insensitive): V1, V2");
        return None;
    }
    let text = section.required(name)?;
    let steps = if is_nested { split(&text) } else { Some(vec![Arc::from(text.as_str())]) };
    match steps {
        Some(steps) if steps.is_empty() => {
            section.error(name, "A field path of syntax V2 needs a name", "");
            None
        }
        Some(steps) => Some(FieldPath { text, steps }),
        None => {
            let at = open_backtick(&text);
            let message = format!(
                "Incomplete backtick pair in path: [{text}], consider adding a backslash before backtick at position {at} \
                 to escape it"
            );
            section.error(name, message, "");
            None
        }
    }
}

/// Splits a path into names. Returns None if an opening backtick is never closed.
fn split(path: &str) -> Option<Vec<Arc<str>>> {
    let mut steps = Vec::new();
    let mut rest = path;
    while !rest.is_empty() {
        let (name, after) = match rest.strip_prefix('`') {
            Some(quoted) => take_quoted(quoted)?,
            None => match rest.split_once('.') {
                Some((name, after)) => (name.to_owned(), after),
                None => (rest.to_owned(), ""),
            },
        };
        steps.push(Arc::from(name));
        rest = after;
    }
    if path.ends_with('.') {
        steps.push(Arc::from(""));
    }
    Some(steps)
}

/// Takes a name up to its closing backtick: one that is at the end or before a dot, and is not escaped.
fn take_quoted(quoted: &str) -> Option<(String, &str)> {
    let mut name = String::new();
    let mut start = 0;
    for (at, _) in quoted.match_indices('`') {
        let is_escaped = quoted[..at].ends_with('\\');
        let after = &quoted[at + 1..];
        if after.is_empty() {
            return (!is_escaped).then(|| (name + &quoted[start..at], after));
        }
        let Some(next) = after.strip_prefix('.') else { continue };
        if !is_escaped {
            return Some((name + &quoted[start..at], next));
        }
        name.push_str(&quoted[start..at - 1]);
        name.push('`');
        start = at + 1;
    }
    None
}

/// Returns the position of the backtick that is never closed.
fn open_backtick(path: &str) -> usize {
    let mut rest = path;
    while !rest.is_empty() {
        let after = match rest.strip_prefix('`') {
            Some(quoted) => take_quoted(quoted).map(|(_, after)| after),
            None => Some(rest.split_once('.').map_or("", |(_, after)| after)),
        };
        match after {
            Some(after) => rest = after,
            None => return path.len() - rest.len(),
        }
    }
    path.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_split_at_dots_outside_of_backticks() {
        let paths: [(&str, Option<&[&str]>); 8] = [
            ("a.b.c", Some(&["a", "b", "c"])),
            ("`a.b`.c", Some(&["a.b", "c"])),
            ("a.`b.c`", Some(&["a", "b.c"])),
            ("a.", Some(&["a", ""])),
            ("`a`b`.c", Some(&["a`b", "c"])),
            ("`a\\`.b`", Some(&["a`.b"])),
            ("`a", None),
            ("a.`b.c", None),
        ];
        for (path, steps) in paths {
            let found = split(path);
            assert_eq!(
                found.map(|names| names.iter().map(ToString::to_string).collect::<Vec<_>>()),
                steps.map(|s| { s.iter().map(ToString::to_string).collect() }),
                "{path}"
            );
        }
        assert_eq!(open_backtick("a.`b.c"), 2);
    }
}
