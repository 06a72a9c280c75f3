//! The time to live of one put, as people write it.

use std::time::Duration;

use quorate_client::table::Write;

use crate::output::units;

/// When a row expires, instead of its table's default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ttl {
    After(Duration),
    Never,
}

impl Ttl {
    /// Reads a duration, or `never`.
    ///
    /// # Errors
    /// It is neither, or it is zero.
    pub fn parse(text: &str) -> Result<Self, String> {
        match text {
            "never" => Ok(Self::Never),
            _ => units::parse_duration(text)
                .map(Self::After)
                .map_err(|why| format!("{why}; or write never")),
        }
    }

    /// Sets it for the puts that are added to `write`.
    pub fn set(write: Write, ttl: Option<Self>) -> Write {
        match ttl {
            Some(Self::After(ttl)) => write.ttl(ttl),
            Some(Self::Never) => write.never_expire(),
            None => write,
        }
    }
}
