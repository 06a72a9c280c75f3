//! A group in its log: one protobuf message with its whole state, cut into records that have its name as their key.
//! The last complete message of a group counts.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bytes::{Buf, Bytes};
use prost::{DecodeError, Message};
use quorate_client::{MAX_SMALL_RECORD_BYTES, Record};

use super::{
    charges::Kind,
    group::{CONSUMER, ENTRY_BYTES},
};

/// Leaves space for the key.
const PIECE_BYTES: usize = MAX_SMALL_RECORD_BYTES / 2;

#[derive(Clone, PartialEq, Message)]
pub struct StoredGroup {
    #[prost(string, optional, tag = "1")]
    pub owner: Option<String>,
    #[prost(uint64, tag = "2")]
    pub used_ms: u64,
    #[prost(btree_map = "string, int32", tag = "3")]
    pub topics: BTreeMap<String, i32>,
    #[prost(int32, tag = "4")]
    pub generation: i32,
    #[prost(string, tag = "5")]
    pub protocol_type: String,
    #[prost(string, tag = "6")]
    pub protocol: String,
    #[prost(string, tag = "7")]
    pub leader: String,
    /// The members have the assignments of this generation, and no rebalance has begun.
    #[prost(bool, tag = "8")]
    pub stable: bool,
    #[prost(message, repeated, tag = "9")]
    pub members: Vec<StoredMember>,
    #[prost(btree_map = "string, message", tag = "10")]
    pub epochs: BTreeMap<String, TopicEpochs>,
    #[prost(bool, tag = "11")]
    pub uses_consumer_protocol: bool,
    /// Releases up to 0.10.0 let other principals use such a group, so its owner counts only if none has committed since.
    /// They also used the tags 13 and 24.
    #[prost(bool, tag = "12")]
    pub is_owner_provisional: bool,
    #[prost(string, optional, tag = "14")]
    pub committer: Option<String>,
    /// The member that has last sent offsets, by transactional id.
    #[prost(btree_map = "string, string", tag = "20")]
    pub transactions: BTreeMap<String, String>,
    /// How long coordinators have seen it unused, at least.
    #[prost(uint64, tag = "21")]
    pub idle_ms: u64,
    /// The tenant that has created it. A group of 0.9.0 lacks this and the following fields.
    #[prost(string, tag = "22")]
    pub payer: String,
    #[prost(message, repeated, tag = "23")]
    pub other_payers: Vec<StoredPayer>,
    #[prost(bool, tag = "25")]
    pub is_claimed: bool,
}

/// The tenant that has added a part to another's group.
#[derive(Clone, PartialEq, Message)]
pub struct StoredPayer {
    #[prost(enumeration = "Kind", tag = "1")]
    pub kind: i32,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(string, tag = "3")]
    pub payer: String,
}

/// The leader epoch in which a group last used each partition of a topic.
#[derive(Clone, PartialEq, Message)]
pub struct TopicEpochs {
    #[prost(btree_map = "int32, int32", tag = "1")]
    pub by_partition: BTreeMap<i32, i32>,
}

#[derive(Clone, PartialEq, Message)]
pub struct StoredMember {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(message, required, tag = "2")]
    pub profile: Profile,
    #[prost(bytes = "bytes", tag = "3")]
    pub assignment: Bytes,
}

/// What a member reported when it joined.
#[derive(Clone, PartialEq, Message)]
pub struct Profile {
    #[prost(string, optional, tag = "1")]
    pub instance: Option<String>,
    #[prost(string, tag = "2")]
    pub client_id: String,
    #[prost(string, tag = "3")]
    pub host: String,
    #[prost(uint32, tag = "4")]
    pub session_timeout_ms: u32,
    #[prost(uint32, tag = "5")]
    pub rebalance_timeout_ms: u32,
    /// Its favourite comes first.
    #[prost(message, repeated, tag = "6")]
    pub protocols: Vec<Protocol>,
    #[prost(string, tag = "7")]
    pub principal: String,
}

