//! The members of a server's messages that `${ack:…}` and `${last:…}` refer to. Pure. `protocol` owns them.

use twinfeed_model::{
    message_match::Pointer,
    template::{Reference, ServerMessages, Template},
};

use super::values::member;

/// The latest value of each member that a connection's templates use. No `Debug`: a value may be a secret.
#[derive(Default)]
pub(super) struct ServerValues(Vec<ServerValue>);

struct ServerValue {
    messages: ServerMessages,
    pointer: Pointer,
    latest: Option<Vec<u8>>,
}

impl ServerValues {
    pub(super) fn used_by<'t>(templates: impl Iterator<Item = &'t Template>) -> Self {
        let mut values: Vec<ServerValue> = Vec::new();
        for (messages, pointer) in templates.flat_map(Template::references).filter_map(Reference::server_member) {
            if !values.iter().any(|known| known.messages == messages && known.pointer == *pointer) {
                values.push(ServerValue { messages, pointer: pointer.clone(), latest: None });
            }
        }
        Self(values)
    }

    /// Notes the members of a message. One that it lacks, or that is `null`, keeps its earlier value.
    #[inline]
    pub(super) fn note(&mut self, messages: ServerMessages, message: &[u8]) {
        for value in self.0.iter_mut().filter(|value| value.messages == messages) {
            if let Some(found) = member(message, &value.pointer) {
                value.latest = Some(found);
            }
        }
    }

    pub(super) fn latest(&self, messages: ServerMessages, pointer: &Pointer) -> Option<&[u8]> {
        self.0.iter().find(|value| value.messages == messages && value.pointer == *pointer)?.latest.as_deref()
    }
}
