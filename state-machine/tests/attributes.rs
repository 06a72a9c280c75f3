//! Attributes of logs. Every history is also applied in one batch, with the same result.

use bytes::Bytes;
use proptest::{collection::btree_map, option, prelude::*};
use quorate_state_machine::{
    apply::{ApplyItem, commit},
    attributes::{Attributes, Versioned},
    command::*,
    entry::EntryView,
    keys::ATTRIBUTES,
    level::FormatLevel,
    limits::{MAX_ATTRIBUTE_BYTES, MAX_ATTRIBUTES},
    mirror::Role,
    outcome::{Accepted, Refused},
    retention::Retention,
    table::Limits,
    types::*,
    view::Write,
};

use crate::{
    copies::{Group, append, begin, entry, finish, name, one},
    mirrors::{self, Runner, create_log},
};

fn attributes(value: &str) -> Attributes {
    Attributes::new([("k".to_owned(), value.to_owned())].into()).unwrap()
}

fn create(value: &str) -> CreateLog {
    CreateLog { if_absent: true, attributes: Some(attributes(value)), ..create_log() }
}

fn set(value: &str, expected_version: Option<u64>) -> SetAttributes {
    let attributes = attributes(value);
    SetAttributes { name: name(), attributes, incarnation: None, expected_version }
}

fn versioned(version: u64, value: &str) -> Option<Versioned> {
    Some(Versioned { version, attributes: attributes(value) })
}

fn stored(group: &Group) -> Option<Versioned> {
    let log = group.state.reader().unwrap().with_attributes(group.log()).unwrap();
    log.attributes.map(|attributes| Versioned { version: log.attributes_version, attributes })
}

fn rows(group: &Group) -> usize {
    group.state.rows().filter(|(key, _)| key[0] == ATTRIBUTES).count()
}

fn restore(attributes: Option<Versioned>) -> CopyLogs {
    let mut log = begin(0);
    log.begin.as_mut().unwrap().attributes = attributes;
    one(log)
}

#[test]
fn they_change_only_at_the_expected_version_and_go_with_their_log() {
    let mut group = Group::at(FormatLevel::V0_8);
    for value in ["first", "ignored"] {
        let Accepted::Created(log, _) = group.ok(create(value)) else { panic!("a log") };
        assert_eq!((log.attributes_version, log.attributes), (1, Some(attributes("first"))));
    }
    for _repeated in 0..2 {
        group.ok(set("second", Some(1)));
        assert_eq!(stored(&group), versioned(2, "second"));
    }
    let late = group.run(set("lost", Some(1)));
    assert_eq!(late, Err(Refused::AttributesChanged { log: name(), expected: 1, actual: 2 }));
    let other = SetAttributes { incarnation: Some(Incarnation(1)), ..set("lost", None) };
    assert!(matches!(group.run(other), Err(Refused::LogRecreated { .. })));
    let answer = group.ok(SetRetention { name: name(), retention: None, incarnation: None });
    let Accepted::RetentionSet(log) = answer else { panic!("a log") };
    assert_eq!(log.attributes, Some(attributes("second")));

    group.ok(DeleteLog { name: name(), incarnation: None });
    group.ok(create_log());
    assert_eq!((stored(&group), rows(&group)), (None, 0));
    group.ok(set("again", Some(0)));
    assert_eq!(stored(&group), versioned(1, "again"));
}

#[test]
fn an_append_does_not_write_them() {
    let mut group = Group::at(FormatLevel::V0_8);
    group.ok(create(&"x".repeat(8000)));
    let at = LogPoint { term: Term(1), index: LogIndex(99) };
    let payload = Some(entry(&append(None, None).into()));
    let (writes, _) = commit(&group.state, &[ApplyItem { at, payload, membership: None }]).unwrap();
    let size = |write: &Write| if let Write::Put(_, row) = write { row.len() } else { 0 };
    assert!((1..500).contains(&writes.0.iter().map(size).sum::<usize>()), "{writes:?}");
}

#[test]
fn their_limits_are_exact() {
    let refused = |entries: Vec<(String, String)>| {
        Attributes::new(entries.into_iter().collect()).err().map(|why| why.limit)
    };
    let large = |bytes: usize| vec![("k".to_owned(), "v".repeat(bytes - 1))];
    let many = |count: usize| (0..count).map(|n| (n.to_string(), String::new())).collect();
    assert_eq!(refused(large(MAX_ATTRIBUTE_BYTES)), None);
    assert_eq!(refused(large(MAX_ATTRIBUTE_BYTES + 1)), Some("attribute_bytes"));
    assert_eq!(refused(many(MAX_ATTRIBUTES)), None);
    assert_eq!(refused(many(MAX_ATTRIBUTES + 1)), Some("attributes"));
    assert!(refused(vec![(String::new(), "v".to_owned())]).is_some());
}

