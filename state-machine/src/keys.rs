//! Every stored key.
//!
//! | table    | key                                                             | value                        |
//! |----------|-----------------------------------------------------------------|------------------------------|
//! | local    | `!` `f`                                                         | format version of the store  |
//! | local    | `!` `m`                                                         | Raft membership, opaque here |
//! | local    | `!` `s` segment, incarnation, offset                            | batches of a log in a segment |
//! | group    | `G`                                                             | [`crate::values::GroupMeta`] |
//! | log      | `L` name                                                        | [`crate::values::LogMeta`]   |
//! | name     | `N` incarnation                                                 | the log's name               |
//! | attrs    | `E` incarnation                                                 | [`crate::attributes::Attributes`] |
//! | batch    | `B` incarnation, last offset, timestamp, bytes before, `[saved]` | part ([`crate::entry`])      |
//! | producer | `P` incarnation, producer id                                    | [`crate::producers`] head       |
//! | chunk    | `Q` incarnation, producer id, slot u8                           | [`crate::producers`] chunk      |
//! | expiry   | `X` incarnation, bucket, producer id                            | empty                        |
//! | expiry   | `X` incarnation, bucket, 16 × 0xff, offset, producer id         | empty, for a producer with one append |
//! | mark     | `D` log index                                                   | [`crate::values::DigestMark`]|
//! | term     | `T` log index of the first entry of a term                      | the term, u64 big-endian     |
//! | history  | `@` log index of the first command of a term                    | its [`crate::history`] mark  |
//! | due      | `R` time, incarnation                                           | empty                        |
//! | cursor   | `C` incarnation                                                 | number of the log's cursors  |
//! | cursor   | `C` incarnation, name                                           | [`crate::cursor::Cursor`]    |
//! | hold     | `H` incarnation, name of a cursor that keeps records            | empty                        |
//! | retries  | `w` incarnation, name of a cursor, 0, 0                         | totals of its pages of retries |
//! | retries  | `w` incarnation, name of a cursor, 0, 1, page                   | the page                     |
//! | retries  | `w` incarnation, name of a cursor, 0, 2, due time, page         | the page's fingerprint       |
//! | stored   | `U` name of a principal                                         | bytes in its logs, u64       |
//! | stored   | `U` 0, name of a principal                                      | the same in other groups     |
//! | copied   | `I` incarnation of a copy, also after its deletion              | empty                        |
//! | archives | `K`                                                             | archivers' reports           |
//! | archives | `K` 0                                                           | their holds for new logs     |
//! | links    | `M`                                                             | all [`crate::mirror::Link`]s |
//! | lane     | `W` id of a link, lane                                          | run and sequence; or unconfirmed appends |
//! | fork     | `F` name of a log                                               | [`crate::mirror::Fork`]      |
//! | own      | `O` incarnation, name of a cursor that was created on a copy    | empty                        |
//! | row      | `Y` incarnation, key                                            | a [`crate::table::Row`], or its head |
//! | row      | `^` incarnation, key                                            | the same for a deletion      |
//! | row      | `Z` incarnation, offset                                         | the key of that row, or its record |
//! | row      | `[` incarnation, deadline, offset                               | empty                        |
//! | rows due | `r` time, incarnation                                           | empty                        |
//! | replaced | `\` incarnation, offset                                         | a topic's replaced row, or its head |
//! | replaced | `]` incarnation, the offset of its successor, offset            | empty                        |
//! | step due | `c` time, incarnation                                           | empty                        |
//! | stretch  | `S` incarnation, the offset at which it ends                    | its latest record time, i64  |
//! | joint    | `J`                                                             | latest step across routing keys |
//! | ties     | `J` 0                                                           | [`crate::split::ties::RecordedSince`] |
//! | ties     | `J` incarnation                                                 | the log's [`crate::split::ties`] |
//! | map      | `V`                                                             | placement map |
//! | lost     | `p`                                                             | the latest [`crate::lost::Placeholders`] |
//! | access   | `A`                                                             | [`crate::access::AccessMeta`]|
//! | access   | `A` name of a principal                                         | [`crate::access::Principal`] |
//!
//! Numbers are big-endian u64, so that byte order is number order. *Local* rows differ between
//! replicas and are in no digest; all others follow from the entries applied.
//!
//! A batch has the offset of its *last* record in its key, so a seek to any offset finds the batch
//! that holds it. The key also holds what apply decided about the batch, because the value is a
//! slice of the Raft entry. "Bytes before" counts all earlier batches of the log, trimmed ones
//! included: the bytes that a trim frees are the difference of two such numbers. It counts plain
//! bytes. "Saved" is the same sum of [`crate::retention::savings`]: a varint, left out if it is 0.
//!
//! A store may still have batches that end below their log's start. They are no part of the state,
//! and every search begins at the start or after it.

