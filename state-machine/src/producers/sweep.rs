//! Finds the expired producers of a group, for its leader.
//!
//! Producers expire by the hour, so one sweep an hour is enough. It reads the expired entries of the index, and seeks
//! once for each log that has producers. The commands name the entries, so apply never scans past deleted ones.

use super::{commands::ExpireProducers, index};
use crate::{
    clock::Stamp,
    keys::{self, EXPIRY, Key},
    level::FormatLevel,
    limits::EXPIRED_PRODUCERS,
    read::Reader,
    view::{View, ViewError},
};

/// The least that a step counts for, because it also rewrites the row of its log.
const PRODUCERS_PER_LOG: usize = 8;

/// One pass over the index of all logs. It may continue in later views.
#[derive(Clone, Debug)]
pub struct Sweep {
    live_bucket: u64,
    from: Key,
}

impl Sweep {
    /// A sweep for the producers that have expired for an entry with this stamp.
    /// `None` below [`FormatLevel::V0_11`].
    #[must_use]
    pub fn begin<V: View>(reader: &Reader<V>, stamp: Stamp) -> Option<Self> {
        let mut session = reader.session();
        if !session.has(FormatLevel::V0_11) {
            return None;
        }
        session.advance_clocks(session.group.clock.term_of(stamp), stamp);
        Some(Self { live_bucket: session.first_live_bucket(), from: Key::from_slice(&[EXPIRY]) })
    }

    /// It finds the producers in the buckets below this one. No new producer gets such a bucket.
    #[must_use]
    pub fn live_bucket(&self) -> u64 {
        self.live_bucket
    }

    /// The steps for about `producers` further ones, or none at the end.
    pub fn next_steps<V: View>(
        &mut self,
        reader: &Reader<V>,
        producers: usize,
    ) -> Result<Vec<ExpireProducers>, ViewError> {
        let session = reader.session();
        let mut steps = Vec::new();
        let mut found = 0;
        while found < producers
            && let Some(first) = session.view.first_key(&self.from, &[EXPIRY + 1])?
        {
            let (of, oldest) = index::parse(&first)?;
            self.from = keys::after_incarnation(EXPIRY, of);
            if oldest.bucket >= self.live_bucket {
                continue;
            }
            let name = reader.name_of(of)?.ok_or_else(|| {
                ViewError::corrupt(format!("log {of}"), "it has producers and no name")
            })?;
            // The split that has moved a log also deletes it here.
            if !reader.owns(&name) {
                continue;
            }
            let to = keys::expiry_from(of, self.live_bucket);
            let listings = session.first_listings(&first, &to, EXPIRED_PRODUCERS)?;
            self.from = listings.last().unwrap_or(&oldest).after(of);
            found += listings.len().max(PRODUCERS_PER_LOG);
            steps.push(ExpireProducers { name, listings });
        }
        Ok(steps)
    }
}
