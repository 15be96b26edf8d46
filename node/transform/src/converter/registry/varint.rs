//! The variable-length integers of Avro and Protobuf.

pub(super) fn put(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

pub(super) fn put_zigzag(out: &mut Vec<u8>, number: i64) {
    put(out, ((number << 1) ^ (number >> 63)).cast_unsigned());
}

/// Returns None if the input ends, or the number has more than 64 bits.
pub(super) fn take_zigzag(input: &mut &[u8]) -> Option<i64> {
    let mut number = 0_u128;
    for shift in (0..64).step_by(7) {
        let byte = *input.split_off_first()?;
        number |= u128::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            let number = u64::try_from(number).ok()?;
            return Some((number >> 1).cast_signed() ^ -(number & 1).cast_signed());
        }
    }
    None
}
