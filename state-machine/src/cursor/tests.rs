//! A shared cursor does what a plain list with one status for each record does.

use proptest::{collection::vec, prelude::*};

use super::*;

#[derive(Clone, Debug)]
enum Step {
    /// Records are appended.
    Append(u64),
    /// The log begins later.
    Trim(u64),
    /// Time passes.
    Wait(u64),
    /// A worker claims up to so many.
    Claim { attempt: u8, most: u32 },
    /// The claim at this index acknowledges, or gives back, every n-th of its records.
    Ack { claim: usize, every: u64, back: Option<u64>, release: bool, strict: bool },
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum At {
    Free,
    Done,
    Held(u64),
    Back(u64),
}

/// One status for each record.
#[derive(Default)]
struct Plain {
    start: u64,
    records: Vec<At>,
    /// Number, attempt, end of the lease.
    claims: Vec<(u64, u8, u64)>,
    next_claim: u64,
    missed: u64,
}

const LEASE: u64 = 10;

impl Plain {
    fn of(&self, number: u64) -> Vec<u64> {
        let held = |at: &u64| self.records[*at as usize] == At::Held(number);
        (0..self.records.len() as u64).filter(held).collect()
    }

    fn skip(&mut self, now: u64) {
        for at in 0..self.start as usize {
            if let At::Held(by) = self.records[at] {
                if self.claims.iter().any(|(number, _, ends)| *number == by && *ends > now) {
                    continue;
                }
                self.of(by).iter().for_each(|at| self.records[*at as usize] = At::Back(now));
            }
            if self.records[at] != At::Done {
                self.records[at] = At::Done;
                self.missed += 1;
            }
        }
        let left: Vec<_> =
            self.claims.iter().copied().filter(|(n, ..)| !self.of(*n).is_empty()).collect();
        self.claims = left;
    }

    fn claim(&mut self, attempt: u8, most: u32, now: u64) -> Option<(u64, Vec<u64>)> {
        if let Some(claim) = self.claims.iter_mut().find(|(_, of, _)| *of == attempt) {
            claim.2 = now + LEASE;
        }
        self.skip(now);
        if let Some(&(number, ..)) = self.claims.iter().find(|(_, of, _)| *of == attempt) {
            return Some((number, self.of(number)));
        }
        let expired =
            |by: u64| self.claims.iter().any(|(number, _, ends)| *number == by && *ends <= now);
        let open = |at: &usize| match self.records[*at] {
            At::Free => true,
            At::Back(from) => from <= now,
            At::Held(by) => expired(by),
            At::Done => false,
        };
        let taken: Vec<usize> = (0..self.records.len()).filter(open).take(most as usize).collect();
        let losers: Vec<u64> = taken
            .iter()
            .filter_map(|at| match self.records[*at] {
                At::Held(by) => Some(by),
                _ => None,
            })
            .collect();
        for place in &mut self.records {
            if matches!(place, At::Held(by) if losers.contains(by)) {
                *place = At::Back(now);
            }
        }
        self.claims.retain(|(number, ..)| !losers.contains(number));
        if taken.is_empty() {
            return None;
        }
        self.next_claim += 1;
        taken.iter().for_each(|at| self.records[*at] = At::Held(self.next_claim));
        self.claims.push((self.next_claim, attempt, now + LEASE));
        Some((self.next_claim, taken.iter().map(|at| *at as u64).collect()))
    }
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        2 => (1_u64..20).prop_map(Step::Append),
        1 => (0_u64..30).prop_map(Step::Trim),
        2 => (1_u64..12).prop_map(Step::Wait),
        4 => (0_u8..6, 1_u32..12).prop_map(|(attempt, most)| Step::Claim { attempt, most }),
        5 => (0_usize..8, 1_u64..4, prop::option::of(0_u64..9), any::<bool>(), any::<bool>())
            .prop_map(|(claim, every, back, release, strict)| {
                Step::Ack { claim, every, back, release, strict }
            }),
    ]
}

fn one(at: u64) -> Span {
    Span { from: Offset(at), to: Offset(at + 1) }
}

