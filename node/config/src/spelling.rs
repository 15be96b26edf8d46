//! Tells a misspelt key from a key of another program.

/// Returns the known name of which `key` may be a misspelling, ignoring case and the kind of separator.
#[doc(hidden)]
pub fn nearest<'a>(key: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let plain = |text: &str| text.trim().to_ascii_lowercase().replace(['_', '-'], ".");
    let key = plain(key);
    // At most a sixth of the name may differ: `websocket.ur` is a typo, `foo` is a third-party key.
    let limit = (key.len() / 6).clamp(1, 4);
    // Or its last part is missing: `retention` for `retention.ms`.
    let is_prefix = |name: &str| key.len() > 5 && name.strip_prefix(&key).is_some_and(|rest| rest.starts_with('.'));
    // The distance costs the product of both lengths. An edit changes the length by one and the set of letters by two.
    let letters = |text: &str| text.chars().fold(0_u64, |set, letter| set | 1 << (letter as u32 % 64));
    let length = key.chars().count();
    let key_letters = letters(&key);
    let may_be_near = |name: &str| {
        name.len().abs_diff(length) <= limit && (letters(name) ^ key_letters).count_ones() as usize <= 2 * limit
    };
    known
        .filter(|name| is_prefix(name) || may_be_near(name))
        .map(|name| (strsim::osa_distance(&key, name), name))
        .filter(|(distance, name)| *distance <= limit || is_prefix(name))
        .min()
        .map(|(_, name)| name)
}
