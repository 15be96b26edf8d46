//! Splits a JSON list into its elements, byte for byte (`twinfeed.split`). Pure.

use std::fmt;

use bytes::Bytes;
use serde::de::{Deserializer, Error as _, SeqAccess, Visitor};
use serde_json::value::RawValue;
use twinfeed_model::{frame::EndKind, message_match::Pointer, rule_keys::SPLIT_ELEMENTS_MAX, spec::SplitSpec};
use twinfeed_net::Error;

/// Returns the elements as slices of `message`, or `None` if it has no valid list at the configured place.
pub(super) fn elements(message: &Bytes, spec: &SplitSpec) -> Result<Option<Vec<Bytes>>, Error> {
    let list = match &spec.field {
        Some(pointer) => pointer.find(message),
        None => std::str::from_utf8(message).ok(),
    };
    let Some(list) = list.filter(|list| list.trim_ascii_start().starts_with('[')) else { return Ok(None) };
    let mut json = serde_json::Deserializer::from_str(list);
    let mut found = Vec::new();
    let read = json.deserialize_seq(Elements { message, found: &mut found, elements_max: spec.elements_max });
    if found.len() > spec.elements_max {
        let why = format!("a list has more than {} elements ({SPLIT_ELEMENTS_MAX})", spec.elements_max);
        return Err(Error::ended(EndKind::Oversize, why));
    }
    Ok(read.and_then(|()| json.end()).ok().map(|()| found))
}

/// The cursor of a message that encloses a list. It is copied into the elements, because only they become records.
pub(super) struct EnvelopeCursor {
    /// The outermost name of the cursor's pointer.
    outermost: Pointer,
    /// The JSON member that has the cursor at that pointer, such as `"meta":{"seq":7}`.
    member: String,
}

impl EnvelopeCursor {
    pub(super) fn of(envelope: &[u8], field: &Pointer) -> Option<Self> {
        let value = field.find(envelope)?;
        let pointer = field.to_string();
        let names: Vec<&str> = pointer.split('/').skip(1).collect();
        let key = |name: &&str| serde_json::Value::from(name.replace("~1", "/").replace("~0", "~")).to_string();
        let keys = names.iter().map(key).collect::<Vec<_>>().join(":{");
        let outermost = Pointer::parse(&format!("/{}", names.first()?)).ok()?;
        Some(Self { outermost, member: format!("{keys}:{value}{}", "}".repeat(names.len() - 1)) })
    }

    /// Returns the element with the cursor as its first member, unless it is not an object or has a member of that name.
    pub(super) fn added_to(&self, element: &[u8]) -> Option<Bytes> {
        let members = element.strip_prefix(b"{").filter(|_| self.outermost.find(element).is_none())?;
        let comma = if members.trim_ascii_start().starts_with(b"}") { "" } else { "," };
        Some([b"{", self.member.as_bytes(), comma.as_bytes(), members].concat().into())
    }
}

/// Collects elements, and stops at the first one beyond the limit.
struct Elements<'a> {
    message: &'a Bytes,
    found: &'a mut Vec<Bytes>,
    elements_max: usize,
}

impl<'de> Visitor<'de> for Elements<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<(), A::Error> {
        while let Some(element) = elements.next_element::<&RawValue>()? {
            self.found.push(self.message.slice_ref(element.get().as_bytes()));
            if self.found.len() > self.elements_max {
                return Err(A::Error::custom("too many elements"));
            }
        }
        Ok(())
    }
}
