//! Finds the end of the part of a string that needs no escaping.

/// The compiler checks a block of this many bytes with a few vector instructions.
const BLOCK_BYTES: usize = 16;

/// Returns the position of the first byte that `is_special` accepts. That function must have no branches.
#[inline]
pub(super) fn first_special(bytes: &[u8], is_special: impl Fn(u8) -> bool) -> Option<usize> {
    let is_plain = |block: &&[u8; BLOCK_BYTES]| !block.iter().fold(false, |found, byte| found | is_special(*byte));
    let plain = bytes.as_chunks().0.iter().take_while(is_plain).count() * BLOCK_BYTES;
    Some(plain + bytes[plain..].iter().position(|byte| is_special(*byte))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_special_byte_is_found_at_any_position_of_any_block() {
        for length in 0..3 * BLOCK_BYTES {
            for position in 0..=length {
                let bytes: Vec<u8> = (0..length).map(|at| u8::from(at >= position)).collect();
                assert_eq!(first_special(&bytes, |byte| byte == 1), (position < length).then_some(position));
            }
        }
    }
}
