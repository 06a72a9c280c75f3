//! What a past held when it was written, and must still hold at the end of a run.

use anyhow::Result;
use futures::future::try_join_all;
use quorate_client::{Client, Consistency, ErrorKind, KAFKA_CURSOR_PREFIX};
use serde::{Deserialize, Serialize};

use super::{queue, tables::DISPOSABLE};
use crate::{
    finding::{Finding, UNREADABLE},
    wait::{TIMEOUT, until_slowly},
    workload::expiry::stored_rows,
    world::{World, mirror},
};

/// The finding for data of the past that differs from what was written.
pub(super) const CHANGED: &str = "past-changed";

/// Something that the log with this name holds.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Part {
    Records(String),
    /// The rows, apart from the disposable ones.
    Rows(String),
    /// The rows, including those that have expired and must not be deleted yet.
    StoredRows(String),
    /// The offsets of Kafka's groups.
    Commits(String),
    WriterEpoch(String),
    /// Only the number of records.
    Length(String),
    /// Only the number of jobs that are not acknowledged.
    Unfinished(String),
}

/// The content of a part. Without a checksum, it may grow.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct Tally {
    count: u64,
    checksum: Option<u32>,
}

impl Tally {
    fn add(&mut self, fields: &[&[u8]]) {
        self.count += 1;
        self.checksum = Some(crc32c::crc32c_append(self.checksum.unwrap_or(0), &fields.concat()));
    }
}

impl Part {
    /// The log, and what is counted in it.
    fn subject(&self) -> (&str, &'static str) {
        match self {
            Self::Records(log) | Self::Length(log) => (log, "records"),
            Self::Rows(log) | Self::StoredRows(log) => (log, "rows"),
            Self::Commits(log) => (log, "committed offsets"),
            Self::WriterEpoch(log) => (log, "writer epochs"),
            Self::Unfinished(log) => (log, "unfinished jobs"),
        }
    }

    /// A log or a cursor that is missing holds nothing.
    async fn tally(&self, client: &Client) -> Result<Tally> {
        let missing = [ErrorKind::LogNotFound, ErrorKind::CursorNotFound];
        let read = async || match self.read(client).await {
            Err(why) if missing.contains(&why.kind()) => Ok(Tally::default()),
            tally => Ok(tally?),
        };
        let (log, _) = self.subject();
        let tally = until_slowly(log, TIMEOUT, read).await;
        Ok(tally.map_err(|why| Finding { name: UNREADABLE, what: format!("{why:#}") })?)
    }

    async fn read(&self, client: &Client) -> quorate_client::Result<Tally> {
        let latest = Consistency::linearizable();
        let mut tally = Tally::default();
        match self {
            Self::Records(log) => {
                for read in client.read(log).consistency(latest).open().await?.collect().await? {
                    tally.add(&[&read.offset.to_le_bytes(), &read.record.value]);
                }
            }
            Self::Rows(log) => {
                let scanner = client.table(log).scan().consistency(latest).open().await?;
                let mut rows = scanner.collect().await?;
                rows.retain(|row| !row.key.starts_with(DISPOSABLE.as_bytes()));
                rows.iter().for_each(|row| tally.add(&[&row.key, &row.value]));
            }
            Self::StoredRows(log) => {
                let (rows, _) = stored_rows(client, log).await?;
                rows.iter().for_each(|row| tally.add(&[&row.key, &row.value]));
            }
            Self::Commits(log) => {
                for cursor in client.cursors_with(log, &latest).await? {
                    if cursor.name.starts_with(KAFKA_CURSOR_PREFIX) {
                        tally.add(&[cursor.name.as_bytes(), &cursor.offset.to_le_bytes()]);
                    }
                }
            }
            Self::WriterEpoch(log) => {
                let (info, _) = client.describe_log(log, &latest).await?;
                info.writer_epoch.iter().for_each(|epoch| tally.add(&[&epoch.to_le_bytes()]));
            }
            Self::Length(log) => {
                let (info, _) = client.describe_log(log, &latest).await?;
                tally.count = info.next_offset - info.start_offset;
            }
            Self::Unfinished(log) => {
                tally.count = client.cursor_with(log, queue::CURSOR, &latest).await?.behind_records;
            }
        }
        Ok(tally)
    }

    fn compare(&self, expected: Tally, found: Tally) -> Option<Finding> {
        let (log, items) = self.subject();
        if found.count < expected.count {
            let what = format!("{log} has {} of its {} {items}", found.count, expected.count);
            return Some(Finding { name: "expired-early", what });
        }
        let what =
            format!("the {} {items} of {log} are not the {} it had", found.count, expected.count);
        (found.checksum != expected.checksum).then_some(Finding { name: CHANGED, what })
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Inventory(Vec<(Part, Tally)>);

impl Inventory {
    /// Reads parts that were just written, and must stay as they are.
    pub(super) async fn add(
        &mut self,
        client: &Client,
        parts: impl IntoIterator<Item = Part>,
    ) -> Result<()> {
        let reads = parts.into_iter().map(async |part| {
            let tally = part.tally(client).await?;
            let (log, items) = part.subject();
            let what = format!("{log} has no {items} right after they were written");
            anyhow::ensure!(tally.count > 0, Finding { name: "expired-early", what });
            Ok((part, tally))
        });
        self.0.extend(try_join_all(reads).await?);
        Ok(())
    }

    /// Adds a part of which only the size is known.
    pub(super) fn add_minimum(&mut self, part: Part, count: u64) {
        self.0.push((part, Tally { count, checksum: None }));
    }

    /// Stops expecting the locks, which are deleted after 25 minutes without a holder.
    pub(super) fn forget_locks(&mut self) {
        self.0.retain(|(part, _)| !matches!(part, Part::WriterEpoch(_)));
    }

    /// Reads each part at the site that accepts its appends, and reports every difference.
    pub(super) async fn check(&self, world: &World) -> Result<()> {
        let first = world.site(0).client()?;
        let source = world.site(world.source()).client()?;
        let checks = self.0.iter().map(async |(part, expected)| {
            let (log, _) = part.subject();
            let client = if mirror::covers(log) { &source } else { &first };
            anyhow::Ok(part.compare(*expected, part.tally(client).await?))
        });
        let findings: Vec<_> = try_join_all(checks).await?.into_iter().flatten().collect();
        findings.iter().for_each(|finding| world.recorder.found(finding));
        let intact = self.0.len() - findings.len();
        world.recorder.summarize(format!("past: {intact} of {} parts are intact", self.0.len()));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finding(expected: Tally, found: Tally) -> Option<&'static str> {
        Part::Rows("table".to_owned()).compare(expected, found).map(|finding| finding.name)
    }

    #[test]
    fn lost_changed_and_resurrected_rows_are_found() {
        let rows = |keys: &str| {
            let mut tally = Tally::default();
            keys.bytes().for_each(|key| tally.add(&[&[key]]));
            tally
        };
        assert_eq!(finding(rows("ab"), rows("ab")), None);
        assert_eq!(finding(rows("ab"), rows("b")), Some("expired-early"));
        assert_eq!(finding(rows("ab"), rows("ac")), Some("past-changed"));
        assert_eq!(finding(rows("ab"), rows("abc")), Some("past-changed"));
    }

    #[test]
    fn a_minimum_may_be_exceeded() {
        let size = |count| Tally { count, checksum: None };
        assert_eq!(finding(size(2), size(3)), None);
        assert_eq!(finding(size(2), size(1)), Some("expired-early"));
    }
}
