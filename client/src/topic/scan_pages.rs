//! The rows of one partition, for a scan that merges many.
//!
//! A merge reads each partition only now and then, and nodes end scans that are not being read. So each page is a scan
//! of its own, which is read to its end at once.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::{
    Consistency, Result,
    table::{MAX_TABLE_KEY_BYTES, Row, Scan},
};

/// The pages of all partitions share this much memory, within the following limits for each.
const ALL_PAGES_BYTES: u64 = 32 << 20;
const MIN_PAGE_BYTES: u64 = 16 << 10;
const MAX_PAGE_BYTES: u64 = 1 << 20;

pub(super) struct Pages {
    /// Of the rows after those that were received. `None` at the end.
    rest: Option<Scan>,
    reverse: bool,
    rows: VecDeque<Row>,
}

impl Pages {
    /// Without a `scan`, the partition has no rows.
    pub(super) fn new(scan: Option<Scan>, reverse: bool, partitions: u32) -> Self {
        let bytes = (ALL_PAGES_BYTES / u64::from(partitions)).clamp(MIN_PAGE_BYTES, MAX_PAGE_BYTES);
        Self { rest: scan.map(|scan| scan.max_bytes(bytes)), reverse, rows: VecDeque::new() }
    }

    /// Reads the first page.
    pub(super) async fn started(mut self) -> Result<Self> {
        self.read_page().await?;
        Ok(self)
    }

    /// It is cancel safe.
    pub(super) async fn next(&mut self) -> Result<Option<Row>> {
        if self.rows.is_empty() {
            Box::pin(self.read_page()).await?;
        }
        Ok(self.rows.pop_front())
    }

    async fn read_page(&mut self) -> Result<()> {
        let Some(scan) = self.rest.clone() else { return Ok(()) };
        let scanner = scan.clone().open().await?;
        // Any replica that has reached the state of this page is fresh enough for the next one.
        let scan = scan.consistency(Consistency::eventual().at_least(scanner.position()));
        let rows = scanner.collect().await?;
        self.rest = rows.last().and_then(|last| match self.reverse {
            true => (!last.key.is_empty()).then(|| scan.to_key(last.key.clone())),
            false => key_after(&last.key).map(|key| scan.from_key(key)),
        });
        self.rows = rows.into();
        Ok(())
    }
}

/// The first valid key that sorts after `key`.
fn key_after(key: &[u8]) -> Option<Bytes> {
    if key.len() < MAX_TABLE_KEY_BYTES {
        return Some([key, &[0]].concat().into());
    }
    let last = key.iter().rposition(|byte| *byte < u8::MAX)?;
    Some([&key[..last], &[key[last] + 1]].concat().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_after_a_longest_one_is_not_too_long() {
        assert_eq!(key_after(b"a").unwrap(), b"a\0"[..]);
        let mut longest = vec![u8::MAX; MAX_TABLE_KEY_BYTES];
        assert_eq!(key_after(&longest), None);
        longest[1] = 7;
        assert_eq!(key_after(&longest).unwrap(), [u8::MAX, 8][..]);
    }
}