use smallvec::SmallVec;

use crate::{
    codec::{Input, Malformed, put_varint},
    producers::Listing,
    types::{Incarnation, LogIndex, Offset, ProducerId, TimestampMs},
};

/// A stored key. All but those with long log names need no allocation.
pub type Key = SmallVec<[u8; 40]>;

/// Table of the local keys.
pub const LOCAL: u8 = b'!';
/// Table of the group's own row.
pub const GROUP: u8 = b'G';
/// Table of logs.
pub const LOG: u8 = b'L';
/// Table of names by incarnation.
pub const NAME: u8 = b'N';
/// Table of logs' attributes.
pub const ATTRIBUTES: u8 = b'E';
/// Table of batches.
pub const BATCH: u8 = b'B';
/// Table of producers.
pub const PRODUCER: u8 = b'P';
/// Table of producers' older appends.
pub const CHUNK: u8 = b'Q';
/// Table of producers by expiry.
pub const EXPIRY: u8 = b'X';
/// All that is stored of producers.
pub const OF_PRODUCERS: [u8; 3] = [PRODUCER, CHUNK, EXPIRY];
/// Table of digest marks.
pub const MARK: u8 = b'D';
/// Table of terms by their first entry.
pub const TERM: u8 = b'T';
/// Table of the terms' marks.
pub const TERM_MARK: u8 = b'@';
/// Table of logs by when their retention has to be checked.
pub const DUE: u8 = b'R';
/// Table of principals.
pub const ACCESS: u8 = b'A';
/// Table of cursors.
pub const CURSOR: u8 = b'C';
/// Table of the cursors that keep records.
pub const HOLD: u8 = b'H';
/// Table of the retries that are too many for their cursors' rows.
pub const RETRIES: u8 = b'w';
/// Table of what principals store.
pub const STORED: u8 = b'U';
/// Table of the incarnations that copies have had.
pub const COPIED: u8 = b'I';
/// Table of the row about archives.
pub const ARCHIVES: u8 = b'K';
/// Table of the row about links.
pub const LINKS: u8 = b'M';
/// Table of the links' lanes.
pub const LANE: u8 = b'W';
/// Table of forks.
pub const FORK: u8 = b'F';
/// Table of the cursors that were created on copies.
pub const OWN_CURSOR: u8 = b'O';
/// Table of the rows of users' tables, by key.
pub const ROW: u8 = b'Y';
/// The same rows by offset.
pub const ROW_BY_OFFSET: u8 = b'Z';
/// The rows that have a time to live of their own, by deadline.
pub const ROW_BY_DEADLINE: u8 = b'[';
/// Table of users' tables by when their next row may expire. Its keys are like those of [`DUE`].
pub const ROWS_DUE: u8 = b'r';
/// The replaced rows of compacted topics, by offset.
pub const REPLACED_ROW: u8 = b'\\';
/// The same rows by the offsets of their successors.
pub const SUCCESSOR: u8 = b']';
/// The deletions that tables remember, by key. Scans by key never pass them.
pub const DELETION: u8 = b'^';
/// All that a user's table stores in addition to its log, in ascending order.
pub const OF_TABLE: [u8; 6] =
    [ROW, ROW_BY_OFFSET, ROW_BY_DEADLINE, REPLACED_ROW, SUCCESSOR, DELETION];
/// Table of users' tables by when their next step of compaction is due.
pub const COMPACTION_DUE: u8 = b'c';
/// Table of the stretches in the index of record times.
pub const STRETCH: u8 = b'S';
/// Table of ties, and of the row about the latest atomic step across routing keys.
pub const JOINT_STEP: u8 = b'J';
/// Table of the placement map.
pub const PLACEMENT: u8 = b'V';
/// Table of the list of placeholders.
pub const PLACEHOLDERS: u8 = b'p';

