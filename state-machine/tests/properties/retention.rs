//! What retention trims is what a plain list of batches says, wherever the stream is cut into apply
//! batches; and a log that has more than it may have is always in the table of those that are due.

use proptest::{collection::vec, option, prelude::*};
use quorate_state_machine::{
    apply::ApplyItem,
    batch::{RecordRef, encode},
    clock::Tenure,
    command::{AppendPart, Command, CreateLog, RaiseLevel, Retain, SetRetention, TrimLog},
    entry::EntryBuilder,
    level::FormatLevel,
    retention::{OnFull, Retention},
    types::{Batch, Incarnation, LogIndex, LogName, LogPoint, Offset, Term, TimestampMs},
};

use super::replicas::apply;

/// Of the log that all commands are about.
const NAME: &str = "a";

/// When the stream begins, milliseconds.
const START: u64 = 1_000_000;

/// The shortest delay before old records expire; else it is 1 % of their age.
const STEP_MS: u64 = 1000;

#[derive(Clone, Debug)]
enum Step {
    Append(usize),
    Keep(Option<Retention>),
    Retain,
    Trim(u64),
    /// Nothing happens for this many milliseconds.
    Wait(u64),
}

/// The log, and nothing else.
#[derive(Clone, Default)]
struct Plain {
    start: u64,
    /// First offset, number of records, bytes, time.
    batches: Vec<(u64, u64, u64, u64)>,
    retention: Option<Retention>,
    since: u64,
    created: u64,
}

impl Plain {
    fn next(&self) -> u64 {
        self.batches.last().map_or(0, |(first, count, ..)| first + count)
    }

    fn kept(&self) -> impl Iterator<Item = &(u64, u64, u64, u64)> {
        self.batches.iter().filter(|(first, count, ..)| first + count > self.start)
    }

    fn bytes(&self) -> u64 {
        self.kept().map(|(_, _, bytes, _)| bytes).sum()
    }

    fn has_too_much(&self, retention: &Retention) -> bool {
        retention.on_full == OnFull::TrimOldest
            && self.kept().count() > 1
            && (retention.max_bytes.is_some_and(|max| self.bytes() > max)
                || retention.max_records.is_some_and(|max| self.next() - self.start > max))
    }

    /// Since when nothing has happened to an empty log.
    fn quiet_since(&self) -> u64 {
        let last = self.batches.last().map_or(0, |(_, _, _, at)| *at);
        last.max(self.since).max(self.created)
    }

    /// Applies the retention. Returns whether the log itself is deleted.
    fn retain(&mut self, now: u64) -> bool {
        let Some(retention) = self.retention else { return false };
        if self.start == self.next() {
            return retention.delete_idle_ms.is_some_and(|idle| self.quiet_since() + idle <= now);
        }
        loop {
            let oldest = self.kept().next().copied();
            let Some((first, count, _, at)) = oldest else { break };
            let old = retention.max_age_ms.is_some_and(|age| at + age <= now);
            if !old && !self.has_too_much(&retention) {
                break;
            }
            self.start = first + count;
        }
        false
    }
}

fn retention() -> impl Strategy<Value = Retention> {
    let limit = |max| option::of(0..max);
    (limit(20_000_u64), limit(60_u64), limit(12_u64), limit(20_000_u64), any::<bool>()).prop_map(
        |(max_age_ms, max_bytes, max_records, delete_idle_ms, refuse)| Retention {
            max_age_ms,
            max_bytes,
            max_records,
            delete_idle_ms,
            trim_acknowledged: false,
            on_full: if refuse { OnFull::RefuseAppends } else { OnFull::TrimOldest },
        },
    )
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => (1_usize..5).prop_map(Step::Append),
        1 => option::weighted(0.9, retention()).prop_map(Step::Keep),
        3 => Just(Step::Retain),
        1 => (0_u64..30).prop_map(Step::Trim),
        3 => (0_u64..9000).prop_map(Step::Wait),
    ]
}

fn name() -> LogName {
    LogName::new(NAME).expect("a valid name")
}

fn batch(records: usize) -> Batch {
    let records = (0..records).map(|_| RecordRef { value: b"v", ..RecordRef::default() });
    Batch::validate(encode(records), None).expect("a valid batch")
}

