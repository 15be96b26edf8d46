//! The receiving half of permessage-deflate (RFC 7692), beside tungstenite, which lacks it. `scan` presents a compressed
//! message to tungstenite as a binary one, and `decoding` inflates it here. Twinfeed's own messages are not compressed,
//! which the extension allows, so the parameters for the client have no effect.

use flate2::{Decompress, DecompressError, FlushDecompress, Status};
use twinfeed_net::error::printable;

pub(super) const HEADER: &str = "Sec-WebSocket-Extensions";
pub(super) const HEADER_LOWER_CASE: &str = "sec-websocket-extensions";
pub(super) const NAME: &str = "permessage-deflate";
/// The end of a flushed block, which the sender removes from each message.
const TRAILER: [u8; 4] = [0, 0, 0xff, 0xff];
const OUTPUT_STEP_MIN: usize = 512;
const WINDOW_BYTES: usize = 32 << 10;
/// Each final block costs a copy of the window.
const FINAL_BLOCKS_MAX: usize = 1_000;

/// An extension that the server should not have selected. The names are safe to print.
#[derive(Debug, thiserror::Error)]
pub(super) enum SelectionError {
    #[error("the server selected the extension {name}, which was not offered; {remedy}")]
    NotOffered { name: String, remedy: &'static str },
    #[error("the server selected {NAME} with the unknown parameter {0}")]
    UnknownParameter(String),
}

/// Why a message cannot be inflated.
#[derive(Debug, thiserror::Error)]
pub(super) enum InflateError {
    #[error(transparent)]
    Corrupt(#[from] DecompressError),
    #[error("the data is incomplete")]
    Incomplete,
    #[error("it has {FINAL_BLOCKS_MAX} final blocks or more")]
    TooManyFinalBlocks,
}

/// Checks the extensions that the server has selected.
pub(super) fn check_selection(selected: &[String], is_offered: bool) -> Result<(), SelectionError> {
    for (position, extension) in selected.iter().enumerate() {
        let mut parts =
            extension.split(';').map(|part| part.split('=').next().unwrap_or_default().trim().to_ascii_lowercase());
        let name = parts.next().unwrap_or_default();
        if name != NAME || !is_offered || position > 0 {
            let remedy = match name == NAME && !is_offered {
                true => "disable it on the server, or set twinfeed.websocket.permessage.deflate=true",
                false => "disable it on the server for clients that do not offer it",
            };
            return Err(SelectionError::NotOffered { name: printable(&name, 60), remedy });
        }
        let is_known = |parameter: &String| {
            let setting = parameter.strip_prefix("server_").or_else(|| parameter.strip_prefix("client_"));
            matches!(setting, Some("no_context_takeover" | "max_window_bits"))
        };
        if let Some(unknown) = parts.find(|parameter| !is_known(parameter)) {
            return Err(SelectionError::UnknownParameter(printable(&unknown, 60)));
        }
    }
    Ok(())
}

/// The inflater of one connection. With the largest window it reads any smaller one, with or without context takeover.
pub(super) struct Inflater {
    zlib: Decompress,
    /// Ends with the latest output. zlib must be reset after a final block, and then needs its window again.
    history: Vec<u8>,
}

impl Inflater {
    pub(super) fn new() -> Self {
        Self { zlib: Decompress::new(false), history: Vec::new() }
    }

    /// Returns the message, or its start if that already exceeds `bytes_max`.
    pub(super) fn inflate(&mut self, mut message: &[u8], bytes_max: usize) -> Result<Vec<u8>, InflateError> {
        let mut output = Vec::new();
        for _ in 0..FINAL_BLOCKS_MAX {
            // A message that ends with a final block has had no trailer removed.
            if message.is_empty() {
                return Ok(output);
            }
            let start = output.len();
            let has_ended = self.read_blocks(&mut message, &mut output, bytes_max)?
                || self.read_blocks(&mut &TRAILER[..], &mut output, bytes_max)?;
            self.remember(&output[start..]);
            if !has_ended {
                return Ok(output);
            }
            self.zlib.reset(false);
            self.zlib.set_dictionary(window_of(&self.history))?;
        }
        Err(InflateError::TooManyFinalBlocks)
    }

    /// Reads up to the end of the input or of a final block, and returns whether it was the latter.
    fn read_blocks(&mut self, input: &mut &[u8], output: &mut Vec<u8>, bytes_max: usize) -> Result<bool, InflateError> {
        // Output may be pending when the input is used up, as long as the buffer was filled.
        while (!input.is_empty() || output.len() == output.capacity()) && output.len() <= bytes_max {
            if output.len() == output.capacity() {
                let step = output.len().max(4 * input.len()).max(OUTPUT_STEP_MIN);
                output.reserve_exact(step.min(bytes_max + 1 - output.len()));
            }
            let read = self.zlib.total_in();
            let written = output.len();
            let status = self.zlib.decompress_vec(input, output, FlushDecompress::Sync)?;
            *input = &input[(self.zlib.total_in() - read) as usize..];
            if status == Status::StreamEnd {
                return Ok(true);
            }
            if !input.is_empty() && (self.zlib.total_in(), output.len()) == (read, written) {
                return Err(InflateError::Incomplete);
            }
        }
        Ok(false)
    }

    fn remember(&mut self, output: &[u8]) {
        let recent = window_of(output);
        if self.history.len() + recent.len() > 2 * WINDOW_BYTES {
            self.history.drain(..self.history.len() - WINDOW_BYTES);
        }
        self.history.extend_from_slice(recent);
    }
}

fn window_of(output: &[u8]) -> &[u8] {
    &output[output.len().saturating_sub(WINDOW_BYTES)..]
}
