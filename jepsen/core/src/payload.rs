//! Record payloads that identify themselves.
//!
//! `<16 hex digits of the id> <filler>`: the filler is a function of the id and the length. So a reader
//! can tell an intact record from a damaged, cut or foreign one without knowing what was written.

use crate::{ids::RecordId, seed::Seed};

const HEAD: usize = 17;

/// Follows the id of a compressible payload, instead of the space.
const COMPRESSIBLE: u8 = b'~';

const BLOCK: usize = 512;

/// Enough filler that a damaged id does not fit it by chance.
const MIN_FILLER: usize = 8;

/// A filler of this size repeats its beginning, because the suite is usually built without optimization.
const REPEATING_BYTES: usize = 1_000_000;

/// The length of that beginning. It is a prime, so that swapped blocks of a file or a message show.
const PERIOD_BYTES: usize = 70_001;

/// The payload of a record, `length` bytes long but at least 25.
#[must_use]
pub fn encode(id: RecordId, length: usize) -> Vec<u8> {
    let mut bytes = format!("{:016x} ", id.0).into_bytes();
    let filler_len = length.saturating_sub(HEAD).max(MIN_FILLER);
    bytes.reserve_exact(filler_len);
    let mut seed = Seed::new(id.0 ^ ((filler_len as u64) << 48));
    let random_len = if filler_len < REPEATING_BYTES { filler_len } else { PERIOD_BYTES };
    while bytes.len() < HEAD + random_len {
        for byte in seed.next_u64().to_le_bytes() {
            if bytes.len() < HEAD + random_len {
                bytes.push(b'a' + byte % 26);
            }
        }
    }
    while bytes.len() < HEAD + filler_len {
        let missing = HEAD + filler_len - bytes.len();
        bytes.extend_from_within(HEAD..HEAD + missing.min(PERIOD_BYTES));
    }
    bytes
}

/// Like [`encode`], but each block of the filler repeats its first quarter.
#[must_use]
pub fn encode_compressible(id: RecordId, length: usize) -> Vec<u8> {
    let mut bytes = encode(id, length);
    bytes[HEAD - 1] = COMPRESSIBLE;
    // Packers judge a batch by its first bytes, so the repetitions are close to each other.
    for block in bytes[HEAD..].chunks_mut(BLOCK) {
        let period = (block.len() / 4).max(MIN_FILLER);
        for at in (period..block.len()).step_by(period) {
            let length = period.min(block.len() - at);
            block.copy_within(..length, at);
        }
    }
    bytes
}

/// The payloads of a batch. One in four batches is compressible. That depends only on the ids, so a
/// retry sends the same bytes.
#[must_use]
pub fn encode_batch(ids: &[RecordId], length: usize) -> Vec<Vec<u8>> {
    let is_compressible = ids.first().is_some_and(|first| Seed::new(!first.0).one_in(4));
    let form = if is_compressible { encode_compressible } else { encode };
    ids.iter().map(|id| form(*id, length)).collect()
}

/// The id in a payload; `None` unless the payload is exactly what this module makes of that id.
#[must_use]
pub fn decode(bytes: &[u8]) -> Option<RecordId> {
    let head = bytes.get(..HEAD)?;
    let digits = std::str::from_utf8(&head[..16]).ok()?;
    let id = RecordId(u64::from_str_radix(digits, 16).ok()?);
    let form = if head[HEAD - 1] == COMPRESSIBLE { encode_compressible } else { encode };
    (form(id, bytes.len()) == bytes).then_some(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_payload_names_its_record_unless_it_is_damaged() {
        check(encode);
        check(encode_compressible);
    }

    #[test]
    fn every_part_of_a_large_payload_is_checked() {
        for form in [encode, encode_compressible] {
            let mut bytes = form(RecordId(0xabcd), 10 << 20);
            assert_eq!((bytes.len(), decode(&bytes)), (10 << 20, Some(RecordId(0xabcd))));
            assert_eq!(decode(&bytes[..bytes.len() - PERIOD_BYTES]), None);
            bytes.copy_within(1 << 20..2 << 20, 9 << 20);
            assert_eq!(decode(&bytes), None);
        }
    }

    fn check(form: fn(RecordId, usize) -> Vec<u8>) {
        for length in [0, 25, 26, 40, 100, 1000] {
            let bytes = form(RecordId(0xabcd), length);
            assert_eq!(bytes.len(), length.max(25));
            assert_eq!(decode(&bytes), Some(RecordId(0xabcd)));
            for at in 0..bytes.len() {
                let mut damaged = bytes.clone();
                damaged[at] ^= 1;
                assert_eq!(decode(&damaged), None, "byte {at} of {length}");
            }
            assert_eq!(decode(&bytes[..bytes.len() - 1]), None);
        }
    }
}
