//! The Rust client of Quorate, a replicated log service.
//!
//! ```no_run
//! use quorate_client::{Client, Consistency};
//!
//! # async fn tour() -> Result<(), quorate_client::Error> {
//! let client = Client::builder().endpoints(["127.0.0.1:7101", "127.0.0.1:7102"]).build()?;
//! client.create_log("orders", true).await?;
//!
//! // Exactly once. Concurrent calls are combined into batches.
//! let appended = client.append("orders", ["first", "second"]).await?;
//!
//! // From any replica. The answer includes at least the records that were just appended.
//! let consistency = Consistency::eventual().at_least(appended.position);
//! let mut reader = client.read("orders").consistency(consistency).open().await?;
//! while let Some(batch) = reader.next_batch().await? {
//!     for record in batch.records() {
//!         let record = record?;
//!         println!("{} {:?}", record.offset, record.record.value);
//!     }
//! }
//!
//! client.close().await;
//! # Ok(())
//! # }
//! ```
//!
//! # Appending
//!
//! | you want to append | use |
//! |---|---|
//! | records from anywhere in your program | [`Client::append`] |
//! | many records of one writer in order, without waiting for each answer | [`Producer`] |
//! | as the only writer of a log | [`Client::fence`], then [`ProducerBuilder::writer_epoch`] |
//! | a file or a queue exactly once, even if your program crashes | [`ProducerBuilder::resume`] and [`Producer::append_batch`] |
//! | only if a condition holds, for example if nobody else has appended | [`Client::append_once`] |
//! | the same with a producer id of your own, or without one | [`Client::append_with`] |
//! | while the cluster can't be reached | [`Outbox`] |
//! | to several logs, all or none | [`Client::append_multi`] |
//!
//! # Reading
//!
//! [`Client::read`] returns the records that a log has now, [`Client::tail`] follows it. Both can ask
//! any replica; [`Consistency`] says how fresh the answer must be. A [`Session`] always sees its own
//! writes and never goes back in time. A [`Bookmark`] does the same for one log across sites.
//!
//! # Tables
//!
//! A [`table`] is a log that also keeps the latest record of each key. You can get, compare and set, scan, follow and
//! cache its rows.
//!
//! # Working on records
//!
//! [`Client::consume`] tracks progress through a log in a named cursor, for one worker at a time or for many,
//! and can append results exactly once.
//!
//! # Errors and retries
//!
//! The client follows new leaders and retries automatically, but only if the failed attempt had no effect or
//! if repeating it is harmless. Every [`Error`] that you get says what the call has done ([`Effect`])
//! and whether another attempt may succeed.
//!
//! # Two sites
//!
//! With [`ClientBuilder::other_site`], the client also follows a planned switch between linked sites.
//!
//! # Security
//!
//! With [`ClientBuilder::ca_file`], the client speaks TLS and accepts only nodes of the cluster.
//! [`ClientBuilder::token_file`] or [`ClientBuilder::certificate_files`] authenticate it. All files are reloaded when
//! they change.
//!
//! # Offsets and ids
//!
//! Offsets, sequences, epochs and terms are plain `u64`, because programs store them and compute with
//! them. Values with which you can't compute have types of their own: [`Position`], [`ProducerId`].
//!
//! # Examples
//!
//! `client/examples/` has complete programs: appending with conditions, moving a file exactly once,
//! continuing a tail after a restart, one writer at a time, and reading from any replica with a proven
//! age.
//!
//! # Map of the source
//!
//! | module | content |
//! |---|---|
//! | `client`, `call` | settings; the loop of attempts behind every call |
//! | `retry`, `backoff`, `routing` | whether, when and where to try again; which node leads |
//! | `destination`, `sites` | the node of each attempt; the site that writes a log |
//! | `replicas`, `hedge` | which replica a read goes to; second attempts for slow reads |
//! | `transport`, `runtime` | the seams to the network, and to tasks and time |
//! | `security`, `token_file` | which nodes the client trusts, and how it authenticates |
//! | `errors`, `position`, `bookmark`, `consistency` | types that many methods share |
//! | `waiting`, `notice` | why a call is taking long; what an answer leaves out |
//! | `batch` | encoding records and decoding them without copies |
//! | `logs`, `retention`, `append`, `admin`, `access` | single calls |
//! | `producer` | appending in order and exactly once, with many batches in flight |
//! | `pipe` | single attempts in order, for programs that relay the batches of other producers |
//! | `trunk` | the append stream to a node and group that topic producers, table writes and pipes share |
//! | `outbox` | staging on the local disk, and delivering later |
//! | `stored`, `read_progress`, `feed` | what reads and tails share: batches, the next offset, the stream |
//! | `reader`, `tailer`, `shared_tails` | reading to the end; following; many tails on one stream |
//! | `cursors`, `consumer` | offsets that the cluster stores; working on records |
//! | [`table`] | the latest record of each key |
//! | [`topic`] | streams with several partitions |
//! | [`copy`] | cuts of a group, and copies of logs |
//! | [`merged`] | one key-value view of logs that are written at several sites |
//! | `session` | positions that a user has seen, and their text form |

