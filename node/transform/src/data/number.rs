//! Number formatting and parsing as in Java 19 and later. Earlier versions print some numbers with extra digits.

/// Java's `NumberFormatException`: the text is not a number of the requested type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NotANumber;

/// The zero of each decimal digit range that `Character.digit` accepts and that fits in one Java `char`.
const ZEROS: [u32; 37] = [
    0x30, 0x660, 0x6F0, 0x7C0, 0x966, 0x9E6, 0xA66, 0xAE6, 0xB66, 0xBE6, 0xC66, 0xCE6, 0xD66, 0xDE6, 0xE50, 0xED0,
    0xF20, 0x1040, 0x1090, 0x17E0, 0x1810, 0x1946, 0x19D0, 0x1A80, 0x1A90, 0x1B50, 0x1BB0, 0x1C40, 0x1C50, 0xA620,
    0xA8D0, 0xA900, 0xA9D0, 0xA9F0, 0xAA50, 0xABF0, 0xFF10,
];

/// Returns the value of a decimal digit of any script.
pub(crate) fn digit(letter: char) -> Option<u8> {
    let code = u32::from(letter);
    if code < 0x80 {
        return letter.to_digit(10).map(|value| value as u8);
    }
    ZEROS.iter().find(|zero| (**zero..**zero + 10).contains(&code)).map(|zero| (code - zero) as u8)
}

/// `Long.parseLong`; with narrower bounds, the equivalent for the smaller integer types.
pub(crate) fn parse_integer(text: &str, min: i64, max: i64) -> Result<i64, NotANumber> {
    let (is_negative, digits) = match text.as_bytes().first() {
        Some(b'-') => (true, &text[1..]),
        Some(b'+') => (false, &text[1..]),
        _ => (false, text),
    };
    if digits.is_empty() {
        return Err(NotANumber);
    }
    // Accumulate negatively, because the minimum value has no positive counterpart.
    let mut number = 0_i64;
    for letter in digits.chars() {
        let value = i64::from(digit(letter).ok_or(NotANumber)?);
        number = number.checked_mul(10).and_then(|tens| tens.checked_sub(value)).ok_or(NotANumber)?;
    }
    let number = if is_negative { number } else { number.checked_neg().ok_or(NotANumber)? };
    if (min..=max).contains(&number) { Ok(number) } else { Err(NotANumber) }
}

macro_rules! floating {
    ($print:ident, $parse:ident, $type:ty, $java:literal) => {
        #[doc = concat!("`", $java, ".toString`.")]
        pub(crate) fn $print(number: $type) -> String {
            if number.is_nan() {
                return "NaN".to_owned();
            }
            let sign = if number.is_sign_negative() { "-" } else { "" };
            let number = number.abs();
            if number.is_infinite() {
                return format!("{sign}Infinity");
            }
            let shortest = format!("{number:e}");
            let digits = shortest.split('e').next().unwrap_or_default().bytes().filter(u8::is_ascii_digit).count();
            // Among the shortest representations of at least two digits, Java picks the nearest, even in a tie.
            let nearest = format!("{number:.*e}", digits.max(2) - 1);
            let is_same = nearest.parse() == Ok(number);
            format!("{sign}{}", layout(if is_same { &nearest } else { &shortest }))
        }

        #[doc = concat!("`", $java, ".valueOf`, except that hexadecimal numbers are rejected.")]
        pub(crate) fn $parse(text: &str) -> Result<$type, NotANumber> {
            let text = text.trim_matches(|letter| letter <= ' ');
            let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
            let is_plain = |letter: u8| letter.is_ascii_digit() || matches!(letter, b'.' | b'e' | b'E' | b'+' | b'-');
            let number = match unsigned {
                "NaN" => <$type>::NAN,
                "Infinity" => <$type>::INFINITY,
                _ => {
                    let digits = unsigned.strip_suffix(['f', 'F', 'd', 'D']).unwrap_or(unsigned);
                    if !digits.bytes().all(is_plain) || digits.starts_with(['-', '+']) {
                        return Err(NotANumber);
                    }
                    digits.parse().map_err(|_| NotANumber)?
                }
            };
            Ok(if text.starts_with('-') { -number } else { number })
        }
    };
}

