//! Work that a service repeats, such as a round or the renewal of a lease.

use std::time::{Duration, Instant};

use super::{
    Cause, Service,
    repeats::{Repeats, Verdict},
};

/// The outcomes of one kind of work. From a failure until the next success, the cause shows in
/// `quorate_service_problem`. Dropping the step withdraws the cause.
#[derive(Debug)]
pub struct Step {
    service: Service,
    is_essential: bool,
    cause: Option<Cause>,
    repeats: Repeats,
}

impl Step {
    pub(super) fn new(service: Service, is_essential: bool) -> Self {
        Self { service, is_essential, cause: None, repeats: Repeats::new(Duration::MAX) }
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
        if self.is_essential && self.cause != cause {
            self.service.exchange_cause(self.cause, cause);
            self.cause = cause;
        }
    }
}

impl Drop for Step {
    fn drop(&mut self) {
        self.change_to(None);
    }
}
