//! Producers that a mirror can't learn from its batches, because those were trimmed before they
//! were copied.

use super::{
    Counting, Head, Remembered, SEQUENCES, Search, all,
    apply::{First, forget_if_stored, lookup, remember_copied},
    put_all,
};
use crate::{
    apply::Session,
    codec::{Input, Malformed, Output, put_option, put_varint},
    keys,
    limits::{MAX_COPIED_NUMBER, PRODUCER_WINDOW},
    types::{Incarnation, Offset, ProducerId, Sequence},
    values::LogMeta,
    view::{View, ViewError},
};

/// The last consecutive appends of a producer that a log remembers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerCopy {
    pub id: ProducerId,
    /// Present if its sequences count records.
    pub epoch: Option<u32>,
    /// That of the first append.
    pub sequence: Sequence,
    /// Oldest first.
    pub appends: Vec<Remembered>,
}

fn end_of(append: &Remembered) -> Offset {
    Offset(append.first_offset.0.saturating_add(append.count.into()))
}

impl ProducerCopy {
    /// Only a checked one can be part of a command.
    ///
    /// # Errors
    /// [`Malformed`] if no log can remember such appends.
    pub fn checked(self) -> Result<Self, Malformed> {
        let sequences = if self.epoch.is_some() { SEQUENCES } else { MAX_COPIED_NUMBER };
        let is_valid = (1..=PRODUCER_WINDOW as usize).contains(&self.appends.len())
            && self.sequence.0 < sequences
            && self.appends.iter().all(|append| append.count > 0)
            && self.appends.is_sorted_by(|earlier, later| {
                earlier.first_offset < later.first_offset && earlier.timestamp <= later.timestamp
            });
        is_valid.then_some(self).ok_or(Malformed("appends that no producer can have made"))
    }

    pub(crate) fn encode(&self, out: &mut impl Output) {
        out.extend_from_slice(&self.id.0);
        put_option(out, self.epoch.map(u64::from));
        put_varint(out, self.sequence.0);
        out.push(u8::try_from(self.appends.len()).expect("a checked producer has few appends"));
        let mut appends = Vec::new();
        put_all(&mut appends, &self.appends);
        out.extend_from_slice(&appends);
    }

    pub(crate) fn read(input: &mut Input<'_>) -> Result<Self, Malformed> {
        let id = ProducerId(input.array()?);
        let epoch = input.option()?.map(u32::try_from).transpose();
        let epoch = epoch.map_err(|_| Malformed("a producer's epoch beyond its range"))?;
        let sequence = Sequence(input.varint()?);
        let count = input.u8()?;
        Self { id, epoch, sequence, appends: all(input, count.into())? }.checked()
    }

    /// Whether a log that ends at `next` can have all its appends.
    pub(crate) fn ends_by(&self, next: Offset) -> bool {
        self.appends.iter().all(|append| end_of(append) <= next)
    }

    /// Replaces what a copy remembers of the producer. The caller stores the log.
    pub(crate) fn store<V: View>(
        &self,
        session: &mut Session<'_, V>,
        log: &mut LogMeta,
    ) -> Result<(), ViewError> {
        if let (_, First::No) = lookup(session, log, self.id)? {
            forget_if_stored(session, log, self.id)?;
        }
        let counting = self.epoch.map(|epoch| Counting { epoch, may_resume: false });
        let mut sequence = self.sequence;
        for append in &self.appends {
            // No remembered append may be newer than its log.
            let timestamp = append.timestamp.min(log.last_timestamp);
            let append = Remembered { timestamp, ..*append };
            remember_copied(session, log, (self.id, sequence), counting, append)?;
            sequence.0 = match counting {
                Some(_) => (sequence.0 + u64::from(append.count)) % SEQUENCES,
                None => sequence.0 + 1,
            };
        }
        Ok(())
    }
}

/// The next live producers that have a remembered append which begins in the offsets of `search`, or none at its end.
pub(crate) fn export<V: View>(
    session: &Session<'_, V>,
    search: &mut Search,
) -> Result<Vec<ProducerCopy>, ViewError> {
    search.skip_to(session.first_live_bucket());
    let mut found = Vec::new();
    while found.is_empty() {
        let candidates = search.next_page(session)?;
        if candidates.is_empty() {
            break;
        }
        for id in candidates {
            let row = session.view.get(&keys::producer(search.of, id))?.unwrap_or_default();
            let head = Head::decode(&row).map_err(ViewError::damaged("a producer's row"))?;
            let offsets = &search.offsets;
            if head.recent.last().is_some_and(|last| last.first_offset < offsets.start) {
                continue;
            }
            let producer = copy_of(session, search.of, id, head)?;
            if producer.appends.iter().any(|append| offsets.contains(&append.first_offset)) {
                found.push(producer);
            }
        }
    }
    Ok(found)
}

fn copy_of<V: View>(
    session: &Session<'_, V>,
    of: Incarnation,
    id: ProducerId,
    head: Head,
) -> Result<ProducerCopy, ViewError> {
    if let Some(counted) = head.counted {
        let records: u64 = head.recent.iter().map(|append| u64::from(append.count)).sum();
        let sequence = Sequence(head.next.wrapping_sub(records) % SEQUENCES);
        return Ok(ProducerCopy { id, epoch: Some(counted.epoch), sequence, appends: head.recent });
    }
    let mut appends = Vec::new();
    for sequence in (0..head.next).rev() {
        let Some(append) = session.remembered(of, id, &head, Sequence(sequence))? else { break };
        appends.push(append);
    }
    appends.reverse();
    let sequence = Sequence(head.next - appends.len() as u64);
    Ok(ProducerCopy { id, epoch: None, sequence, appends })
}
