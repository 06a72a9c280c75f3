//! The clients of a table: writers with and without conditions, readers, followers, and one trimmer.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Result, anyhow};
use bytes::Bytes;
use quorate_client::{
    Client as Sdk, Consistency,
    table::{FollowEvent, Follower},
};
use quorate_jepsen_core::{
    history::Event,
    ids::{Offset, Process},
    op::{Answer, Call},
    table::{Change, Keyed, Mismatch, Query, Row, Version},
};
use quorate_proto::v1::{ErrorKind, Level, OnUnmet};
use tokio::time::{sleep, timeout};

use super::{Client, TABLE};
use crate::{
    direct::{Asked, Failure, Shown, row_of},
    finding::Unhealthy,
    wait::{TIMEOUT, until},
};

/// Each key starts with one of these.
const GROUPS: [&str; 2] = ["a/", "b/"];

/// What scans and followers ask for.
const PREFIXES: [&str; 3] = ["", GROUPS[0], GROUPS[1]];

/// Keys of a group. Each is used half as often as the one before it, so writers collide on the first ones, and the
/// rows of the last ones have to survive trims, snapshots and restarts.
const KEYS: u32 = 11;

/// Between two trims.
const TRIM_EVERY: Duration = Duration::from_millis(250);

/// How often a follower that waits checks whether the run has ended.
const POLL: Duration = Duration::from_millis(200);

/// A follower is replaced after this many events on average, so that new ones also begin during faults.
const FOLLOW_EVENTS: u64 = 300;

impl Client {
    fn key(&mut self) -> String {
        let number = self.seed.next_u64().trailing_zeros().min(KEYS - 1);
        format!("{}{number}", self.seed.pick(&GROUPS))
    }

    /// `first`, and up to two other keys.
    fn keys_with(&mut self, first: String) -> Vec<String> {
        let mut keys = vec![first];
        for _ in 0..self.seed.below(3) {
            let key = self.key();
            if !keys.contains(&key) {
                keys.push(key);
            }
        }
        keys
    }

    /// Asks the node at which the client is aimed, and records that. `seen` is as for [`Client::ask`].
    async fn query(
        &mut self,
        process: Process,
        query: Query,
        asked: &Asked,
        seen: Option<Offset>,
    ) -> Option<Shown> {
        let sent = (self.recorder.moment(), self.direct.aimed());
        let result = self.direct.rows(TABLE, &query, asked).await;
        let linearizable = asked.level == Level::Linearizable;
        let call = Call::Rows { log: TABLE.to_owned(), query, linearizable };
        self.note_read(process, call, sent, asked, seen, result).1
    }

    /// The rows that these keys have, as conditions; `None` if the get failed.
    async fn versions(&mut self, process: Process, keys: Vec<String>) -> Option<Vec<Version>> {
        self.aim_anywhere();
        let query = Query::Get(keys.clone());
        let shown = self.query(process, query, &Asked::linearizable(), None).await?;
        let Answer::Rows { rows, .. } = shown.answer else { return None };
        let version = |key: String| {
            let offset = rows.iter().find(|row| row.key == key).map(|row| row.offset);
            Version { key, offset }
        };
        Some(keys.into_iter().map(version).collect())
    }

    /// Puts and deletes keys, with one attempt each. Most appends require the rows that a get has just shown.
    pub(super) async fn write_keys(mut self) {
        let process = self.recorder.process();
        // Gets go to any node, while appends stay with the leader.
        let mut reader = Self { seed: self.seed.fork("gets"), ..self.clone() };
        while !self.stopped() {
            self.pause().await;
            let mut append = self.new_append(TABLE);
            let change = |_| Change { key: self.key(), deleted: self.seed.one_in(4) };
            let changes: Vec<_> = append.records.iter().map(change).collect();
            let mut conditions = Vec::new();
            if !self.seed.one_in(3) {
                let keys = self.keys_with(changes[0].key.clone());
                let Some(versions) = reader.versions(process, keys).await else { continue };
                conditions = versions;
            }
            append.keyed = Some(Keyed { changes, conditions });
            let op = self.recorder.invoke(process, Call::Append(append.clone()));
            let result = self.send(&append, None).await;
            self.note(op, &result);
            if let Err(Failure { kind: ErrorKind::KeyMismatch, detail: Some(detail), .. }) = result
            {
                let key = String::from_utf8_lossy(detail.key()).into_owned();
                let found = Version { key, offset: detail.key_offset.map(Offset) };
                self.recorder.add(Event::Mismatch(Mismatch { op, found }));
            }
        }
    }