fn key<const N: usize>(table: u8, numbers: [u64; N]) -> Key {
    let mut key = Key::new();
    key.push(table);
    numbers.iter().for_each(|n| key.extend_from_slice(&n.to_be_bytes()));
    key
}

/// Key of the store's format version.
#[must_use]
pub fn format() -> Key {
    Key::from_slice(&[LOCAL, b'f'])
}

/// Key of the Raft membership.
#[must_use]
pub fn membership() -> Key {
    Key::from_slice(&[LOCAL, b'm'])
}

/// Key of a span of batches in a segment, or with fewer numbers the prefix of such keys.
#[must_use]
pub fn span<const N: usize>(numbers: [u64; N]) -> Key {
    let mut key = key(b's', numbers);
    key.insert(0, LOCAL);
    key
}

/// Key of the group's row.
#[must_use]
pub fn group() -> Key {
    Key::from_slice(&[GROUP])
}

/// Key of the log with this name. A range may begin at any string, valid as a name or not.
#[must_use]
pub fn log(name: &str) -> Key {
    let mut key = Key::from_slice(&[LOG]);
    key.extend_from_slice(name.as_bytes());
    key
}

/// The first key after the log with this name.
#[must_use]
pub fn after_log(name: &str) -> Key {
    let mut key = log(name);
    key.push(0);
    key
}

/// The first key after all logs whose names start with `prefix`.
#[must_use]
pub fn after_logs(prefix: &str) -> Key {
    let mut key = log(prefix);
    // UTF-8 never contains 0xff, and `LOG` is smaller, so the last byte can be incremented.
    let last = key.last_mut().expect("the table byte is there");
    assert!(*last < u8::MAX, "no byte of a str or a table is 0xff");
    *last += 1;
    key
}

/// The name in a log's key.
///
/// # Errors
/// [`Malformed`] if it is none.
pub fn parse_log(key: &[u8]) -> Result<&str, Malformed> {
    match key.split_first() {
        Some((&LOG, name)) => {
            std::str::from_utf8(name).map_err(|_| Malformed("the key of a log is not UTF-8"))
        }
        _ => Err(Malformed("not the key of a log")),
    }
}

/// Key of the principal with this name; with an empty name, of the row about all of them.
#[must_use]
pub fn principal(name: &str) -> Key {
    let mut key = Key::from_slice(&[ACCESS]);
    key.extend_from_slice(name.as_bytes());
    key
}

/// The first key after all principals.
#[must_use]
pub fn after_principals() -> Key {
    Key::from_slice(&[ACCESS + 1])
}

/// Key of a log's cursor; with an empty name, of the row about all of them. `table`: [`CURSOR`],
/// [`HOLD`] or [`OWN_CURSOR`].
#[must_use]
pub fn cursor(table: u8, incarnation: Incarnation, name: &str) -> Key {
    let mut key = key(table, [incarnation.0]);
    key.extend_from_slice(name.as_bytes());
    key
}

/// The cursor's name in its key.
///
/// # Errors
/// [`Malformed`] if it is none.
pub fn parse_cursor(key: &[u8]) -> Result<&str, Malformed> {
    let name = key.get(OF_INCARNATION_BYTES..).and_then(|name| std::str::from_utf8(name).ok());
    name.ok_or(Malformed("not the key of a cursor"))
}

/// Key of a row about a cursor's retries, or with fewer numbers the prefix of such keys.
#[must_use]
pub fn retries<const N: usize>(of: Incarnation, name: &str, kind: u8, numbers: [u64; N]) -> Key {
    let mut key = cursor(RETRIES, of, name);
    key.push(0);
    key.extend(self::key(kind, numbers));
    key
}

/// The cursor's name in such a key.
///
/// # Errors
/// [`Malformed`] if it is none.
pub fn parse_retries(key: &[u8]) -> Result<&str, Malformed> {
    let name = key.get(OF_INCARNATION_BYTES..).and_then(|rest| rest.split(|b| *b == 0).next());
    let name = name.and_then(|name| std::str::from_utf8(name).ok());
    name.ok_or(Malformed("not the key of a cursor's retries"))
}

