//! Splits the frames of a connection into the messages that a delimiter ends (`twinfeed.split.delimiter`). Pure.

use std::mem;

use bytes::Bytes;
use serde::de::IgnoredAny;
use twinfeed_model::{connection_keys::SPLIT_DELIMITER, frame::EndKind, spec_keys::MESSAGE_BYTES_MAX};
use twinfeed_net::Error;

pub(super) struct DelimitedMessages<'a> {
    delimiter: &'a [u8],
    message_bytes_max: usize,
    /// The start of a message whose delimiter has not arrived yet.
    remainder: Vec<u8>,
    completed: u64,
}

impl<'a> DelimitedMessages<'a> {
    /// `delimiter` must not be empty.
    pub(super) fn new(delimiter: &'a [u8], message_bytes_max: usize) -> Self {
        Self { delimiter, message_bytes_max, remainder: Vec::new(), completed: 0 }
    }

    /// Returns the number of the message of which only a part has arrived, if there is one.
    pub(super) fn incomplete_message(&self) -> Option<u64> {
        (!self.remainder.is_empty()).then_some(self.completed)
    }

    /// Returns the messages that this frame completes, without their delimiters. Empty ones are left out.
    pub(super) fn split(&mut self, frame: &[u8]) -> Result<Vec<Bytes>, Error> {
        let mut bytes = mem::take(&mut self.remainder);
        let carried = bytes.len();
        bytes.extend_from_slice(frame);
        let mut messages = Vec::new();
        let mut start = 0;
        // The remainder has been searched, except for a delimiter that begins at its end.
        let mut search_from = carried.saturating_sub(self.delimiter.len() - 1);
        while let Some(offset) = bytes[search_from..].windows(self.delimiter.len()).position(|it| it == self.delimiter)
        {
            let end = search_from + offset;
            self.complete(&bytes[start..end], &mut messages)?;
            start = end + self.delimiter.len();
            search_from = start;
        }
        let rest = &bytes[start..];
        // Some servers only separate the messages of a frame. Without this, the last one would be joined to the next frame.
        if start >= carried && is_json_document(rest) {
            self.complete(rest, &mut messages)?;
        } else {
            self.check_size(rest.len().saturating_sub(self.delimiter.len() - 1))?;
            self.remainder = if start == 0 { bytes } else { rest.to_vec() };
        }
        Ok(messages)
    }

    fn complete(&mut self, message: &[u8], messages: &mut Vec<Bytes>) -> Result<(), Error> {
        self.check_size(message.len())?;
        self.completed += 1;
        if !message.is_empty() {
            messages.push(Bytes::copy_from_slice(message));
        }
        Ok(())
    }

    fn check_size(&self, bytes: usize) -> Result<(), Error> {
        let limit = self.message_bytes_max;
        if bytes <= limit {
            return Ok(());
        }
        let why = format!("more than {limit} bytes ({MESSAGE_BYTES_MAX}) arrived without {SPLIT_DELIMITER}");
        Err(Error::ended(EndKind::Oversize, why))
    }
}

/// Returns whether the bytes are one whole JSON object or array.
fn is_json_document(bytes: &[u8]) -> bool {
    matches!(bytes.last(), Some(b'}' | b']')) && serde_json::from_slice::<IgnoredAny>(bytes).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_messages_do_not_depend_on_where_the_frames_end() {
        let stream = b"MSG a 1 7\r\n{\"a\":1}\r\n\r\nPING\r\n[\"\r\"]\r\n";
        for first in 0..stream.len() {
            for second in first..stream.len() {
                let mut delimited = DelimitedMessages::new(b"\r\n", 9);
                let frames = [&stream[..first], &stream[first..second], &stream[second..]];
                let messages = frames.map(|frame| delimited.split(frame).expect("within the limit")).concat();
                assert_eq!(messages, ["MSG a 1 7", "{\"a\":1}", "PING", "[\"\r\"]"], "{first} {second}");
                assert_eq!(delimited.incomplete_message(), None);
            }
        }
    }

    #[test]
    fn a_whole_json_document_at_the_end_of_a_frame_needs_no_delimiter() {
        let mut delimited = DelimitedMessages::new(b"\n", 100);
        assert_eq!(delimited.split(b"{}\n[1]").expect("small"), ["{}", "[1]"]);
        assert_eq!(delimited.split(b"{\"a\":{}").expect("small"), [""; 0]);
        assert_eq!(delimited.split(b"}\n").expect("small"), ["{\"a\":{}}"]);
    }

    #[test]
    fn the_remainder_is_bounded() {
        let mut delimited = DelimitedMessages::new(b"\n", 4);
        assert!(delimited.split(b"abcd").is_ok());
        assert!(delimited.split(b"e").expect_err("too long").reason().contains("without twinfeed.split.delimiter"));
    }
}
