//! Damages the rows that clients saw, and the outcomes of key conditions (P21, P22).

use quorate_jepsen_core::table::{Keyed, Query, Row};

use super::*;

/// Whether [`damage`] does this kind.
pub fn has(kind: Kind) -> bool {
    matches!(kind.property(), "P21" | "P22")
}

/// Damages the history of a table so that `kind` describes it.
pub fn damage(kind: Kind, history: &mut History, seed: &mut Seed) {
    match kind {
        Kind::GetDiffers => damage_rows(history, seed, |query| matches!(query, Query::Get(_))),
        Kind::ScanDiffers => damage_rows(history, seed, |query| matches!(query, Query::Scan(_))),
        Kind::FollowerDiffers => damage_rows(history, seed, follows),
        Kind::FollowerBackwards => {
            let follower = |op: &Op| with_rows(op, follows);
            let first = history.ops.iter().position(follower).expect("there is a follower");
            let last = history.ops.iter().rposition(follower).expect("there is a follower");
            history.ops[last].answer = history.ops[first].answer.clone();
        }
        Kind::KeyConditionIgnored => {
            let at = some_op(history, seed, |op| {
                let keyed = append(op).and_then(|append| append.keyed.as_ref());
                acknowledged(op) && keyed.is_some_and(|keyed| !keyed.conditions.is_empty())
            });
            let expected = &mut keyed_mut(&mut history.ops[at]).conditions[0].offset;
            *expected = match *expected {
                Some(_) if seed.one_in(2) => None,
                other => Some(other.unwrap_or_default().plus(1)),
            };
        }
        Kind::KeyConditionMisjudged => {
            let at = seed.below(history.mismatches.len() as u64) as usize;
            let mismatch = &mut history.mismatches[at];
            let op = history.ops.iter_mut().find(|op| op.id == mismatch.op).expect("its append");
            match seed.one_in(2) {
                true => keyed_mut(op).conditions = vec![mismatch.found.clone()],
                false => mismatch.found.offset = Some(Offset(1 << 40)),
            }
        }
        _ => panic!("there is no code for {kind}"),
    }
}

fn follows(query: &Query) -> bool {
    matches!(query, Query::Follow(_))
}

fn with_rows(op: &Op, want: fn(&Query) -> bool) -> bool {
    matches!((&op.call, &op.answer), (Call::Rows { query, .. }, Answer::Rows { rows, .. })
        if want(query) && rows.len() > 1)
}

fn damage_rows(history: &mut History, seed: &mut Seed, want: fn(&Query) -> bool) {
    let at = some_op(history, seed, |op| with_rows(op, want));
    let Answer::Rows { rows, next_offset, .. } = &mut history.ops[at].answer else { return };
    match seed.below(7) {
        0 => drop(rows.pop()),
        1 => rows.push(Row { key: "a/9".to_owned(), ..rows[0].clone() }),
        2 => rows.swap(0, 1),
        3 => rows[0].offset.0 += 1,
        4 => rows[0].record = rows[1].record,
        // The rows are right, but of another state than the answer says.
        5 => *next_offset = rows[0].offset,
        _ => next_offset.0 += 1 << 20,
    }
}

fn keyed_mut(op: &mut Op) -> &mut Keyed {
    match &mut op.call {
        Call::Append(Append { keyed: Some(keyed), .. }) => keyed,
        other => panic!("no keys: {other:?}"),
    }
}

#[test]
fn a_get_of_an_older_table_is_a_stale_read() {
    let mut history = common::table::table(1, 400);
    let get = |op: &Op| with_rows(op, |query| matches!(query, Query::Get(_)));
    let first = history.ops.iter().position(get).unwrap();
    let last = history.ops.iter().rposition(get).unwrap();
    let Op { call, answer, .. } = history.ops[first].clone();
    (history.ops[last].call, history.ops[last].answer) = (call, answer);
    let kinds = check(&history).kinds();
    assert!(kinds.contains_key(&Kind::StaleRead), "{kinds:?}");
    assert!(!kinds.contains_key(&Kind::GetDiffers), "{kinds:?}");
}

#[test]
fn a_table_whose_trimmed_records_nobody_read_gets_no_verdict() {
    let mut history = common::table::table(1, 400);
    history.ops.retain(|op| !matches!(op.call, Call::Read { .. }));
    let report = check(&history);
    assert_eq!(report.verdict(), Verdict::Unknown, "{report}");
}