/// For a log that ends at 10.
fn scene(start: u64, now: u64) -> Scene {
    Scene {
        start: Offset(start),
        end: Offset(10),
        now,
        level: FormatLevel::HIGHEST,
        rows_from: Offset(0),
    }
}

fn ask(attempt: u8, most: u32) -> Ask {
    Ask {
        attempt: [attempt; 16],
        worker: format!("w{attempt}").into(),
        lease_ms: LEASE,
        max_records: most,
        max_deliveries: None,
        create: None,
        compacted: false,
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(800))]

    #[test]
    fn records_are_where_a_plain_list_says(steps in vec(step(), 1..80)) {
        let (mut plain, mut now) = (Plain::default(), 0);
        let level = FormatLevel::HIGHEST;
        let mut cursor = Cursor::new(Mode::Shared, Offset(0), 0);
        // Everything that any claim ever got.
        let mut history: Vec<(u64, Vec<u64>)> = Vec::new();
        for step in steps {
            let end = Offset(plain.records.len() as u64);
            let scene = Scene { start: Offset(plain.start), end, now, level, rows_from: Offset(0) };
            match step {
                Step::Append(n) => plain.records.extend((0..n).map(|_| At::Free)),
                Step::Trim(start) => plain.start = plain.start.max(start.min(end.0)),
                Step::Wait(ms) => now += ms,
                Step::Claim { attempt, most } => {
                    let got = cursor.claim(&ask(attempt, most), scene);
                    let records: Vec<u64> =
                        got.handed.iter().flat_map(|h| h.span.from.0..h.span.to.0).collect();
                    let expected = plain.claim(attempt, most, now);
                    prop_assert_eq!(got.claim.map(|number| (number, records)), expected.clone());
                    history.extend(expected);
                    prop_assert_eq!(cursor.missed_records, plain.missed);
                }
                Step::Ack { claim, every, back, release, strict } => {
                    let Some((number, had)) = history.get(claim) else { continue };
                    let some: Vec<u64> = had.iter().copied().filter(|at| at % every == 0).collect();
                    let spans: Vec<Span> = some.iter().map(|at| one(*at)).collect();
                    let (done, gone) = match back {
                        None => (spans, Vec::new()),
                        Some(_) => (Vec::new(), spans),
                    };
                    let delay_ms = back.unwrap_or(3);
                    let ack = Ack { claim: *number, done, back: gone, release, delay_ms, ..Ack::default() };
                    let mut after = cursor.clone();
                    let answer = after.ack(&ack, scene, strict);
                    let active = plain.claims.iter().any(|(n, ..)| n == number);
                    let place = |at: &u64| plain.records[*at as usize];
                    let mine = |at: &u64| matches!(place(at), At::Held(n) if n == *number);
                    // Without the claim, only a repetition may succeed, and it changes nothing.
                    let good = match active {
                        true if !strict && back.is_some() => true,
                        true => some.iter().all(|at| mine(at) || !strict && place(at) == At::Done),
                        false => answer.is_ok() && !strict && some.iter().all(|at| place(at) == At::Done)
                            || answer.is_ok() && !strict && back.is_some(),
                    };
                    prop_assert_eq!(answer.is_ok(), good, "{:?} {:?}", answer, ack);
                    if answer.is_err() {
                        continue;
                    }
                    if !active {
                        prop_assert_eq!(&after, &cursor);
                        continue;
                    }
                    cursor = after.clone();
                    prop_assert_eq!(after.ack(&ack, scene, false), Ok(()), "after a lost answer");
                    prop_assert_eq!(&after, &cursor);
                    let until = now + delay_ms;
                    for at in some {
                        if plain.records[at as usize] != At::Held(*number) {
                            continue;
                        }
                        plain.records[at as usize] = if back.is_some() { At::Back(until) } else { At::Done };
                    }
                    if release {
                        plain.of(*number).iter().for_each(|at| plain.records[*at as usize] = At::Back(until));
                    }
                    if plain.of(*number).is_empty() {
                        plain.claims.retain(|(n, ..)| n != number);
                    }
                }
            }
            let open = plain.records.iter().position(|at| *at != At::Done);
            let open = open.unwrap_or(plain.records.len()) as u64;
            prop_assert!(cursor.position.0 <= open);
            prop_assert!(cursor.position.0 == open || plain.start > cursor.position.0);
            let start = plain.start as usize;
            let end = Offset(plain.records.len() as u64);
            for (from, to, records) in [
                (Offset(0), Offset(plain.start), &plain.records[..start]),
                (Offset(plain.start), end, &plain.records[start..]),
            ] {
                let open = records.iter().filter(|at| **at != At::Done).count();
                prop_assert_eq!(cursor.unacknowledged(from, to), open as u64);
            }
            let stored = Cursor::decode(&cursor.encode());
            prop_assert_eq!(stored.as_ref(), Ok(&cursor));
        }
    }
}

