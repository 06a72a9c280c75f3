//! A leader with a hung disk hands over in time, but only if the others can take over.

use std::collections::BTreeMap;

use quorate_state_machine::types::Term;

use super::Violation;
use crate::{cluster, disk};

/// A group has no leader with a working disk, although a majority has such disks.
pub const STAYS: &str = "stalled-leader-stays";
/// A term changed while a majority of the disks hung, as a result of that, or because of a flaky link.
pub const NEEDLESS: &str = "needless-election";

/// A hung disk pauses a group for less than this.
pub const HAND_OVER_TICKS: u64 = 5000;

/// For runs in which every node is a voter of every group.
#[derive(Debug, Default)]
pub struct Stalls {
    /// The groups' terms when a majority of the disks began to hang.
    terms: BTreeMap<u32, Term>,
}

impl Stalls {
    /// Checks the first `groups` groups.
    pub fn look(&mut self, groups: u32, found: &mut Vec<Violation>) {
        let nodes = cluster::in_service();
        let hung: Vec<u64> = nodes.iter().copied().filter_map(disk::hung_ticks).collect();
        if hung.is_empty() && self.terms.is_empty() {
            return;
        }
        for group in 0..groups {
            let terms = nodes.iter().filter_map(|id| Some(cluster::group(*id, group)?.term()));
            let Some(term) = terms.max() else { continue };
            if 2 * hung.len() >= nodes.len() {
                self.terms.entry(group).or_insert(term);
            } else if hung.contains(&HAND_OVER_TICKS)
                && cluster::leader(group).is_none_or(|id| disk::hung_ticks(id).is_some())
            {
                found.push(Violation::new(STAYS, format!("nobody has taken over group {group}")));
            }
            if let Some(before) = self.terms.get_mut(&group).filter(|before| **before < term) {
                let what = format!("group {group} went from term {} to {}", before.0, term.0);
                found.push(Violation::new(NEEDLESS, what));
                *before = term;
            }
        }
    }
}
