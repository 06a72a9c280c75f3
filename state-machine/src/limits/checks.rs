//! Checks values against the limits, and words the refusals.

use std::collections::BTreeMap;

use super::*;

fn check(
    what: &str,
    unit: &str,
    actual: usize,
    limit: &'static str,
    max: usize,
) -> Result<(), LimitExceeded> {
    if actual <= max {
        return Ok(());
    }
    let what = format!("{what} of {actual} {unit} is over the limit {limit} = {max}");
    Err(LimitExceeded { what, limit, value: max as u64 })
}

/// Checks a log name: 1 to [`MAX_LOG_NAME_BYTES`] bytes of `A-Z a-z 0-9 . _ - / : @ { }`.
///
/// # Errors
/// [`LimitExceeded`] naming the rule.
pub fn check_log_name(name: &str) -> Result<(), LimitExceeded> {
    let err = |what: String| {
        let rule = "a log's name is 1 to 255 of A-Z a-z 0-9 . _ - / : @ { }";
        let what = format!("{what}: {rule}");
        Err(LimitExceeded { what, limit: "log_name", value: MAX_LOG_NAME_BYTES as u64 })
    };
    if name.is_empty() {
        return err("an empty log name".into());
    }
    if name.len() > MAX_LOG_NAME_BYTES {
        return err(format!("a log name of {} bytes", name.len()));
    }
    match name.chars().find(|c| !(c.is_ascii_alphanumeric() || "._-/:@{}".contains(*c))) {
        Some(c) => err(format!("a log name with the character {c:?}")),
        None => Ok(()),
    }
}

/// Checks a principal's name: 1 to [`MAX_PRINCIPAL_NAME_BYTES`] bytes of `A-Z a-z 0-9 . _ -`, the
/// first a letter or digit.
///
/// # Errors
/// [`LimitExceeded`] with the rule.
pub fn check_principal_name(name: &str) -> Result<(), LimitExceeded> {
    let first = name.bytes().next().is_some_and(|first| first.is_ascii_alphanumeric());
    let valid = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-');
    if first && name.len() <= MAX_PRINCIPAL_NAME_BYTES && name.bytes().all(valid) {
        return Ok(());
    }
    let what = format!(
        "{name:?} can't be the name of a principal: it has 1 to {MAX_PRINCIPAL_NAME_BYTES} of \
         A-Z a-z 0-9 . _ - and begins with a letter or digit"
    );
    Err(LimitExceeded { what, limit: "principal_name", value: MAX_PRINCIPAL_NAME_BYTES as u64 })
}

/// Checks a cursor's name: 1 to [`MAX_CURSOR_NAME_BYTES`] of the characters that log names have.
///
/// # Errors
/// [`LimitExceeded`] with the rule.
pub fn check_cursor_name(name: &str) -> Result<(), LimitExceeded> {
    if name.len() <= MAX_CURSOR_NAME_BYTES && check_log_name(name).is_ok() {
        return Ok(());
    }
    let what = format!(
        "{name:?} can't be the name of a cursor: it has 1 to {MAX_CURSOR_NAME_BYTES} of \
         A-Z a-z 0-9 . _ - / : @ {{ }}"
    );
    Err(LimitExceeded { what, limit: "cursor_name", value: MAX_CURSOR_NAME_BYTES as u64 })
}

/// Checks the attributes of a log.
///
/// # Errors
/// [`LimitExceeded`] naming [`MAX_ATTRIBUTES`] or [`MAX_ATTRIBUTE_BYTES`], or the rule for names.
pub fn check_attributes(entries: &BTreeMap<String, String>) -> Result<(), LimitExceeded> {
    if entries.contains_key("") {
        let what = "an attribute has an empty name; give it one".to_owned();
        return Err(LimitExceeded { what, limit: "attributes", value: MAX_ATTRIBUTES as u64 });
    }
    let bytes = entries.iter().map(|(name, value)| name.len() + value.len()).sum();
    check("a set", "attributes", entries.len(), "attributes", MAX_ATTRIBUTES)?;
    check("a set of attributes", "bytes", bytes, "attribute_bytes", MAX_ATTRIBUTE_BYTES)
}

/// Checks the size of a serialized batch that is packed or has several records.
///
/// # Errors
/// [`LimitExceeded`] naming [`MAX_BATCH_BYTES`].
pub fn check_batch_bytes(bytes: usize) -> Result<(), LimitExceeded> {
    check("a batch", "bytes", bytes, "batch_bytes", MAX_BATCH_BYTES)
}

/// Checks the size of a serialized batch of one record.
///
/// # Errors
/// [`LimitExceeded`] naming [`MAX_LARGE_BATCH_BYTES`].
pub fn check_large_batch_bytes(bytes: usize) -> Result<(), LimitExceeded> {
    check("a batch", "bytes", bytes, "large_batch_bytes", MAX_LARGE_BATCH_BYTES)
}

/// Checks the number of records in a batch.
///
/// # Errors
/// [`LimitExceeded`] naming [`MAX_BATCH_RECORDS`].
pub fn check_batch_records(records: usize) -> Result<(), LimitExceeded> {
    check("a batch", "records", records, "batch_records", MAX_BATCH_RECORDS)
}

