//! Reads a message's event time, for the timestamp of its record. Pure.

use twinfeed_model::{event_time, message_match::Pointer};

/// Returns the time in this field of a message, in milliseconds since the Unix epoch.
pub fn of_message(field: &Pointer, message: &[u8]) -> Option<i64> {
    ms(&field.text(message)?)
}

/// Returns milliseconds since the Unix epoch, or `None` if `text` is not a time.
fn ms(text: &str) -> Option<i64> {
    event_time::us(text).map(|us| (us / 1_000).cast_signed())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_is_applied_and_a_time_without_one_is_in_utc() {
        for text in [
            "2023-11-15T00:13:20.123+02:00",
            "2023-11-14T17:13:20.123456789012-05:00",
            "2023-11-15 03:58:20.123+05:45",
            "2023-11-14t22:13:20.123z",
            "2023-11-14 22:13:20.123",
        ] {
            assert_eq!(ms(text), Some(1_700_000_000_123), "{text}");
        }
        assert_eq!(ms("2023-11-15T00:13:20+02:00"), Some(1_700_000_000_000));
        for text in ["2023-11-14", "2023-11-14T22:13:20.1+99:00", "2023-11-14T22:13:20.1 CET", "1969-12-31T23:59:59Z"] {
            assert_eq!(ms(text), None, "{text}");
        }
    }

    #[test]
    fn each_unit_is_inferred_from_the_magnitude() {
        let moment = Some(1_700_000_000_123);
        for text in [
            "1700000000.123",
            "1700000000123",
            "1700000000123456",
            "1700000000123456789",
            "2023-11-14T22:13:20.123Z",
            "2023-11-14T22:13:20.123999Z",
        ] {
            assert_eq!(ms(text), moment, "{text}");
        }
        for text in ["", "x", "0", "-5", "nan", "inf", "22:13:20", "null"] {
            assert_eq!(ms(text), None, "{text}");
        }
    }
}