/// Key of the bytes that a principal stores.
#[must_use]
pub fn stored(principal: &str) -> Key {
    let mut key = Key::from_slice(&[STORED]);
    key.extend_from_slice(principal.as_bytes());
    key
}

/// Key of the bytes that a principal stores in other groups. No name begins with a zero byte.
#[must_use]
pub fn stored_elsewhere(principal: &str) -> Key {
    let mut key = stored(principal);
    key.insert(1, 0);
    key
}

/// The first key after those of [`stored_elsewhere`].
#[must_use]
pub fn after_stored_elsewhere() -> Key {
    Key::from_slice(&[STORED, 1])
}

/// Key of the name of an incarnation that exists.
#[must_use]
pub fn name(incarnation: Incarnation) -> Key {
    key(NAME, [incarnation.0])
}

/// Key that shows that a copy has had this incarnation.
#[must_use]
pub fn copied(incarnation: Incarnation) -> Key {
    key(COPIED, [incarnation.0])
}

/// Key of the row about archives.
#[must_use]
pub fn archives() -> Key {
    key(ARCHIVES, [])
}

/// Key of the archives' holds for new logs.
#[must_use]
pub fn standing_holds() -> Key {
    key(ARCHIVES, [0])
}

/// Key of the row about the latest atomic step across routing keys.
#[must_use]
pub fn joint_step() -> Key {
    key(JOINT_STEP, [])
}

/// Key of a log's ties.
#[must_use]
pub fn ties(incarnation: Incarnation) -> Key {
    key(JOINT_STEP, [incarnation.0])
}

/// Key of the moment at which the group began to record ties.
#[must_use]
pub fn ties_since() -> Key {
    Key::from_slice(&[JOINT_STEP, 0])
}

/// Key of the placement map.
#[must_use]
pub fn placement() -> Key {
    key(PLACEMENT, [])
}

/// The list of the latest placeholders.
#[must_use]
pub fn placeholders() -> Key {
    key(PLACEHOLDERS, [])
}

/// Key of the row about links.
#[must_use]
pub fn links() -> Key {
    key(LINKS, [])
}

/// Key of a lane of the link with this id.
#[must_use]
pub fn lane(link: u64, lane: u64) -> Key {
    key(LANE, [link, lane])
}

/// Key of the fork of the log with this name.
#[must_use]
pub fn fork(name: &str) -> Key {
    let mut key = key(FORK, []);
    key.extend_from_slice(name.as_bytes());
    key
}

/// The first key after all forks.
#[must_use]
pub fn after_forks() -> Key {
    key(FORK + 1, [])
}

/// The log's name in the key of a fork.
///
/// # Errors
/// [`Malformed`] if it is none.
pub fn parse_fork(key: &[u8]) -> Result<&str, Malformed> {
    let name = key.strip_prefix(&[FORK]).and_then(|name| std::str::from_utf8(name).ok());
    name.ok_or(Malformed("not the key of a fork"))
}

/// Key of a table's row.
#[must_use]
pub fn row(incarnation: Incarnation, of: &[u8]) -> Key {
    let mut key = key(ROW, [incarnation.0]);
    key.extend_from_slice(of);
    key
}

/// Key of a deletion that a table remembers.
#[must_use]
pub fn deletion(incarnation: Incarnation, of: &[u8]) -> Key {
    let mut key = key(DELETION, [incarnation.0]);
    key.extend_from_slice(of);
    key
}

/// Key under which a table lists the row with this offset.
#[must_use]
pub fn row_by_offset(incarnation: Incarnation, offset: Offset) -> Key {
    key(ROW_BY_OFFSET, [incarnation.0, offset.0])
}

/// The offset in such a key.
///
/// # Errors
/// [`Malformed`] if it is none.
pub fn parse_row_by_offset(key: &[u8]) -> Result<Offset, Malformed> {
    let mut input = fields(key, ROW_BY_OFFSET, "not the key of a listed row")?;
    let (_incarnation, offset) = (input.u64_be()?, input.u64_be()?);
    input.end().map(|()| Offset(offset))
}

/// Key under which a table lists the row with this deadline and offset.
#[must_use]
pub fn row_by_deadline(incarnation: Incarnation, deadline: TimestampMs, offset: Offset) -> Key {
    key(ROW_BY_DEADLINE, [incarnation.0, deadline.0, offset.0])
}

