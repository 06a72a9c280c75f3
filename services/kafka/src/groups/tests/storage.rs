//! Names, records and limits.

use std::{collections::BTreeMap, time::Duration};

use kafka_protocol::ResponseError::*;
use proptest::{prelude::*, test_runner::RngSeed};
use quorate_client::{Batch, Record};

use super::{SESSION, join, root, who};
use crate::groups::{
    Answer, names,
    rebalance::INITIAL_DELAY,
    registry::{MAX_GROUP_BYTES, MAX_LOG_BYTES, MAX_NAME_BYTES, Registry, Time},
    stored::{self, Replay, StoredGroup, StoredMember},
};

const DAY_MS: u64 = 86_400_000;

fn joins(registry: &mut Registry, name: &str, bytes: usize) -> Answer<()> {
    let join = join(&format!("m{}", registry.bytes()), true, &["range"], &vec![0; bytes]);
    registry.change(name, root(), Time::default(), |group, capacity| {
        group.join(join, capacity, Time::default().running)?;
        Ok(())
    })
}

/// The time of a coordinator that has been running since the Unix epoch.
fn at(unix_ms: u64) -> Time {
    Time { running: Duration::from_millis(unix_ms), unix_ms }
}

fn commits(registry: &mut Registry, partitions: i32, unix_ms: u64) -> Answer<()> {
    let time = at(unix_ms);
    registry.change("g", root(), time, |group, capacity| {
        group.use_topics(&BTreeMap::from([("t", partitions)]), capacity)?;
        group.note_use(time);
        Ok(())
    })
}

#[test]
fn names_and_records_keep_their_stored_form() {
    assert_eq!(names::cursor_name("billing.v2"), "kafka:billing.v2");
    assert_eq!(names::cursor_name("my group"), "kafka:my_group@2NX0sBz_RuB-xDW1suyPTrNZnLdPzevd");
    assert_eq!(names::log_name(names::hash("123456789") % names::LOGS), "_kafka/groups/3");
    let group = StoredGroup { generation: 7, stable: true, ..StoredGroup::default() };
    let record = Record::new(&b"\x10\x01\x1a\x04\x20\x07\x40\x01"[..]).with_key("g");
    assert_eq!(stored::records("g", Some(&group)), [record]);
}

#[test]
fn a_group_of_several_records_counts_only_when_it_is_complete() {
    let name = "n".repeat(MAX_NAME_BYTES);
    let records = |generation| {
        let assignment = vec![generation as u8; 3 << 20].into();
        let members = vec![StoredMember { assignment, ..StoredMember::default() }];
        let group = StoredGroup { generation, members, ..StoredGroup::default() };
        (stored::records(&name, Some(&group)), group)
    };
    let mut replay = Replay::default();
    let mut push = |records: &[Record]| {
        for record in records {
            Batch::of([record.clone()]).expect("it is within the limits");
            replay.push(record).unwrap();
        }
        replay.groups.get(&name).cloned()
    };
    let ((first, one), (second, _), (third, three)) = (records(1), records(2), records(3));
    assert!(push(&first) == Some(one.clone()));
    assert!(push(&second[..3]) == Some(one));
    assert!(push(&third) == Some(three));
    assert!(push(&stored::records(&name, None)).is_none());
}

#[test]
fn memory_is_bounded_and_comes_back() {
    let mut registry = Registry::default();
    assert_eq!(joins(&mut registry, "a", MAX_GROUP_BYTES), Err(GroupMaxSizeReached));
    assert_eq!(commits(&mut registry, i32::MAX, 0), Err(InvalidCommitOffsetSize));
    assert_eq!(joins(&mut registry, &"n".repeat(1 << 15), 0), Err(InvalidGroupId));
    assert_eq!((registry.bytes(), registry.revision()), (0, 0), "a refusal leaves nothing");
    let joined = ["a", "a", "b", "c", "d"].map(|name| joins(&mut registry, name, 4 << 20).is_ok());
    assert_eq!(joined, [true, false, true, true, false]);
    assert!(registry.bytes() <= MAX_LOG_BYTES);

    let time = Time { running: INITIAL_DELAY, unix_ms: 0 };
    registry.tick(time);
    let large = vec![0; 3 << 20];
    let synced = registry.change("a", root(), time, |group, capacity| {
        let all = BTreeMap::from([("m0", &large[..])]);
        group.sync(who("m0", 1), (None, None), &all, capacity, time.running)
    });
    assert_eq!(synced.err(), Some(GroupMaxSizeReached));
    registry.tick(Time { running: INITIAL_DELAY + SESSION, unix_ms: 0 });
    assert!(registry.bytes() < 10_000);
}

