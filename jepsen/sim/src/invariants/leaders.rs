//! A term has at most one leader, and the term of a running node never goes back (G6; Raft paper 5.2).

use std::collections::BTreeMap;

use openraft::{ServerState, async_runtime::WatchReceiver as _};

use super::Violation;
use crate::{
    cluster,
    world::{self, HostId},
};

/// Two nodes led one group in the same term.
pub const TWO: &str = "two-leaders";
/// The term of a running node went back.
pub const BACK: &str = "term-backwards";

/// Follows the terms and leaders of all groups.
#[derive(Debug, Default)]
pub struct Leaders {
    /// The leaders, by group and term.
    of: BTreeMap<(u32, u64), HostId>,
    /// By node, its start, and group.
    terms: BTreeMap<(HostId, u64, u32), u64>,
}

impl Leaders {
    /// Checks all groups on all nodes.
    pub fn look(&mut self, found: &mut Vec<Violation>) {
        for id in cluster::in_service() {
            let Some(node) = cluster::node(id) else { continue };
            let groups = node.groups();
            // A group that is restarted starts afresh, like a process.
            let runs =
                |number| groups.iter().any(|group| cluster::group_number(id, group.id) == number);
            self.terms.retain(|(of, _, number), _| *of != id || runs(*number));
            for group in &groups {
                let number = cluster::group_number(id, group.id);
                let metrics = group.raft().metrics();
                let (state, term) = {
                    let metrics = metrics.borrow_watched();
                    (metrics.state, metrics.current_term)
                };
                let life = world::presence(id).life;
                let before = self.terms.insert((id, life, number), term).unwrap_or(0);
                if term < before {
                    let what = format!("group {number}: n{id} was in term {before}, is in {term}");
                    found.push(Violation::new(BACK, what));
                }
                if state != ServerState::Leader {
                    continue;
                }
                let first = *self.of.entry((number, term)).or_insert_with(|| {
                    world::trace(format_args!("n{id} leads group {number} in term {term}"));
                    id
                });
                if first != id {
                    let what = format!("group {number}, term {term}: n{first} and n{id} led");
                    found.push(Violation::new(TWO, what));
                }
            }
        }
    }

    /// How often groups changed their leader.
    #[must_use]
    pub fn changes(&self) -> u64 {
        let groups: std::collections::BTreeSet<u32> = self.of.keys().map(|(g, _)| *g).collect();
        (self.of.len() - groups.len()) as u64
    }
}
