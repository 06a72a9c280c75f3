//! The layout of rows at level 15 changes what work costs, and nothing that readers see.

use bytes::Bytes;
use proptest::{collection::vec, option, prelude::*, sample::select};
use quorate_state_machine::{
    apply::commit,
    command::*,
    keys,
    level::FormatLevel,
    limits::COMPACTION_STEP_ROWS,
    read::RowCheck,
    table::{Limits, Policy, Row},
    types::Offset,
    view::{Write, Writes},
};

use super::site::{KEEP_MS, Site};
use crate::{
    copies::name,
    tables::{create, trim},
};

const KEYS: [&str; 4] = ["a", "ab", "b", "c"];
const LARGE: usize = 5000;
const ALL: (usize, usize) = (usize::MAX, usize::MAX);

#[derive(Clone, Debug)]
enum Step {
    /// With the size of the value.
    Put(&'static str, Option<usize>),
    Wait,
    Trim(u64),
    Expire,
    DeletePrefix,
    MakeTopic,
    Compact {
        moves_rows: bool,
    },
}

fn a_step() -> impl Strategy<Value = Step> {
    let size = option::weighted(0.7, select(&[1, LARGE][..]));
    prop_oneof![
        12 => (select(&KEYS[..]), size).prop_map(|(key, size)| Step::Put(key, size)),
        3 => Just(Step::Wait),
        3 => (1..5_u64).prop_map(Step::Trim),
        2 => Just(Step::Expire),
        1 => Just(Step::DeletePrefix),
        1 => Just(Step::MakeTopic),
        4 => any::<bool>().prop_map(|moves_rows| Step::Compact { moves_rows }),
    ]
}

fn table() -> Site {
    let mut site = Site::empty(FormatLevel::V0_9);
    let default_ttl_ms = Some(2 * KEEP_MS);
    site.ok(create(Some(Limits {
        keep_deletions_ms: KEEP_MS,
        default_ttl_ms,
        ..Limits::default()
    })));
    site
}

fn take(site: &mut Site, step: &Step) {
    let log = site.log();
    match *step {
        Step::Put(key, size) => {
            site.produce(&[(key, size.map(|size| "v".repeat(size)).as_deref())])
        }
        Step::Wait => site.wait(KEEP_MS),
        Step::Trim(records) => {
            _ = site.ok(trim(log.next_offset.0.min(log.start_offset.0 + records)))
        }
        Step::Expire => _ = site.ok(ExpireRows { name: name() }),
        Step::DeletePrefix => {
            site.ok(DeleteRows {
                name: name(),
                prefix: "a".into(),
                from_key: Bytes::new(),
                before: None,
                incarnation: None,
                writer_epoch: None,
            });
        }
        Step::MakeTopic => site.set_policy(Policy::Compact, 1000 * KEEP_MS),
        Step::Compact { moves_rows } => {
            if let Some(step) = site.due_step() {
                site.ok(Compact { moves_rows: moves_rows && step.moves_rows, ..step });
            }
        }
    }
}

/// The answers to every kind of read.
fn seen(site: &Site) -> Vec<Vec<Row>> {
    let reader = site.group.state.reader().unwrap();
    let log = site.log();
    let by_offset =
        |from, size| reader.rows_by_offset(&log, (Offset(from), log.next_offset), size).unwrap();
    let mut seen = vec![
        KEYS.iter().filter_map(|key| reader.row(&log, key.as_bytes()).unwrap()).collect(),
        reader.rows(&log, (&[], None), ALL, Default::default()).unwrap().rows,
        reader.rows_in_reverse(&log, (&[], None), ALL, Default::default()).unwrap().rows,
        by_offset(0, ALL),
    ];
    seen.extend((0..log.next_offset.0).step_by(3).map(|from| by_offset(from, (2, LARGE))));
    seen
}

fn stored(site: &Site, keyspace: u8) -> Vec<&Bytes> {
    site.group.state.rows().filter(|(key, _)| key[0] == keyspace).map(|(_, row)| row).collect()
}

proptest! {
    #[test]
    fn an_upgrade_at_any_moment_changes_no_answer(steps in vec(a_step(), 0..50), at in 0..30_usize) {
        let [mut old, mut new] = [table(), table()];
        for (number, step) in steps.iter().enumerate() {
            if number == at {
                new.upgrade();
            }
            take(&mut old, step);
            take(&mut new, step);
            new.verify();
            prop_assert_eq!(seen(&new), seen(&old), "step {}", number);
        }
        new.upgrade();
        new.settle();
        let by_key = stored(&new, keys::ROW);
        prop_assert_eq!(by_key.len() as u64, new.log().table.unwrap().keys, "scans pass no deletion");
        prop_assert!(by_key.iter().all(|row| row.len() < LARGE));
    }
}

#[test]
fn a_topic_is_converted_in_bounded_steps_between_its_appends() {
    let mut site = Site::topic(FormatLevel::V0_9, true);
    let names: Vec<String> = (0..2 * COMPACTION_STEP_ROWS + 9).map(|n| format!("{n:04}")).collect();
    let value = "v".repeat(100);
    site.produce(&names.iter().map(|key| (key.as_str(), Some(&*value))).collect::<Vec<_>>());
    site.upgrade();
    let unmoved =
        |site: &Site| stored(site, keys::ROW).iter().filter(|row| row.len() > 100).count();
    assert_eq!(unmoved(&site), names.len());
    site.ok(site.due_step().unwrap());
    assert_eq!(unmoved(&site), COMPACTION_STEP_ROWS + 9);
    site.produce(&[("0000", None), ("2000", Some(&value))]);
    site.settle();
    assert_eq!(unmoved(&site), 0);
    site.ok(trim(names.len() as u64));
    assert_eq!(site.served(), Vec::from_iter(0..names.len() as u64 + 2));
}

#[test]
fn a_replaced_value_is_neither_read_nor_copied_and_counts_until_it_is_removed() {
    let mut site = Site::topic(FormatLevel::V0_10, true);
    site.produce(&[("a", Some(&"v".repeat(LARGE)))]);
    let bytes = site.log().table.unwrap().bytes;
    let mut without_value = site.group.state.clone();
    let value = keys::row_by_offset(site.log().incarnation, Offset(0));
    without_value.write(Writes(vec![Write::Delete(value)]));

    site.produce(&[("a", None)]);
    commit(&without_value, &site.group.items[site.group.items.len() - 1..]).unwrap();
    assert_eq!(site.log().table.unwrap().stored_bytes(), bytes);
    site.ok(trim(2));
    site.settle();
    assert_eq!(site.log().table.unwrap().stored_bytes(), 0);
}

#[test]
fn any_missing_changed_or_additional_entry_is_found() {
    let mut site = Site::topic(FormatLevel::V0_10, true);
    site.produce(&[("a", Some("1")), ("b", Some("1"))]);
    site.produce(&[("a", None)]);
    let log = site.log();
    let stray = stored(&site, keys::ROW_BY_OFFSET)[0].clone();
    let mut damages = vec![Write::Put(keys::row_by_offset(log.incarnation, Offset(9)), stray)];
    for (key, row) in site.group.state.rows().filter(|(key, _)| keys::OF_TABLE.contains(&key[0])) {
        damages.push(Write::Delete(key[..].into()));
        for at in 0..row.len() {
            let mut changed = row.to_vec();
            changed[at] ^= 1;
            damages.push(Write::Put(key[..].into(), changed.into()));
        }
    }
    for damage in damages {
        let mut damaged = site.group.state.clone();
        damaged.write(Writes(vec![damage.clone()]));
        let mut check = RowCheck::default();
        let mut steps = std::iter::repeat_with(|| damaged.reader()?.check_rows(&log, &mut check));
        assert!(steps.find(|step| *step != Ok(true)).unwrap().is_err(), "{damage:?}");
    }
}
