//! What "caught up" and "safe to stop" mean (guarantee G15). Readiness, drains, alarms, the status
//! page, rebuilds and changes of members all use these definitions.
//!
//! A replica has **caught up** if it has everything that its leader had committed [`WITHIN`] ago. Counting entries
//! would not do: one entry can be 8 MiB, and a replica that needs a snapshot may lack only a few. A replica proves it
//! for itself by the age of its state ([`by_age`]). Another node notes the commit index, and sees whether the replica
//! reaches it in that time ([`lacks`]).
//!
//! A node is **safe to stop** if in each group all other voters have caught up and are not drained,
//! and are a majority.

use std::{collections::BTreeSet, time::Duration};

use quorate_state_machine::types::LogIndex;

use crate::member::NodeId;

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

/// Checks that `node` is safe to stop for a group with these `voters`. `problem`: why a voter doesn't count.
pub fn safe_to_stop(
    node: NodeId,
    voters: &[NodeId],
    problem: impl Fn(NodeId) -> Option<String>,
) -> Result<(), BTreeSet<String>> {
    let others = || voters.iter().copied().filter(|voter| *voter != node);
    let mut reasons: BTreeSet<String> =
        others().filter_map(|voter| Some(format!("node {voter} {}", problem(voter)?))).collect();
    if others().count() <= voters.len() / 2 {
        reasons.insert(match voters.len() {
            0 => "there is no cluster yet".to_owned(),
            1 => "there is no other voter".to_owned(),
            all => format!("a majority of {all} voters is all of them"),
        });
    }
    if reasons.is_empty() { Ok(()) } else { Err(reasons) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_needed_unless_the_others_are_a_complete_majority() {
        let behind = |node| (node == 3).then(|| "is behind".to_owned());
        assert_eq!(safe_to_stop(3, &[1, 2, 3], behind), Ok(()));
        assert_eq!(
            safe_to_stop(2, &[1, 2, 3], behind),
            Err(["node 3 is behind".to_owned()].into())
        );
        assert!(safe_to_stop(2, &[1, 2], behind).is_err());
        assert!(safe_to_stop(1, &[1], behind).is_err());
        assert_eq!(safe_to_stop(4, &[1], behind), Ok(()), "a learner");
    }

    #[test]
    fn one_entry_or_one_moment_too_many_is_behind() {
        assert_eq!([6, 7, 8].map(|has| lacks(LogIndex(has), LogIndex(7))), [Some(1), None, None]);
        assert_eq!(
            [Some(WITHIN), Some(WITHIN * 2), None].map(|age| by_age(age).is_ok()),
            [true, false, false]
        );
    }
}
