//! What is being played, as the driver, the faults and the checks tell each other.

use crate::{nemesis::fault::Kind, operations::Course, plan::schedule::Turn};

/// The current turn. It lasts until the cluster has recovered from it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Scene {
    pub fault: Option<Kind>,
    /// The fault has begun, and its time is not over.
    pub is_on: bool,
    pub has_operation: bool,
    /// The operation has faults of its own.
    pub is_scripted: bool,
    /// A group owes the bystander an answer, and is not judged yet.
    pub is_bystander_waiting: bool,
}

impl Scene {
    /// Whether it is the time between two turns.
    #[must_use]
    pub fn is_calm(self) -> bool {
        self.fault.is_none() && !self.has_operation
    }

    #[must_use]
    pub fn of(turn: Turn<'_>) -> Self {
        let course = match turn {
            Turn::Fault(_) => None,
            Turn::Operation(step) => Some(step.operation.course),
        };
        Self {
            fault: turn.fault().map(|fault| fault.kind()),
            has_operation: course.is_some(),
            is_scripted: course.is_some_and(|course| course != Course::Open),
            ..Self::default()
        }
    }
}
