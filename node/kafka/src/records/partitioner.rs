//! Chooses the partition of a keyed record exactly as Kafka's Java producer does, so that consumers that join topics by
//! key find it there. Pure.

/// Returns the partition for `key` in a topic with `partitions` partitions (treated as at least one).
pub fn partition_of(key: &[u8], partitions: i32) -> i32 {
    // Kafka's `Utils.toPositive` clears the sign bit; it does not negate.
    (murmur2(key) & i32::MAX) % partitions.max(1)
}

/// `org.apache.kafka.common.utils.Utils.murmur2`: 32 bits, little-endian words, with Kafka's seed.
fn murmur2(data: &[u8]) -> i32 {
    const SEED: u32 = 0x9747_b28c;
    const M: u32 = 0x5bd1_e995;
    const R: u32 = 24;
    let mut hash = SEED ^ data.len() as u32;
    let (words, rest) = data.as_chunks::<4>();
    for word in words {
        let mut k = u32::from_le_bytes(*word).wrapping_mul(M);
        k ^= k >> R;
        hash = hash.wrapping_mul(M) ^ k.wrapping_mul(M);
    }
    if !rest.is_empty() {
        for (at, byte) in rest.iter().enumerate() {
            hash ^= u32::from(*byte) << (8 * at);
        }
        hash = hash.wrapping_mul(M);
    }
    hash ^= hash >> 13;
    hash = hash.wrapping_mul(M);
    (hash ^ (hash >> 15)) as i32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_match_kafkas() {
        // Test vectors from Kafka's UtilsTest.
        for (key, hash) in [
            ("21", -973_932_308),
            ("foobar", -790_332_482),
            ("a-little-bit-long-string", -985_981_536),
            ("a-little-bit-longer-string", -1_486_304_829),
            ("lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58_897_971),
            ("abc", 479_470_107),
        ] {
            assert_eq!(murmur2(key.as_bytes()), hash, "{key}");
        }
    }

    #[test]
    fn keys_reach_every_partition_and_stay_in_range() {
        let used: std::collections::BTreeSet<i32> = (0..100_u32).map(|n| partition_of(&n.to_be_bytes(), 4)).collect();
        assert_eq!(used, (0..4).collect());
        assert_eq!(partition_of(b"x", 1), 0);
    }
}