/// The deadline and the offset in such a key.
///
/// # Errors
/// [`Malformed`] if it is none.
pub fn parse_row_by_deadline(key: &[u8]) -> Result<(TimestampMs, Offset), Malformed> {
    let mut input = fields(key, ROW_BY_DEADLINE, "not the key of a deadline")?;
    let _incarnation = input.u64_be()?;
    let parsed = (TimestampMs(input.u64_be()?), Offset(input.u64_be()?));
    input.end().map(|()| parsed)
}

/// Key of a table in which a row may expire at the time `due`.
#[must_use]
pub fn rows_due(due: TimestampMs, incarnation: Incarnation) -> Key {
    key(ROWS_DUE, [due.0, incarnation.0])
}

/// Key of a replaced row.
#[must_use]
pub fn replaced_row(incarnation: Incarnation, offset: Offset) -> Key {
    key(REPLACED_ROW, [incarnation.0, offset.0])
}

/// Key under which a replaced row is listed by its successor.
#[must_use]
pub fn successor(incarnation: Incarnation, successor: Offset, replaced: Offset) -> Key {
    key(SUCCESSOR, [incarnation.0, successor.0, replaced.0])
}

/// The offset of the replaced row in such a key.
///
/// # Errors
/// [`Malformed`] if it is none.
pub fn parse_successor(key: &[u8]) -> Result<Offset, Malformed> {
    let mut input = fields(key, SUCCESSOR, "not the key of a successor")?;
    let _incarnation = input.u64_be()?;
    let _successor = input.u64_be()?;
    let replaced = Offset(input.u64_be()?);
    input.end().map(|()| replaced)
}

/// Key of a table whose next step of compaction is due at the time `due`.
#[must_use]
pub fn compaction_due(due: TimestampMs, incarnation: Incarnation) -> Key {
    key(COMPACTION_DUE, [due.0, incarnation.0])
}

/// The table in such a key.
///
/// # Errors
/// [`Malformed`] if it is none.
pub fn parse_compaction_due(key: &[u8]) -> Result<Incarnation, Malformed> {
    let mut input = fields(key, COMPACTION_DUE, "not the key of a table that is due")?;
    let _due = input.u64_be()?;
    let incarnation = Incarnation(input.u64_be()?);
    input.end().map(|()| incarnation)
}

/// Key of the stretch of a log that ends before the offset `end`.
#[must_use]
pub fn stretch(incarnation: Incarnation, end: Offset) -> Key {
    key(STRETCH, [incarnation.0, end.0])
}

/// The offset in such a key.
///
/// # Errors
/// [`Malformed`] if it is none.
pub fn parse_stretch(key: &[u8]) -> Result<Offset, Malformed> {
    let mut input = fields(key, STRETCH, "not the key of a stretch")?;
    let (_incarnation, end) = (input.u64_be()?, input.u64_be()?);
    input.end().map(|()| Offset(end))
}

/// The key of a batch, with what apply decided about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchKey {
    pub incarnation: Incarnation,
    /// Offset of the batch's last record.
    pub last_offset: Offset,
    pub timestamp: TimestampMs,
    /// Plain bytes of all batches of the log before this one, trimmed ones included.
    pub bytes_before: u64,
    /// The [savings](crate::retention::savings) of the same batches.
    pub saved_before: u64,
}

impl BatchKey {
    /// The stored form.
    #[must_use]
    pub fn key(&self) -> Key {
        let numbers = [self.incarnation.0, self.last_offset.0, self.timestamp.0, self.bytes_before];
        let mut stored = key(BATCH, numbers);
        if self.saved_before > 0 {
            let mut saved = Vec::new();
            put_varint(&mut saved, self.saved_before);
            stored.extend_from_slice(&saved);
        }
        stored
    }

    /// Reads a stored key.
    ///
    /// # Errors
    /// [`Malformed`] if it is not the key of a batch.
    pub fn parse(key: &[u8]) -> Result<Self, Malformed> {
        let mut input = fields(key, BATCH, "not the key of a batch")?;
        let this = Self {
            incarnation: Incarnation(input.u64_be()?),
            last_offset: Offset(input.u64_be()?),
            timestamp: TimestampMs(input.u64_be()?),
            bytes_before: input.u64_be()?,
            saved_before: match input.0.last() {
                None => 0,
                // Apply deletes a batch by the key that it encodes again.
                Some(0) => return Err(Malformed("a number that is not in its shortest form")),
                Some(_) => input.varint()?,
            },
        };
        input.end()?;
        Ok(this)
    }
}

