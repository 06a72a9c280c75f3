//! Invariants that are checked at every tick of a run, one per file. `jepsen/core` checks the history.

pub mod access;
pub mod agreement;
pub mod leaders;
pub mod ownership;
pub mod pipes;
pub mod retention;
pub mod service;
pub mod stalls;
pub mod succession;

use std::fmt;

/// Something that must hold, and does not.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Violation {
    /// The property, by name.
    pub property: String,
    /// What was found.
    pub what: String,
}

impl Violation {
    /// A violation of this property.
    #[must_use]
    pub fn new(property: &str, what: impl Into<String>) -> Self {
        Self { property: property.to_owned(), what: what.into() }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.property, self.what)
    }
}
