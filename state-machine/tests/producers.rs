//! Below level 16, a log with the highest number of producers accepts new ones. It forgets exactly those that have
//! been idle longest.

use quorate_state_machine::{
    apply::ApplyItem,
    batch::{RecordRef, encode},
    clock::Tenure,
    command::{AppendPart, Command, CreateLog, RaiseLevel},
    entry::EntryBuilder,
    level::FormatLevel,
    memory::Memory,
    outcome::{Accepted, Outcome, Refused},
    producers::limited,
    types::{Batch, LogIndex, LogName, LogPoint, ProducerId, Sequence, Term, TimestampMs},
};

/// A group with one log. All its entries have the same timestamp, so clocks can't help.
struct Group {
    state: Memory,
    index: u64,
}

fn name() -> LogName {
    LogName::new("a").expect("a valid name")
}

fn append(producer: u64, sequence: u64) -> Command {
    let mut id = [0; 16];
    // The order of the ids is random, and not that of the first appends.
    id[..8].copy_from_slice(&producer.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes());
    let record = RecordRef { value: b"x", ..RecordRef::default() };
    Command::Append(vec![AppendPart {
        log: name(),
        expected_offset: None,
        writer_epoch: None,
        producer: Some((ProducerId(id), Sequence(sequence))),
        incarnation: None,
        batch: Batch::validate(encode([record]), None).expect("a valid batch"),
        keys: None,
        counting: None,
        sole_partition: false,
    }])
}

impl Group {
    fn new() -> Self {
        let mut this = Self { state: Memory::new(), index: 0 };
        this.apply(&[Command::CreateLog(CreateLog {
            name: name(),
            if_absent: false,
            read_level: None,
            retention: None,
            table: None,
            attributes: None,
            inherited: quorate_state_machine::command::Inherited::NOTHING,
        })]);
        this
    }

    fn apply(&mut self, commands: &[Command]) -> Vec<Outcome> {
        self.index += 1;
        let mut entry = EntryBuilder::new();
        commands.iter().for_each(|command| entry.push(command));
        let item = ApplyItem {
            at: LogPoint { term: Term(1), index: LogIndex(self.index) },
            payload: Some(entry.finish(TimestampMs(1_700_000_000_000))),
            ..ApplyItem::default()
        };
        self.state.apply(&[item]).expect("sound state").remove(0)
    }

    /// Appends once for each of the producers, and expects all appends to be accepted.
    fn append_all(&mut self, producers: impl Iterator<Item = u64>, sequence: u64) {
        let commands: Vec<_> = producers.map(|producer| append(producer, sequence)).collect();
        for chunk in commands.chunks(1000) {
            for outcome in self.apply(chunk) {
                assert!(is_new(&outcome), "{outcome:?}");
            }
        }
    }

    fn raise(&mut self) {
        let raise = Command::RaiseLevel(RaiseLevel {
            level: FormatLevel::V0_7,
            version: "0.7.0".to_owned(),
        });
        let outcomes = self.apply(&[raise]);
        assert_eq!(outcomes[0].result, Ok(Accepted::Raised(FormatLevel::V0_7)));
    }

    fn remembered(&self) -> u64 {
        let log = self.state.reader().and_then(|reader| reader.log(&name()));
        log.expect("sound state").expect("the log exists").producers
    }

    /// Whether a repetition is recognised.
    fn knows(&mut self, producer: u64, sequence: u64) -> bool {
        // On a copy, because the append of an unknown producer changes the state.
        let (state, index) = (self.state.clone(), self.index);
        let outcome = self.apply(&[append(producer, sequence)]).remove(0);
        (self.state, self.index) = (state, index);
        matches!(&outcome.result, Ok(Accepted::Appended(parts)) if parts[0].deduplicated)
    }
}

fn is_new(outcome: &Outcome) -> bool {
    matches!(&outcome.result, Ok(Accepted::Appended(parts)) if !parts[0].deduplicated)
}

const FULL: u64 = limited::MAX_PRODUCERS;
const EVICTED: u64 = limited::EVICTED as u64;

#[test]
fn the_producer_that_was_idle_longest_is_evicted() {
    let mut group = Group::new();
    // Written at the first level, like the state of an earlier release.
    group.append_all(0..FULL, 0);
    let refused = group.apply(&[append(FULL, 0)]).remove(0);
    assert!(matches!(refused.result, Err(Refused::TooManyProducers { .. })), "{refused:?}");
    group.raise();
    // The first ones are busy. Two of them append as many times as leave their head empty.
    (1..16).for_each(|sequence| group.append_all(0..2, sequence));
    group.append_all(2..300, 1);
    group.append_all(FULL..FULL + 1, 0);
    assert_eq!(group.remembered(), FULL - EVICTED + 1);
    for producer in [0, 1, 2, 150, 299] {
        assert!(group.knows(producer, 0), "producer {producer} is busy");
    }
    for (producer, known) in [(300, false), (299 + EVICTED, false), (300 + EVICTED, true)] {
        assert_eq!(group.knows(producer, 0), known, "producer {producer}");
    }
    // The same holds within one entry.
    group.append_all(FULL + 1..FULL + 1 + 3 * EVICTED, 0);
    assert!(group.remembered() <= FULL);
    assert!(group.knows(0, 15) && group.knows(299, 1), "still not the ones idle longest");
    assert!(group.knows(FULL + 3 * EVICTED, 0));
}

#[test]
fn the_clock_of_a_new_group_counts_the_time_before_its_first_use() {
    const DAY: u64 = 86_400_000;
    // Entries that were built before the level rose have no tenure.
    for in_flight in 0..3 {
        let mut group = Group::new();
        let raise = RaiseLevel { level: FormatLevel::V0_8, version: "0.8.0".to_owned() };
        group.apply(&[raise.into()]);
        (0..in_flight).for_each(|sequence| drop(group.apply(&[append(2, sequence)])));
        let clock = |group: &Group| group.state.reader().expect("sound state").clock();
        let later = TimestampMs(clock(&group).expect("it has started").0 + DAY);
        let mut entry = EntryBuilder::with_tenure(Tenure { term: Term(1), ms: DAY });
        entry.push(&append(1, 0));
        let at = LogPoint { term: Term(1), index: LogIndex(group.index + 1) };
        let item = ApplyItem { at, payload: Some(entry.finish(later)), ..ApplyItem::default() };
        group.state.apply(&[item]).expect("sound state");
        assert_eq!(clock(&group), Some(later), "after {in_flight} entries without a tenure");
    }
}
