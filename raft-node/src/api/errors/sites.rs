//! Refusals of reads that depend on another site.

use std::time::Duration;

use quorate_proto::v1::ErrorKind;
use quorate_state_machine::types::ReadLevel;

use super::{ApiError, age_ms};
use crate::raft::group::Leader;

impl ApiError {
    /// A copy is not proven to be as fresh as requested. The leader knows no more than this replica.
    /// `missing` names the groups that the link's runner can't reach.
    pub fn mirror_too_stale(
        link: &str,
        requested: ReadLevel,
        age: Option<Duration>,
        missing: Option<&str>,
    ) -> Self {
        let cause = missing.map(|groups| format!("The runner can't reach {groups}. "));
        let cause = cause.unwrap_or_default();
        let offered = match age {
            Some(age) => format!("it may be up to {} ms old", age_ms(age)),
            None => "its age is unknown".to_owned(),
        };
        let requested = match requested {
            ReadLevel::Bounded { max_staleness_ms } => format!("at most {max_staleness_ms} ms old"),
            ReadLevel::Linearizable | ReadLevel::Eventual => "linearizable".to_owned(),
        };
        let message = format!(
            "this site has the log through link {link:?}, and can't prove that its copy is {requested}: {offered}. \
             {cause}See `quorate mirror status`, read at the source, or allow an older answer (`--consistency eventual`)"
        );
        Self::of(ErrorKind::TooStale, message).with_offer(age, None)
    }

    /// The log may still reach a bookmark.
    pub fn bookmark_not_reached(log: &str, age: Option<Duration>, leader: Option<Leader>) -> Self {
        let message = format!(
            "log {log:?} has not reached the bookmark here yet. Wait longer, or read at the site that writes it"
        );
        Self::of(ErrorKind::TooStale, message).with_offer(age, leader)
    }

    /// The log has a bookmark's incarnation, and ends before it.
    pub fn bookmark_past_end(log: &str, bookmark: u64, next: u64) -> Self {
        let message = format!(
            "the bookmark is at offset {bookmark}, but log {log:?} ends at {next}: it belongs to another log"
        );
        Self::of(ErrorKind::BadPosition, message)
    }
}
