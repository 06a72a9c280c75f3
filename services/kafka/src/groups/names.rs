//! Where a group is stored. Stored data depends on these functions, so their results must never change.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use quorate_client::KAFKA_CURSOR_PREFIX;
use quorate_proto::reserved::{GROUPS_LOG_PREFIX, STANDBY_LOG_PREFIX};
use sha2::{Digest, Sha256};

pub const LOGS: usize = 16;
/// What a cursor's name has left after the prefix.
const PLAIN_BYTES: usize = 64 - KAFKA_CURSOR_PREFIX.len();
/// 192 bits, so that nobody can find a name with the cursor of another group.
const HASH_CHARACTERS: usize = 32;

pub fn hash(group: &str) -> usize {
    crc32c::crc32c(group.as_bytes()) as usize
}

pub fn log_name(index: usize) -> String {
    format!("{GROUPS_LOG_PREFIX}{index}")
}

/// The copy of a log of groups, at a site that may take over.
pub fn standby_name(index: usize) -> String {
    format!("{STANDBY_LOG_PREFIX}{index}")
}

/// The inverse of [`cursor_name`], unless the name is hashed.
pub fn group_of(cursor: &str) -> Option<&str> {
    cursor.strip_prefix(KAFKA_CURSOR_PREFIX).filter(|group| cursor_name(group) == cursor)
}

/// `kafka:GROUP` if that is a valid name, otherwise `kafka:BEGINNING@HASH`. Only the second form has an `@`.
pub fn cursor_name(group: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "._-/:{}".contains(c);
    if (1..=PLAIN_BYTES).contains(&group.len()) && group.chars().all(plain) {
        return format!("{KAFKA_CURSOR_PREFIX}{group}");
    }
    let readable = group.chars().map(|c| if plain(c) { c } else { '_' });
    let beginning: String = readable.take(PLAIN_BYTES - 1 - HASH_CHARACTERS).collect();
    let hash = URL_SAFE_NO_PAD.encode(Sha256::digest(group));
    format!("{KAFKA_CURSOR_PREFIX}{beginning}@{}", &hash[..HASH_CHARACTERS])
}
