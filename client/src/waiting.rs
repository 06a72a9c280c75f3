//! Why a call is taking long: the last failure at each node. For the call's error, and for the
//! listener of [`ClientBuilder::on_waiting`](crate::ClientBuilder::on_waiting).

use std::{fmt, sync::Arc, time::Duration};

use crate::{
    errors::{Error, ErrorKind},
    runtime::{self, Instant},
};

/// Maximum number of nodes whose failures are remembered. Clusters have fewer.
const MAX_NODES: usize = 16;

/// A call, a producer or a tail that takes longer than usual, and the reason. Passed to the
/// listener of [`ClientBuilder::on_waiting`](crate::ClientBuilder::on_waiting). Its text form is a short,
/// human-readable description.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Waiting<'a> {
    /// The RPC, such as `Append`, `AppendStream` or `Tail`.
    pub rpc: &'a str,
    /// The log.
    pub log: &'a str,
    /// The node that was called last.
    pub endpoint: &'a str,
    /// Time since the first attempt, or since the producer or the tail last made progress.
    pub since: Duration,
    /// Why the last attempt failed. There will be another one. `None` if the node has not answered
    /// yet.
    pub failure: Option<&'a Error>,
}

impl fmt::Display for Waiting<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.failure {
            Some(failure) => write!(f, "{}: {}", self.endpoint, failure.message()),
            None => write!(f, "{} has not answered yet", self.endpoint),
        }
    }
}

/// See [`ClientBuilder::on_waiting`](crate::ClientBuilder::on_waiting).
pub(crate) type Listener = Arc<dyn Fn(&Waiting<'_>) + Send + Sync>;

/// The last failure at each node since the call began, or since the producer or the tail made
/// progress.
#[derive(Clone, Debug, Default)]
pub(crate) struct FailedAttempts {
    began: Option<Instant>,
    /// One for each node, the newest last.
    failures: Vec<Error>,
    /// The last refusal from a node, and if possible one that is more than a redirect. Unlike a
    /// timeout or a failed connection, it names the group that is unavailable.
    report: Option<Error>,
    /// Number of nodes that the client knows.
    nodes: usize,
}

impl FailedAttempts {
    /// Adds a failed attempt. `nodes` is the number of nodes that the client knows.
    pub(crate) fn note(&mut self, error: &Error, nodes: usize) {
        self.nodes = nodes;
        self.began.get_or_insert_with(runtime::now);
        let is_better = !is_redirect(error) || self.report.as_ref().is_none_or(is_redirect);
        if error.is_from_node() && is_better {
            self.report = Some(error.clone().with_attempts(Vec::new()));
        }
        // The client's own timeout says less than the node's earlier answer.
        let explains = |old: &Error| {
            old.endpoint() == error.endpoint() && (is_stale(old) || old.is_wrong_cluster())
        };
        if is_own_timeout(error) && self.failures.iter().any(explains) {
            return;
        }
        // A node that names a leader knows more than those that did not know one.
        let outdated = |old: &Error| error.leader().is_some() && says_no_leader(old);
        self.failures.retain(|old| old.endpoint() != error.endpoint() && !outdated(old));
        if self.failures.len() == MAX_NODES {
            self.failures.remove(0);
        }
        self.failures.push(error.clone().with_attempts(Vec::new()));
    }

    /// Forgets the failures, because there was progress.
    pub(crate) fn clear(&mut self) {
        self.began = None;
        self.report = None;
        self.failures.clear();
    }

    /// Time since the first failure.
    pub(crate) fn since(&self) -> Duration {
        self.began.map(|began| began.elapsed()).unwrap_or_default()
    }

    /// Adds the earlier failures to `error`, which ends the call.
    pub(crate) fn explain(&self, error: Error) -> Error {
        let reason = self.failures.iter().rev().find(|failure| says_no_leader(failure));
        let reason = reason.or(self.failures.iter().rfind(|failure| is_stale(failure)));
        let reason = reason.or(self.report.as_ref()).or(self.failures.last());
        let says_more = |reason: &Error| {
            is_own_timeout(&error)
                || error.is_unreached() && reason.is_from_node()
                || is_redirect(&error) && reason.is_from_node() && !is_redirect(reason)
        };
        let astray = self.failures.iter().rfind(|failure| failure.is_wrong_cluster());
        let error = match (astray, reason) {
            // These errors don't show why the client reached no node that could serve it.
            (Some(astray), _)
                if is_redirect(&error) || error.is_unreached() || is_own_timeout(&error) =>
            {
                error.because_of_wrong_cluster(astray)
            }
            (_, Some(reason)) if says_more(reason) => error.because_of(reason),
            _ => error,
        };
        let no_quorum = self.lacks_quorum(&error);
        error.with_attempts(self.failures.clone()).with_no_quorum(no_quorum)
    }

    /// Whether most of the nodes can't be reached, but some can: then the cause is not on this
    /// machine.
    fn lacks_quorum(&self, last: &Error) -> bool {
        let others = self.failures.iter().filter(|failure| failure.endpoint() != last.endpoint());
        let away = others.chain([last]).filter(|failure| failure.is_unreached()).count();
        away > self.nodes / 2 && away < self.nodes
    }
}

fn is_own_timeout(error: &Error) -> bool {
    error.kind() == ErrorKind::Deadline && !error.is_from_node()
}

fn is_redirect(error: &Error) -> bool {
    error.kind() == ErrorKind::NotLeader && error.leader().is_some()
}

fn is_stale(error: &Error) -> bool {
    error.kind() == ErrorKind::TooStale
}

/// Whether a node has reported that there is no leader or no quorum.
pub(crate) fn says_no_leader(error: &Error) -> bool {
    error.is_from_node()
        && match error.kind() {
            ErrorKind::NotLeader => error.leader().is_none(),
            // A node that can't read the archive is otherwise healthy.
            ErrorKind::Unavailable => error.archive_failure().is_none(),
            _ => false,
        }
}

#[cfg(test)]
mod tests {
    use quorate_proto::{refusals::Refusal, v1 as wire};

    use super::*;
    use crate::{ArchiveFailure, Effect};

    #[test]
    fn a_timeout_keeps_the_reason_that_a_node_gave_earlier() {
        let timeout = |at| Error::deadline(Effect::None, "no answer").at(at);
        let mut failed = FailedAttempts::default();
        for error in
            [Error::of(ErrorKind::TooStale, "the link is down").at("a"), timeout("a"), timeout("b")]
        {
            failed.note(&error, 2);
        }
        assert!(failed.explain(timeout("a")).message().contains("the link is down"));
    }

    #[test]
    fn a_failure_of_the_archive_is_known_by_its_field_and_outlasts_a_timeout() {
        let unavailable = |message: &str| Refusal::of(wire::ErrorKind::Unavailable).detail(message);
        let mut detail = unavailable("in other words");
        detail.set_archive_failure(ArchiveFailure::Slow);
        let mut failed = FailedAttempts::default();
        failed.note(&Error::from_detail(detail).at("a"), 1);
        let error = failed.explain(Error::deadline(Effect::None, "no answer").at("a"));
        assert_eq!(error.archive_failure(), Some(ArchiveFailure::Slow));
        assert!(!error.no_leader());

        let named_alike =
            Error::from_detail(unavailable("log \"in the archive, 1\" has no leader"));
        assert_eq!(named_alike.archive_failure(), None);
        assert!(named_alike.no_leader());
    }
}
