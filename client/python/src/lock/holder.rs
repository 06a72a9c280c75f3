//! The task that takes a lock, watches it and frees it.

use std::{sync::Arc, time::Duration};

use pyo3::{IntoPyObjectExt, prelude::*, types::PyDict};
use quorate_client::{Acknowledgement, Error, Lock, LockAttempt, LockRequest};
use tokio::sync::watch;

use crate::{
    failure::Failure,
    pending::Promise,
    results::{ToPython, dataclass},
};

#[derive(Default)]
enum Stage {
    #[default]
    Waiting,
    /// The task has the only other reference.
    Held(Arc<Lock>),
    /// It is not freed yet, because the program may still be stopping.
    Lost(Error),
    /// Python is finished with the lock. With the reason, if it was lost before.
    Ended(Option<Error>),
}

impl Stage {
    fn loss(&self) -> Option<Error> {
        match self {
            Self::Waiting => None,
            Self::Held(lock) => lock.check().err(),
            Self::Lost(why) => Some(why.clone()),
            Self::Ended(why) => why.clone(),
        }
    }
}

/// What Python and the task share. The task has a receiver for as long as it runs.
#[derive(Default)]
pub struct Shared(watch::Sender<Stage>);

impl Shared {
    /// Returns the task. It answers `acquired`, and its own result is that of the release.
    pub(super) fn start(
        self: &Arc<Self>,
        request: LockRequest,
        wait: Duration,
        acquired: Promise,
    ) -> Result<impl Future<Output = Result<(), Failure>> + Send + use<>, Failure> {
        let running = self.0.subscribe();
        if matches!(*running.borrow(), Stage::Ended(_)) {
            return Err(Failure::Closed("client"));
        }
        let this = self.clone();
        Ok(async move {
            let released = this.run(request, wait, acquired).await;
            drop(running);
            Ok(released?)
        })
    }

    async fn run(
        &self,
        mut request: LockRequest,
        wait: Duration,
        acquired: Promise,
    ) -> Result<(), Error> {
        let attempt = tokio::select! {
            attempt = request.acquire_within(wait) => Some(attempt),
            () = self.ended() => None,
        };
        let failure = match attempt {
            Some(Ok(LockAttempt::Held(lock))) => return self.hold(lock.into(), acquired).await,
            Some(Ok(LockAttempt::Taken(holder))) => Failure::Taken(holder),
            Some(Err(error)) => Failure::Sdk(error),
            None => {
                acquired.keep(Err(Failure::Closed("client")));
                return request.cancel().await;
            }
        };
        self.end();
        acquired.keep(Err(failure));
        request.cancel().await
    }

    async fn hold(&self, lock: Arc<Lock>, acquired: Promise) -> Result<(), Error> {
        let is_wanted =
            self.advance(|stage| matches!(stage, Stage::Waiting), Stage::Held(lock.clone()));
        if is_wanted {
            let grant = Grant { token: lock.token(), acknowledgement: lock.acknowledgement() };
            acquired.keep(Ok(Box::new(grant)));
            tokio::select! {
                why = lock.lost() => {
                    self.advance(|stage| matches!(stage, Stage::Held(_)), Stage::Lost(why));
                }
                () = self.ended() => {}
            }
            self.ended().await;
        } else {
            acquired.keep(Err(Failure::Closed("client")));
        }
        Arc::into_inner(lock).expect("an ended stage has no reference to the lock").release().await
    }

    /// Moves on to `next` if the stage is the expected one, and returns whether it was.
    fn advance(&self, is_expected: impl FnOnce(&Stage) -> bool, next: Stage) -> bool {
        self.0.send_if_modified(|stage| {
            let advances = is_expected(stage);
            if advances {
                *stage = next;
            }
            advances
        })
    }

    async fn until(&self, condition: impl FnMut(&Stage) -> bool) {
        // It fails only without a sender, and `self` is one.
        let _ = self.0.subscribe().wait_for(condition).await;
    }

    async fn ended(&self) {
        self.until(|stage| matches!(stage, Stage::Ended(_))).await;
    }

    /// Returns when the lock is lost or released.
    pub(super) async fn over(&self) {
        self.until(|stage| matches!(stage, Stage::Lost(_) | Stage::Ended(_))).await;
    }

    pub(super) fn is_held(&self) -> bool {
        matches!(*self.0.borrow(), Stage::Held(_))
    }

    pub(super) fn loss(&self) -> Option<Error> {
        self.0.borrow().loss()
    }

    /// Ends the wait, or frees the lock.
    pub(super) fn end(&self) {
        self.0.send_modify(|stage| *stage = Stage::Ended(stage.loss()));
    }

    /// For a client that closes: ends the wait. A lock that is held stays so, because its block is still running.
    pub fn stop_waiting(&self) {
        self.advance(|stage| matches!(stage, Stage::Waiting), Stage::Ended(None));
    }

    /// Waits for a release that has begun.
    pub async fn released(&self) {
        if matches!(*self.0.borrow(), Stage::Ended(_)) {
            self.0.closed().await;
        }
    }
}

/// What the holder of a lock gets.
struct Grant {
    token: u64,
    acknowledgement: Acknowledgement,
}

impl ToPython for Grant {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let Acknowledgement { log, cursor, claim, incarnation, lease, .. } = &self.acknowledgement;
        let acknowledgement = dataclass!(
            py,
            Acknowledgement {
                log: log,
                cursor: cursor,
                claim: *claim,
                incarnation: *incarnation,
                lease: lease.map(|lease| lease.as_secs_f64()),
            }
        );
        (self.token, acknowledgement?).into_py_any(py)
    }
}
