//! Moving a cursor in all partitions of a topic.

use std::sync::atomic::{AtomicBool, Ordering};

use futures::future::BoxFuture;

use super::{
    TopicError, Topics,
    start::{WholeTopic, find_bookmark},
};
use crate::{
    Consistency, CursorChange, CursorInfo, CursorMode, CursorPlace, Effect, ErrorKind, LogInfo,
    Result, read_progress::Start,
};

/// Where [`Topics::rewind`] moves a cursor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Rewind {
    /// The oldest record, including those that compaction has kept.
    Oldest,
    /// After the newest record.
    End,
    /// The first record with this timestamp or a later one, or else the end. A time in the future is refused.
    TimestampMs(u64),
}

/// The move of one partition's cursor.
#[derive(Clone, Copy)]
struct Move {
    mode: CursorMode,
    place: CursorPlace,
}

impl Topics {
    /// Moves a cursor in all partitions, in either direction, and returns it by partition. Where it is missing, it is
    /// created as an ordered cursor. Its workers lose their claims, and continue from the new offsets.
    ///
    /// # Errors
    /// There is no such topic, or a partition is lost or can't be reached. All partitions are checked before the first
    /// move. The moves are not atomic: if the effect is [unknown](Effect::Unknown), repeat the call.
    pub fn rewind<'a>(
        &'a self,
        name: &'a str,
        cursor: &'a str,
        to: Rewind,
    ) -> BoxFuture<'a, Result<Vec<CursorInfo>>> {
        Box::pin(async move {
            refuse_future(to)?;
            self.check_configurable(name).await.map_err(TopicError::into_error)?;
            let whole = &self.whole(name, &Consistency::linearizable()).await?;
            let moves = whole.each(|_, log| Box::pin(plan(whole, log, cursor, to))).await?;
            let has_moved = &AtomicBool::new(false);
            let moved = whole.each(|index, log| {
                let Move { mode, place } = moves[index as usize];
                Box::pin(async move {
                    let incarnation = Some(log.incarnation);
                    let change = CursorChange { mode, to: Some(place), ..CursorChange::default() };
                    let set =
                        whole.client.change_cursor(&log.name, cursor, &change, incarnation).await;
                    if !set.as_ref().is_err_and(|error| error.effect() == Effect::None) {
                        has_moved.store(true, Ordering::Relaxed);
                    }
                    set
                })
            });
            moved.await.map_err(|error| {
                if !has_moved.load(Ordering::Relaxed) {
                    return error;
                }
                let message = format!(
                    "the cursor may have moved in only some partitions, so repeat this: {}",
                    error.message()
                );
                error.with_message(message).with_effect(Effect::Unknown)
            })
        })
    }
}

/// A time in the future would move the cursor to the end, past all records that it has not processed.
fn refuse_future(to: Rewind) -> Result<()> {
    /// How far a record's timestamp may be ahead of this machine's clock.
    const MAX_SKEW_MS: u64 = 60_000;
    match to {
        Rewind::TimestampMs(ms) if ms > crate::runtime::Moment::now().unix_ms() + MAX_SKEW_MS => {
            Err(crate::Error::invalid(
                "the time is in the future; to skip all records, move the cursor to the end",
            ))
        }
        _ => Ok(()),
    }
}

async fn plan(whole: &WholeTopic, log: &LogInfo, cursor: &str, to: Rewind) -> Result<Move> {
    let mode = match whole.client.cursor(&log.name, cursor).await {
        Ok(found) => CursorMode::of(&found),
        Err(error) if error.kind() == ErrorKind::CursorNotFound => CursorMode::Ordered,
        Err(error) => return Err(error),
    };
    let place = match to {
        Rewind::Oldest => CursorPlace::Oldest,
        Rewind::End => CursorPlace::End,
        Rewind::TimestampMs(ms) => {
            let newest = Consistency::linearizable();
            let found = find_bookmark(&whole.client, log, Start::TimestampMs(ms), &newest).await?;
            CursorPlace::Offset(found.next_offset)
        }
    };
    Ok(Move { mode, place })
}
