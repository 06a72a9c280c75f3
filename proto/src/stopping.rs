//! When a node is safe to stop (guarantee G15), for `quorate node drain` and `quorate upgrade check`.
//!
//! In each of its groups, the other voters have to be a majority. All of them have to be in service,
//! and reach each other.

use std::fmt;

/// What is known about a voter. The default has no problem.
#[derive(Clone, Debug, Default)]
pub struct Voter {
    /// Its node id.
    pub id: u64,
    /// It does not answer.
    pub is_down: bool,
    /// A write to its disk does not end.
    pub is_stalled: bool,
    /// It may be stopped at any time.
    pub is_drained: bool,
    /// It has no disk space for appends.
    pub is_full: bool,
    /// It has not caught up.
    pub is_behind: bool,
    /// It is unfit to lead. One that loses large packets looks healthy until the group needs it.
    pub is_unfit: bool,
    /// The nodes that don't answer its calls.
    pub unreached: Vec<u64>,
}

/// Why a group can't rely on a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Problem {
    /// See [`Voter::is_down`].
    Down,
    /// See [`Voter::is_stalled`].
    Stalled,
    /// See [`Voter::is_drained`].
    Drained,
    /// See [`Voter::is_full`].
    Full,
    /// See [`Voter::is_behind`].
    Behind,
    /// See [`Voter::is_unfit`].
    Unfit,
    /// It can't call this other voter.
    Unreached(u64),
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Down => write!(f, "does not answer"),
            Self::Stalled => write!(f, "has a stalled disk"),
            Self::Drained => write!(f, "is drained"),
            Self::Full => write!(f, "has a full disk"),
            Self::Behind => write!(f, "has not caught up"),
            Self::Unfit => write!(f, "is unfit to lead"),
            Self::Unreached(node) => write!(f, "can't reach node {node}"),
        }
    }
}

impl Voter {
    /// Why this voter can't serve together with the `remaining` ones, while another is stopped.
    #[must_use]
    pub fn problem(&self, remaining: &[u64]) -> Option<Problem> {
        // A cause is listed before its symptoms.
        let own = [
            (self.is_stalled, Problem::Stalled),
            (self.is_down, Problem::Down),
            (self.is_drained, Problem::Drained),
            (self.is_full, Problem::Full),
            (self.is_unfit, Problem::Unfit),
            (self.is_behind, Problem::Behind),
        ];
        let own = own.into_iter().find_map(|(applies, problem)| applies.then_some(problem));
        let unreached = self.unreached.iter().find(|node| remaining.contains(node));
        own.or(unreached.copied().map(Problem::Unreached))
    }
}

/// The reasons why a group with these `voters` needs `node`. Without any, it is safe to stop.
#[must_use]
pub fn why_needed(node: u64, voters: &[Voter]) -> Vec<String> {
    let others = voters.iter().filter(|voter| voter.id != node);
    let remaining: Vec<u64> = others.clone().map(|voter| voter.id).collect();
    let describe =
        |voter: &Voter| Some(format!("node {} {}", voter.id, voter.problem(&remaining)?));
    let mut reasons: Vec<String> = others.filter_map(describe).collect();
    if remaining.len() <= voters.len() / 2 {
        reasons.push(match voters.len() {
            0 => "there is no cluster yet".to_owned(),
            1 => "there is no other voter".to_owned(),
            all => format!("a majority of {all} voters is all of them"),
        });
    }
    reasons
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAFE: [&str; 0] = [];

    fn well(id: u64) -> Voter {
        Voter { id, ..Voter::default() }
    }

    #[test]
    fn a_node_is_needed_unless_the_others_are_a_majority() {
        assert_eq!(why_needed(1, &[1, 2, 3].map(well)), SAFE);
        assert_eq!(why_needed(1, &[1, 2].map(well)), ["a majority of 2 voters is all of them"]);
        assert_eq!(why_needed(1, &[well(1)]), ["there is no other voter"]);
        assert_eq!(why_needed(4, &[well(1)]), SAFE, "a learner");
    }

    #[test]
    fn only_the_voter_with_a_problem_may_stop() {
        let table = [
            (Voter { is_down: true, is_behind: true, ..well(3) }, "node 3 does not answer"),
            (Voter { is_down: true, is_stalled: true, ..well(3) }, "node 3 has a stalled disk"),
            (Voter { is_drained: true, ..well(3) }, "node 3 is drained"),
            (Voter { is_unfit: true, ..well(3) }, "node 3 is unfit to lead"),
            (Voter { is_full: true, ..well(3) }, "node 3 has a full disk"),
            (Voter { is_behind: true, ..well(3) }, "node 3 has not caught up"),
        ];
        for (third, reason) in table {
            let voters = [well(1), well(2), third];
            assert_eq!(why_needed(1, &voters), [reason]);
            assert_eq!(why_needed(3, &voters), SAFE, "{reason}");
        }
    }

    #[test]
    fn only_the_ends_of_a_broken_link_may_stop() {
        let voters = [well(1), well(2), Voter { unreached: vec![2], ..well(3) }];
        assert_eq!(why_needed(1, &voters), ["node 3 can't reach node 2"]);
        assert_eq!(why_needed(2, &voters), SAFE);
        assert_eq!(why_needed(3, &voters), SAFE);
    }
}