fn entry(index: u64, now: u64, commands: &[Command]) -> ApplyItem {
    let term = Term(1);
    let mut entry = EntryBuilder::with_tenure(Tenure { term, ms: now - START });
    commands.iter().for_each(|command| entry.push(command));
    ApplyItem {
        at: LogPoint { term, index: LogIndex(index) },
        payload: Some(entry.finish(TimestampMs(now))),
        membership: None,
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(500))]

    #[test]
    fn records_go_as_a_plain_list_says(steps in vec(step(), 1..60), cuts in vec(any::<bool>(), 64)) {
        let raise = Command::RaiseLevel(RaiseLevel { level: FormatLevel::V0_7, version: "0.7.0".to_owned() });
        let mut first = EntryBuilder::new();
        first.push(&raise);
        let first = ApplyItem {
            at: LogPoint { term: Term(1), index: LogIndex(1) },
            payload: Some(first.finish(TimestampMs(START))),
            membership: None,
        };
        let create = || Command::CreateLog(CreateLog {
            name: name(),
            if_absent: false,
            read_level: None,
            retention: None, table: None, attributes: None, inherited: quorate_state_machine::command::Inherited::NOTHING });
        let mut items = vec![first, entry(2, START, &[create()])];
        let mut incarnation = Incarnation(2 << 16);
        let mut plain = Plain { created: START, ..Plain::default() };
        let (mut now, mut index) = (START, 2);
        let mut expected = Vec::new();
        for step in &steps {
            let command = match step {
                Step::Wait(ms) => {
                    now += ms;
                    continue;
                }
                Step::Append(records) => {
                    let (batch, count) = (batch(*records), *records as u64);
                    let bytes = batch.body.plain_len() as u64;
                    let refused = plain.retention.is_some_and(|retention| {
                        retention.on_full == OnFull::RefuseAppends
                            && (retention.max_bytes.is_some_and(|max| plain.bytes() + bytes > max)
                                || retention
                                    .max_records
                                    .is_some_and(|max| plain.next() - plain.start + count > max))
                    });
                    if !refused {
                        plain.batches.push((plain.next(), count, bytes, now));
                    }
                    Command::Append(vec![AppendPart {
                        log: name(),
                        expected_offset: None,
                        writer_epoch: None,
                        producer: None,
                        incarnation: None,
                        counting: None,
                        batch, keys: None, sole_partition: false }])
                }
                Step::Keep(retention) => {
                    if plain.retention != *retention {
                        plain.retention = *retention;
                        plain.since = now;
                    }
                    Command::SetRetention(SetRetention { name: name(), retention: *retention, incarnation: None })
                }
                Step::Trim(before) => {
                    if *before <= plain.next() {
                        plain.start = plain.start.max(*before);
                    }
                    Command::TrimLog(TrimLog { name: name(), before: Offset(*before), incarnation: None })
                }
                Step::Retain => {
                    if plain.retain(now) {
                        index += 1;
                        items.push(entry(index, now, &[
                            Command::Retain(Retain { name: name(), incarnation }),
                            create(),
                        ]));
                        incarnation = Incarnation((index << 16) + 1);
                        plain = Plain { created: now, ..Plain::default() };
                        expected.push((plain.clone(), now));
                        continue;
                    }
                    Command::Retain(Retain { name: name(), incarnation })
                }
            };
            index += 1;
            items.push(entry(index, now, &[command]));
            expected.push((plain.clone(), now));
        }
        let (whole, outcomes) = apply(&items, |_| true);
        for (other, same) in [apply(&items, |_| false), apply(&items, |at| cuts[at])] {
            prop_assert_eq!(&same, &outcomes);
            prop_assert!(other == whole, "other rows");
        }
        let mut memory = apply(&items[..2], |_| true).0;
        for (item, (plain, now)) in items[2..].iter().zip(expected) {
            memory.apply(std::slice::from_ref(item)).expect("sound state");
            let reader = memory.reader().expect("sound state");
            let log = reader.log(&name()).expect("sound state").expect("it exists");
            prop_assert_eq!((log.start_offset.0, log.next_offset.0), (plain.start, plain.next()));
            let Some(retention) = plain.retention else { continue };
            let late = |age: u64, at: u64| at + age + STEP_MS.max(age / 100) <= now;
            let oldest = plain.kept().next();
            let overdue = plain.has_too_much(&retention)
                || oldest.zip(retention.max_age_ms).is_some_and(|(oldest, age)| late(age, oldest.3))
                || oldest.is_none()
                    && retention.delete_idle_ms.is_some_and(|idle| plain.quiet_since() + idle <= now);
            let due = reader.due(None, TimestampMs(now), 10).expect("sound state");
            prop_assert_eq!(!due.is_empty(), overdue, "due: {:?}", due);
        }
    }
}
