//! Finds the members of a JSON object, and parses it only once for consecutive lookups.
//!
//! Books, fills and records each read several fields of a message, through readers that do not know of each other. So each thread
//! remembers where the members of its last message are. It compares the whole text, so a result depends only on the arguments.

use std::{cell::RefCell, fmt, ops::Range};

use serde::de::{Deserializer as _, MapAccess, Visitor};
use serde_json::value::RawValue;

/// Bounds the memory that a thread keeps.
const MESSAGE_BYTES_MAX: usize = 16 * 1024;

/// The message is too large, is not a valid object, or has an escape in a member's name.
pub(super) struct NotIndexed;

/// The positions of each member's name and value.
type Positions = Vec<(Range<usize>, Range<usize>)>;

thread_local! {
    static LAST: RefCell<(String, Positions)> = const { RefCell::new((String::new(), Vec::new())) };
}

/// Returns the raw value of the last member with this name.
pub(super) fn find<'a>(message: &'a [u8], name: &str) -> Result<Option<&'a str>, NotIndexed> {
    if message.len() > MESSAGE_BYTES_MAX || !message.starts_with(b"{") {
        return Err(NotIndexed);
    }
    LAST.with_borrow_mut(|(last, positions)| {
        if last.as_bytes() != message {
            let message = str::from_utf8(message).map_err(|_| NotIndexed)?;
            last.clear();
            positions.clear();
            serde_json::Deserializer::from_str(message)
                .deserialize_map(Indexer { message, positions })
                .map_err(|_| NotIndexed)?;
            last.push_str(message);
        }
        // Names are short, so a loop is faster than a call of memcmp.
        let found = positions.iter().rfind(|(at, _)| message[at.clone()].iter().eq(name.as_bytes()));
        Ok(found.and_then(|(_, value)| str::from_utf8(&message[value.clone()]).ok()))
    })
}

struct Indexer<'a> {
    message: &'a str,
    positions: &'a mut Positions,
}

impl<'de> Visitor<'de> for Indexer<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        // Both kinds of part are borrowed from the message.
        let position = |part: &str| {
            let start = part.as_ptr().addr() - self.message.as_ptr().addr();
            start..start + part.len()
        };
        while let Some((name, value)) = members.next_entry::<&str, &RawValue>()? {
            self.positions.push((position(name), position(value.get())));
        }
        Ok(())
    }
}
