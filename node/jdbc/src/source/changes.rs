//! What a change of the configuration means for the offsets that are stored. Pure.

use twinfeed_config::{Key, KeyReader, Warning};

use super::{config::Mode, keys, offset::Offset};

const ALTER: &str = "to choose where the reading continues, stop the connector and alter its offsets";

/// Returns a warning for each key whose change repeats or skips rows.
pub(super) fn warnings(former: &mut KeyReader<'_>, next: &mut KeyReader<'_>) -> Vec<Warning> {
    let (old, new) = (Mode::read(former), Mode::read(next));
    let mut warnings = Vec::new();
    let mut warn = |key: &Key, message: String| warnings.push(Warning { key: key.name.to_owned(), message });
    if old != new && new.is_bulk() {
        warn(&keys::MODE, "all rows are written again, at every poll".to_owned());
    } else if new.has_time && !old.has_time || new.has_id && !new.has_time && !old.has_id {
        warn(&keys::MODE, format!("the former mode's offsets do not apply, so all rows are written again; {ALTER}"));
    } else if old != new {
        warn(&keys::MODE, format!("the former mode's offsets are kept, so rows can be repeated or skipped; {ALTER}"));
    }
    if old != new || new.is_bulk() {
        return warnings;
    }
    let has_query = |reader: &KeyReader<'_>| reader.is_given(&keys::QUERY) || reader.is_given(&keys::MASKED_QUERY);
    if has_query(former) != has_query(next) {
        warn(
            &keys::QUERY,
            format!("a query and a table have separate offsets, so all rows are written again; {ALTER}"),
        );
        return warnings;
    }
    let mut has_changed = |key: &&Key| former.list(key) != next.list(key);
    let of_ids = [keys::ID_COLUMN, keys::ID_MAPPING].into_iter().filter(|_| new.has_id);
    let of_times = [keys::TIME_COLUMNS, keys::TIME_MAPPING].into_iter().filter(|_| new.has_time);
    for key in of_ids.chain(of_times).filter(|key| has_changed(&key)) {
        warn(
            &key,
            format!("the stored offsets are kept, so with another column rows can be repeated or skipped; {ALTER}"),
        );
    }
    for key in [keys::QUERY, keys::MASKED_QUERY, keys::TOPIC_PREFIX].iter().filter(has_changed) {
        warn(key, format!("the stored offsets are kept, so only the rows after them are written; {ALTER}"));
    }
    warnings
}

/// Returns whether a table is read from its first row although it has been read before. `stored` is its offset, and `was_copied` says
/// that bulk mode has read it.
pub(super) fn starts_again(mode: Mode, stored: Option<Offset>, was_copied: bool) -> bool {
    match stored {
        None => was_copied && !mode.is_bulk(),
        Some(_) if mode.is_bulk() => !was_copied,
        Some(offset) if mode.has_time => offset.time.is_none() && offset.id.is_some(),
        Some(offset) => offset.id.is_none() && offset.time.is_some(),
    }
}
