//! Work that a service repeats, such as a round or the renewal of a lease.

use std::time::{Duration, Instant};

use quorate_logging::{Rate, Repeats, Verdict};

use super::{Cause, Service};

/// What a step's failure means for its service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Work {
    /// It is a problem, and may be the reason for others.
    Essential,
    /// It is a problem, but never the reason why the service's own calls fail.
    Listening,
    /// It is only logged and counted.
    Optional,
}

/// The outcomes of one kind of work. From a failure until the next success, the cause shows in
/// `quorate_service_problem`. Dropping the step withdraws the cause.
#[derive(Debug)]
pub struct Step {
    service: Service,
    work: Work,
    cause: Option<Cause>,
    repeats: Repeats,
}

impl Step {
    pub(super) fn new(service: Service, work: Work) -> Self {
        Self { service, work, cause: None, repeats: Repeats::new(Rate::SERVICE, Duration::MAX) }
    }

    /// Notes a failure. Returns whether to log it: each cause is logged once, until the step
    /// succeeds.
    pub fn failed(&mut self, cause: Cause) -> bool {
        self.failed_as(cause, "")
    }

    /// The same where failures with one cause differ in a way that the operator should see. Each
    /// `class` is logged once.
    pub fn failed_as(&mut self, cause: Cause, class: &str) -> bool {
        self.service.count_failure(cause);
        self.change_to(Some(cause));
        self.repeats.admit((cause.name(), class), Instant::now()) != Verdict::LeaveOut
    }

    /// Notes a success. Returns whether to log it, because a failure was logged before.
    pub fn succeeded(&mut self) -> bool {
        self.change_to(None);
        self.repeats.forget()
    }

    fn change_to(&mut self, cause: Option<Cause>) {
        if self.work != Work::Optional && self.cause != cause {
            self.service.exchange_cause(self.work, self.cause, cause);
            self.cause = cause;
        }
    }
}

impl Drop for Step {
    fn drop(&mut self) {
        self.change_to(None);
    }
}
