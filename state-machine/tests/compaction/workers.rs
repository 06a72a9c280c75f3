//! Ordered cursors among compacted records. The model is the list of all records.

use std::collections::BTreeMap;

use proptest::{collection::vec, prelude::*, sample::select};
use quorate_state_machine::{
    command::{Acknowledge, ClaimRecords, Release, SetCursor},
    cursor::{Ack, Ask, Claimed, Mode, Span, Start},
    level::FormatLevel,
    outcome::{Accepted, Refused},
    read::CursorDescription,
    table::Policy,
    types::{Offset, TimestampMs},
};

use super::site::Site;
use crate::{copies::id, tables::trim};

fn topic() -> Site {
    let mut site = Site::topic(FormatLevel::V0_9, true);
    site.upgrade();
    site
}

/// Compaction has kept the offsets 2, 4 and 5, and the log has offset 6.
fn compacted_topic() -> Site {
    let mut site = topic();
    for key in ["a", "a", "a", "b", "b", "c", "d"] {
        site.produce(&[(key, Some("1"))]);
    }
    site.ok(trim(6));
    site
}

fn claiming(mode: Mode, compacted: bool) -> ClaimRecords {
    let ask = Ask {
        attempt: [1; 16],
        worker: "w".into(),
        lease_ms: 1_000_000,
        max_records: 9,
        max_deliveries: None,
        compacted,
        create: Some((mode, Start::Oldest)),
    };
    ClaimRecords { id: id("c"), ask }
}

fn claim(site: &mut Site, mode: Mode, compacted: bool) -> Claimed {
    match site.ok(claiming(mode, compacted)) {
        Accepted::Claimed(_, claimed) => *claimed,
        other => panic!("{other:?}"),
    }
}

fn acknowledge(site: &mut Site, claimed: &Claimed, offsets: &[u64], release: bool) {
    let done = offsets.iter().map(|at| Span { from: Offset(*at), to: Offset(at + 1) }).collect();
    let ack = Ack { claim: claimed.claim.unwrap(), done, release, ..Ack::default() };
    site.ok(Acknowledge { id: id("c"), ack });
}

fn rewind(site: &mut Site) {
    site.ok(SetCursor { id: id("c"), mode: Mode::Ordered, to: Some(Start::Oldest), hold: None });
}

fn cursor(site: &Site) -> CursorDescription {
    site.group.state.reader().unwrap().cursor(&site.log(), &id("c").name).unwrap().unwrap()
}

#[test]
fn a_worker_that_leaves_out_compacted_records_is_told_so_and_keeps_working() {
    for mode in [Mode::Ordered, Mode::Shared] {
        let mut site = compacted_topic();
        let claimed = claim(&mut site, mode, mode == Mode::Shared);
        assert_eq!((claimed.handed[0].span.from.0, claimed.missed), (6, None));
        assert!(claimed.skips_compacted);
        acknowledge(&mut site, &claimed, &[6], true);
        assert!(!claim(&mut site, mode, false).skips_compacted);
    }
    let mut site = compacted_topic();
    rewind(&mut site);
    let claimed = claim(&mut site, Mode::Ordered, false);
    assert_eq!((claimed.handed[0].span.from.0, claimed.missed.unwrap().span.to.0), (6, 6));
    assert!(claimed.skips_compacted);
    acknowledge(&mut site, &claimed, &[6], true);
    assert_eq!(cursor(&site).records, 0);
}

#[test]
fn only_what_the_policy_has_deleted_is_missed() {
    let mut site = compacted_topic();
    rewind(&mut site);
    site.set_policy(Policy::CompactAndDelete { max_age_ms: None, max_bytes: None }, 1000);
    site.ok(trim(3));
    assert_eq!(cursor(&site).missed, 3);
    let claimed = claim(&mut site, Mode::Ordered, true);
    assert_eq!((claimed.handed[0].span.from.0, claimed.missed.unwrap().records), (3, 3));
    acknowledge(&mut site, &claimed, &[4, 5, 6], false);
    assert_eq!(cursor(&site).missed, 3);
}