#[test]
fn a_group_is_abandoned_a_week_after_its_last_member_or_commit() {
    let mut registry = Registry::default();
    let abandoned = |registry: &Registry, day: u64| {
        let time = at(day * DAY_MS);
        registry
            .iter()
            .any(|(_, group)| group.is_abandoned(time, Duration::from_millis(7 * DAY_MS)))
    };
    commits(&mut registry, 1, 0).unwrap();
    commits(&mut registry, 1, 1000).unwrap();
    assert_eq!(registry.revision(), 1, "most commits don't store the group");
    commits(&mut registry, 1, 5 * DAY_MS).unwrap();
    assert!(!abandoned(&registry, 12) && abandoned(&registry, 13));
    joins(&mut registry, "g", 0).unwrap();
    assert!(!abandoned(&registry, 100));
    registry.tick(Time { running: INITIAL_DELAY, unix_ms: 5 * DAY_MS });
    registry.tick(at(100 * DAY_MS));
    assert!(!abandoned(&registry, 107) && abandoned(&registry, 108));
}

#[test]
fn only_the_time_with_a_coordinator_counts_towards_expiry() {
    let day = Duration::from_millis(DAY_MS);
    let is_abandoned =
        |registry: &Registry, time| registry.get("g").unwrap().is_abandoned(time, 7 * day);
    let successor = |mut registry: Registry, time| {
        let (name, group) = registry.take_unstored(false).pop().expect("the group is stored");
        Registry::restore([(name, group.unwrap())].into(), time)
    };
    let mut registry = Registry::default();
    commits(&mut registry, 1, 0).unwrap();
    // The cluster runs for one day in each month.
    for month in 1..=8 {
        let start = Time { running: Duration::ZERO, unix_ms: month * 30 * DAY_MS };
        registry = successor(registry, start);
        assert!(!is_abandoned(&registry, start), "month {month}");
        let end = Time { running: day, unix_ms: start.unix_ms + DAY_MS };
        registry.tick(end);
        assert_eq!(is_abandoned(&registry, end), month == 8, "month {month}");
    }

    // A commit starts the count again, even at a gateway whose wall clock is far behind.
    registry = successor(registry, at(0));
    commits(&mut registry, 1, 0).unwrap();
    assert!(!is_abandoned(&successor(registry, at(0)), at(7 * DAY_MS)));
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn every_group_has_a_valid_cursor_of_its_own(group in "[a@ é]{0,3}|a{55,61}|\\PC{0,80}") {
        let cursor = names::cursor_name(&group);
        let valid = |c: char| c.is_ascii_alphanumeric() || "._-/:@{}".contains(c);
        prop_assert!(cursor.len() <= 64 && cursor.chars().all(valid), "{cursor}");
        for other in [&cursor["kafka:".len()..], &group.replace(' ', "_"), &format!("{group}a")] {
            prop_assert_eq!(names::cursor_name(other) == cursor, other == group);
        }
    }

    #[test]
    fn any_metadata_or_record_is_read_within_its_bytes(
        bytes in prop::collection::vec(prop_oneof![4 => 0..3_u8, 1 => any::<u8>()], 0..40),
    ) {
        let topics = join("m", true, &["p"], &bytes).profile.subscription("consumer", "p");
        prop_assert!(topics.iter().flatten().map(|topic| topic.len() + 2).sum::<usize>() <= bytes.len());
        let mut replay = Replay::default();
        prop_assert!(replay.push(&Record::new(bytes)).is_ok() || replay.groups.is_empty());
    }
}