/// Checks the sizes of one record.
///
/// # Errors
/// [`LimitExceeded`] naming the first of [`MAX_KEY_BYTES`], [`MAX_RECORD_HEADERS`] and
/// [`MAX_RECORD_BYTES`] that is exceeded.
pub fn check_record(
    value: usize,
    key: usize,
    headers: usize,
    header_bytes: usize,
) -> Result<(), LimitExceeded> {
    check("a record key", "bytes", key, "key_bytes", MAX_KEY_BYTES)?;
    check("a record", "headers", headers, "record_headers", MAX_RECORD_HEADERS)?;
    let size = quorate_packing::record_bytes(value + key + header_bytes, headers);
    check("a record", "bytes", size, "record_bytes", MAX_RECORD_BYTES)
}

/// Checks the number of parts of a multi-append.
///
/// # Errors
/// [`LimitExceeded`] naming [`MAX_MULTI_PARTS`].
pub fn check_multi_parts(parts: usize) -> Result<(), LimitExceeded> {
    check("a multi-append", "parts", parts, "multi_parts", MAX_MULTI_PARTS)
}

/// Checks the bytes of all batches of one append together: they share one entry.
///
/// # Errors
/// [`LimitExceeded`] naming [`MAX_MULTI_BYTES`].
pub fn check_entry_bytes(bytes: usize) -> Result<(), LimitExceeded> {
    check("a multi-append", "bytes", bytes, "multi_bytes", MAX_MULTI_BYTES)
}

/// Checks a key of a table, or a prefix of such keys.
///
/// # Errors
/// [`LimitExceeded`] naming [`MAX_TABLE_KEY_BYTES`].
pub fn check_table_key(key: &[u8]) -> Result<(), LimitExceeded> {
    check("a table's key", "bytes", key.len(), "table_key_bytes", MAX_TABLE_KEY_BYTES)
}

/// Checks the keys of a read.
///
/// # Errors
/// [`LimitExceeded`] naming [`MAX_KEYS_PER_READ`] or [`MAX_TABLE_KEY_BYTES`].
pub fn check_keys<'a>(mut keys: impl Iterator<Item = &'a [u8]>) -> Result<(), LimitExceeded> {
    let count = keys.try_fold(0, |count, key| check_table_key(key).map(|()| count + 1))?;
    if count == 0 {
        let what = "the read has no key; it needs at least one".to_owned();
        return Err(LimitExceeded { what, limit: "keys", value: MAX_KEYS_PER_READ as u64 });
    }
    check("a read", "keys", count, "keys", MAX_KEYS_PER_READ)
}

/// Checks the number of key conditions in one part of an append.
///
/// # Errors
/// [`LimitExceeded`] naming [`MAX_KEY_CONDITIONS`].
pub fn check_key_conditions(count: usize) -> Result<(), LimitExceeded> {
    check("a part", "key conditions", count, "key_conditions", MAX_KEY_CONDITIONS)
}

/// The page size to use for a request; 0 asks for the default.
///
/// # Errors
/// [`LimitExceeded`] naming [`MAX_PAGE`].
pub fn check_page_size(asked: usize) -> Result<usize, LimitExceeded> {
    check("a page", "logs", asked, "page", MAX_PAGE)?;
    Ok(if asked == 0 { MAX_PAGE } else { asked })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn at_the_limit_is_fine_and_one_more_names_it() {
        assert!(check_log_name(&"a".repeat(255)).is_ok());
        assert_eq!(check_log_name(&"a".repeat(256)).unwrap_err().limit, "log_name");
        assert!(check_log_name("A-z_0.9/x:y@{t}").is_ok());
        for bad in ["", "a b", "ä", "a\n", "a\0"] {
            let said = check_log_name(bad).unwrap_err().to_string();
            assert!(said.contains("1 to 255 of A-Z") && !said.contains("over the limit"), "{said}");
        }
        let said = check_batch_bytes(MAX_BATCH_BYTES + 1).unwrap_err().to_string();
        assert_eq!(said, "a batch of 4194305 bytes is over the limit batch_bytes = 4194304");
        assert!(check_record(MAX_RECORD_BYTES - 2, 1, 1, 1).is_ok());
        assert_eq!(check_record(MAX_RECORD_BYTES, 1, 0, 0).unwrap_err().limit, "record_bytes");
        assert_eq!(check_record(0, MAX_KEY_BYTES + 1, 0, 0).unwrap_err().limit, "key_bytes");
        assert!(check_record(0, 0, 64, MAX_RECORD_BYTES).is_ok());
        assert!(check_record(0, 0, 65, MAX_RECORD_BYTES - 8).is_ok());
        assert_eq!(check_record(0, 0, 65, MAX_RECORD_BYTES - 7).unwrap_err().limit, "record_bytes");
        assert_eq!(check_multi_parts(65).unwrap_err().limit, "multi_parts");
        assert_eq!(check_entry_bytes(MAX_MULTI_BYTES + 1).unwrap_err().value as usize, {
            MAX_MULTI_BYTES
        });
        assert_eq!(check_page_size(0), Ok(1000));
        assert_eq!(check_page_size(7), Ok(7));
        assert!(check_page_size(1001).is_err());
    }
}