#![warn(missing_docs)]

mod access;
mod admin;
mod append;
mod arrival;
mod attributes;
mod available;
mod backoff;
mod batch;
mod bookmark;
mod breaker;
mod call;
mod client;
mod commit;
mod consistency;
mod consumer;
pub mod copy;
mod counting;
mod cursor_list;
mod cursors;
mod dead_letter;
mod destination;
mod errors;
mod feed;
mod hedge;
mod listing;
mod lock;
mod logs;
pub mod merged;
mod notice;
mod outbox;
mod pipe;
pub mod placement;
mod position;
mod presence;
mod producer;
mod read_progress;
mod reader;
mod replicas;
mod retention;
mod retry;
mod routing;
mod runtime;
pub mod schedule;
mod security;
mod session;
mod shared_tails;
mod sites;
mod slow_line;
mod stored;
pub mod table;
mod tailer;
mod token_file;
pub mod topic;
mod transport;
mod trunk;
mod waiting;
mod whole;

pub use access::{
    AccessRule, AccessToken, CallerRules, CertificateRevocation, ChangeAccessRequest,
    ChangeAccessResponse, ExplainAccessResponse, GetAccessResponse, Principal, TokenHash,
    WhoAmIResponse,
};
pub use admin::{
    Admin, BatchDigest, DigestAtResponse, DiskStatus, GroupStatus, LogDigest, MarkDigestResponse,
    Member, Members, PlanSplitsResponse, PlannedSplit, ReplicaProgress, StatusResponse,
};
pub use append::{AckLevel, AppendOptions, AppendPart, Appended, IntoBatch, Receipt};
pub use attributes::{Attributes, attributes_of};
pub use available::AvailableLogs;
pub use backoff::Backoff;
pub use batch::{
    Batch, BatchBuilder, MAX_BATCH_BYTES, MAX_BATCH_RECORDS, MAX_HEADERS, MAX_KEY_BYTES,
    MAX_RECORD_BYTES, MAX_RECORD_HEADERS, MAX_SMALL_RECORD_BYTES, Record, RecordDetails,
};
pub use bookmark::{BadBookmark, Bookmark};
pub use client::{Client, ClientBuilder};
pub use commit::{Commit, KAFKA_CURSOR_PREFIX};
pub use consistency::{Consistency, Level, OnUnmet};
pub use consumer::{Consume, Consumer, Delivery, Jobs, MAX_DELAY, RetryDelay, TopicEvent};
pub use counting::CountingOptions;
pub use cursor_list::{CursorQuery, CursorsPage, ListedCursor};
pub use cursors::{
    Acknowledgement, ClaimNotes, ClaimOptions, Claimed, CursorChange, CursorClaim, CursorHold,
    CursorInfo, CursorJobs, CursorMode, CursorPlace, Handed, Missed,
};
pub use dead_letter::DeadLetter;
pub use errors::{ArchiveFailure, Effect, Error, ErrorKind, ErrorReason, Leader, Result, Stamp};
pub use hedge::Hedging;
pub use lock::{Lock, LockAttempt, LockHolder, LockRequest};
pub use logs::{CreatedLog, Fenced, LogInfo, LogOptions, LogsPage, ReadHeader, Trimmed};
pub use notice::{Notice, NoticeKind};
#[cfg(feature = "planted")]
pub use outbox::plant;
pub use outbox::{
    Outbox, OutboxBuilder, OutboxError, OutboxFolder, OutboxRepair, OutboxStatus, SetAside, Staged,
};
pub use pipe::{AppendAttempt, AppendPipe};
pub use position::{NotHex, Position, ProducerId};
pub use presence::{Presence, ServiceKind, Shortfall};
pub use producer::{AppendTicket, MAX_BATCHES_IN_FLIGHT, Producer, ProducerBuilder, ReceiptTicket};
pub use quorate_proto::v1::LimitKind;
pub use quorate_tls::failure::ConnectionFailure;
pub use reader::{Read, Reader};
pub use replicas::Route;
pub use retention::{
    OnFull, Retained, Retention, RetentionChange, RetentionPolicy, RetentionPreview,
};
pub use retry::RetryPolicy;
pub use session::{BadSession, Session, SessionToken};
pub use shared_tails::Renewal;
pub use stored::{ReadBatch, ReadRecord, ReadRecords};
pub use tailer::{OnTrimmed, Tail, TailEvent, Tailer};
pub use transport::{Answers, ConnectionPool, Endpoint, Transport};
pub use waiting::Waiting;

/// Programs spawn tasks that work with these, and lend them to what they call.
const _: () = {
    const fn can_be_shared<T: Send + Sync>() {}
    can_be_shared::<Client>();
    can_be_shared::<Consumer>();
    can_be_shared::<Producer>();
    can_be_shared::<Reader>();
    can_be_shared::<Tailer>();
    can_be_shared::<merged::View>();
    can_be_shared::<table::Cache>();
    can_be_shared::<table::Follower>();
    can_be_shared::<table::Scanner>();
};
