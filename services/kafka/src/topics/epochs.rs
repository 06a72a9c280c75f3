//! A log's lineage as Kafka's leader epochs. Each fork begins an epoch, so a consumer notices that
//! records which it has read are gone, as it does after an unclean election (KIP-320).

use std::sync::Arc;

use kafka_protocol::ResponseError;
use quorate_client::LogInfo;
use quorate_proto::v1::Ancestor;

use crate::refusal::Refusal;

/// What clients and brokers send if they know no epoch.
pub(crate) const NO_EPOCH: i32 = -1;

/// Fork numbers count the seconds from this Unix time on.
const FORK_NUMBERS_FROM: u64 = 1_735_689_600;
/// How far a fork's number may be ahead of the clock that dates a new log.
const CLOCK_MARGIN_SECONDS: u64 = 5;

#[derive(Clone, Debug)]
pub(crate) struct Epochs {
    forks: Arc<[Ancestor]>,
    /// The highest epoch that an earlier log of this name can have had.
    before_creation: i32,
}

/// An epoch, and the offset at which the next one begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EpochEnd {
    pub epoch: i32,
    pub offset: u64,
}

fn epoch_after(fork: Option<&Ancestor>) -> i32 {
    fork.map_or(0, |fork| fork.fork_number.cast_signed())
}

impl Epochs {
    pub fn of(log: &LogInfo) -> Self {
        let created =
            (log.created_ms / 1000 + CLOCK_MARGIN_SECONDS).saturating_sub(FORK_NUMBERS_FROM);
        let before_creation = i32::try_from(created).unwrap_or(i32::MAX);
        Self { forks: log.lineage.as_slice().into(), before_creation }
    }

    pub fn current(&self) -> i32 {
        epoch_after(self.forks.last())
    }

    /// The epoch in which the record at `offset` was written, or will be.
    pub fn at(&self, offset: u64) -> i32 {
        epoch_after(self.forks.iter().rfind(|fork| fork.next_offset <= offset))
    }

    /// The end of the highest epoch up to `epoch`. `None`: that is the current one.
    pub fn end_of(&self, epoch: i32) -> Option<EpochEnd> {
        let next = self.forks.iter().position(|fork| epoch_after(Some(fork)) > epoch)?;
        let epoch = epoch_after(self.forks[..next].last());
        Some(EpochEnd { epoch, offset: self.forks[next].next_offset })
    }

    /// Whether a consumer that has reached `offset` in `epoch` has read records that the log lacks.
    pub fn has_diverged(&self, epoch: i32, offset: u64) -> bool {
        epoch >= 0 && self.end_of(epoch).is_some_and(|end| offset > end.offset)
    }

    /// Whether the epoch is that of a deleted log. Some clients never accept a lower one.
    pub fn is_of_earlier_log(&self, epoch: i32) -> bool {
        self.forks.is_empty() && (1..=self.before_creation).contains(&epoch)
    }

    /// Checks the epoch that a client takes for the current one.
    pub fn check(&self, assumed: i32) -> Result<(), Refusal> {
        let current = self.current();
        if assumed < 0 || assumed == current || self.is_of_earlier_log(assumed) {
            return Ok(());
        }
        let error = match assumed < current {
            true => ResponseError::FencedLeaderEpoch,
            false => ResponseError::UnknownLeaderEpoch,
        };
        Err(Refusal::new(error, format!("the leader epoch is {current}, not {assumed}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A log that was created at the time of fork number 100. Each fork is an offset and a number.
    fn log(forks: &[(u64, u32)]) -> Epochs {
        let lineage = forks.iter().map(|&(next_offset, fork_number)| Ancestor {
            incarnation: 1,
            next_offset,
            fork_number,
        });
        let created_ms = (FORK_NUMBERS_FROM + 100) * 1000;
        Epochs::of(&LogInfo { lineage: lineage.collect(), created_ms, ..LogInfo::default() })
    }

    #[test]
    fn each_epoch_ends_at_the_next_fork() {
        let epochs = log(&[(5, 200), (5, 300), (9, 400)]);
        assert_eq!([4, 5, 8, 9].map(|offset| epochs.at(offset)), [0, 300, 300, 400]);
        let ends =
            [0, 200, 350, 400].map(|epoch| epochs.end_of(epoch).map(|end| (end.epoch, end.offset)));
        assert_eq!(ends, [Some((0, 5)), Some((200, 5)), Some((300, 9)), None]);
        assert!(epochs.has_diverged(0, 6));
        assert!(!epochs.has_diverged(0, 5) && !epochs.has_diverged(NO_EPOCH, 6));
    }

    #[test]
    fn only_the_current_epoch_and_those_of_deleted_logs_pass() {
        let fenced = Some(ResponseError::FencedLeaderEpoch);
        let unknown = Some(ResponseError::UnknownLeaderEpoch);
        let errors = |epochs: Epochs| {
            [NO_EPOCH, 0, 90, 200, 201].map(|epoch| epochs.check(epoch).err().map(|why| why.error))
        };
        assert_eq!(errors(log(&[(5, 200)])), [None, fenced, fenced, None, unknown]);
        assert_eq!(errors(log(&[])), [None, None, None, unknown, unknown]);
    }
}
