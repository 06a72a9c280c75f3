//! From a read request to a consistent view of the applied state.
//!
//! - `consistency`: what a read requires, and the evidence for its answer.
//! - `reader`: gets the evidence that a level needs, waits until it is applied, takes a view.
//! - `read_index`: on the leader, a quorum round shared by all waiting reads.
//! - `replica_freshness`: on any replica, `proofs` of its age, brought by probes (`prober`) that
//!   all groups and readers share.
//! - `origin`: on a mirror, proofs of how far its copies are behind the site that writes them.
//! - `reported_lag`: what operators and load balancers see of it.
//! - `forward`: limits for reads that this node forwards to a leader.
//!
//! This module has no gRPC, and never bases an answer on "I am the leader" or "I heard from the leader".
pub mod consistency;
pub mod contacts;
pub mod forward;
pub mod origin;
mod prober;
pub mod proofs;
pub mod read_index;
pub mod reader;
pub mod replica_freshness;
pub mod reported_lag;

use std::time::Duration;

use quorate_state_machine::{
    types::{LogIndex, ReadLevel},
    view::ViewError,
};

use crate::raft::group::{Leader, ReadIndexFailure};

/// Why a read could not be served as requested. A read never has an effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadFailure {
    /// Only the leader can serve the level.
    NotLeader(Option<Leader>),
    /// No quorum confirmed the leadership.
    NoQuorum,
    /// The group stopped on this node.
    Stopped(String),
    /// This replica could not read its own data.
    Local(ViewError),
    /// This replica can't prove the requested level right now.
    TooStale {
        requested: ReadLevel,
        /// The age that could have been offered; `None`: unknown.
        age: Option<Duration>,
        /// The leader, which may be able to serve the read.
        leader: Option<Leader>,
    },
    /// This replica has not applied a required position yet.
    PositionNotApplied {
        /// The position's entry.
        required: LogIndex,
        /// The last entry applied.
        applied: LogIndex,
        /// The age that could have been offered; `None`: unknown.
        age: Option<Duration>,
        /// The leader, which may be able to serve the read.
        leader: Option<Leader>,
    },
    /// A position is not part of this group's history.
    LostPosition(String),
}

impl ReadFailure {
    /// The read would have to wait for a disk that hangs.
    #[must_use]
    pub fn stalled() -> Self {
        Self::Stopped("its disk is stalled".to_owned())
    }
}

impl From<ReadIndexFailure> for ReadFailure {
    fn from(failure: ReadIndexFailure) -> Self {
        match failure {
            ReadIndexFailure::NotLeader(leader) => Self::NotLeader(leader),
            ReadIndexFailure::NoQuorum => Self::NoQuorum,
            ReadIndexFailure::Stopped(why) => Self::Stopped(why),
        }
    }
}