floating!(print_double, parse_double, f64, "Double");
floating!(print_float, parse_float, f32, "Float");

/// Appends `Double.toString`, without allocation for most numbers.
pub(crate) fn write_double(text: &mut String, number: f64) {
    let start = text.len();
    // In this range Java writes no exponent, and only one number of at most 15 digits rounds to a given double.
    if (1e-3..1e7).contains(&number.abs()) {
        text.push_str(ryu::Buffer::new().format_finite(number));
        if text.len() - start <= f64::DIGITS as usize + 1 {
            return;
        }
        text.truncate(start);
    }
    text.push_str(&print_double(number));
}

/// Converts `1.25e-4` to Java's form: always a decimal point, and an exponent from 10^7 upwards and below 10^-3.
fn layout(scientific: &str) -> String {
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or((scientific, "0"));
    let exponent: i32 = exponent.parse().unwrap_or_default();
    let digits: String = mantissa.chars().filter(char::is_ascii_digit).collect();
    let digits = match digits.trim_end_matches('0') {
        "" => "0",
        some => some,
    };
    let or_zero = |rest: &str| if rest.is_empty() { "0".to_owned() } else { rest.to_owned() };
    match exponent {
        0..7 => {
            let whole = exponent as usize + 1;
            let (before, after) = digits.split_at(whole.min(digits.len()));
            format!("{before:0<whole$}.{}", or_zero(after))
        }
        -3..0 => format!("0.{}{digits}", "0".repeat(-exponent as usize - 1)),
        _ => format!("{}.{}E{exponent}", &digits[..1], or_zero(&digits[1..])),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_printed_as_java_does() {
        let doubles = [
            (0.0, "0.0"),
            (-0.0, "-0.0"),
            (100.0, "100.0"),
            (1e7, "1.0E7"),
            (0.001, "0.001"),
            (0.0001, "1.0E-4"),
            (2e23, "2.0E23"),
            (f64::from_bits(1), "4.9E-324"),
            (f64::from_bits(0x3f4a_6800_0000_0000), "8.058547973632812E-4"),
            (1_234_567.891, "1234567.891"),
            (f64::NEG_INFINITY, "-Infinity"),
        ];
        for (number, text) in doubles {
            let mut written = String::new();
            write_double(&mut written, number);
            assert_eq!((print_double(number).as_str(), written.as_str()), (text, text));
        }
        assert_eq!((print_float(0.1), print_float(0.291_015_62)), ("0.1".to_owned(), "0.29101562".to_owned()));
    }

    #[test]
    fn numbers_are_read_as_java_does() {
        assert_eq!(parse_integer("-128", -128, 127), Ok(-128));
        assert_eq!(parse_integer("+٣", -128, 127), Ok(3));
        for text in ["", "-", "128", "1.0", " 1", "--1"] {
            assert_eq!(parse_integer(text, -128, 127), Err(NotANumber), "{text}");
        }
        assert_eq!(parse_integer("-9223372036854775808", i64::MIN, i64::MAX), Ok(i64::MIN));
        assert_eq!(parse_integer("9223372036854775808", i64::MIN, i64::MAX), Err(NotANumber));
        assert_eq!((parse_double(" -1.5e3d "), parse_double(".5")), (Ok(-1500.0), Ok(0.5)));
        assert_eq!(parse_double("-Infinity"), Ok(f64::NEG_INFINITY));
        for text in ["", ".", "inf", "nan", "--1", "1e", "0x1p3", "1_0"] {
            assert_eq!(parse_double(text), Err(NotANumber), "{text}");
        }
    }
}
