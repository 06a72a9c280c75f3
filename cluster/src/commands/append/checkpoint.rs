//! The progress of an input that has a `--producer-id`. The log forgets a producer after a day, so this is kept in
//! the state of a cursor.
//!
//! A log has a limited number of cursors, and a writer can't delete any. All inputs therefore share [`CURSORS`] of
//! them, each with a list of checkpoints from which the oldest drops out.

use std::time::Duration;

use bytes::{Buf, BufMut};
use quorate_client::{
    Acknowledgement, ClaimOptions, Client, CursorMode, CursorPlace, Error, ErrorKind, ProducerId,
};
use quorate_proto::reserved::PROGRESS_CURSOR_PREFIX;

const CURSORS: usize = 64;
/// `id [16] | records u64 | crc32c u32 | offset u64 | flags u8`, big-endian; the newest first.
const ENTRY_BYTES: usize = 37;
/// As many as fit into a cursor's state.
const ENTRIES: usize = 4096 / ENTRY_BYTES;

/// The first `records` of the input are in the log before `offset`. The producer's later batches are after it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Checkpoint {
    pub records: u64,
    /// Of these records.
    pub crc32c: u32,
    pub offset: u64,
    /// The producer expired and began again within the input, so its sequences are not the input's batch numbers.
    pub restarted: bool,
    /// No later batch was sent.
    pub finished: bool,
}

fn cursor(id: ProducerId) -> String {
    let hash = id.0.iter().fold(0, |hash, byte| (hash * 31 + usize::from(*byte)) % 65_521);
    format!("{PROGRESS_CURSOR_PREFIX}files.{:02}", hash % CURSORS)
}

impl Checkpoint {
    pub async fn load(client: &Client, log: &str, id: ProducerId) -> Result<Option<Self>, Error> {
        // Unlike a description, a claim needs no permission to read. It has the state even if it is not granted.
        let options = ClaimOptions { lease: Duration::from_millis(1), ..ClaimOptions::default() };
        let state = match client.claim(log, &cursor(id), &options).await {
            Err(error) if error.kind() == ErrorKind::CursorNotFound => return Ok(None),
            found => found?.state,
        };
        let entry = state.chunks_exact(ENTRY_BYTES).find_map(|entry| entry.strip_prefix(&id.0));
        Ok(entry.map(|mut entry| {
            let (records, crc32c, offset, flags) =
                (entry.get_u64(), entry.get_u32(), entry.get_u64(), entry.get_u8());
            Self { records, crc32c, offset, restarted: flags & 1 != 0, finished: flags & 2 != 0 }
        }))
    }

    /// The claim makes the change of the shared list atomic.
    pub async fn save(self, client: &Client, log: &str, id: ProducerId) -> Result<(), Error> {
        let (cursor, create) = (cursor(id), Some((CursorMode::Ordered, CursorPlace::Oldest)));
        let mut lease = Duration::from_millis(500);
        loop {
            let options = ClaimOptions {
                worker: "quorate append".into(),
                lease,
                create,
                ..ClaimOptions::default()
            };
            let claimed = client.claim(log, &cursor, &options).await?;
            let Some(claim) = claimed.claim else {
                tokio::time::sleep(Duration::from_millis(10)).await;
                continue;
            };
            let mut state = id.0.to_vec();
            state.put_u64(self.records);
            state.put_u32(self.crc32c);
            state.put_u64(self.offset);
            state.put_u8(u8::from(self.restarted) | u8::from(self.finished) << 1);
            let others =
                claimed.state.chunks_exact(ENTRY_BYTES).filter(|entry| !entry.starts_with(&id.0));
            state.extend(others.take(ENTRIES - 1).flatten());
            let acknowledgement = Acknowledgement {
                log: log.to_owned(),
                cursor: cursor.clone(),
                claim,
                incarnation: Some(claimed.incarnation),
                release: true,
                state: Some(state.into()),
                ..Acknowledgement::default()
            };
            match client.acknowledge(&acknowledgement).await {
                Err(error) if error.kind() == ErrorKind::ClaimLost => lease = client.timeout(),
                saved => return saved.map(drop),
            }
        }
    }
}
