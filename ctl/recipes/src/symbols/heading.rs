//! Decides whether the first entry of a plain list is a symbol, or the heading of a spreadsheet's column.

/// Words that are a heading in any case.
const HEADINGS: [&str; 4] = ["symbol", "ticker", "instrument", "pair"];
/// Further words of headings such as `instId`. One of them alone in capitals, such as `COIN`, is a symbol.
const PARTS: [&str; 20] = [
    "alt", "asset", "base", "code", "coin", "column", "contract", "currency", "display", "id", "inst", "list",
    "market", "name", "product", "security", "stock", "token", "trading", "ws",
];
/// No heading is longer, and the limit bounds the recursion.
const HEADING_BYTES_MAX: usize = 40;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum FirstEntry {
    Heading,
    /// It is spelled unlike all others, but could be a symbol such as `kPEPE`.
    Doubtful,
    Symbol,
}

pub(super) fn classify(first: &str, others: &[&str]) -> FirstEntry {
    let letters: String = first.chars().filter(|it| it.is_alphabetic()).flat_map(char::to_lowercase).collect();
    let is_alone_with = |test: fn(char) -> bool| first.contains(test) && !others.iter().any(|it| it.contains(test));
    let is_other_script = !first.contains(|it: char| it.is_ascii()) && is_alone_with(|it| !it.is_ascii());
    let is_unlike = !others.is_empty()
        && (is_alone_with(char::is_lowercase) || is_alone_with(char::is_uppercase) || is_other_script);
    let is_plain = !first.contains(|it: char| it.is_numeric() || "-/.".contains(it));
    let word_count = (letters.len() <= HEADING_BYTES_MAX).then(|| count_words(&letters)).flatten().unwrap_or(0);
    let is_heading_word = HEADINGS.contains(&letters.strip_suffix('s').unwrap_or(&letters));
    if (is_plain && is_heading_word)
        || (is_unlike && word_count > 0)
        || (is_plain && word_count > 1 && !others.is_empty())
    {
        FirstEntry::Heading
    } else if is_unlike {
        FirstEntry::Doubtful
    } else {
        FirstEntry::Symbol
    }
}

/// Returns of how many known words the text consists, if it has nothing else but a plural ending.
fn count_words(letters: &str) -> Option<usize> {
    if matches!(letters, "" | "s") {
        return Some(0);
    }
    HEADINGS.iter().chain(&PARTS).find_map(|word| Some(count_words(letters.strip_prefix(word)?)? + 1))
}
