//! The index of a log's producers, by the hour of their last append.
//!
//! From [`FormatLevel::V0_11`] on, the producers that have one append follow the others of their hour, in the order of
//! their offsets. Idempotency keys are such producers. So the keys of some records are found without passing the
//! millions of others, and a producer that keeps appending still moves its entry only once an hour.

use std::ops::Range;

use super::{Head, bucket};
use crate::{
    apply::Session,
    codec::{Input, Malformed, Output, put_option, put_varint},
    keys::{self, EXPIRY, Key},
    level::FormatLevel,
    types::{Incarnation, Offset, ProducerId, TimestampMs},
    view::{View, ViewError},
};

/// Entries that a search reads at a time. So many producers take less than 1 MiB on the wire.
const SEARCH_PAGE: usize = 256;

/// A producer's entry in the index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listing {
    /// The hour of its last append.
    pub bucket: u64,
    /// The offset of its only append, if it is listed by that.
    pub offset: Option<Offset>,
    pub id: ProducerId,
}

impl Listing {
    /// The entry that a group of this level writes for `head`.
    pub(super) fn of(id: ProducerId, head: &Head, level: FormatLevel) -> Self {
        let offset = head.only_append().filter(|_| level >= FormatLevel::V0_11);
        Self { bucket: head.bucket, offset, id }
    }

    /// The first key after this entry.
    pub(super) fn after(&self, of: Incarnation) -> Key {
        let mut key = keys::expiry(of, self);
        key.push(0);
        key
    }

    pub(super) fn encode(&self, out: &mut impl Output) {
        put_varint(out, self.bucket);
        put_option(out, self.offset.map(|offset| offset.0));
        out.extend_from_slice(&self.id.0);
    }

    pub(super) fn read(input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            bucket: input.varint()?,
            offset: input.option()?.map(Offset),
            id: ProducerId(input.array()?),
        })
    }
}

/// A search for the producers of a log that have appended in a range of offsets.
#[derive(Clone, Debug)]
pub struct Search {
    pub(super) of: Incarnation,
    pub(super) offsets: Range<Offset>,
    /// Where it continues.
    from: Key,
}

impl Search {
    /// `since`: a time of the group's clock at which the log had not reached `offsets`, or 0.
    #[must_use]
    pub fn new(of: Incarnation, offsets: Range<Offset>, since: TimestampMs) -> Self {
        Self { of, offsets, from: keys::expiry_from(of, bucket(since)) }
    }

    pub(super) fn skip_to(&mut self, bucket: u64) {
        let first = keys::expiry_from(self.of, bucket);
        if self.from < first {
            self.from = first;
        }
    }

    /// The next candidates, or none at the end. The caller has to check those that are not listed by their offset.
    pub(super) fn next_page<V: View>(
        &mut self,
        session: &Session<'_, V>,
    ) -> Result<Vec<ProducerId>, ViewError> {
        let end = keys::after_incarnation(EXPIRY, self.of);
        let mut found = Vec::new();
        while found.is_empty() {
            let page = session.first_listings(&self.from, &end, SEARCH_PAGE)?;
            if page.is_empty() {
                break;
            }
            for listing in page {
                if let Some(next) = self.jump_from(&listing) {
                    self.from = next;
                    break;
                }
                self.from = listing.after(self.of);
                found.push(listing.id);
            }
        }
        Ok(found)
    }

    /// Where the next candidate can be, if this entry is none.
    fn jump_from(&self, listing: &Listing) -> Option<Key> {
        let offset = listing.offset.filter(|offset| !self.offsets.contains(offset))?;
        Some(if offset < self.offsets.start {
            keys::expiry_by_offset(self.of, listing.bucket, self.offsets.start)
        } else {
            keys::expiry_from(self.of, listing.bucket + 1)
        })
    }
}

impl<V: View> Session<'_, V> {
    /// The first `limit` entries in a range of one log's index.
    pub(super) fn first_listings(
        &self,
        from: &Key,
        to: &Key,
        limit: usize,
    ) -> Result<Vec<Listing>, ViewError> {
        self.first_keys(from, to, limit)?.iter().map(|key| Ok(parse(key)?.1)).collect()
    }

    pub(super) fn is_listed(&self, of: Incarnation, listing: &Listing) -> Result<bool, ViewError> {
        let key = keys::expiry(of, listing);
        if self.cleared_producers.contains(&of) && !self.rows.contains_key(&key) {
            return Ok(false);
        }
        Ok(self.row(&key)?.is_some())
    }

    /// The entry of a stored producer, whether or not that has expired.
    pub(super) fn listing(
        &mut self,
        of: Incarnation,
        id: ProducerId,
    ) -> Result<Option<Listing>, ViewError> {
        let level = self.group.level;
        let Some(head) = self.producer(of, id)? else { return Ok(None) };
        let mut listing = Listing::of(id, head, level);
        // A producer that has appended at a lower level has that level's entry.
        if listing.offset.is_some() && !self.is_listed(of, &listing)? {
            listing.offset = None;
        }
        Ok(Some(listing))
    }
}

pub(super) fn parse(key: &[u8]) -> Result<(Incarnation, Listing), ViewError> {
    keys::parse_expiry(key).map_err(ViewError::damaged("an expiry entry"))
}
