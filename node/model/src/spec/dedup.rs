//! Deduplication settings: `twinfeed.dedup.mode`, and the fields or sequence numbers that identify a message.

use twinfeed_dedup::{Distinct, Fields, MessageIdentity, PointerError, Predecessor, SequenceFields};

use super::ConfigReader;
use crate::{rule_keys::DEDUP_FIELDS_PATTERN, spec_keys as keys};

const FIELDS: [&str; 3] = [keys::DEDUP_FIELDS_INCLUDE, keys::DEDUP_FIELDS_EXCLUDE, DEDUP_FIELDS_PATTERN];
const NUMBERS: [&str; 6] = [
    keys::DEDUP_SEQUENCE_FIELD,
    keys::DEDUP_SEQUENCE_BY,
    keys::DEDUP_SEQUENCE_PREVIOUS,
    keys::DEDUP_SEQUENCE_FIRST,
    keys::DEDUP_HOLDBACK_MS,
    keys::DEDUP_LOST_WAIT_MS,
];

/// Builds a field selection from JSON pointers.
type Choose = fn(&[&str]) -> Result<Fields, PointerError>;

impl ConfigReader<'_> {
    /// Returns the identity of messages, and which of them are dropped even when one subscription repeats them.
    pub(super) fn copies(&mut self) -> (MessageIdentity, Distinct) {
        let Some(mode) = self.text(keys::DEDUP_MODE) else { return (MessageIdentity::Content, Distinct::None) };
        if mode != "sequence" {
            self.refuse(&NUMBERS, &mode, "sequence");
        }
        match mode.as_str() {
            "fields" | "distinct" => {}
            "none" => self.refuse(&[keys::DEDUP_FIELDS_EXCLUDE], &mode, "fields"),
            _ => self.refuse(&FIELDS, &mode, "fields"),
        }
        match mode.as_str() {
            "fields" => (self.by_fields(), Distinct::None),
            // With `none`, the fields are the id by which a message that the server sends again is recognised.
            "distinct" | "none" if FIELDS.iter().any(|key| self.is_given(key)) => (self.by_fields(), Distinct::All),
            "distinct" => (MessageIdentity::Content, Distinct::All),
            "sequence" => (self.by_numbers(), Distinct::Numbered),
            _ => (MessageIdentity::Content, Distinct::None),
        }
    }

    fn refuse(&mut self, keys: &[&str], mode: &str, needed: &str) {
        for key in keys {
            if self.is_given(key) {
                let message = format!("Configuration {key} has no effect with {}={mode}", keys::DEDUP_MODE);
                self.error(key, message, format!("set {}={needed}, or remove it", keys::DEDUP_MODE));
            }
        }
    }

    fn by_numbers(&mut self) -> MessageIdentity {
        let key = keys::DEDUP_SEQUENCE_FIELD;
        let Some(number) = self.text(key) else {
            let message = format!("Missing required configuration \"{key}\" which has no default value.");
            self.error(key, message, "the JSON pointer to a message's sequence number, such as /sequence");
            return MessageIdentity::Content;
        };
        let by = self.text(keys::DEDUP_SEQUENCE_BY).unwrap_or_default();
        let previous = self.text(keys::DEDUP_SEQUENCE_PREVIOUS);
        let first = self.text(keys::DEDUP_SEQUENCE_FIRST);
        let before = match (&previous, &first) {
            (Some(_), Some(_)) => {
                let message = "The previous and the first sequence number of a message cannot both be given";
                self.error(keys::DEDUP_SEQUENCE_FIRST, message, format!("remove {}", keys::DEDUP_SEQUENCE_PREVIOUS));
                return MessageIdentity::Content;
            }
            (Some(previous), None) => Predecessor::Number(previous),
            (None, Some(first)) => Predecessor::First(first),
            (None, None) => Predecessor::Nothing,
        };
        match SequenceFields::new(&number, before, &pointers(&by)) {
            Ok(numbered) => MessageIdentity::Numbered(numbered.into()),
            Err(why) => {
                let given = [Some(&number), previous.as_ref(), first.as_ref(), Some(&by).filter(|by| !by.is_empty())];
                let given = given.into_iter().flatten().map(String::as_str).collect::<Vec<_>>().join(",");
                self.invalid(
                    key,
                    &given,
                    &why.to_string(),
                    "for example /data/u, with twinfeed.dedup.sequence.by=/stream",
                );
                MessageIdentity::Content
            }
        }
    }

    fn within_pattern(&mut self, fields: Fields) -> Fields {
        let Some(pattern) = self.text(DEDUP_FIELDS_PATTERN) else { return fields };
        fields.clone().within(&pattern).unwrap_or_else(|why| {
            self.invalid(
                DEDUP_FIELDS_PATTERN,
                &pattern,
                &why,
                r"for example (?s)\n\n(.*) for the body of a STOMP frame",
            );
            fields
        })
    }

    fn by_fields(&mut self) -> MessageIdentity {
        let include = self.text(keys::DEDUP_FIELDS_INCLUDE);
        let exclude = self.text(keys::DEDUP_FIELDS_EXCLUDE);
        let (key, list, choose): (_, _, Choose) = match (include, exclude) {
            (Some(_), Some(_)) => {
                let message = "Fields to include and fields to exclude cannot both be given";
                self.error(keys::DEDUP_FIELDS_EXCLUDE, message, format!("remove {}", keys::DEDUP_FIELDS_INCLUDE));
                return MessageIdentity::Content;
            }
            (Some(list), None) => (keys::DEDUP_FIELDS_INCLUDE, list, Fields::only),
            (None, list) => (keys::DEDUP_FIELDS_EXCLUDE, list.unwrap_or_default(), Fields::all_but),
        };
        match choose(&pointers(&list)) {
            Ok(fields) => MessageIdentity::Fields(self.within_pattern(fields).into()),
            Err(why) => {
                self.invalid(key, &list, &why.to_string(), "for example /connection,/data/sent");
                MessageIdentity::Content
            }
        }
    }
}

fn pointers(list: &str) -> Vec<&str> {
    list.split(',').map(str::trim).filter(|pointer| !pointer.is_empty()).collect()
}
