//! The domain's types. Public functions take these instead of a bare `u64`.

use std::{fmt, sync::Arc};

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[derive(serde::Serialize, serde::Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number! {
    /// One Raft group of the cluster, numbered from 0.
    GroupId(u32)
}
number! {
    /// Number of an entry in the Raft log of a group.
    LogIndex(u64)
}
number! {
    /// Raft term.
    Term(u64)
}
number! {
    /// Dense number of a record inside one log, from 0.
    Offset(u64)
}
number! {
    /// Tells the logs that have had the same name apart. Unique in its group, and never reused.
    Incarnation(u64)
}
number! {
    /// Fencing token of a log's writer.
    WriterEpoch(u64)
}
number! {
    /// Version of the table of principals: the log index, in group 0, of the change that made it.
    AccessRevision(u64)
}
number! {
    /// The number of batches, or of records, that a producer has appended before a batch.
    Sequence(u64)
}
number! {
    /// Milliseconds since the Unix epoch, stamped by the leader, carried in the Raft entry.
    TimestampMs(u64)
}

/// A producer's id: 16 random bytes, chosen by the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProducerId(pub [u8; 16]);

impl fmt::Display for ProducerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|b| write!(f, "{b:02x}"))
    }
}

/// The methods of a wrapper of `Arc<str>` that holds only names that the function `check` accepts.
macro_rules! checked_name {
    ($name:ident, $check:path) => {
        impl $name {
            /// Checks `name` against the rules for such names.
            ///
            /// # Errors
            /// The rule that was broken.
            pub fn new(name: &str) -> Result<Self, $crate::limits::LimitExceeded> {
                $check(name)?;
                Ok(Self(name.into()))
            }

            #[must_use]
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(&self.0)
            }
        }

        /// Lets a map with names as keys be searched for a `&str`. `Arc<str>` is ordered and hashed
        /// like `str`, as `Borrow` requires.
        impl std::borrow::Borrow<str> for $name {
            fn borrow(&self) -> &str {
                &self.0
            }
        }
    };
}
pub(crate) use checked_name;

/// A validated log name (see [`crate::limits`]).
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogName(Arc<str>);

checked_name!(LogName, crate::limits::check_log_name);

/// As a quoted string, for messages.
impl fmt::Debug for LogName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A rolling xxh3-128 digest: equal histories give equal digests, on every replica and version.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Digest(pub [u8; 16]);

impl Digest {
    /// The bytes, for the wire.
    #[must_use]
    pub fn to_vec(self) -> Vec<u8> {
        self.0.to_vec()
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|b| write!(f, "{b:02x}"))
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A validated batch of records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    pub body: crate::batch::Body,
    /// Number of its records, at least 1.
    pub count: u32,
    /// CRC32C of the plain batch.
    pub crc32c: u32,
    /// The size in which a Kafka producer sent it, if that is below its plain size.
    pub sent_bytes: Option<u32>,
    pub fields: crate::batch::Fields,
}

/// The term and index of an entry in the Raft log of its group.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    serde::Serialize,
    serde::Deserialize,
)]
pub struct LogPoint {
    /// Term of the entry.
    pub term: Term,
    pub index: LogIndex,
}

/// How fresh a read must be; each log may have a default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadLevel {
    /// It reflects everything acknowledged before the read was sent.
    Linearizable,
    /// It reflects everything acknowledged more than this long before the read was sent.
    Bounded {
        /// The staleness bound.
        max_staleness_ms: u64,
    },
    /// It reflects what the replica has applied.
    Eventual,
}