#[test]
fn an_untried_record_after_a_gap_uses_no_attempt() {
    let mut site = compacted_topic();
    let first = claim(&mut site, Mode::Ordered, true);
    site.ok(Release { id: id("c"), claim: first.claim.unwrap(), untried_from: Offset(2) });
    assert_eq!(claim(&mut site, Mode::Ordered, true).handed[0].deliveries, 1);
}

#[test]
fn a_lower_level_keeps_cursors_at_the_start_of_the_log() {
    let mut site = Site::topic(FormatLevel::V0_9, true);
    site.produce(&[("a", Some("1"))]);
    site.ok(trim(1));
    rewind(&mut site);
    assert_eq!(cursor(&site).cursor.position, Offset(1));
    assert!(matches!(site.run(claiming(Mode::Ordered, true)), Err(Refused::Undecodable(_))));
}

#[derive(Clone, Debug)]
enum Step {
    Produce(&'static str),
    Trim(u64),
    Compact,
    /// The worker acknowledges up to this many records, each in a span of its own.
    Work(usize),
    Restart,
    Rewind,
}

fn a_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        10 => select(&["a", "b", "c", "d"][..]).prop_map(Step::Produce),
        4 => (1..6_u64).prop_map(Step::Trim),
        2 => Just(Step::Compact),
        3 => (1..4_usize).prop_map(Step::Work),
        2 => Just(Step::Restart),
        1 => Just(Step::Rewind),
    ]
}

struct World {
    site: Site,
    claimed: Claimed,
    /// The key and the timestamp of each record.
    records: Vec<(&'static str, TimestampMs)>,
    /// The last offset of each key that the worker has processed since the last rewind.
    seen: BTreeMap<&'static str, u64>,
}

impl World {
    fn take(&mut self, step: &Step) {
        let site = &mut self.site;
        match *step {
            Step::Produce(key) => {
                site.wait(1);
                site.produce(&[(key, Some("1"))]);
                self.records.push((key, site.log().last_timestamp));
            }
            Step::Trim(records) => {
                site.ok(trim((site.log().start_offset.0 + records).min(self.records.len() as u64)));
            }
            Step::Compact => site.settle(),
            Step::Work(count) => {
                let offsets = site.fetch(cursor(site).cursor.position.0, count);
                acknowledge(site, &self.claimed, &offsets, false);
                self.seen.extend(offsets.iter().map(|at| (self.records[*at as usize].0, *at)));
            }
            Step::Restart => acknowledge(site, &self.claimed, &[], true),
            Step::Rewind => {
                rewind(site);
                self.seen.clear();
            }
        }
        if matches!(step, Step::Restart | Step::Rewind) {
            self.claimed = claim(site, Mode::Ordered, true);
            assert_eq!((self.claimed.missed, self.claimed.skips_compacted), (None, false));
        }
    }

    fn check_lag(&self) {
        let found = cursor(&self.site);
        let ahead = self.site.fetch(found.cursor.position.0, usize::MAX);
        let end = self.records.len() as u64;
        let most = ahead.first().map_or(0, |first| end - first);
        assert!((ahead.len() as u64..=most).contains(&found.records), "{found:?} for {ahead:?}");
        assert_eq!(found.oldest, ahead.first().map(|first| self.records[*first as usize].1));
        assert_eq!(found.missed, 0);
    }

    fn check_times(&self) {
        let log = self.site.log();
        let reader = self.site.group.state.reader().unwrap();
        for (offset, (_, time)) in (0..log.start_offset.0).zip(&self.records) {
            let found = reader.compacted_since(&log, *time).unwrap();
            assert_eq!(self.site.fetch(found.0, 1), self.site.fetch(offset, 1));
        }
    }
}

proptest! {
    #[test]
    fn a_worker_of_any_speed_ends_with_the_latest_record_of_each_key(steps in vec(a_step(), 0..50)) {
        let mut site = topic();
        let claimed = claim(&mut site, Mode::Ordered, true);
        let mut world = World { site, claimed, records: Vec::new(), seen: BTreeMap::new() };
        for step in steps.iter().chain([&Step::Work(50)]) {
            world.take(step);
            world.check_lag();
        }
        world.check_times();
        let latest: BTreeMap<_, _> = world.records.iter().map(|(key, _)| *key).zip(0..).collect();
        prop_assert_eq!(world.seen, latest);
    }
}
