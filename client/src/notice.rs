//! Warnings about answers that cover less than the program may expect.

use std::{
    collections::HashSet,
    fmt,
    mem::{Discriminant, discriminant},
    sync::{Arc, Mutex},
};

use crate::client::Client;

/// The number of notices that a client remembers. After that many, it may repeat them.
const MAX_REMEMBERED: usize = 16_384;

/// A call has succeeded, but has left something out. A client gives each kind of notice once for each log: see
/// [`ClientBuilder::on_notice`](crate::ClientBuilder::on_notice).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Notice {
    /// The log that the call has named.
    pub log: String,
    /// `consume`, `get` or `put`.
    pub call: &'static str,
    /// What was left out.
    pub kind: NoticeKind,
}

/// What a call has left out.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum NoticeKind {
    /// A worker's log is partition 0 of a topic, and it gets no records of the others.
    OnePartition {
        /// The topic's number of partitions.
        partitions: u32,
    },
    /// A worker passes over the records that compaction has kept below the log's start.
    SkipsCompacted,
    /// Partitions that could not be searched for a key. They may have other rows of it.
    Unanswered {
        /// Their numbers.
        partitions: Vec<u32>,
    },
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { log, call, kind } = self;
        let instead = "Client::consume_topic";
        match kind {
            NoticeKind::OnePartition { partitions } => write!(
                f,
                "{log:?} is a topic with {partitions} partitions, and this call covers only \
                 partition 0; use {instead} for all of them, or Client::single_logs to mean only \
                 this one"
            ),
            NoticeKind::SkipsCompacted => write!(
                f,
                "this call leaves out the keys that compaction has kept in {log:?}; {instead} \
                 includes them"
            ),
            NoticeKind::Unanswered { partitions } => write!(
                f,
                "the partitions {partitions:?} of {log:?} can't be read, and may have other rows \
                 of a key in this {call}"
            ),
        }
    }
}

/// See [`ClientBuilder::on_notice`](crate::ClientBuilder::on_notice).
pub(crate) type Listener = Arc<dyn Fn(&Notice) + Send + Sync>;

/// Gives each notice once.
#[derive(Default)]
pub(crate) struct Notices {
    listener: Option<Listener>,
    given: Mutex<HashSet<(String, Discriminant<NoticeKind>)>>,
}

impl Notices {
    pub(crate) fn new(listener: Option<Listener>) -> Self {
        Self { listener, given: Mutex::default() }
    }

    pub(crate) fn give(&self, log: &str, call: &'static str, kind: NoticeKind) {
        if !self.is_new(log, &kind) {
            return;
        }
        let notice = Notice { log: log.to_owned(), call, kind };
        match &self.listener {
            Some(listener) => listener(&notice),
            None => tracing::warn!("{notice}"),
        }
    }

    fn is_new(&self, log: &str, kind: &NoticeKind) -> bool {
        let mut given = self.given.lock().expect("nothing panics while holding it");
        if given.len() >= MAX_REMEMBERED {
            given.clear();
        }
        given.insert((log.to_owned(), discriminant(kind)))
    }
}

impl Client {
    /// Warns about what a node's answer for one log leaves out, unless the program means only that log.
    pub(crate) fn note(&self, log: &str, call: &'static str, kind: NoticeKind) {
        if !self.names_single_logs() {
            self.shared.notices.give(log, call, kind);
        }
    }

    /// Warns that a search for a key has left out these partitions, if there are any.
    pub(crate) fn note_unanswered(&self, topic: &str, call: &'static str, partitions: &[u32]) {
        if !partitions.is_empty() {
            let kind = NoticeKind::Unanswered { partitions: partitions.to_vec() };
            self.shared.notices.give(topic, call, kind);
        }
    }
}