#[test]
fn a_group_of_an_earlier_level_takes_none() {
    let mut group = Group::at(FormatLevel::V0_7);
    let commands: [Command; 3] =
        [create("v").into(), set("v", None).into(), restore(versioned(1, "v")).into()];
    for command in commands {
        assert!(matches!(group.run(command), Err(Refused::Undecodable(_))));
    }
}

#[test]
fn a_copy_has_the_first_kind_that_can_carry_its_table_and_attributes() {
    let kind = |command: Command| {
        let bytes = entry(&command);
        // The command begins with its length, in four bytes.
        bytes[bytes.len() - command.encoded_len() + 4]
    };
    let mut group = Group::at(FormatLevel::V0_8);
    group.ok(mirrors::change(mirrors::create(Role::Copy, 0)));
    let mut runner = Runner::start(&mut group);
    for (table, attributes, kinds) in [
        (None, None, [27, 31]),
        (Some(Limits::default()), None, [35, 36]),
        (None, versioned(1, "v"), [41, 43]),
    ] {
        let mut copy = restore(attributes.clone());
        copy.logs[0].begin.as_mut().unwrap().table = table;
        let source = SourceLog { table, attributes, ..mirrors::source() };
        let update = runner.next(mirrors::update(source, &[]));
        assert_eq!([kind(copy.into()), kind(update.into())], kinds);
    }
}

#[test]
fn a_restored_log_has_them_with_their_version() {
    let mut group = Group::at(FormatLevel::V0_8);
    group.ok(restore(versioned(u64::MAX, "v")));
    assert_eq!(group.run(set("early", None)), Err(Refused::ReadOnly(name())));
    group.ok(one(finish(0, false)));
    assert_eq!(stored(&group), versioned(u64::MAX, "v"));
    assert!(matches!(group.run(set("next", None)), Err(Refused::Overflow { .. })));
}

#[test]
fn a_mirror_follows_them() {
    let mut group = Group::at(FormatLevel::V0_8);
    group.ok(mirrors::change(mirrors::create(Role::Copy, 0)));
    let mut runner = Runner::start(&mut group);
    // After a forced promotion, both sites may have counted to the same version, or only this one.
    for attributes in [None, versioned(3, "a"), versioned(3, "b"), None, versioned(4, "b")] {
        let source = SourceLog { attributes: attributes.clone(), ..mirrors::source() };
        group.ok(runner.next(mirrors::update(source, &[])));
        assert_eq!(rows(&group), usize::from(attributes.is_some()));
        assert_eq!(stored(&group), attributes);
    }
    assert!(matches!(group.run(set("c", None)), Err(Refused::Mirrored { .. })));
    group.ok(mirrors::change(LinkChange::Promote { term: 2 }));
    group.ok(set("c", Some(4)));
}

fn decoded(bytes: &Bytes) -> Option<Command> {
    let entry = EntryView::parse(bytes).ok()?;
    Some(entry.commands().next()?.ok()?.to_command())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn their_commands_come_back_as_they_went_and_survive_damage(
        entries in btree_map(".{1,4}", ".{0,4}", 0..4),
        version in option::of(1_u64..),
        (is_table, max_bytes) in (any::<bool>(), option::of(1_u64..)),
        (place, byte) in any::<(prop::sample::Index, u8)>(),
    ) {
        let attributes = Attributes::new(entries).unwrap();
        let table = is_table.then(Limits::default);
        let retention = max_bytes.map(|_| Retention { max_bytes, ..Retention::default() });
        let commands: [Command; 3] = [
            CreateLog { table, retention, attributes: Some(attributes.clone()), ..create_log() }.into(),
            SetAttributes { attributes: attributes.clone(), ..set("", version) }.into(),
            restore(version.map(|version| Versioned { version, attributes })).into(),
        ];
        for command in commands {
            let bytes = entry(&command);
            prop_assert_eq!(decoded(&bytes), Some(command));
            let mut damaged = bytes.to_vec();
            *place.get_mut(&mut damaged) = byte;
            if let Some(other) = decoded(&damaged.into()) {
                prop_assert_eq!(decoded(&entry(&other)), Some(other));
            }
        }
    }
}
