//! The contract of `docs/kafka/compaction.md`, for readers of any speed and trims at any time.
//!
//! The model is the list of all records. Readers use the source or its mirror, while the policy
//! changes, steps of compaction are delayed, and the source is replaced by a restored copy.

use std::collections::{BTreeMap, BTreeSet};

use proptest::{collection::vec, option, prelude::*, sample::select};
use quorate_state_machine::{
    command::{Compact, SetRetention},
    keys,
    level::FormatLevel,
    mirror::Role,
    outcome::Refused,
    retention::Retention,
    table::Policy,
    types::Offset,
};

use super::site::{KEEP_MS, Site};
use crate::{
    copies::name,
    mirrors::{self, Runner},
    tables::{Change, trim},
};

/// `min.compaction.lag.ms` and `retention.ms`.
const LAG_MS: u64 = 60;
const RETENTION_MS: u64 = 300;

const BOTH: Policy = Policy::CompactAndDelete { max_age_ms: Some(RETENTION_MS), max_bytes: None };

#[derive(Clone, Debug)]
enum Step {
    Produce(Vec<Change<'static>>),
    Wait(u64),
    Trim(u64),
    Retain,
    /// At each site, a step of compaction is applied. With `delays`, the next one is read already.
    Compact {
        delays: bool,
    },
    SetPolicy(Policy),
    Mirror {
        lacks_rows: bool,
    },
    Restore,
    /// The mirror reaches the level of 0.10.0, and perhaps the source too.
    Upgrade {
        both: bool,
    },
    /// A reader begins at each site, and takes this many records in each fetch.
    Begin(usize),
    /// The readers whose bits are set fetch once.
    Fetch(u8),
}

fn a_step() -> impl Strategy<Value = Step> {
    let change = (select(&["a", "b", "c", "d"][..]), option::weighted(0.6, Just("value")));
    let policy = select(&[Policy::Compact, Policy::Compact, BOTH, Policy::Delete][..]);
    prop_oneof![
        10 => vec(change, 1..3).prop_map(Step::Produce),
        5 => select(&[1, 10, LAG_MS, KEEP_MS - 1, KEEP_MS][..]).prop_map(Step::Wait),
        4 => (1..5_u64).prop_map(Step::Trim),
        2 => Just(Step::Retain),
        6 => any::<bool>().prop_map(|delays| Step::Compact { delays }),
        2 => policy.prop_map(Step::SetPolicy),
        5 => prop::bool::weighted(0.1).prop_map(|lacks_rows| Step::Mirror { lacks_rows }),
        1 => Just(Step::Restore),
        2 => any::<bool>().prop_map(|both| Step::Upgrade { both }),
        4 => (1..4_usize).prop_map(Step::Begin),
        5 => any::<u8>().prop_map(Step::Fetch),
    ]
}

struct Record {
    key: &'static str,
    is_tombstone: bool,
    appended_ms: u64,
    /// When it left the source's log.
    trimmed_ms: Option<u64>,
}

struct Reader {
    site: usize,
    speed: usize,
    began_ms: u64,
    /// The earliest offset and the end when it began.
    first: u64,
    noted_end: u64,
    next: u64,
    got: Vec<u64>,
}

struct World {
    /// The source and its mirror.
    sites: [Site; 2],
    runner: Runner,
    proposed: [Option<Compact>; 2],
    policy: Policy,
    records: Vec<Record>,
    /// A policy has allowed the deletion of the records below this offset.
    deletable: u64,
    readers: Vec<Reader>,
}

impl World {
    fn new(compacts: bool) -> Self {
        let mut source = Site::topic(FormatLevel::V0_9, compacts);
        let policy = if compacts { Policy::Compact } else { Policy::Delete };
        let retention =
            Some(Retention { max_age_ms: Some(log_age(policy)), ..Retention::default() });
        source.ok(SetRetention { name: name(), retention, incarnation: None });
        let mut mirror = Site::empty(FormatLevel::V0_9);
        mirror.ok(mirrors::change(mirrors::create(Role::Copy, 0)));
        let mut runner = Runner::start(&mut mirror.group);
        mirror.ok(runner.next(source.export(Offset(0), false)));
        Self {
            sites: [source, mirror],
            runner,
            proposed: [None, None],
            policy,
            records: Vec::new(),
            deletable: 0,
            readers: Vec::new(),
        }
    }

