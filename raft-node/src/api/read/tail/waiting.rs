//! How a tail waits for its caller, which may take any time.
//!
//! While a view is held, data deleted since stays on the disk. So do the files of a replica that has moved away, until
//! its last tail has ended. So a wait keeps a view only briefly, and fails when the replica leaves.

use std::pin::pin;

use quorate_state_machine::{outcome::LogDescription, store::ReadView};

use super::{RULES_CHECKED, Records, Tail};
use crate::{
    api::{
        errors::ApiError,
        read::{
            beginning::first_local,
            cursor::{Cursor, size_of_batches},
            outlet::Space,
            source::Source,
        },
    },
    runtime,
};

/// Where the records of the next message are read.
#[expect(clippy::large_enum_variant, reason = "a tail has one at a time")]
pub(super) enum Origin {
    /// The cache of recent entries, which may lack them.
    Memory,
    View(ReadView),
    /// A wait has dropped the view, so the current state takes its place.
    Dropped,
}

impl Tail {
    /// Waits until the caller accepts more. No view may be held. `false`: the caller is gone.
    pub(super) async fn await_credit(&self) -> Result<bool, ApiError> {
        while !self.outlet.has_credit() {
            tokio::select! {
                biased;
                () = self.outlet.closed() => return Ok(false),
                () = self.outlet.credited() => {}
                () = runtime::sleep(RULES_CHECKED) => self.check_running()?,
            }
        }
        Ok(true)
    }

    /// Waits for space for a message, and then checks that it may be sent. No view may be held.
    pub(super) async fn reserve(&self) -> Result<Space, ApiError> {
        let space = self.wait(&mut Origin::Memory, self.outlet.reserve()).await?;
        self.check_running().map(|()| space)
    }

    /// Waits for space and memory for the next message, and reads its records. `None`: they are not in memory.
    pub(super) async fn step(
        &self,
        cursor: &mut Cursor,
        log: &LogDescription,
        origin: &mut Origin,
    ) -> Result<Option<(Records, Space)>, ApiError> {
        let mut space = self.wait(origin, self.outlet.reserve()).await?;
        if self.request.offsets_only {
            cursor.next = cursor.next.max(cursor.end);
        }
        let before = *cursor;
        let mut granted = None;
        loop {
            let Some(records) = self.read(cursor, log, origin)? else { return Ok(None) };
            let bytes = size_of_batches(&records.batches);
            if let Some(held) = self.allowance.hold_if_free(granted.take(), bytes) {
                space.held = held;
                return self.check_running().map(|()| Some((records, space)));
            }
            drop(records);
            *cursor = before;
            granted = Some(Box::pin(self.wait(origin, self.allowance.wait(bytes))).await?);
        }
    }

    /// `turn` is never restarted, so the tail keeps its place among those that wait.
    async fn wait<T>(
        &self,
        origin: &mut Origin,
        turn: impl Future<Output = T>,
    ) -> Result<T, ApiError> {
        let mut turn = pin!(turn);
        loop {
            tokio::select! {
                biased;
                granted = &mut turn => return Ok(granted),
                () = async { runtime::sleep(RULES_CHECKED).await } => {}
            }
            if matches!(origin, Origin::View(_)) {
                *origin = Origin::Dropped;
            }
            self.check_running()?;
        }
    }

    fn read(
        &self,
        cursor: &mut Cursor,
        log: &LogDescription,
        origin: &Origin,
    ) -> Result<Option<Records>, ApiError> {
        let memory = |log| Source::memory(&self.context, &self.replica, log);
        match origin {
            Origin::Memory => records_of(cursor, memory(log), false),
            Origin::View(state) => {
                let is_among_rows = cursor.is_among_rows(log.start_offset);
                records_of(cursor, memory(log).with_state(state, log), is_among_rows)
            }
            Origin::Dropped => {
                let state = self.replica.group().view()?;
                match state.log(&log.name)? {
                    Some(now)
                        if now.incarnation == log.incarnation
                            && first_local(&now, cursor.compacted) <= cursor.next =>
                    {
                        self.read(cursor, &now, &Origin::View(state))
                    }
                    // The tail's next view finds out where they have gone.
                    _ => Ok(Some(Records {
                        batches: Vec::new(),
                        next: cursor.next,
                        is_among_rows: false,
                    })),
                }
            }
        }
    }
}

fn records_of(
    cursor: &mut Cursor,
    source: Source<'_>,
    is_among_rows: bool,
) -> Result<Option<Records>, ApiError> {
    let batches = cursor.step(source)?;
    Ok(batches.map(|batches| Records { batches, next: cursor.next, is_among_rows }))
}
