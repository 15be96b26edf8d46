//! A parser for Java .properties files that matches `java.util.Properties.load` exactly, because Kafka Connect users keep
//! secrets and connectors in them. Nodes and `wsctl` use it. It does no I/O, and its errors never quote the input.
#![forbid(unsafe_code)]

use std::collections::BTreeMap;

const WHITE: [char; 3] = [' ', '\t', '\u{c}'];

/// Parses the key-value pairs. If a key occurs several times, the last value wins.
///
/// # Errors
/// An escape sequence is malformed (Java throws there too), or is an unpaired surrogate.
pub fn read(text: &str) -> Result<BTreeMap<String, String>, &'static str> {
    logical_lines(text).iter().map(|line| pair(line)).collect()
}

/// Returns the logical lines, without comments and blank lines. An odd number of trailing backslashes continues a line,
/// even if the next one looks like a comment.
fn logical_lines(text: &str) -> Vec<String> {
    let (mut lines, mut line) = (Vec::new(), String::new());
    let text = text.replace("\r\n", "\n");
    for natural in text.split(['\n', '\r']) {
        let natural = natural.trim_start_matches(WHITE);
        if line.is_empty() && natural.starts_with(['#', '!']) {
            continue;
        }
        line.push_str(natural);
        let backslashes = natural.len() - natural.trim_end_matches('\\').len();
        if backslashes % 2 == 1 {
            line.pop();
        } else if !line.is_empty() {
            lines.push(std::mem::take(&mut line));
        }
    }
    lines.extend(Some(line).filter(|line| !line.is_empty()));
    lines
}

fn pair(line: &str) -> Result<(String, String), &'static str> {
    let mut is_escaped = false;
    let ends_key = |letter: char| {
        let ends = !is_escaped && (WHITE.contains(&letter) || matches!(letter, '=' | ':'));
        is_escaped = letter == '\\' && !is_escaped;
        ends
    };
    let (key, rest) = line.split_at(line.find(ends_key).unwrap_or(line.len()));
    let rest = rest.trim_start_matches(WHITE);
    let value = rest.strip_prefix(['=', ':']).unwrap_or(rest).trim_start_matches(WHITE);
    Ok((unescaped(key)?, unescaped(value)?))
}

fn unescaped(text: &str) -> Result<String, &'static str> {
    // Java's escapes are UTF-16 code units, so a surrogate pair of escapes is one character.
    let mut units = Vec::with_capacity(text.len());
    let mut letters = text.chars();
    while let Some(letter) = letters.next() {
        let meant = match letter {
            '\\' => match letters.next() {
                Some('u') => {
                    let digits: String = letters.by_ref().take(4).collect();
                    let is_hex = digits.len() == 4 && digits.chars().all(|digit| digit.is_ascii_hexdigit());
                    let unit = u16::from_str_radix(&digits, 16).ok().filter(|_| is_hex);
                    units.push(
                        unit.ok_or("a \\u is not followed by four hexadecimal digits; write \\\\ for a backslash")?,
                    );
                    continue;
                }
                Some('t') => '\t',
                Some('n') => '\n',
                Some('r') => '\r',
                Some('f') => '\u{c}',
                Some(other) => other,
                None => break,
            },
            _ => letter,
        };
        units.extend_from_slice(meant.encode_utf16(&mut [0; 2]));
    }
    String::from_utf16(&units).map_err(|_| "a \\u escape is an unpaired UTF-16 surrogate")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_parsed_as_in_java() {
        let text = "# comment \\\n\n ! another\r\na=1\rb : 2 \n  c 3\nd\\ e\\=f\\:g==h\nempty\nlong = one, \\\n   two,\\\n\\\n  # three\n\
                    back=C:\\\\dir\\\\\nlast=\\u00fc\\ud83d\\ude00\\t\\q\na=4\nurl=wss://h:1/x?a=b#c\nend=x\\";
        let expected = [
            ("a", "4"),
            ("b", "2 "),
            ("back", "C:\\dir\\"),
            ("c", "3"),
            ("d e=f:g", "=h"),
            ("empty", ""),
            ("end", "x"),
            ("last", "ü😀\tq"),
            ("long", "one, two,# three"),
            ("url", "wss://h:1/x?a=b#c"),
        ];
        let read = read(text).expect("valid");
        assert_eq!(read.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn an_invalid_escape_is_an_error_that_does_not_quote_the_input() {
        for bad in ["a=\\users", "a=\\u12", "a=\\u+123", "a=\\ud83d"] {
            assert!(read(bad).is_err_and(|why| !why.contains("users")), "{bad}");
        }
    }
}
