//! Read levels as users write them: `linearizable`, `bounded:500ms`.

use std::time::Duration;

use quorate_client::Level;

use crate::output::units;

/// How fresh an answer must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consistency {
    /// Everything acknowledged before the read was sent.
    Linearizable,
    /// Whatever the replica has applied.
    Eventual,
    /// Everything acknowledged more than this before the read was sent.
    Bounded(Duration),
    /// The log's own level; linearizable if it has none.
    OfLog,
}

impl std::fmt::Display for Consistency {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Linearizable => f.write_str("linearizable"),
            Self::Eventual => f.write_str("eventual"),
            Self::OfLog => f.write_str("log"),
            Self::Bounded(age) => write!(f, "bounded:{}ms", age.as_millis()),
        }
    }
}

impl From<Consistency> for Level {
    fn from(level: Consistency) -> Self {
        match level {
            Consistency::Linearizable => Self::Linearizable,
            Consistency::Eventual => Self::Eventual,
            Consistency::Bounded(age) => Self::Bounded(age),
            Consistency::OfLog => Self::OfLog,
        }
    }
}

impl From<Consistency> for quorate_client::Consistency {
    fn from(level: Consistency) -> Self {
        Self::new(level.into())
    }
}

/// clap parser for the levels.
///
/// # Errors
/// The text is not one of them.
pub fn parse_consistency(text: &str) -> Result<Consistency, String> {
    match text.split_once(':') {
        None if text == "linearizable" => Ok(Consistency::Linearizable),
        None if text == "eventual" => Ok(Consistency::Eventual),
        None if text == "log" => Ok(Consistency::OfLog),
        Some(("bounded", age)) => Ok(Consistency::Bounded(units::parse_duration(age)?)),
        _ => Err("write linearizable, eventual, log, or bounded:TIME (bounded:500ms)".into()),
    }
}