    fn now_ms(&self) -> u64 {
        self.sites[0].elapsed_ms
    }

    fn take(&mut self, step: Step) {
        let now_ms = self.now_ms();
        let [source, mirror] = &mut self.sites;
        match step {
            Step::Produce(changes) => {
                source.produce(&changes);
                self.records.extend(changes.into_iter().map(|(key, value)| Record {
                    key,
                    is_tombstone: value.is_none(),
                    appended_ms: now_ms,
                    trimmed_ms: None,
                }));
            }
            Step::Wait(ms) => self.sites.iter_mut().for_each(|site| site.wait(ms)),
            Step::Trim(records) => {
                let before = (source.log().start_offset.0 + records).min(self.records.len() as u64);
                let trimmed = source.run(trim(before));
                assert!(matches!(trimmed, Ok(_) | Err(Refused::RowsNotReady(_))), "{trimmed:?}");
                if self.policy != Policy::Compact {
                    assert!(source.earliest() >= before, "DeleteRecords deletes at once");
                    self.deletable = self.deletable.max(before);
                }
            }
            Step::Retain => {
                let start = source.log().start_offset.0 as usize;
                source.retain();
                let trimmed = &self.records[start..source.log().start_offset.0 as usize];
                assert!(trimmed.iter().all(|record| record.appended_ms + LAG_MS <= now_ms));
            }
            Step::Compact { delays } => {
                for (site, proposed) in self.sites.iter_mut().zip(&mut self.proposed) {
                    if let Some(step) = proposed.take().or_else(|| site.due_step()) {
                        site.ok(step);
                    }
                    *proposed = site.due_step().filter(|_| delays);
                }
            }
            Step::SetPolicy(policy) => {
                source.set_policy(policy, log_age(policy));
                self.policy = policy;
            }
            Step::Mirror { lacks_rows } => {
                let update = source.export(mirror.log().next_offset, lacks_rows);
                // With all rows, the mirror also inherits the tombstones that its source has forgotten.
                if update.rows.reset {
                    self.readers.retain(|reader| reader.site == 0);
                }
                mirror.ok(self.runner.next(update));
            }
            Step::Upgrade { both } => {
                mirror.upgrade();
                if both {
                    source.upgrade();
                }
            }
            Step::Restore => *source = source.restored(),
            Step::Begin(speed) => {
                for site in 0..2 {
                    let reader = self.advance(self.begin(site, speed));
                    self.readers.extend(reader);
                }
            }
            Step::Fetch(bits) => {
                let readers = std::mem::take(&mut self.readers).into_iter().enumerate();
                let fetch = |(index, reader): (usize, Reader)| match (bits >> (index % 8)) & 1 {
                    0 => Some(reader),
                    _ => self.advance(reader),
                };
                self.readers = readers.filter_map(fetch).collect();
            }
        }
        self.check_what_is_served();
    }

    fn begin(&self, site: usize, speed: usize) -> Reader {
        let first = self.sites[site].earliest();
        let noted_end = self.sites[site].log().next_offset.0;
        Reader {
            site,
            speed,
            began_ms: self.now_ms(),
            first,
            noted_end,
            next: first,
            got: Vec::new(),
        }
    }

    /// The offset of each key's value after these records.
    fn fold(&self, offsets: impl IntoIterator<Item = u64>) -> BTreeMap<&'static str, u64> {
        let mut state = BTreeMap::new();
        for offset in offsets {
            match self.records[offset as usize] {
                Record { key, is_tombstone: true, .. } => state.remove(key),
                Record { key, .. } => state.insert(key, offset),
            };
        }
        state
    }