/// The lowest key that a batch with its last record at or after `offset` can have.
#[must_use]
pub fn batches_from(incarnation: Incarnation, offset: Offset) -> Key {
    key(BATCH, [incarnation.0, offset.0])
}

/// The first key after an incarnation's rows, in a table whose keys begin with the incarnation.
#[must_use]
pub fn after_incarnation(table: u8, incarnation: Incarnation) -> Key {
    // No log gets the incarnation u64::MAX, but a damaged row may hold it.
    match incarnation.0.checked_add(1) {
        Some(next) => key(table, [next]),
        None => Key::from_slice(&[table + 1]),
    }
}

/// Bytes of the table and the incarnation, at the start of a key.
pub const OF_INCARNATION_BYTES: usize = 9;

/// [`after_incarnation`] for the table and the incarnation of `key`.
///
/// # Panics
/// If it does not begin with them.
#[must_use]
pub fn after_incarnation_of(key: &[u8]) -> Key {
    let incarnation = key[1..OF_INCARNATION_BYTES].try_into().expect("these are eight bytes");
    after_incarnation(key[0], Incarnation(u64::from_be_bytes(incarnation)))
}

/// The first key of an incarnation's rows, in a table whose keys begin with the incarnation.
#[must_use]
pub fn of_incarnation(table: u8, incarnation: Incarnation) -> Key {
    key(table, [incarnation.0])
}

/// What follows the tag of `key`. Fails with `other` if the key has another tag.
fn fields<'a>(key: &'a [u8], tag: u8, other: &'static str) -> Result<Input<'a>, Malformed> {
    let mut input = Input(key);
    if input.u8()? == tag { Ok(input) } else { Err(Malformed(other)) }
}

/// Key of a producer.
#[must_use]
pub fn producer(incarnation: Incarnation, id: ProducerId) -> Key {
    let mut key = key(PRODUCER, [incarnation.0]);
    key.extend_from_slice(&id.0);
    key
}

/// The log and the producer in a producer's key.
///
/// # Errors
/// [`Malformed`] if it is none.
pub fn parse_producer(key: &[u8]) -> Result<(Incarnation, ProducerId), Malformed> {
    let mut input = fields(key, PRODUCER, "not the key of a producer")?;
    let parsed = (Incarnation(input.u64_be()?), ProducerId(input.array()?));
    input.end()?;
    Ok(parsed)
}

/// Key of a chunk of a producer's older appends.
#[must_use]
pub fn chunk(incarnation: Incarnation, id: ProducerId, slot: u8) -> Key {
    let mut key = key(CHUNK, [incarnation.0]);
    key.extend_from_slice(&id.0);
    key.push(slot);
    key
}

/// The lowest key that an expiry entry of `bucket` can have.
#[must_use]
pub fn expiry_from(incarnation: Incarnation, bucket: u64) -> Key {
    key(EXPIRY, [incarnation.0, bucket])
}

/// In a bucket, the entries by offset follow those of all ids.
const LAST_ID: [u8; 16] = [0xff; 16];

/// The lowest key that an expiry entry of `bucket` with this offset can have.
#[must_use]
pub fn expiry_by_offset(incarnation: Incarnation, bucket: u64, offset: Offset) -> Key {
    let mut key = expiry_from(incarnation, bucket);
    key.extend_from_slice(&LAST_ID);
    key.extend_from_slice(&offset.0.to_be_bytes());
    key
}

/// Key of a producer's expiry entry.
#[must_use]
pub fn expiry(incarnation: Incarnation, listing: &Listing) -> Key {
    let mut key = match listing.offset {
        Some(offset) => expiry_by_offset(incarnation, listing.bucket, offset),
        None => expiry_from(incarnation, listing.bucket),
    };
    key.extend_from_slice(&listing.id.0);
    key
}