#[test]
fn an_ordered_cursor_has_one_worker_who_is_fenced_by_number() {
    let at = |now| scene(0, now);
    let mut cursor = Cursor::new(Mode::Ordered, Offset(0), 0);
    let ack = |claim, to| Ack {
        claim,
        done: vec![Span { from: Offset(to - 1), to: Offset(to) }],
        ..Ack::default()
    };
    let first = cursor.claim(&ask(1, 0), at(0));
    assert_eq!((first.claim, first.handed[0].deliveries), (Some(1), 1));
    assert_eq!(cursor.claim(&ask(1, 0), at(5)).claim, Some(1), "the same attempt");
    let other = cursor.claim(&ask(2, 0), at(6));
    assert_eq!((other.claim, other.holder.as_deref(), other.retry_ms), (None, Some("w1"), Some(9)));
    // Its lease is over, and nobody has taken over.
    cursor.ack(&ack(1, 3), at(100), true).unwrap();
    let second = cursor.claim(&ask(2, 0), at(100));
    assert_eq!((second.claim, second.handed[0].span.from), (Some(2), Offset(3)));
    assert_eq!(second.handed[0].deliveries, 2);
    assert_eq!(cursor.clone().ack(&ack(1, 4), at(100), false), {
        Err(AckRefused::Lost(Some("w2".into())))
    });
    cursor.ack(&ack(2, 5), at(100), true).unwrap();
    assert_eq!(cursor.clone().ack(&ack(2, 5), at(100), true), Err(AckRefused::Repeated));
    assert_eq!(cursor.clone().ack(&ack(2, 5), at(100), false), Ok(()));
    assert!(matches!(
        cursor.clone().ack(&ack(2, 11), at(100), false),
        Err(AckRefused::NotHanded(_))
    ));
    // Given back with a delay.
    let back = Ack { claim: 2, release: true, delay_ms: 50, ..Ack::default() };
    cursor.ack(&back, at(100), false).unwrap();
    assert_eq!(cursor.claim(&ask(3, 0), at(149)).retry_ms, Some(1));
    assert_eq!(cursor.claim(&ask(3, 0), at(150)).handed[0].deliveries, 2);
}

#[test]
fn missed_records_are_told_until_a_worker_has_acknowledged_something() {
    let mut cursor = Cursor::new(Mode::Ordered, Offset(2), 0);
    let claimed = cursor.claim(&ask(1, 0), scene(7, 0));
    let missed = claimed.missed.expect("five are gone");
    assert_eq!((missed.span.from, missed.span.to, missed.records), (Offset(2), Offset(7), 5));
    assert_eq!(claimed.handed[0].span.from, Offset(7));
    // The first worker never got its answer.
    let told = |cursor: &mut Cursor, attempt| {
        cursor.claim(&ask(attempt, 0), scene(8, 99)).missed.map(|missed| missed.records)
    };
    assert_eq!(told(&mut cursor, 2), Some(6));
    // The second one ends before its program has looked.
    cursor.ack(&Ack { claim: 2, release: true, ..Ack::default() }, scene(8, 99), false).unwrap();
    assert_eq!(told(&mut cursor, 3), Some(6));
    cursor
        .ack(&Ack { claim: 3, done: vec![one(8)], ..Ack::default() }, scene(8, 99), false)
        .unwrap();
    assert_eq!((told(&mut cursor, 3), cursor.missed_records), (None, 6));
}
