//! What "caught up" means (guarantee G15). Readiness, drains, alarms, the status
//! page, rebuilds and changes of members all use this definition.
//!
//! A replica has **caught up** if it has everything that its leader had committed [`WITHIN`] ago. Counting entries
//! would not do: one entry can be 8 MiB, and a replica that needs a snapshot may lack only a few. A replica proves it
//! for itself by the age of its state ([`by_age`]). Another node notes the commit index, and sees whether the replica
//! reaches it in that time ([`lacks`]).
//!
//! [`quorate_proto::stopping`] builds on it to say when a node is safe to stop.

use std::time::Duration;

use quorate_state_machine::types::LogIndex;

pub const WITHIN: Duration = Duration::from_secs(1);

/// Checks that a replica has caught up, by the proven age of its state.
pub fn by_age(age: Option<Duration>) -> Result<(), String> {
    match age {
        Some(age) if age <= WITHIN => Ok(()),
        Some(age) => Err(format!(
            "is catching up: it may lack what was committed {} ms ago",
            age.as_millis()
        )),
        None => {
            Err("is catching up: it does not have what its leader has committed yet".to_owned())
        }
    }
}

/// How many of the `committed` entries a replica at index `has` lacks; `None` if it has caught up.
#[must_use]
pub fn lacks(has: LogIndex, committed: LogIndex) -> Option<u64> {
    committed.0.checked_sub(has.0).filter(|entries| *entries > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_entry_or_one_moment_too_many_is_behind() {
        assert_eq!([6, 7, 8].map(|has| lacks(LogIndex(has), LogIndex(7))), [Some(1), None, None]);
        assert_eq!(
            [Some(WITHIN), Some(WITHIN * 2), None].map(|age| by_age(age).is_ok()),
            [true, false, false]
        );
    }
}
