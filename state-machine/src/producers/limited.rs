//! The rule below [`FormatLevel::V0_11`]: a log remembers a limited number of producers, and only a new one makes it
//! delete others. Apply needs this for the entries of such groups.

use std::ops::ControlFlow::{Break, Continue};

use super::{Head, Listing, apply::forget};
use crate::{
    apply::Session,
    keys::{self, PRODUCER},
    level::FormatLevel,
    types::{Incarnation, ProducerId},
    values::LogMeta,
    view::{View, ViewError},
};

/// Producers that a log remembers.
pub const MAX_PRODUCERS: u64 = 16_384;

/// Producers that a log forgets at once at that limit.
pub const EVICTED: usize = 256;

/// Expired producers that a new one removes.
const SWEPT: usize = 16;

/// Whether a log of the first level, which evicts nothing, has to refuse a new producer.
pub(crate) fn is_full<V: View>(session: &Session<'_, V>, log: &LogMeta) -> Result<bool, ViewError> {
    Ok(!session.has(FormatLevel::V0_7)
        && log.producers >= MAX_PRODUCERS
        && expired(session, log.incarnation)?.is_empty())
}

/// Precedes the first append of a new producer.
pub(super) fn make_space<V: View>(
    session: &mut Session<'_, V>,
    log: &mut LogMeta,
) -> Result<(), ViewError> {
    for listing in expired(session, log.incarnation)? {
        forget(session, log, &listing)?;
    }
    if session.has(FormatLevel::V0_7) && log.producers >= MAX_PRODUCERS {
        evict(session, log)?;
    }
    Ok(())
}

fn expired<V: View>(session: &Session<'_, V>, of: Incarnation) -> Result<Vec<Listing>, ViewError> {
    let to = keys::expiry_from(of, session.first_live_bucket());
    session.first_listings(&keys::expiry_from(of, 0), &to, SWEPT)
}

/// Forgets the producers that have been idle longest. The offsets of their last appends give the
/// exact order, whatever the clocks did.
fn evict<V: View>(session: &mut Session<'_, V>, log: &mut LogMeta) -> Result<(), ViewError> {
    let mut uses = Vec::new();
    for (id, head) in heads(session, log.incarnation)? {
        uses.push((session.last_append(log.incarnation, id, &head)?, head.bucket, id));
    }
    if uses.len() > EVICTED {
        uses.select_nth_unstable(EVICTED);
        uses.truncate(EVICTED);
    }
    for (_, bucket, id) in uses {
        forget(session, log, &Listing { bucket, offset: None, id })?;
    }
    Ok(())
}

fn heads<V: View>(
    session: &Session<'_, V>,
    of: Incarnation,
) -> Result<Vec<(ProducerId, Head)>, ViewError> {
    let cached = session.producers.range((of, ProducerId([0; 16]))..=(of, ProducerId([0xff; 16])));
    let mut heads: Vec<(ProducerId, Head)> =
        cached.filter_map(|((_, id), cached)| Some((*id, cached.value.clone()?))).collect();
    let from = keys::of_incarnation(PRODUCER, of);
    let to = keys::after_incarnation(PRODUCER, of);
    let mut damage = None;
    session.view.scan(&from, &to, &mut |key, row| {
        match keys::parse_producer(key).and_then(|(_, id)| Ok((id, Head::decode(row)?))) {
            Ok((id, _)) if session.producers.contains_key(&(of, id)) => {}
            Ok(head) => heads.push(head),
            Err(why) => {
                damage = Some(ViewError::corrupt("a producer's row", why.0));
                return Break(());
            }
        }
        Continue(())
    })?;
    damage.map_or(Ok(heads), Err)
}
