//! The faults and the leaders during a counterexample.

use quorate_jepsen_core::{ids::Moment, op::Op};

use super::super::charts::seconds;
use crate::verdict::timeline::{self, FaultMark, Mark};

/// The faults that matter for a counterexample.
struct Around<'a> {
    /// When its first operation was called.
    from: Moment,
    /// When the last one was answered.
    to: Moment,
    during: Vec<&'a FaultMark>,
    /// If there was no fault meanwhile, the last one before: its healing often is the cause.
    before: Option<&'a FaultMark>,
}

impl<'a> Around<'a> {
    fn of(marks: &'a [Mark], ops: &[&Op]) -> Self {
        let from = ops.iter().map(|op| op.invoked).min().unwrap_or_default();
        let to = ops.iter().filter_map(|op| op.returned).max().unwrap_or(from);
        let mut faults = timeline::faults(marks);
        let during = |fault: &&FaultMark| fault.from <= to && fault.to >= from;
        let during: Vec<_> = faults.clone().filter(during).collect();
        let before = faults.rfind(|fault| fault.to < from).filter(|_| during.is_empty());
        Self { from, to, during, before }
    }

    fn first(&self) -> Option<&'a FaultMark> {
        self.before.or_else(|| self.during.iter().min_by_key(|fault| fault.from).copied())
    }
}

/// A sentence for each fault from the first operation to the last.
#[must_use]
pub fn meanwhile(marks: &[Mark], ops: &[&Op]) -> Vec<String> {
    let around = Around::of(marks, ops);
    let sentence = |fault: &FaultMark, when: &str| {
        let hit: Vec<_> = fault.hit.iter().map(|node| format!("n{node}")).collect();
        format!(
            "{when}, from {:.3} s to {:.3} s: {}, which hit {} ({}). What {} does: {}",
            seconds(fault.from),
            seconds(fault.to),
            fault.what,
            hit.join(" "),
            fault.effect,
            fault.kind,
            fault.kind.what()
        )
    };
    let before = around.before.map(|fault| {
        let ago = seconds(around.from) - seconds(fault.to);
        sentence(fault, &format!("The previous fault ended {ago:.1} s earlier"))
    });
    let during = around.during.into_iter().map(|fault| sentence(fault, "Meanwhile"));
    before.into_iter().chain(during).collect()
}

/// The leader at the start of the fault (or at the first step if there was none), and all leaders after it
/// until the last step. `None` if there are no samples.
#[must_use]
pub fn leaders(marks: &[Mark], ops: &[&Op]) -> Option<String> {
    let around = Around::of(marks, ops);
    let seen = timeline::leaders(marks);
    let (since, when) = match around.first() {
        Some(fault) if fault.from <= around.from => (fault.from, "when that fault began"),
        _ => (around.from, "at step 1"),
    };
    let known = seen.partition_point(|lead| lead.since <= since);
    let later = seen[known..].iter().take_while(|lead| lead.since <= around.to);
    let first = match known.checked_sub(1).map(|at| seen[at]) {
        Some(lead) => format!("n{} {when}, in term {}", lead.node, lead.term),
        None if seen.is_empty() => return None,
        None => format!("none was seen {when}"),
    };
    let later: Vec<_> = later
        .map(|lead| {
            format!("n{} from {:.1} s on, in term {}", lead.node, seconds(lead.since), lead.term)
        })
        .collect();
    let later = match later.as_slice() {
        [] => "no other until the last step".to_owned(),
        some => some.join("; "),
    };
    Some(format!("Leaders: {first}; {later} (sampled five times a second)"))
}

#[cfg(test)]
mod tests {
    use quorate_jepsen_core::{
        ids::{Node, OpId, Process},
        op::{Answer, Call},
    };

    use super::*;
    use crate::{nemesis::fault::Kind, verdict::timeline::NodeSample};

    const S: u64 = 1_000_000_000;

    fn op(from: u64, to: u64) -> Op {
        Op {
            id: OpId(1),
            process: Process(1),
            invoked: Moment(from * S),
            returned: Some(Moment(to * S)),
            call: Call::Fence { log: "orders".to_owned() },
            answer: Answer::Unknown { kind: "x".to_owned() },
        }
    }

    fn leads(at: u64, node: u64, term: u64) -> Mark {
        let (committed, applied, age_ms) = (0, 0, None);
        let sample = NodeSample { node: Node(node), leads: true, term, committed, applied, age_ms };
        Mark::Sample { at: Moment(at * S), nodes: vec![sample] }
    }

    fn fault(from: u64, to: u64) -> Mark {
        Mark::Fault(FaultMark {
            kind: Kind::Kill,
            what: "kill target=leader".to_owned(),
            from: Moment(from * S),
            to: Moment(to * S),
            hit: vec![Node(1)],
            hit_leader: true,
            healing: None,
            apart: Vec::new(),
            group: None,
            count: 1,
            effect: "1 killed".to_owned(),
        })
    }

    fn text(marks: &[Mark], op: &Op) -> String {
        leaders(marks, &[op]).unwrap().replace(" (sampled five times a second)", "")
    }

    #[test]
    fn the_leaders_before_and_after_the_fault_are_named() {
        let marks = [leads(1, 1, 1), fault(3, 8), leads(5, 3, 2), leads(9, 2, 3)];
        let then = "n3 from 5.0 s on, in term 2";
        assert_eq!(
            text(&marks, &op(6, 7)),
            format!("Leaders: n1 when that fault began, in term 1; {then}")
        );
        // The previous fault counts, too, and so do all leaders until the last step.
        assert_eq!(
            text(&marks, &op(9, 10)),
            format!(
                "Leaders: n1 when that fault began, in term 1; {then}; \
                 n2 from 9.0 s on, in term 3"
            )
        );
        // It began only after the first step.
        assert_eq!(
            text(&marks, &op(2, 4)),
            "Leaders: n1 at step 1, in term 1; no other until the last step"
        );
    }

    #[test]
    fn a_leader_that_was_not_seen_is_not_named() {
        assert_eq!(leaders(&[fault(3, 8)], &[&op(6, 7)]), None);
        assert_eq!(
            text(&[leads(5, 3, 2)], &op(4, 7)),
            "Leaders: none was seen at step 1; n3 from 5.0 s on, in term 2"
        );
    }
}
