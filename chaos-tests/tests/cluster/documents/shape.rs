//! Comparison of the output shown on a page with the actual output. The lines must appear in the same order, but numbers,
//! times and ids may differ, and the actual output may have extra lines.

/// Placeholder for a figure in a normalised line.
const FIGURE: &str = "9";
/// Characters of figures with their units: `12ms`, `2m3s`, `4900/s`, `0.5%`.
const FIGURE_LETTERS: &str = "9.msh/%";

/// Normalises what varies between runs: figures, ids and column widths. Consecutive figures count as one, because
/// thousands are separated by a space. A dash counts as a figure that is not known yet.
fn shape(line: &str) -> String {
    let mut words: Vec<String> = line.split_whitespace().map(word).collect();
    words.dedup_by(|a, b| a == FIGURE && b == FIGURE);
    words.join(" ")
}

fn word(word: &str) -> String {
    let bare = word.trim_matches(|letter: char| !letter.is_ascii_alphanumeric());
    let is_hex = |letter: char| letter.is_ascii_hexdigit() || letter == '-';
    let is_id = bare.len() >= 8 && bare.chars().all(is_hex) && bare.contains(|letter: char| letter.is_ascii_digit());
    // The punctuation stays, as it does around a short number. A restore makes the epochs as long as an id.
    let word = if is_id { word.replacen(bare, FIGURE, 1) } else { word.to_owned() };
    let mut text = String::new();
    for letter in word.chars() {
        match letter.is_ascii_digit() {
            true if text.ends_with(FIGURE) => {}
            true => text.push_str(FIGURE),
            false => text.push(letter),
        }
    }
    let text = text.replace("9.9", FIGURE);
    let is_figure = text.starts_with(FIGURE) && text.chars().all(|letter| FIGURE_LETTERS.contains(letter));
    if is_figure || text == "-" { FIGURE.to_owned() } else { text }
}

/// Returns the first shown line that was not printed. `…` matches any lines, or the rest of a line that it ends.
pub(crate) fn first_missing<'p>(shown: &'p [String], printed: &str) -> Option<&'p str> {
    let mut printed = printed.lines().map(shape);
    let mut is_there = |line: &String| {
        let wanted = shape(line);
        match wanted.strip_suffix('…') {
            Some(begin) => begin.is_empty() || printed.any(|line| line.starts_with(begin.trim_end())),
            None => wanted.is_empty() || printed.any(|line| line == wanted),
        }
    };
    shown.iter().find(|line| !is_there(line)).map(String::as_str)
}

#[test]
fn figures_may_differ_and_words_may_not() {
    let shown = |lines: &[&str]| lines.iter().map(|line| (*line).to_owned()).collect::<Vec<_>>();
    let printed =
        "NAME    STATE    P99\ntrades  RUNNING  12.5 ms\n2026-11-21T11:36:34.429Z  gap  n1\nid b0659f8fbf06c866\n";
    assert_eq!(first_missing(&shown(&["trades RUNNING 3 ms", "…", "id 00ff00ff00ff0011"]), printed), None);
    assert_eq!(first_missing(&shown(&["2025-01-01T00:00:00.000Z gap …"]), printed), None);
    assert_eq!(first_missing(&shown(&["trades FAILED 3 ms"]), printed), Some("trades FAILED 3 ms"));
    assert_eq!(first_missing(&shown(&["id 0123456789", "NAME …"]), printed), Some("NAME …"), "another order");
    assert_eq!(first_missing(&shown(&["(epoch 11 -> 13)"]), "(epoch 1799182839577 -> 1799182839579)"), None);
}
