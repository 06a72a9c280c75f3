//! What can go wrong in the archiver, and how it says so without repeating itself.

use std::time::Duration;

use quorate_archive::Error as StoreError;
use quorate_client::{Error as ClusterError, ErrorKind};
use quorate_kit::{
    exit::Failure,
    listing::unavailable,
    output::{self, Output, units},
    service::{self, Cause, Step},
};

use super::{keys, timing};
use crate::{
    args::RunArgs,
    store_args::{failure, printable},
};

#[derive(Debug)]
pub enum Problem {
    Cluster(ClusterError),
    /// The cut of this group has met damage, or a restored copy that is behind the archive.
    Unreadable(u32, ClusterError),
    Store(StoreError),
    /// A node has sent nothing for this long during a cut.
    Stalled(Duration),
    /// A group was split while the exports were opened.
    Split,
    /// A full copy can't replace a sound chain without these groups.
    Missing(Vec<u32>),
    /// The cluster has refused a call for lack of a permission, which the failure explains.
    Unpermitted(Failure),
    /// The folder is empty, and the disk with its archive seems not to be mounted.
    Unmounted(Failure),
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
            Self::Stalled(_) | Self::Split | Self::Missing(_) | Self::Unmounted(_) => true,
            Self::Unpermitted(_) | Self::Fatal(_) => false,
        }
    }

    /// Whether a stream has only outlived its token. The file has a newer one, which the next stream presents.
    fn is_replaced_token(&self) -> bool {
        let Self::Cluster(error) = self else { return false };
        error.kind() == ErrorKind::NotAuthenticated && error.is_retryable()
    }

    /// Whether it ends an archiver that is running. After a refused credential it goes on, so that
    /// it still reports the exposure and places holds.
    pub(super) fn is_fatal(&self, args: &RunArgs) -> bool {
        match self {
            // The archive has more than the cluster.
            Self::Cluster(error) => error.kind() == ErrorKind::BadPosition,
            Self::Store(error) if error.is_bad_key() => keys::need_a_restart(args),
            Self::Store(error) => matches!(
                error,
                StoreError::OtherCluster { .. }
                    | StoreError::Rewound { .. }
                    | StoreError::NewerFormat { .. }
            ),
            Self::Stalled(_)
            | Self::Split
            | Self::Missing(_)
            | Self::Unreadable(..)
            | Self::Unmounted(_)
            | Self::Unpermitted(_) => false,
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

    /// What alerts call it.
    pub fn cause(&self) -> Cause {
        match self {
            Self::Cluster(error) => Cause::of(error),
            Self::Stalled(_) | Self::Split | Self::Missing(_) => Cause::ClusterUnreachable,
            Self::Unreadable(..) | Self::Store(StoreError::Damaged(_)) => Cause::Damage,
            Self::Unpermitted(_) => Cause::ClusterPermissions,
            Self::Store(StoreError::NoCredentials { .. }) => Cause::CredentialFile,
            Self::Store(StoreError::Denied { .. }) => Cause::StoreCredentials,
            Self::Store(StoreError::Full { .. }) => Cause::StoreFull,
            Self::Store(StoreError::Unreachable { .. } | StoreError::Failed { .. })
            | Self::Unmounted(_) => Cause::StoreUnreachable,
            Self::Store(_) | Self::Fatal(_) => Cause::Other,
        }
    }

    /// Tells apart the problems of one cause that each deserve a line in the log.
    fn class(&self) -> &'static str {
        match self {
            Self::Cluster(error) if !self.is_transient() => error.kind().name(),
            Self::Missing(_) => "missing",
            _ => "",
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
        match error {
            StoreError::Unmounted { .. } => Self::Unmounted(failure(error)),
            _ => Self::Store(error),
        }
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
            Problem::Unpermitted(failure)
            | Problem::Unmounted(failure)
            | Problem::Fatal(failure) => failure,
        }
    }
}

/// Writes a warning to stderr, also with `--output json`.
pub fn warn(output: Output, text: &str) {
    let text = quorate_kit::target::qualify(&output::without_error_numbers(text));
    if service::logs_json() {
        return output.remark(&text);
    }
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
    step: Step,
    output: Output,
    /// Follows "can't".
    work: &'static str,
    max_backoff: Duration,
    failures: u32,
}

impl Trouble {
    pub fn new(step: Step, output: Output, work: &'static str, max_backoff: Duration) -> Self {
        Self { step, output, work, max_backoff, failures: 0 }
    }

    pub fn failed(&mut self, problem: Problem) {
        self.failures = self.failures.saturating_add(1);
        let is_expected =
            problem.is_replaced_token() || (self.failures == 1 && problem.is_relocation());
        if !is_expected && self.step.failed_as(problem.cause(), problem.class()) {
            warn(self.output, &format!("can't {}: {}", self.work, Failure::from(problem)));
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
        if self.step.succeeded() {
            self.output.note(&format!("The archiver can {} again.", self.work));
        }
        self.failures = 0;
    }
}
