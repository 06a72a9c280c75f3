//! What long operations report while they work.

use std::{collections::BTreeSet, fmt};

use crate::{Loss, topics::name_topics};

/// A change that an operator may want to know about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// Another runner is active.
    Standby { runner: String },
    /// This runner has taken over. `reversed`: it copies from `here` to `other`.
    Copying { term: u64, reversed: bool },
    /// About once a second while catching up.
    Behind { records: u64 },
    /// Every group was copied, for the first time or after a problem.
    CaughtUp,
    /// Something failed, and will be tried again.
    Problem(String),
    /// What a switch does about Kafka's transactions.
    Draining(String),
    /// The old source refuses writes.
    Sealed { term: u64 },
    /// The old source has returned after the promoted site deleted the link, which exists again.
    Revived,
    /// What a forced promotion has lost. A runner reports it once.
    Lost(Loss),
    /// These principals have lost at one site what the other has revoked.
    Revoked { principals: Vec<String> },
    /// The link was extended to all partitions of these topics.
    Extended { topics: BTreeSet<String> },
    /// The link covers only some partitions of these topics. `why` it was not extended.
    Partial { topics: BTreeSet<String>, why: String },
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Standby { runner } => write!(f, "standing by while {runner:?} runs the link"),
            Self::Copying { term, reversed } => {
                let direction = if *reversed { "to" } else { "from" };
                write!(f, "copying {direction} the other site, in term {term}")
            }
            Self::Behind { records } => write!(f, "catching up; records to copy: {records}"),
            Self::CaughtUp => write!(f, "caught up"),
            Self::Problem(problem) => write!(f, "{problem}; trying again"),
            Self::Draining(text) => f.write_str(text),
            Self::Sealed { term } => write!(f, "the old source is sealed with term {term}"),
            Self::Revived => {
                write!(f, "the old source is back, so the promoted site has the link again")
            }
            Self::Revoked { principals } => {
                write!(f, "carried revocations of {}", principals.join(", "))
            }
            Self::Extended { topics } => write!(
                f,
                "extended the link to all partitions of {}; its runners need `replicate` on them",
                name_topics(topics)
            ),
            Self::Partial { topics, why } => write!(
                f,
                "the link copies only a part of {}: {why}. To add the rest, run \
                 `quorate mirror extend LINK --from PROFILE`",
                name_topics(topics)
            ),
            Self::Lost(loss) => write!(
                f,
                "the promotion in term {} lost records: {}, in logs: {}; lost deletions: {}. \
                 Nothing is copied until the old source has rejoined; `quorate mirror status` says how",
                loss.term,
                loss.records(),
                loss.logs.len(),
                loss.deletions.len()
            ),
        }
    }
}
