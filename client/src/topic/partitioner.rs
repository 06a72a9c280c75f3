//! The default partitioner of Kafka's Java client. Its results must never change.

const SEED: u32 = 0x9747_b28c;
const MULTIPLIER: u32 = 0x5bd1_e995;

/// The partition to which Java's client sends a key, in a topic with so many partitions.
///
/// # Panics
/// If `partitions` is 0.
#[must_use]
pub fn partition_for(key: &[u8], partitions: u32) -> u32 {
    assert!(partitions > 0, "a topic has at least one partition");
    (murmur2(key) & 0x7fff_ffff) % partitions
}

/// The 32-bit MurmurHash2.
fn murmur2(key: &[u8]) -> u32 {
    let mut hash = SEED ^ key.len() as u32;
    for chunk in key.chunks(4) {
        let word = chunk.iter().rev().fold(0, |word, byte| (word << 8) | u32::from(*byte));
        hash = if chunk.len() == 4 {
            let mixed = word.wrapping_mul(MULTIPLIER);
            hash.wrapping_mul(MULTIPLIER) ^ (mixed ^ (mixed >> 24)).wrapping_mul(MULTIPLIER)
        } else {
            (hash ^ word).wrapping_mul(MULTIPLIER)
        };
    }
    hash = (hash ^ (hash >> 13)).wrapping_mul(MULTIPLIER);
    hash ^ (hash >> 15)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_have_the_hashes_and_partitions_that_java_gives_them() {
        for (key, hash, partition) in [
            ("21", -973_932_308, 340),
            ("abc", 479_470_107, 107),
            ("foobar", -790_332_482, 166),
            ("a-little-bit-long-string", -985_981_536, 112),
        ] {
            assert_eq!(murmur2(key.as_bytes()).cast_signed(), hash, "{key}");
            assert_eq!(partition_for(key.as_bytes(), 1000), partition, "{key}");
        }
    }
}
