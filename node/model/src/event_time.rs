//! Parses a message's event time from the numbers and date strings that feeds use. Pure.

use jiff::Timestamp;

/// A number with more digits than this is read as milliseconds instead of seconds; with three more it is microseconds, and so on.
/// As seconds it would be after the year 5138; as milliseconds it is after 1973.
const SECONDS_DIGITS_MAX: usize = 11;

/// Returns microseconds since the Unix epoch, or `None` if `text` is not a later time.
pub fn us(text: &str) -> Option<u64> {
    let us = match decimal_us(text) {
        Some(us) => us,
        // A number with a sign or an exponent is written out first.
        None => text.parse::<f64>().map_or_else(|_| rfc3339_us(text), |number| decimal_us(&number.to_string()))?,
    };
    (us > 0).then_some(us)
}

/// Reads digits with an optional fraction. A float could change the last microsecond.
fn decimal_us(text: &str) -> Option<u64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let whole = whole.trim_start_matches('0');
    let digits = || whole.bytes().chain(fraction.bytes());
    let seconds_digits = whole.len() - whole.len().saturating_sub(SECONDS_DIGITS_MAX).next_multiple_of(3);
    let wanted = digits().chain(std::iter::repeat(b'0')).take(seconds_digits + 6);
    digits().all(|digit| digit.is_ascii_digit()).then(|| wanted.fold(0, |us, digit| us * 10 + u64::from(digit - b'0')))
}

/// Parses an RFC 3339 time. One without an offset is in UTC.
fn rfc3339_us(text: &str) -> Option<u64> {
    let lenient = || {
        // RFC 3339 allows any number of decimals, and jiff nine.
        let text = match text.split_once('.') {
            Some((seconds, rest)) => {
                let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
                format!("{seconds}.{}{}", &rest[..digits.min(6)], &rest[digits..])
            }
            None => text.to_owned(),
        };
        text.parse::<Timestamp>().or_else(|_| (text + "Z").parse())
    };
    text.parse::<Timestamp>().or_else(|_| lenient()).ok()?.as_microsecond().try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_notation_keeps_its_microseconds() {
        for text in [
            "1700000000.123457",
            "1700000000.1234579",
            "1700000000123.457",
            "1700000000123457",
            "01700000000123457999",
            "1.700000000123457e15",
            "2023-11-14T22:13:20.123457Z",
            "2023-11-14 22:13:20.123457999999",
        ] {
            assert_eq!(us(text), Some(1_700_000_000_123_457), "{text}");
        }
        assert_eq!([us("99999999999"), us("100000000000")], [Some(99_999_999_999_000_000), Some(100_000_000_000_000)]);
        assert_eq!([us("."), us("1.2.3"), us("-1700000000"), us("1e999")], [None; 4]);
    }
}
