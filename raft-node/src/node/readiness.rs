//! Whether a replica is ready to serve, based on evidence. It proves nothing that the process is
//! running or that a node considers itself the leader: an isolated leader believes so indefinitely.
//! This is the first half; the second is that it has caught up (`crate::membership::caught_up`).

use std::time::Duration;

use crate::{
    member::NodeId,
    raft::group::{GroupVitals, Role},
};

/// Checks that the replica of node `me` has a leader. `contact_age`: since its leader last called;
/// `None`: never.
///
/// # Errors
/// Why it is not.
pub(super) fn check(
    vitals: &GroupVitals,
    me: NodeId,
    contact_age: Option<Duration>,
    max_contact_age: Duration,
) -> Result<(), String> {
    if let Some(why) = &vitals.stopped {
        return Err(format!("stopped: {why}"));
    }
    if vitals.role == Role::Candidate {
        return Err("has no leader: an election is in progress".to_owned());
    }
    let mut members = vitals.voters.iter().chain(&vitals.learners).peekable();
    if members.peek().is_some() && !members.any(|member| *member == me) {
        return Err("this node was removed from the group: stop the node".to_owned());
    }
    if vitals.leader.is_none() {
        return Err("knows no leader".to_owned());
    }
    let proof_age = match vitals.role {
        Role::Leader => vitals.quorum_ack_age,
        _ => contact_age,
    };
    match proof_age {
        None => return Err("has not heard from its leader since the node started".to_owned()),
        Some(age) if age > max_contact_age => {
            return Err(format!(
                "last had contact with its leader {} ms ago; the limit is {} ms",
                age.as_millis(),
                max_contact_age.as_millis()
            ));
        }
        Some(_) => {}
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use quorate_state_machine::types::Term;

    use super::{super::tests::vitals, *};

    #[test]
    fn ready_needs_proof_of_a_leader() {
        const ME: NodeId = 2;
        let limit = Duration::from_millis(1_000);
        let good = GroupVitals { role: Role::Follower, ..vitals() };
        let fresh = Some(limit);
        let no = |why: &str| Err(why.to_owned());
        let cases = [
            ("follower", good.clone(), fresh, Ok(())),
            ("leader", GroupVitals { role: Role::Leader, ..good.clone() }, None, Ok(())),
            ("learner", GroupVitals { role: Role::Learner, ..good.clone() }, fresh, Ok(())),
            (
                "candidate",
                GroupVitals { role: Role::Candidate, ..good.clone() },
                fresh,
                no("has no leader: an election is in progress"),
            ),
            (
                "stopped",
                GroupVitals { stopped: Some("no space".to_owned()), ..good.clone() },
                fresh,
                no("stopped: no space"),
            ),
            (
                "removed",
                GroupVitals { voters: vec![1, 3], leader: None, ..good.clone() },
                fresh,
                no("this node was removed from the group: stop the node"),
            ),
            (
                "new",
                GroupVitals { voters: vec![], leader: None, term: Term(0), ..good.clone() },
                None,
                no("knows no leader"),
            ),
            (
                "isolated",
                good.clone(),
                Some(Duration::from_millis(1_001)),
                no("last had contact with its leader 1001 ms ago; the limit is 1000 ms"),
            ),
            (
                "just started",
                good.clone(),
                None,
                no("has not heard from its leader since the node started"),
            ),
        ];
        for (name, vitals, contact_age, want) in cases {
            assert_eq!(check(&vitals, ME, contact_age, limit), want, "{name}");
        }
    }
}
