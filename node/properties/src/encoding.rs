//! Decodes a file as Kafka Connect does: UTF-8, UTF-16 or UTF-32, with or without a byte order mark, or else ISO-8859-1,
//! which only a .properties file may use.

const BYTE_ORDER_MARK: char = '\u{feff}';

/// Why a file cannot be decoded. Lines are numbered from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DecodeError {
    NotText { line: usize },
    Invalid { line: usize, encoding: &'static str },
}

impl DecodeError {
    pub fn line(self) -> usize {
        let (Self::NotText { line } | Self::Invalid { line, .. }) = self;
        line
    }
}

impl std::fmt::Display for DecodeError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::NotText { .. } => f.write_str("a zero byte, so this is not a text file"),
            Self::Invalid { encoding, .. } => write!(f, "the text is not valid {encoding}"),
        }
    }
}

/// The text of a file, without its byte order mark.
pub struct Decoded {
    pub text: String,
    /// The first line that is not UTF-8, if the file was read as ISO-8859-1 for that reason.
    pub latin1_from_line: Option<usize>,
}

impl Decoded {
    /// Returns the text for a format that does not allow ISO-8859-1.
    pub fn unicode(self) -> Result<String, DecodeError> {
        self.latin1_from_line.map_or(Ok(self.text), |line| Err(invalid(line, "UTF-8")))
    }
}

/// Detects the encoding of a file, and decodes it.
pub fn decode(bytes: Vec<u8>) -> Result<Decoded, DecodeError> {
    // Every format begins with an ASCII character, so the zeros around it show the encoding.
    let (text, latin1_from_line) = match bytes[..] {
        [0, 0, 0xfe, 0xff, ..] | [0, 0, 0, _, ..] => (utf32(&bytes, u32::from_be_bytes)?, None),
        [0xff, 0xfe, 0, 0, ..] | [_, 0, 0, 0, ..] => (utf32(&bytes, u32::from_le_bytes)?, None),
        [0xfe, 0xff, ..] | [0, _, ..] => (utf16(&bytes, u16::from_be_bytes)?, None),
        [0xff, 0xfe, ..] | [_, 0, ..] => (utf16(&bytes, u16::from_le_bytes)?, None),
        _ => utf8_or_latin1(bytes)?,
    };
    if let Some(at) = text.find('\0') {
        return Err(DecodeError::NotText { line: last_line(&text.as_bytes()[..at]) });
    }
    // MS-DOS programs end a file with Ctrl-Z.
    let text = text.trim_start_matches(BYTE_ORDER_MARK).trim_end_matches('\u{1a}').to_owned();
    Ok(Decoded { text, latin1_from_line })
}

fn utf8_or_latin1(bytes: Vec<u8>) -> Result<(String, Option<usize>), DecodeError> {
    let error = match String::from_utf8(bytes) {
        Ok(text) => return Ok((text, None)),
        Err(error) => error,
    };
    let bytes = error.as_bytes();
    let line = last_line(&bytes[..error.utf8_error().valid_up_to()]);
    if bytes.starts_with(BYTE_ORDER_MARK.to_string().as_bytes()) {
        return Err(invalid(line, "UTF-8"));
    }
    Ok((bytes.iter().copied().map(char::from).collect(), Some(line)))
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, DecodeError> {
    let (units, rest) = bytes.as_chunks();
    collect(char::decode_utf16(units.iter().copied().map(unit)).map(Result::ok), rest, "UTF-16")
}

fn utf32(bytes: &[u8], unit: fn([u8; 4]) -> u32) -> Result<String, DecodeError> {
    let (units, rest) = bytes.as_chunks();
    collect(units.iter().copied().map(unit).map(char::from_u32), rest, "UTF-32")
}

/// Joins decoded characters, of which `None` is invalid. `rest` is an incomplete code unit at the end.
fn collect(
    letters: impl Iterator<Item = Option<char>>,
    rest: &[u8],
    encoding: &'static str,
) -> Result<String, DecodeError> {
    let mut text = String::new();
    for letter in letters.chain(rest.first().map(|_| None)) {
        text.push(letter.ok_or_else(|| invalid(last_line(text.as_bytes()), encoding))?);
    }
    Ok(text)
}

fn invalid(line: usize, encoding: &'static str) -> DecodeError {
    DecodeError::Invalid { line, encoding }
}

fn last_line(text: &[u8]) -> usize {
    text.split(|byte| *byte == b'\n').count()
}
