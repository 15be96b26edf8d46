//! Decodes a JSON body as Connect's reader does: UTF-8, UTF-16 or UTF-32, with or without a byte order mark. Pure.

/// What is wrong with the bytes of a body.
#[derive(Debug, thiserror::Error)]
pub(super) enum EncodingError {
    /// `position` counts from 1.
    #[error("byte {position} is not valid UTF-8; save it as UTF-8, since JSON cannot be in Latin-1")]
    NotUtf8 { position: usize },
    #[error(
        "it begins as {encoding}, but is not valid in that encoding; send the file unchanged, as curl --data-binary does"
    )]
    Damaged { encoding: &'static str },
}

/// Returns the text without its byte order mark. Without a mark, the zero bytes of the first character, which is ASCII in
/// JSON, show the encoding (RFC 4627).
pub(super) fn decode(bytes: &[u8]) -> Result<String, EncodingError> {
    let text = match bytes {
        [0, 0, ..] => utf32(bytes, u32::from_be_bytes),
        [_, _, 0, 0, ..] => utf32(bytes, u32::from_le_bytes),
        [0xfe, 0xff, ..] | [0, _, ..] => utf16(bytes, u16::from_be_bytes),
        [0xff, 0xfe, ..] | [_, 0, ..] => utf16(bytes, u16::from_le_bytes),
        _ => str::from_utf8(bytes)
            .map(str::to_owned)
            .map_err(|error| EncodingError::NotUtf8 { position: error.valid_up_to() + 1 }),
    }?;
    Ok(text.strip_prefix('\u{feff}').map(str::to_owned).unwrap_or(text))
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, EncodingError> {
    let (units, rest) = bytes.as_chunks();
    let text = char::decode_utf16(units.iter().copied().map(unit)).collect::<Result<String, _>>();
    text.ok().filter(|_| rest.is_empty()).ok_or(EncodingError::Damaged { encoding: "UTF-16" })
}

fn utf32(bytes: &[u8], unit: fn([u8; 4]) -> u32) -> Result<String, EncodingError> {
    let (units, rest) = bytes.as_chunks();
    let text = units.iter().copied().map(unit).map(char::from_u32).collect::<Option<String>>();
    text.filter(|_| rest.is_empty()).ok_or(EncodingError::Damaged { encoding: "UTF-32" })
}
