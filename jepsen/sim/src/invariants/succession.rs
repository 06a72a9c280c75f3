//! Flaky links cause no election, and a killed leader is replaced before its lease would end.

use quorate_state_machine::types::Term;

use super::{Violation, stalls::NEEDLESS};
use crate::{cluster, world};

/// A group has waited for its timeouts, although its leader's machine refused connections.
pub const SLOW: &str = "slow-succession";

/// Enough for two turns and for votes on the slowest disks, and less than any election timeout.
pub const SUCCESSION_TICKS: u64 = 200;

/// For runs whose only other fault is one kill.
#[derive(Debug)]
pub struct Succession {
    /// The term of each group.
    terms: Vec<Term>,
    killed_at: Option<u64>,
}

fn highest_term(group: u32) -> Term {
    let replicas = cluster::in_service().into_iter().filter_map(|id| cluster::group(id, group));
    replicas.map(|replica| replica.term()).max().unwrap_or(Term(0))
}

impl Succession {
    /// To be called when each of the `groups` groups has a leader.
    #[must_use]
    pub fn begin(groups: u32) -> Self {
        Self { terms: (0..groups).map(highest_term).collect(), killed_at: None }
    }

    /// Checks all groups.
    pub fn look(&mut self, found: &mut Vec<Violation>) {
        let nodes = cluster::in_service();
        if self.killed_at.is_none() && nodes.iter().any(|id| !world::presence(*id).up) {
            self.killed_at = Some(world::tick());
        }
        // Four survivors can split their votes, and then the timeouts decide. Two can't.
        let is_due = nodes.len() == 3
            && self.killed_at.is_some_and(|at| world::tick() == at + SUCCESSION_TICKS);
        for (group, before) in (0_u32..).zip(&mut self.terms) {
            let term = highest_term(group);
            if self.killed_at.is_none() && term > *before {
                let what = format!("group {group} went from term {} to {}", before.0, term.0);
                found.push(Violation::new(NEEDLESS, what));
                *before = term;
            }
            if is_due && cluster::leader(group).is_none() {
                found.push(Violation::new(SLOW, format!("nobody has taken over group {group}")));
            }
        }
    }
}
