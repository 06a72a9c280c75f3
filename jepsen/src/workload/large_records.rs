//! The client that appends a few records at the limits of size to the log that everyone reads.
//!
//! They are ordinary appends of the history. So their content is checked wherever that log gets to: in reads, in
//! replicas that were rebuilt or repaired, in mirrors and in restores.

use std::time::Duration;

use quorate_client::{MAX_BATCH_BYTES, MAX_RECORD_BYTES, MAX_SMALL_RECORD_BYTES};
use quorate_jepsen_core::{
    ids::Process,
    op::{Append, Call},
    seed::Seed,
};
use quorate_proto::v1::Effect;
use tokio::time::{Instant, sleep};

use super::{Client, SHARED};

/// Such a record takes longer than others, and an unknown outcome covers nothing.
pub(super) const DEADLINE: Duration = Duration::from_secs(10);

/// The time between two records, so that they meet different faults.
const EVERY: Duration = Duration::from_secs(4);

const AFTER_REFUSAL: Duration = Duration::from_millis(500);

/// What a batch of nearly [`MAX_BATCH_BYTES`] adds to the value of its only record.
const FRAMING_BYTES: usize = 10;

/// The sizes at which the product treats a record differently.
const LIMITS: [usize; 4] =
    [MAX_SMALL_RECORD_BYTES, MAX_BATCH_BYTES - FRAMING_BYTES, MAX_BATCH_BYTES, MAX_RECORD_BYTES];

/// The largest record comes first. The others are at a limit, give or take a byte.
fn sizes(count: usize, seed: &mut Seed) -> Vec<usize> {
    let mut near: Vec<_> = LIMITS.iter().flat_map(|limit| limit - 1..=limit + 1).collect();
    seed.shuffle(&mut near);
    std::iter::once(MAX_RECORD_BYTES).chain(near.into_iter().cycle()).take(count).collect()
}

impl Client {
    pub(super) async fn write_large_records(mut self) {
        let process = self.recorder.process();
        let mut acknowledged = Vec::new();
        for bytes in sizes(self.mix.large_records, &mut self.seed) {
            if self.append_large(process, bytes).await {
                acknowledged.push(bytes);
            }
            self.rest(EVERY).await;
        }
        if acknowledged.iter().any(|bytes| *bytes > MAX_RECORD_BYTES) {
            self.recorder.failed("a record over the limit was accepted".to_owned());
        }
        match acknowledged.is_empty() {
            true => self.recorder.not_covered("no large record was acknowledged".to_owned()),
            false => self.recorder.summarize(format!("large records of {acknowledged:?} bytes")),
        }
    }

    /// Returns whether a record of this size was acknowledged. It tries again only after a refusal, so that a run
    /// stores a bounded amount.
    async fn append_large(&mut self, process: Process, bytes: usize) -> bool {
        while !self.stopped() {
            let records = self.recorder.fresh_records(1);
            let append = Append { log: SHARED.to_owned(), records, ..Append::default() };
            let op = self.recorder.invoke(process, Call::Append(append.clone()));
            let result = self.direct.append(&append, None, bytes).await;
            self.note(op, &result);
            let Err(failure) = result else { return true };
            let is_too_large = failure.detail.is_some_and(|detail| detail.limit == "record_bytes");
            if is_too_large && bytes <= MAX_RECORD_BYTES {
                self.recorder.failed(format!("a record of {bytes} bytes was refused for its size"));
            }
            if is_too_large || failure.effect != Effect::None {
                break;
            }
            self.rest(AFTER_REFUSAL).await;
        }
        false
    }

    /// Waits for this long, unless the load ends.
    async fn rest(&self, time: Duration) {
        let until = Instant::now() + time;
        while !self.stopped() && Instant::now() < until {
            sleep(Duration::from_millis(100)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_record_comes_first_and_every_limit_is_met_from_both_sides() {
        let drawn = sizes(13, &mut Seed::new(1));
        assert_eq!(drawn[0], 10 << 20);
        for limit in [1 << 20, 4 << 20, 10 << 20] {
            assert!((limit - 1..=limit + 1).all(|bytes| drawn.contains(&bytes)), "{limit}");
        }
    }
}
