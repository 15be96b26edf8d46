//! The receiving half of permessage-deflate (RFC 7692), beside tungstenite, which lacks it. `scan` presents a compressed
//! message to tungstenite as a binary one, and `decoding` inflates it here. Twinfeed's own messages are not compressed,
//! which the extension allows, so the parameters for the client have no effect.

use flate2::{Decompress, FlushDecompress, Status};

use crate::net::error::printable;

pub(super) const HEADER: &str = "Sec-WebSocket-Extensions";
pub(super) const HEADER_LOWER_CASE: &str = "sec-websocket-extensions";
pub(super) const NAME: &str = "permessage-deflate";
/// The end of a flushed block, which the sender removes from each message.
const TRAILER: [u8; 4] = [0, 0, 0xff, 0xff];
const OUTPUT_STEP_MIN: usize = 512;

/// Checks the extensions that the server has selected.
pub(super) fn check_selection(selected: &[String], is_offered: bool) -> Result<(), String> {
    for (position, extension) in selected.iter().enumerate() {
        let mut parts =
            extension.split(';').map(|part| part.split('=').next().unwrap_or_default().trim().to_ascii_lowercase());
        let name = parts.next().unwrap_or_default();
        if name != NAME || !is_offered || position > 0 {
            let remedy = match name == NAME && !is_offered {
                true => "disable it on the server, or set twinfeed.websocket.permessage.deflate=true",
                false => "disable it on the server for clients that do not offer it",
            };
            return Err(format!(
                "the server selected the extension {}, which was not offered; {remedy}",
                printable(&name, 60)
            ));
        }
        let is_known = |parameter: &String| {
            let setting = parameter.strip_prefix("server_").or_else(|| parameter.strip_prefix("client_"));
            matches!(setting, Some("no_context_takeover" | "max_window_bits"))
        };
        if let Some(unknown) = parts.find(|parameter| !is_known(parameter)) {
            return Err(format!("the server selected {NAME} with the unknown parameter {}", printable(&unknown, 60)));
        }
    }
    Ok(())
}

/// The inflater of one connection. With the largest window it reads any smaller one, with or without context takeover.
pub(super) struct Inflater(Decompress);

impl Inflater {
    pub(super) fn new() -> Self {
        Self(Decompress::new(false))
    }

    /// Returns the message, or its start if that already exceeds `bytes_max`.
    pub(super) fn inflate(&mut self, message: &[u8], bytes_max: usize) -> Result<Vec<u8>, String> {
        let mut output = Vec::new();
        if message.is_empty() {
            return Ok(output);
        }
        for mut input in [message, &TRAILER] {
            // Output may be pending when the input is used up, as long as the buffer was filled.
            while (!input.is_empty() || output.len() == output.capacity()) && output.len() <= bytes_max {
                if output.len() == output.capacity() {
                    let step = output.len().max(4 * input.len()).max(OUTPUT_STEP_MIN);
                    output.reserve_exact(step.min(bytes_max + 1 - output.len()));
                }
                let (read, written) = (self.0.total_in(), output.len());
                let status =
                    self.0.decompress_vec(input, &mut output, FlushDecompress::Sync).map_err(|why| why.to_string())?;
                if status == Status::StreamEnd {
                    self.0.reset(false);
                    return Ok(output);
                }
                input = &input[(self.0.total_in() - read) as usize..];
                if !input.is_empty() && (self.0.total_in(), output.len()) == (read, written) {
                    return Err("the data is incomplete".into());
                }
            }
        }
        Ok(output)
    }
}