    /// Gets and scans at any node: linearizable, with a staleness bound, or at least what it has seen.
    pub(super) async fn read_keys(mut self) {
        let process = self.recorder.process();
        let mut seen: Option<(Offset, Bytes)> = None;
        while !self.stopped() {
            let query = if self.seed.one_in(2) {
                let first = self.key();
                Query::Get(self.keys_with(first))
            } else {
                Query::Scan((*self.seed.pick(&PREFIXES)).to_owned())
            };
            let asked = match self.seed.below(3) {
                0 => Asked::linearizable(),
                1 => self.any_bound(),
                _ => Asked {
                    level: Level::Eventual,
                    bound_ms: None,
                    at_least: seen.as_ref().map(|(_, position)| position.clone()),
                    on_unmet: OnUnmet::Wait,
                },
            };
            self.aim_anywhere();
            let end = seen.as_ref().map(|(end, _)| *end);
            if let Some(shown) = self.query(process, query, &asked, end).await {
                seen = Some((shown.next_offset, shown.position));
            }
            self.pause().await;
        }
    }

    /// Trims all that it has read. The checker needs those reads, because it folds the whole log.
    pub(super) async fn trim_table(mut self) {
        let process = self.recorder.process();
        let mut read_to = Offset(0);
        while !self.stopped() {
            sleep(TRIM_EVERY).await;
            let call = Call::Read { log: TABLE.to_owned(), from: read_to, linearizable: false };
            let op = self.recorder.invoke(process, call);
            let result = self.direct.read_from(TABLE, read_to, 0, &Bytes::new()).await;
            self.note(op, &result);
            if let Ok(Answer::Trimmed { start, .. }) = result {
                // The trimmer of another site has read and trimmed these.
                read_to = start;
            }
            let Ok(Answer::Read { next_offset, .. }) = result else {
                // This replica may be behind the last one.
                self.direct.rotate();
                continue;
            };
            read_to = next_offset;
            let op = self
                .recorder
                .invoke(process, Call::Trim { log: TABLE.to_owned(), before: read_to });
            let result = self.direct.trim(TABLE, read_to).await;
            self.note(op, &result);
        }
    }

    /// Runs one follower of the SDK after the other.
    pub(super) async fn follow_keys(mut self, sdk: Sdk) {
        while !self.stopped() {
            let process = self.recorder.process();
            let prefix = *self.seed.pick(&PREFIXES);
            let (log, query) = (TABLE.to_owned(), Query::Follow(prefix.to_owned()));
            let call = Call::Rows { log, query, linearizable: false };
            let follow = sdk.table(TABLE).follow(prefix).consistency(Consistency::eventual());
            let followed = match follow.open().await {
                Ok(follower) => self.record_maps(process, &call, follower).await,
                Err(error) => Err(error),
            };
            if let Err(error) = followed {
                self.note_break(process, &call, error.to_string());
                sleep(POLL).await;
            }
        }
    }

    /// Records that a follower has no map for now.
    fn note_break(&self, process: Process, call: &Call, kind: String) {
        let op = self.recorder.invoke(process, call.clone());
        self.recorder.answer(op, Answer::Refused { kind, next_offset: None, stamp: None });
    }

    /// Keeps a map, and records it after each event for which the follower states an offset.
    async fn record_maps(
        &mut self,
        process: Process,
        call: &Call,
        mut follower: Follower,
    ) -> quorate_client::Result<()> {
        let mut map: BTreeMap<Bytes, Row> = BTreeMap::new();
        while !self.stopped() && !self.seed.one_in(FOLLOW_EVENTS) {
            let began = self.recorder.moment();
            let Ok(event) = timeout(POLL, follower.next()).await else { continue };
            match event? {
                // The tail has not begun, so a trim in this time forces another scan.
                FollowEvent::Synced(_) if self.seed.one_in(2) => sleep(2 * TRIM_EVERY).await,
                FollowEvent::Put(row) => {
                    map.insert(row.key.clone(), row_of(&row.key, row.offset, &row.value));
                }
                FollowEvent::Deleted { key, .. } => {
                    map.remove(&key);
                }
                FollowEvent::Rescan => self.note_break(process, call, "RESCAN".to_owned()),
                _ => {}
            }
            if let Some(next_offset) = follower.next_offset().map(Offset) {
                let op = self.recorder.invoke_at(process, call.clone(), began);
                let rows = map.values().cloned().collect();
                self.recorder.answer(op, Answer::Rows { rows, next_offset, stamp: None });
            }
        }
        Ok(())
    }

    /// Scans the final table at each node. A node can't forward a scan.
    pub(super) async fn scan_everywhere(self, nodes: usize) -> Result<()> {
        let process = self.recorder.process();
        for node in 0..nodes {
            let scanned = until("scanning the table at every node", TIMEOUT, || {
                let mut client = self.clone();
                client.direct.aim(node);
                async move {
                    let (node, all) = (client.direct.aimed(), Query::Scan(String::new()));
                    let shown = client.query(process, all, &Asked::linearizable(), None).await;
                    shown.ok_or_else(|| anyhow!("n{node} does not serve it"))
                }
            });
            scanned.await.map_err(|why| Unhealthy(format!("{why:#}")))?;
        }
        Ok(())
    }
}
