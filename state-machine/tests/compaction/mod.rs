//! Compacted topics. `contract` has the property, and these are the cases that it doesn't reach.

mod contract;
mod forks;
mod layout;
pub(crate) mod site;
mod workers;

use quorate_state_machine::{
    command::*,
    keys,
    level::FormatLevel,
    limits::COMPACTION_STEP_ROWS,
    outcome::Refused,
    read::RowCheck,
    retention::Retention,
    table::Policy,
    types::Offset,
    view::{Write, Writes},
};

use self::site::{KEEP_MS, Site};
use crate::{
    copies::{self, name},
    tables::{trim, write},
};

#[test]
fn a_topic_of_an_earlier_level_gets_back_the_tombstones_that_are_still_in_its_log() {
    let mut site = Site::topic(FormatLevel::V0_8, true);
    let retention = Some(Retention { max_age_ms: Some(KEEP_MS), ..Retention::default() });
    site.ok(SetRetention { name: name(), retention, incarnation: None });
    site.produce(&[("gone", Some("1")), ("kept", Some("1"))]);
    site.produce(&[("gone", None)]);
    site.wait(KEEP_MS);
    site.produce(&[("other", Some("1"))]);
    assert_eq!(site.group.state.reader().unwrap().row(&site.log(), b"gone"), Ok(None));

    site.ok(RaiseLevel { level: FormatLevel::V0_9, version: "0.9.0".to_owned() });
    site.retain();
    assert_eq!(site.served(), [0, 1, 2, 3]);
    site.ok(write(&[("kept", Some("2"))], &[("kept", Some(1)), ("gone", None)]));
    site.settle();
    site.retain();
    assert_eq!(site.served(), [1, 2, 3, 4]);
}

#[test]
fn keys_are_used_only_while_the_rows_are_the_fold_of_the_log() {
    let mut site = Site::topic(FormatLevel::V0_9, false);
    site.ok(copies::append(None, None));
    site.produce(&[("a", Some("1")), (&"k".repeat(5000), Some("1"))]);
    site.set_policy(Policy::Compact, 1);
    let update = || write(&[("a", Some("2"))], &[("a", Some(2))]);
    assert_eq!(site.run(update()), Err(Refused::RowsNotReady(name())));
    assert_eq!(site.run(trim(4)), Err(Refused::RowsNotReady(name())));
    assert!(matches!(site.run(copies::append(None, None)), Err(Refused::BadKey { .. })));
    let mut restored = site.restored();
    site.settle();
    for site in [&mut site, &mut restored] {
        site.ok(update());
        site.ok(trim(5));
        assert_eq!(site.restored().served(), [3, 4], "only records without a key are dropped");
    }

    site.set_policy(Policy::Delete, 1000);
    site.ok(copies::append(None, None));
    assert_eq!(site.run(update()), Err(Refused::NoKeyAccess(name())));
    assert_eq!(site.served(), [3, 4, 5, 6]);
}

#[test]
fn a_row_that_the_policy_has_deleted_meets_no_condition_although_it_is_still_stored() {
    let mut site = Site::topic(FormatLevel::V0_9, true);
    site.set_policy(Policy::CompactAndDelete { max_age_ms: None, max_bytes: None }, 1000);
    site.produce(&[("a", Some("1"))]);
    site.produce(&[("b", Some("1"))]);
    let update = |key, offset| write(&[(key, Some("2"))], &[(key, offset)]);
    assert_eq!(site.run(update("b", Some(1))), Err(Refused::NoKeyAccess(name())));
    site.upgrade();
    site.ok(trim(1));
    let refused = site.run(update("a", Some(0)));
    assert!(matches!(refused, Err(Refused::KeyMismatch { actual: None, .. })), "{refused:?}");
    site.ok(update("a", None));
    site.ok(update("b", Some(1)));
    site.settle();
}

#[test]
fn a_limit_on_the_size_counts_what_is_left_after_compaction() {
    let mut site = Site::topic(FormatLevel::V0_9, true);
    site.set_policy(Policy::CompactAndDelete { max_age_ms: None, max_bytes: Some(250) }, 1);
    let value = "v".repeat(95);
    let mut produce = |keys: &[&str]| {
        keys.iter().for_each(|key| site.produce(&[(key, Some(&value))]));
        site.wait(1);
        site.retain();
        site.settle();
        site.served()
    };
    assert_eq!(produce(&["a", "b", "b", "b", "b"]), [0, 4]);
    assert_eq!(produce(&["b", "c"]), [0, 5, 6]);
    assert_eq!(produce(&["d", "e"]), [6, 7, 8]);
}

#[test]
fn work_that_exceeds_one_step_is_finished_without_appends() {
    let names: Vec<String> = (0..COMPACTION_STEP_ROWS + 9).map(|n| n.to_string()).collect();
    let end = 2 * names.len() as u64;
    let expiring = Policy::CompactAndDelete { max_age_ms: Some(5), max_bytes: Some(1 << 30) };
    for (policy, kept) in [(Policy::Compact, vec![end - 1]), (expiring, vec![])] {
        let mut site = Site::topic(FormatLevel::V0_9, true);
        site.set_policy(policy, 1);
        for value in [Some("1"), None] {
            site.produce(&names.iter().map(|key| (key.as_str(), value)).collect::<Vec<_>>());
        }
        for _ in 0..2 {
            site.wait(KEEP_MS);
            site.retain();
            site.settle();
        }
        assert_eq!(site.served(), kept);
        let stored = site.group.state.rows().filter(|(key, _)| key[0] >= keys::ROW);
        assert_eq!(stored.count(), 2 * kept.len());
    }
}

#[test]
fn replaced_rows_are_verified_and_are_deleted_with_their_log() {
    let mut site = Site::topic(FormatLevel::V0_9, true);
    site.produce(&[("a", Some("1"))]);
    site.produce(&[("a", Some("2"))]);
    let log = site.log();
    let row = keys::replaced_row(log.incarnation, Offset(0));
    for key in [row, keys::successor(log.incarnation, Offset(1), Offset(0))] {
        let mut damaged = site.group.state.clone();
        damaged.write(Writes(vec![Write::Delete(key)]));
        let mut check = RowCheck::default();
        let mut steps = std::iter::repeat_with(|| damaged.reader()?.check_rows(&log, &mut check));
        assert!(steps.find(|step| *step != Ok(true)).unwrap().is_err());
    }
    site.ok(trim(2));
    site.ok(DeleteLog { name: name(), incarnation: None });
    assert_eq!(site.group.state.rows().filter(|(key, _)| key[0] >= keys::ROW).count(), 0);
}