    /// Fetches once, and checks the reader's state. Returns the reader unless it has ended.
    fn advance(&self, mut reader: Reader) -> Option<Reader> {
        let site = &self.sites[reader.site];
        if reader.next < site.earliest() {
            return None;
        }
        let log = site.log();
        let from = reader.next;
        let fetched = site.fetch(from, reader.speed);
        reader.next = fetched.last().map_or(log.next_offset.0, |last| last + 1);
        reader.got.extend(fetched);
        assert!(reader.got.is_sorted_by(|a, b| a < b));
        let check = |end: u64| {
            let expected = self.fold(reader.first..end);
            let mut state = self.fold(reader.got.iter().copied().filter(|offset| *offset < end));
            // A slow reader may keep a deleted key, but still has the latest value of all others.
            if self.now_ms() >= reader.began_ms + KEEP_MS {
                state.retain(|key, _| expected.contains_key(key));
            }
            assert_eq!(state, expected, "site {} up to {end}: {:?}", reader.site, reader.got);
        };
        if (from..=reader.next).contains(&reader.noted_end)
            && log.start_offset.0 <= reader.noted_end
        {
            check(reader.noted_end);
        }
        if reader.next == log.next_offset.0 {
            check(reader.next);
            return None;
        }
        Some(reader)
    }

    /// Each record that the source doesn't serve was removed for a reason.
    fn check_what_is_served(&mut self) {
        let now_ms = self.now_ms();
        let source = &self.sites[0];
        if self.policy != Policy::Compact {
            let expired = |record: &Record| record.appended_ms + RETENTION_MS <= now_ms;
            self.deletable = self.deletable.max(self.records.partition_point(expired) as u64);
        }
        let earliest = source.earliest();
        assert!(earliest.max(self.sites[1].earliest()) <= self.deletable);
        let served = source.served();
        let start = source.log().start_offset.0;
        for offset in earliest..start {
            let (record, later) = self.records[offset as usize..].split_first_mut().unwrap();
            let trimmed_ms = *record.trimmed_ms.get_or_insert(now_ms);
            // A batch has at most two records, and is compacted as a whole.
            let compacted = later.iter().take(((start - offset - 1) as usize).max(1));
            let is_replaced = compacted.map(|later| later.key).any(|key| key == record.key);
            let is_forgotten = record.is_tombstone && trimmed_ms + KEEP_MS <= now_ms;
            assert!(is_replaced || is_forgotten || served.contains(&offset), "{offset} is missing");
        }
        for site in 0..2 {
            self.advance(self.begin(site, usize::MAX));
        }
    }

    /// Without further appends, both sites end with exactly what the policy keeps.
    fn finish(mut self) {
        while !self.readers.is_empty() {
            self.take(Step::Fetch(u8::MAX));
        }
        for _ in 0..3 {
            for step in [Step::Wait(RETENTION_MS), Step::Retain, Step::Mirror { lacks_rows: false }]
            {
                self.take(step);
                self.sites.iter_mut().for_each(Site::settle);
            }
        }
        let mut offsets = self.sites[0].earliest()..self.records.len() as u64;
        let mut kept: BTreeSet<u64> = self.fold(offsets.clone()).into_values().collect();
        kept.extend(offsets.next_back());
        kept.retain(|_| self.policy == Policy::Compact);
        for site in &self.sites {
            assert_eq!(BTreeSet::from_iter(site.served()), kept);
            let stored = site.group.state.rows().filter(|(key, _)| key[0] >= keys::ROW);
            assert_eq!(stored.count(), 2 * kept.len(), "only the rows and their listings stay");
        }
    }
}

fn log_age(policy: Policy) -> u64 {
    if policy == Policy::Delete { RETENTION_MS } else { LAG_MS }
}

proptest! {
    #[test]
    fn readers_of_any_speed_get_what_kafka_promises(compacts: bool, steps in vec(a_step(), 0..70)) {
        let mut world = World::new(compacts);
        steps.into_iter().for_each(|step| world.take(step));
        world.finish();
    }
}
