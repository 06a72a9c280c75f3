//! The proofs that renew the last headers of all quiet tails in a group.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, OnceLock},
    time::Duration,
};

use quorate_proto::v1::GroupProof;

use crate::runtime::{self, Instant, Moment};

#[derive(Clone, Copy, Debug)]
struct Proof {
    /// It counts the proofs of its group on its stream, from 1.
    number: u64,
    stated_age: Duration,
    came_after: Moment,
    received: Instant,
}

/// The latest proof of a group.
#[derive(Debug, Default)]
struct Latest(Mutex<Option<Proof>>);

impl Latest {
    fn get(&self) -> Option<Proof> {
        *self.0.lock().expect("nothing panics while holding it")
    }

    fn number(&self) -> u64 {
        self.get().map_or(0, |proof| proof.number)
    }
}

/// How long a quiet tail's last header is known to have stayed true; from
/// [`Tailer::renewal`](crate::Tailer::renewal). It keeps up without the tail being read.
#[derive(Clone, Debug)]
pub struct Renewal(Arc<Span>);

#[derive(Debug)]
struct Span {
    group: Arc<Latest>,
    /// The proofs up to this number came before the header.
    after: u64,
    /// Set when the tail is not quiet any more, to the group's last proof before that.
    end: OnceLock<Option<Proof>>,
}

impl Renewal {
    fn proof(&self) -> Option<Proof> {
        // In this order, because the end is set before the next proof.
        let latest = self.0.group.get();
        let last = self.0.end.get().copied().unwrap_or(latest);
        last.filter(|proof| proof.number > self.0.after)
    }

    /// Returns the greatest age that the header can have now, or `None` before the first proof.
    #[must_use]
    pub fn age(&self) -> Option<Duration> {
        let proof = self.proof()?;
        Some(proof.stated_age.saturating_add(proof.came_after.until(&Moment::now())))
    }

    /// When the last proof for it was received.
    pub(crate) fn received(&self) -> Option<Instant> {
        self.proof().map(|proof| proof.received)
    }
}

/// The quiet tails of one stream.
#[derive(Default)]
pub(super) struct Renewals {
    groups: BTreeMap<u32, Arc<Latest>>,
    by_tag: BTreeMap<u64, Renewal>,
}

impl Renewals {
    pub(super) fn begin(&mut self, tag: u64, group: u32) -> Renewal {
        let group = self.groups.entry(group).or_default().clone();
        let renewal =
            Renewal(Arc::new(Span { after: group.number(), group, end: OnceLock::new() }));
        let earlier = self.by_tag.insert(tag, renewal.clone());
        assert!(earlier.is_none(), "each answer ends its tail's renewal");
        renewal
    }

    pub(super) fn end(&mut self, tag: u64) {
        if let Some(Renewal(span)) = self.by_tag.remove(&tag) {
            span.end.get_or_init(|| span.group.get());
        }
    }

    pub(super) fn accept(&mut self, proof: &GroupProof, came_after: Moment) {
        proof.ended.iter().for_each(|tag| self.end(*tag));
        if let Some((group, age_ms)) = self.groups.get(&proof.group).zip(proof.age_ms) {
            let number = group.number() + 1;
            let stated_age = Duration::from_millis(age_ms);
            let proof = Proof { number, stated_age, came_after, received: runtime::now() };
            *group.0.lock().expect("nothing panics while holding it") = Some(proof);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: u64 = 3_600_000;

    fn prove(all: &mut Renewals, group: u32, hours: u64, ended: &[u64]) {
        let proof = GroupProof { group, age_ms: Some(hours * HOUR_MS), ended: ended.to_vec() };
        all.accept(&proof, Moment::now());
    }

    #[test]
    fn a_proof_counts_only_for_the_tails_of_its_group_that_are_quiet_at_that_moment() {
        let mut all = Renewals::default();
        let [quiet, listed, answered] = [1, 2, 3].map(|tag| all.begin(tag, 0));
        let elsewhere = all.begin(4, 1);
        prove(&mut all, 0, 9, &[]);
        all.end(3);
        prove(&mut all, 0, 5, &[2]);
        let later = all.begin(5, 0);
        let hours = |renewal: Renewal| renewal.age().map(|age| age.as_millis() as u64 / HOUR_MS);
        let ages = [quiet, listed, answered, elsewhere, later].map(hours);
        assert_eq!(ages, [Some(5), Some(9), Some(9), None, None]);
    }
}
