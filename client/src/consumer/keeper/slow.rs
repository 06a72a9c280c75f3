//! Gives back what a slow program holds: records that it has not begun, and those past their time limit.

use std::{ops::Range, time::Duration};

use super::{Back, Keeper, Open};
use crate::{
    consumer::RetryDelay,
    errors::{Error, ErrorKind},
};

/// Twice the time that a claim is meant to take.
const KEEP_UNBEGUN: Duration = Duration::from_secs(1);

/// How long a job may take, and how long it waits after that.
#[derive(Clone, Copy, Debug)]
pub(in crate::consumer) struct TimeLimit {
    pub limit: Duration,
    pub delay: RetryDelay,
}

impl Keeper {
    /// Whether one of these records of a shared cursor has exceeded its time limit, and was given back.
    pub(in crate::consumer) fn is_overdue(&self, claim: u64, span: &Range<u64>) -> bool {
        let overlaps = |overdue: &Range<u64>| overdue.start < span.end && span.start < overdue.end;
        self.with(|all| all.get(&claim).is_some_and(|open| open.overdue.iter().any(overlaps)))
    }

    pub(super) fn give_back_slow_work(&self) {
        self.with(|all| {
            for open in all.values_mut() {
                open.give_back_unbegun();
                if let Some(limit) = self.time_limit
                    && let Some(offset) = open.fail_overdue(limit)
                {
                    let log = &self.log;
                    let cursor = &self.cursor;
                    tracing::warn!(log, cursor, offset, "a job has exceeded its time limit");
                }
            }
        });
    }
}

impl Open {
    fn give_back_unbegun(&mut self) {
        if self.left.is_some()
            && let Some(from) = self.progress.return_rest(KEEP_UNBEGUN)
        {
            self.give_back(Back { span: from..u64::MAX, delay: Duration::ZERO, untried: true });
        }
    }

    /// Returns the first record that has failed.
    fn fail_overdue(&mut self, TimeLimit { limit, delay }: TimeLimit) -> Option<u64> {
        let end = self.progress.overdue_below(limit)?;
        let jitter = self.progress.jitter();
        let failed =
            |span, attempts| Back { span, delay: delay.after(attempts, jitter), untried: false };
        if self.left.is_some() {
            let first = self.held.first().map(|span| span.start).filter(|first| *first < end);
            let overdue = self.held.iter().map(|span| span.start..span.end.min(end));
            self.overdue.extend(overdue.filter(|span| !span.is_empty()));
            for handed in self.handed.clone() {
                let span = handed.from_offset..handed.to_offset.unwrap_or(end).min(end);
                self.give_back(failed(span, handed.deliveries));
            }
            return first;
        }
        let handed = *self.handed.first()?;
        let first = handed.from_offset.max(self.offer.done_to);
        if first >= end || self.is_after_what_is_back(&(first..first + 1)) {
            return None;
        }
        let attempts = if first == handed.from_offset { handed.deliveries } else { 1 };
        self.progress.return_from(first);
        self.give_back(failed(first..first + 1, attempts));
        let why = format!("the record at offset {first} has exceeded its time limit of {limit:?}");
        self.timed_out = Some(Error::of(ErrorKind::ClaimLost, why));
        Some(first)
    }
}