#[derive(Clone, PartialEq, Message)]
pub struct Protocol {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub metadata: Bytes,
}

impl Profile {
    pub fn session(&self) -> Duration {
        Duration::from_millis(self.session_timeout_ms.into())
    }

    pub fn rebalance(&self) -> Duration {
        Duration::from_millis(self.rebalance_timeout_ms.into())
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.protocols.iter().map(|protocol| protocol.name.as_str())
    }

    pub fn metadata(&self, protocol: &str) -> Option<&Bytes> {
        self.protocols.iter().find(|own| own.name == protocol).map(|own| &own.metadata)
    }

    /// An estimate of the memory of a member with this id.
    pub fn bytes(&self, id: &str) -> usize {
        ENTRY_BYTES * (1 + self.protocols.len()) + id.len() + self.encoded_len()
    }

    /// The topics of a consumer. In every version, its metadata begins with the version and these names. `None`: the
    /// metadata is something else.
    pub fn subscription(&self, protocol_type: &str, protocol: &str) -> Option<BTreeSet<String>> {
        let mut rest = self.metadata(protocol).filter(|_| protocol_type == CONSUMER)?.clone();
        let count = take_topic_count(&mut rest)?;
        let topic = |_| {
            let length = usize::from(rest.try_get_u16().ok()?);
            let name = (length <= rest.len()).then(|| rest.split_to(length))?;
            String::from_utf8(name.into()).ok()
        };
        (0..count).map(topic).collect()
    }
}

/// Reads a consumer's metadata up to its first topic. `None`: it is too short for the number that it claims.
pub fn take_topic_count(metadata: &mut impl Buf) -> Option<usize> {
    metadata.try_get_i16().ok()?;
    let count = metadata.try_get_u32().ok()? as usize;
    (count <= metadata.remaining() / size_of::<u16>()).then_some(count)
}

/// The value of a record.
#[derive(Message)]
struct Piece {
    #[prost(uint32, tag = "1")]
    index: u32,
    /// 0: the group was deleted.
    #[prost(uint32, tag = "2")]
    count: u32,
    #[prost(bytes = "bytes", tag = "3")]
    bytes: Bytes,
}

/// The records of a group, or of its deletion. No other record may come between them.
pub fn records(name: &str, group: Option<&StoredGroup>) -> Vec<Record> {
    let whole = Bytes::from(group.map(Message::encode_to_vec).unwrap_or_default());
    let pieces = whole.len().div_ceil(PIECE_BYTES).max(1);
    let count = if group.is_some() { pieces as u32 } else { 0 };
    let record = |index: usize| {
        let bytes = whole.slice(index * PIECE_BYTES..whole.len().min((index + 1) * PIECE_BYTES));
        let piece = Piece { index: index as u32, count, bytes };
        Record::new(piece.encode_to_vec()).with_key(name.to_owned())
    };
    (0..pieces).map(record).collect()
}

/// The groups that a log's records result in.
#[derive(Default)]
pub struct Replay {
    pub groups: BTreeMap<String, StoredGroup>,
    /// The pieces so far of the current group. A coordinator may have stopped before the last one.
    begun: Vec<Bytes>,
}

impl Replay {
    /// Ends all memberships so far.
    pub fn dismiss_members(&mut self) {
        self.groups.values_mut().for_each(|group| group.members.clear());
    }

    pub fn push(&mut self, record: &Record) -> Result<(), DecodeError> {
        let name = String::from_utf8_lossy(record.key.as_deref().unwrap_or_default());
        let piece = Piece::decode(record.value.clone())?;
        if piece.index as usize != self.begun.len() {
            self.begun.clear();
        }
        if piece.count == 0 {
            self.groups.remove(&*name);
        } else if piece.index as usize == self.begun.len() {
            self.begun.push(piece.bytes);
            if self.begun.len() == piece.count as usize {
                let whole = std::mem::take(&mut self.begun).concat();
                self.groups.insert(name.into_owned(), StoredGroup::decode(&whole[..])?);
            }
        }
        Ok(())
    }
}
