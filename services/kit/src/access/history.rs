//! What a cluster's audit log tells about each principal and token.
//!
//! Only changes of principals append to that log, in the same step. So it is a memory of
//! revocations and of earlier copies that no principal can forge.

use std::collections::BTreeMap;

use quorate_client::{Client, Consistency, Error, ErrorKind, GetAccessResponse, Principal};
use quorate_proto::route::AUDIT_LOG;
use serde::Deserialize;

use super::Access;
use crate::{exit::Failure, output::units};

/// How often a snapshot is read again because somebody has changed the table meanwhile.
const ATTEMPTS: usize = 10;

/// A table of principals, and how it came about.
#[derive(Clone, Default)]
pub struct Snapshot {
    /// In hexadecimal.
    pub(super) cluster_id: String,
    pub(super) table: GetAccessResponse,
    pub(super) history: History,
    /// It may be older than what an earlier copy has brought, so it only adds.
    pub(super) is_archived: bool,
}

#[derive(Clone, Default)]
pub(super) struct History {
    pub next_offset: u64,
    pub is_trimmed: bool,
    /// Includes those that were removed.
    pub principals: BTreeMap<String, Past>,
    /// By id. Includes those that were revoked.
    pub tokens: BTreeMap<String, Issued>,
}

#[derive(Clone, Default)]
pub(super) struct Past {
    definition: Option<Definition>,
    pub first_ms: u64,
    /// The offset of the last change of its rules, limits or existence.
    pub changed_at: u64,
    pub last_copy: Option<Origin>,
    /// There was no such change after the last copy.
    pub is_as_copied: bool,
}

/// The first mention of a token.
#[derive(Clone)]
pub(super) struct Issued {
    pub principal: String,
    pub time_ms: u64,
    /// The id of the cluster that it was copied from.
    pub copied_from: Option<String>,
}

#[derive(Clone, Deserialize)]
pub(super) struct Origin {
    pub cluster_id: String,
    pub audit_offset: u64,
}

/// Records about other events have no changes.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Record {
    time_ms: u64,
    origin: Option<Origin>,
    carried_by_link: Option<String>,
    changes: Vec<Entry>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Entry {
    principal: String,
    copied: bool,
    token_ids: Vec<TokenId>,
    #[serde(flatten)]
    definition: Definition,
}

#[derive(Deserialize)]
struct TokenId {
    id: String,
}

#[derive(Clone, Default, Deserialize, PartialEq)]
#[serde(default)]
struct Definition {
    removed: bool,
    rules: Vec<String>,
    appends_per_s: Option<u64>,
    bytes_per_s: Option<u64>,
    stored_bytes: Option<u64>,
    sponsor: Option<String>,
}

impl History {
    /// Takes in the next record.
    pub fn add(&mut self, offset: u64, record: &[u8]) {
        self.is_trimmed |= offset != self.next_offset;
        self.next_offset = offset + 1;
        let Ok(Record { time_ms, origin, carried_by_link, changes }) =
            serde_json::from_slice(record)
        else {
            // A record that was lost to damage may have been a revocation, like a trimmed one.
            self.is_trimmed = true;
            return;
        };
        for entry in changes {
            let origin = origin.as_ref().filter(|_| entry.copied);
            for token in entry.token_ids {
                self.tokens.entry(token.id).or_insert_with(|| Issued {
                    principal: entry.principal.clone(),
                    time_ms,
                    copied_from: origin.map(|origin| origin.cluster_id.clone()),
                });
            }
            let first = || Past { first_ms: time_ms, ..Past::default() };
            let past = self.principals.entry(entry.principal).or_insert_with(first);
            // What a link takes away is the other site's change, so the principal still follows that site.
            let is_changed_here =
                carried_by_link.is_none() && past.definition.as_ref() != Some(&entry.definition);
            past.definition = Some(entry.definition);
            if is_changed_here {
                past.changed_at = offset;
                past.is_as_copied = false;
            }
            if origin.is_some() {
                past.last_copy = origin.cloned();
                past.is_as_copied = true;
            }
        }
    }

    async fn read(client: &Client) -> Result<Self, Error> {
        let mut history = Self::default();
        let log = match client.describe_log(AUDIT_LOG, &Consistency::linearizable()).await {
            Err(error) if error.kind() == ErrorKind::LogNotFound => return Ok(history),
            described => described?.0,
        };
        history.is_trimmed = log.start_offset > 0;
        history.next_offset = log.start_offset;
        let read = client.read(AUDIT_LOG).from_offset(log.start_offset);
        let mut reader = read.consistency(Consistency::linearizable()).open().await?;
        while let Some(batch) = reader.next_batch().await? {
            for read in batch.records() {
                let read = read?;
                history.add(read.offset, &read.record.value);
            }
        }
        Ok(history)
    }
}

impl Snapshot {
    /// The principals in an archive of the cluster with this hexadecimal id.
    #[must_use]
    pub fn archived(cluster_id: &str, principals: Vec<Principal>) -> Self {
        let table = GetAccessResponse { principals, ..GetAccessResponse::default() };
        Self { cluster_id: cluster_id.to_owned(), table, is_archived: true, ..Self::default() }
    }
}

impl Access {
    /// The current table with its history.
    ///
    /// # Errors
    /// Group 0 is unavailable, or the caller lacks `access`, or `read` on the audit log.
    pub async fn snapshot(&self) -> Result<Snapshot, Failure> {
        let cluster_id = units::hex(&self.client.who_am_i().await?.cluster_id);
        for _ in 0..ATTEMPTS {
            // The history fits the table only if that has not changed while the history was read.
            let read = self.ask(async |admin| {
                let before = admin.access(None).await?.revision;
                let history = History::read(&self.client.pinned_to(admin.endpoint())).await?;
                let table = admin.access(None).await?;
                Ok((table.revision == before).then_some((table, history)))
            });
            if let Some((table, history)) = read.await? {
                return Ok(Snapshot { cluster_id, table, history, is_archived: false });
            }
        }
        Err(Failure::refused("the principals keep changing").advise("try again"))
    }
}
