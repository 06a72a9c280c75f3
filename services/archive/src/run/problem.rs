//! What can go wrong in the archiver, and how it says so without repeating itself.

use std::time::Duration;

use quorate_archive::Error as StoreError;
use quorate_client::{Error as ClusterError, ErrorKind};
use quorate_kit::{
    exit::Failure,
    listing::unavailable,
    output::{self, Output, units},
};

use super::timing;
use crate::store_args::{failure, printable};

#[derive(Debug)]
pub enum Problem {
    Cluster(ClusterError),
    /// The cut of this group has met damage.
    Unreadable(u32, ClusterError),
    Store(StoreError),
    /// A node has sent nothing for this long during a cut.
    Stalled(Duration),
    /// A group was split while the exports were opened.
    Split,
    /// A full copy can't replace a sound chain without these groups.
    Missing(Vec<u32>),
    /// The archiver must not continue.
    Fatal(Failure),
}

impl Problem {
    /// Whether it may pass without anybody's help. At the start, other problems end the archiver.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Cluster(error) | Self::Unreadable(_, error) => {
                error.is_retryable()
                    || matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Deadline)
            }
            Self::Store(error) => error.is_retryable(),
            Self::Stalled(_) | Self::Split | Self::Missing(_) => true,
            Self::Fatal(_) => false,
        }
    }

    /// Whether it ends an archiver that is running. After a refused credential it goes on, so that
    /// it still reports the exposure and places holds.
    pub fn is_fatal(&self) -> bool {
        match self {
            // The archive has more than the cluster.
            Self::Cluster(error) => error.kind() == ErrorKind::BadPosition,
            // systemd passes on a copy of the keys, which only a restart renews.
            Self::Store(error) if error.is_bad_key() => {
                std::env::var_os("CREDENTIALS_DIRECTORY").is_some()
            }
            Self::Store(error) => matches!(
                error,
                StoreError::OtherCluster { .. }
                    | StoreError::Rewound { .. }
                    | StoreError::NewerFormat { .. }
            ),
            Self::Stalled(_) | Self::Split | Self::Missing(_) | Self::Unreadable(..) => false,
            Self::Fatal(_) => true,
        }
    }

    /// Whether the logs are elsewhere after a split or a move. The next attempt finds them.
    fn is_relocation(&self) -> bool {
        match self {
            Self::Cluster(error) => error.kind() == ErrorKind::NotLeader,
            other => matches!(other, Self::Split),
        }
    }

    /// Problems of one class have the same cause, whatever their messages are.
    fn class(&self) -> &'static str {
        match self {
            Self::Cluster(error) if !self.is_transient() => error.kind().name(),
            Self::Cluster(_) | Self::Stalled(_) | Self::Split => "cluster",
            Self::Missing(_) => "missing",
            Self::Unreadable(..) => "damage",
            Self::Store(StoreError::Full { .. }) => "full",
            Self::Store(StoreError::Denied { .. }) => "denied",
            Self::Store(_) | Self::Fatal(_) => "store",
        }
    }
}

impl From<ClusterError> for Problem {
    fn from(error: ClusterError) -> Self {
        Self::Cluster(error)
    }
}

impl From<StoreError> for Problem {
    fn from(error: StoreError) -> Self {
        Self::Store(error)
    }
}

impl From<Failure> for Problem {
    fn from(failure: Failure) -> Self {
        Self::Fatal(failure)
    }
}

impl From<Problem> for Failure {
    fn from(problem: Problem) -> Self {
        match problem {
            Problem::Cluster(error) if error.kind() == ErrorKind::BadPosition => Self::from(error)
                .advise("keep this archive, and archive this cluster to an empty folder or prefix"),
            Problem::Cluster(error) | Problem::Unreadable(_, error) => error.into(),
            Problem::Store(error) => failure(error),
            Problem::Missing(groups) => unavailable(&groups, "the new chain has to wait"),
            Problem::Split => Self::refused("a group has just been split").advise("try again"),
            Problem::Stalled(time) => {
                Self::refused(format!("a node has sent nothing for {}", units::duration(time)))
                    .advise("quorate status shows which nodes answer; --timeout allows more time")
            }
            Problem::Fatal(failure) => failure,
        }
    }
}

/// Writes a warning to stderr, also with `--output json`.
pub fn warn(output: Output, text: &str) {
    let text = quorate_kit::target::qualify(&output::without_error_numbers(text));
    output.remark(&match output.is_json() {
        true => serde_json::json!({ "warning": text }).to_string(),
        false => format!("warning: {}", printable(&text)),
    });
}

/// Warns of a failure that the archiver outlasts, with its advice.
pub fn warn_of(output: Output, failure: Failure) {
    let advice = failure.advice.map(|advice| format!("; {advice}")).unwrap_or_default();
    warn(output, &(failure.what + &advice));
}

/// The failures of a step that is repeated. Each cause is reported once, until the step succeeds.
pub struct Trouble {
    output: Output,
    /// Follows "can't".
    step: &'static str,
    max_backoff: Duration,
    failures: u32,
    reported: Vec<&'static str>,
}

impl Trouble {
    pub fn new(output: Output, step: &'static str, max_backoff: Duration) -> Self {
        Self { output, step, max_backoff, failures: 0, reported: Vec::new() }
    }

    pub fn failed(&mut self, problem: Problem) {
        self.failures = self.failures.saturating_add(1);
        let is_expected = self.failures == 1 && problem.is_relocation();
        if !is_expected && !self.reported.contains(&problem.class()) {
            self.reported.push(problem.class());
            warn(self.output, &format!("can't {}: {}", self.step, Failure::from(problem)));
        }
    }

    /// Waits until it is time for the next attempt.
    pub async fn pause(&self) {
        tokio::time::sleep(timing::backoff(self.failures, self.max_backoff)).await;
    }

    pub async fn back_off(&mut self, problem: Problem) {
        self.failed(problem);
        self.pause().await;
    }

    /// Notes the result of an attempt, and returns whether it succeeded.
    pub fn check(&mut self, result: Result<(), Problem>) -> bool {
        result.map(|()| self.succeeded()).map_err(|problem| self.failed(problem)).is_ok()
    }

    pub fn succeeded(&mut self) {
        if !self.reported.is_empty() {
            self.output.note(&format!("The archiver can {} again.", self.step));
        }
        self.failures = 0;
        self.reported.clear();
    }
}
