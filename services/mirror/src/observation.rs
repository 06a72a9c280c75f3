//! What a runner reports for its metrics. Unlike events, these come with every attempt, and carry
//! errors instead of their text.

use std::time::Duration;

use crate::Error;

/// Something that a runner has just seen.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Observation<'a> {
    /// The runner has read the link at both sites, or has failed to.
    Checked(Result<(), &'a Error>),
    /// The runner has nothing to copy, because another one is active.
    StandingBy,
    /// The runner has taken over the link.
    RunBegan,
    /// It has stopped copying, or couldn't begin. There is no error if that was in order.
    RunEnded(Option<&'a Error>),
    /// A group of the source can't be read. The run continues with the others.
    GroupFailed {
        /// Its number.
        group: u32,
        /// Why.
        error: &'a Error,
    },
    /// A cut of a group, or a part of one, was sent to the copy. It may have been empty.
    Copied {
        /// The group of the source.
        group: u32,
        /// How many records it had.
        records: u64,
        /// The size of its batches.
        bytes: u64,
        /// `false`: it left out logs that the runner may not read.
        is_whole: bool,
    },
    /// How far the copy is behind. A run reports that several times a second.
    Lag {
        /// The records that are still to be copied, if all groups have told.
        records: Option<u64>,
        /// The time since the oldest of the groups' last complete cuts, once each has one.
        age: Option<Duration>,
    },
}
