//! Measures for how long a condition has held without a break, by the control's clock.

use std::time::Duration;

use super::control::Tick;

#[derive(Debug, Default)]
pub(super) struct Stopwatch {
    /// It starts at the first observation, because the condition may have begun just before that.
    time: Option<Tick>,
    has_rung: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Reading {
    Nothing,
    /// Returned once for each span.
    Exceeded,
    /// The span has ended, and was too long only if the machine's busy time counts.
    Doubtful,
}

impl Stopwatch {
    /// Whether the condition holds, and has exceeded its limit.
    pub(super) fn has_rung(&self) -> bool {
        self.has_rung
    }

    /// Whether the condition holds, and is within its limit.
    pub(super) fn is_running(&self) -> bool {
        self.time.is_some() && !self.has_rung
    }

    pub(super) fn observe(&mut self, holds: bool, tick: Tick, limit: Duration) -> Reading {
        if !holds {
            let Self { time, has_rung } = std::mem::take(self);
            let is_doubtful = !has_rung && time.is_some_and(|time| time.elapsed >= limit);
            return if is_doubtful { Reading::Doubtful } else { Reading::Nothing };
        }
        let Some(time) = &mut self.time else {
            self.time = Some(Tick::default());
            return Reading::Nothing;
        };
        *time += tick;
        if self.has_rung || time.counted < limit {
            return Reading::Nothing;
        }
        self.has_rung = true;
        Reading::Exceeded
    }
}
