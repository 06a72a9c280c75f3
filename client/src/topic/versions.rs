//! A row's offset counts within its partition. So a condition on that offset may come from a row in another partition,
//! which was deleted before the key was stored again. It must not hold for the new row by chance.

use futures::future::join_all;

use super::{Pending, Search, Searched, Topic, TopicError, Topics, start::in_partition};
use crate::{Bookmark, Consistency, Error, ErrorKind};

impl Topics {
    /// Checks that only one partition can have had a row of `key` at `offset`. `search` is for this key alone.
    pub(super) fn check_unambiguous<'a>(
        &'a self,
        topic: &'a Topic,
        search: &'a Search,
        key: &'a [u8],
        offset: u64,
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            // Otherwise the condition fails, or the write is refused.
            let holder = match search.rows_of(key)[..] {
                [held] if held.row.offset == offset => held.partition.index,
                _ => return Ok(()),
            };
            let others: Vec<&Searched> =
                search.answers.iter().filter(|answer| answer.index != holder).collect();
            let asked = others.iter().map(|other| self.had_row(topic, other, key, offset));
            let answers = join_all(asked.collect::<Vec<_>>()).await;
            for (other, had_row) in others.iter().zip(answers) {
                if had_row.map_err(|error| in_partition(topic.name(), other.index, error))? {
                    return Err(TopicError::Blocked(format!(
                        "the key's row is in partition {holder} of {:?}, but offset {offset} may \
                         be that of a deleted row in partition {}, so the condition is ambiguous; \
                         nothing was written. Read the key again, and name its partition",
                        topic.name(),
                        other.index
                    )));
                }
            }
            Ok(())
        })
    }

    /// Whether the record at `offset` may have set `key`.
    async fn had_row(
        &self,
        topic: &Topic,
        partition: &Searched,
        key: &[u8],
        offset: u64,
    ) -> Result<bool, Error> {
        let header = &partition.header;
        if offset >= header.next_offset {
            return Ok(false);
        }
        // Once the record is compacted, a later deletion of the key is the only trace of its row.
        let was_deleted = partition.newest_deletion.is_some_and(|deletion| deletion > offset);
        if offset < header.start_offset {
            return Ok(was_deleted);
        }
        let read = self.client.read(&topic.log_name(partition.index)).uncompacted();
        let read = read.incarnation(header.incarnation).from_offset(offset).max_records(1);
        let read = read.consistency(Consistency::eventual().bookmark(Bookmark::from(header)));
        let batch = match async { read.open().await?.next_batch().await }.await {
            Err(error) if error.kind() == ErrorKind::Trimmed => return Ok(was_deleted),
            batch => batch?,
        };
        let record = batch.and_then(|batch| batch.detailed_records().next()).transpose()?;
        Ok(record.is_some_and(|(read, details)| {
            !details.deleted && read.record.key.as_deref() == Some(key)
        }))
    }
}
