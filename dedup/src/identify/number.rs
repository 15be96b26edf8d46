//! JSON numbers: scanning, and the canonical form of their exact decimal value.
//!
//! The canonical form has no exponent and no trailing zeros in the fraction. For the numbers that feeds usually send it
//! is a prefix of the input, so nothing is copied.

use super::text::Scratch;

/// Beyond the range of a double. Without a limit, a few bytes could expand to megabytes of zeros.
const EXPONENT_MAX: i64 = 400;

/// Parses the number at `at`; returns its end offset and its canonical form, which may be stored in `scratch`.
#[inline]
pub(super) fn number<'a>(bytes: &'a [u8], at: usize, scratch: &'a mut Scratch) -> Option<(usize, &'a [u8])> {
    let whole = at + usize::from(bytes.get(at) == Some(&b'-'));
    let mut end = digits(bytes, whole)?;
    if bytes[whole] == b'0' && end > whole + 1 {
        return None;
    }
    let point = end;
    let mut form_end = end;
    if bytes.get(end) == Some(&b'.') {
        end = digits(bytes, end + 1)?;
        let zeros = bytes[point + 1..end].iter().rev().take_while(|digit| **digit == b'0').count();
        form_end = if end - zeros == point + 1 { point } else { end - zeros };
    }
    if let Some(b'e' | b'E') = bytes.get(end) {
        return with_exponent(bytes, Mantissa { start: at, whole, point, end }, scratch);
    }
    let form = &bytes[at..form_end];
    Some((end, if form == b"-0" { b"0" } else { form }))
}

#[inline]
fn digits(bytes: &[u8], from: usize) -> Option<usize> {
    let count = bytes.get(from..)?.iter().take_while(|byte| byte.is_ascii_digit()).count();
    (count > 0).then_some(from + count)
}

/// Byte offsets of the part of a number before its exponent.
#[derive(Clone, Copy)]
struct Mantissa {
    /// The sign, or the first digit if there is no sign.
    start: usize,
    /// The first digit.
    whole: usize,
    /// The decimal point; equal to `end` if there is none.
    point: usize,
    end: usize,
}

#[cold]
fn with_exponent<'a>(bytes: &'a [u8], mantissa: Mantissa, scratch: &'a mut Scratch) -> Option<(usize, &'a [u8])> {
    let Mantissa { start: at, whole, point, end: mantissa_end } = mantissa;
    let sign = bytes.get(mantissa_end + 1).copied().filter(|sign| matches!(sign, b'+' | b'-'));
    let exponent_at = mantissa_end + 1 + usize::from(sign.is_some());
    let end = digits(bytes, exponent_at)?;
    let size = bytes[exponent_at..end]
        .iter()
        .fold(0_i64, |sum, digit| sum.saturating_mul(10).saturating_add(i64::from(digit - b'0')));
    let exponent = if sign == Some(b'-') { -size } else { size };
    let mantissa_digits = || bytes[whole..mantissa_end].iter().copied().filter(|byte| *byte != b'.');
    let zeros = mantissa_digits().take_while(|digit| *digit == b'0').count();
    let significant = mantissa_digits().skip(zeros).collect::<Scratch>();
    let trailing = significant.iter().rev().take_while(|digit| **digit == b'0').count();
    let significant = &significant[..significant.len() - trailing];
    if significant.is_empty() {
        return Some((end, b"0"));
    }
    if size > EXPONENT_MAX {
        return Some((end, &bytes[at..end]));
    }
    // Number of digits before the decimal point; negative if the value is below 0.1.
    let before = (point - whole) as i64 - zeros as i64 + exponent;
    scratch.clear();
    scratch.extend(&bytes[at..whole]);
    let split = before.clamp(0, significant.len() as i64) as usize;
    let missing = before.unsigned_abs() as usize;
    if before <= 0 {
        scratch.extend(b"0.");
        scratch.extend(std::iter::repeat_n(b'0', missing));
        scratch.extend(significant);
    } else {
        scratch.extend(&significant[..split]);
        scratch.extend(std::iter::repeat_n(b'0', missing - split));
        if split < significant.len() {
            scratch.push(b'.');
            scratch.extend(&significant[split..]);
        }
    }
    Some((end, scratch))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn form(text: &str) -> Option<String> {
        let mut scratch = Scratch::new();
        let (end, form) = number(text.as_bytes(), 0, &mut scratch)?;
        (end == text.len()).then(|| String::from_utf8(form.to_vec()).expect("digits"))
    }

    #[test]
    fn equal_values_have_one_form() {
        let same = [
            ("0", &["-0", "0.0", "-0.00", "0e7", "0.0e-999999999999999999999"][..]),
            ("1", &["1.0", "1.000", "10e-1", "0.1e1", "1e0", "1E+00", "0.001e3"]),
            ("1000", &["1e3", "1000.0", "1.000e3", "100000e-2"]),
            ("-27.35", &["-27.350", "-2735e-2", "-0.2735E2"]),
            ("0.0000001", &["1e-7", "0.1e-6", "10e-8"]),
            ("0.5", &["5e-1", "0.50", "0.05e1"]),
            ("100", &["100.0", "1e2"]),
            ("9007199254740993", &["9007199254740993.0", "9.007199254740993e15"]),
        ];
        for (one, others) in same {
            assert_eq!(form(one).as_deref(), Some(one));
            for other in others {
                assert_eq!(form(other).as_deref(), Some(one), "{other}");
            }
        }
    }

    #[test]
    fn a_huge_exponent_is_not_expanded() {
        for text in ["1e401", "-1.50e-99999999999999999999999999", "1e4000000"] {
            assert_eq!(form(text).as_deref(), Some(text));
        }
        assert_eq!(form("1e400").map(|form| form.len()), Some(401));
        assert_eq!(form("1e-400").map(|form| form.len()), Some(402));
    }

    #[test]
    fn invalid_numbers_are_rejected() {
        for text in ["", "-", "01", "-01", "1.", ".5", "1e", "1e+", "+1", "1.e3", "0x10", "--1", "1.5.2"] {
            assert_eq!(form(text), None, "{text}");
        }
    }
}