/// The log and the entry in the key of an expiry entry.
///
/// # Errors
/// [`Malformed`] if it is none.
pub fn parse_expiry(key: &[u8]) -> Result<(Incarnation, Listing), Malformed> {
    let mut input = fields(key, EXPIRY, "not the key of an expiry entry")?;
    let incarnation = Incarnation(input.u64_be()?);
    let bucket = input.u64_be()?;
    let mut listing = Listing { bucket, offset: None, id: ProducerId(input.array()?) };
    if listing.id.0 == LAST_ID && !input.0.is_empty() {
        listing.offset = Some(Offset(input.u64_be()?));
        listing.id = ProducerId(input.array()?);
    }
    input.end()?;
    Ok((incarnation, listing))
}

/// Key of a log that has to be checked at the time `due`.
#[must_use]
pub fn due(due: TimestampMs, incarnation: Incarnation) -> Key {
    key(DUE, [due.0, incarnation.0])
}

/// The time and the log in a key of [`DUE`] or [`ROWS_DUE`].
///
/// # Errors
/// [`Malformed`] if it is none.
pub fn parse_due(key: &[u8]) -> Result<(TimestampMs, Incarnation), Malformed> {
    let table = if key.starts_with(&[ROWS_DUE]) { ROWS_DUE } else { DUE };
    let mut input = fields(key, table, "not the key of a log that is due")?;
    let parsed = (TimestampMs(input.u64_be()?), Incarnation(input.u64_be()?));
    input.end()?;
    Ok(parsed)
}

/// Key of the term that begins with the entry at `first`.
#[must_use]
pub fn term(first: LogIndex) -> Key {
    key(TERM, [first.0])
}

/// Key of the mark that holds from the entry at `first` on.
#[must_use]
pub fn term_mark(first: LogIndex) -> Key {
    key(TERM_MARK, [first.0])
}

/// The first entry of the term with this key.
///
/// # Errors
/// [`Malformed`] if it is not the key of a term.
pub fn parse_term(key: &[u8]) -> Result<LogIndex, Malformed> {
    let mut input = fields(key, TERM, "not the key of a term")?;
    let first = LogIndex(input.u64_be()?);
    input.end()?;
    Ok(first)
}

/// The first key after the terms that begin at or below `index`.
#[must_use]
pub fn after_terms(index: LogIndex) -> Key {
    let mut key = term(index);
    key.push(0);
    key
}

/// Key of the digests recorded at a log index.
#[must_use]
pub fn mark(index: LogIndex) -> Key {
    key(MARK, [index.0])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_order_is_number_order() {
        let at = |last, ts| BatchKey {
            incarnation: Incarnation(7),
            last_offset: Offset(last),
            timestamp: TimestampMs(ts),
            bytes_before: 1,
            saved_before: ts,
        };
        assert!(at(255, 9).key() < at(256, 1).key());
        assert!(batches_from(Incarnation(7), Offset(5)) <= at(5, 0).key());
        assert!(batches_from(Incarnation(7), Offset(6)) > at(5, u64::MAX).key());
        assert!(after_incarnation(BATCH, Incarnation(7)) > at(u64::MAX, u64::MAX).key());
        assert_eq!(BatchKey::parse(&at(3, 4).key()), Ok(at(3, 4)));
        assert!(!at(3, 4).key().spilled(), "the key of a batch is kept in place");
    }

    #[test]
    fn expiry_entries_are_sorted_by_hour_and_then_by_offset() {
        let log = Incarnation(7);
        let listings = [
            (3, None, 0),
            (3, None, 0xff),
            (3, Some(0), 0xff),
            (3, Some(1), 0),
            (3, Some(u64::MAX), 0xff),
            (4, None, 0),
        ];
        let keys = listings.map(|(bucket, offset, id)| {
            let listing = Listing { bucket, offset: offset.map(Offset), id: ProducerId([id; 16]) };
            assert_eq!(parse_expiry(&expiry(log, &listing)), Ok((log, listing)));
            expiry(log, &listing)
        });
        assert!(keys.is_sorted());
    }

    #[test]
    fn ranges_of_names() {
        assert!(log("a") < after_log("a") && after_log("a") < log("a-"));
        assert!(log("ab") < after_logs("a") && after_logs("a") <= log("b"));
        assert!(log("zzz") < after_logs(""));
        assert_eq!(parse_log(&log("x")), Ok("x"));
    }
}
