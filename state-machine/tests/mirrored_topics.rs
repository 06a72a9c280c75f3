//! Links with a topic's pattern, and the extension of a link to a whole topic.

use quorate_state_machine::{
    attributes::Attributes,
    command::*,
    level::FormatLevel,
    mirror::{Link, Role},
    outcome::Refused,
    topic::PARTITION_OF,
    types::{LogName, WriterEpoch},
};

use crate::{
    copies::{Group, append},
    mirrors::{self, create, create_log, source, update},
};

fn change(patterns: &str, change: LinkChange) -> ChangeLink {
    let mut command = mirrors::change(change);
    command.key.patterns = patterns.split(' ').map(Into::into).collect();
    command
}

fn plain(name: &str) -> CreateLog {
    CreateLog { name: LogName::new(name).unwrap(), ..create_log() }
}

fn partition(name: &str) -> CreateLog {
    let mark = Attributes::new([(PARTITION_OF.to_owned(), "id".to_owned())].into()).unwrap();
    CreateLog { attributes: Some(mark), ..plain(name) }
}

fn append_to(log: &str) -> Append {
    let mut append = append(None, None);
    append.parts[0].log = LogName::new(log).unwrap();
    append
}

fn link(group: &Group) -> Link {
    group.state.reader().unwrap().links().unwrap().remove(0)
}

/// The first request of a new run.
fn request(group: &mut Group, patterns: &str, update: LogUpdate) -> MirrorLogs {
    group.ok(change(patterns, LinkChange::StartRun));
    let Link { key, run, .. } = link(group);
    MirrorLogs {
        link: key.name,
        run,
        lane: 0,
        sequence: 1,
        epoch_floor: WriterEpoch(0),
        logs: vec![update],
        history: None,
    }
}

#[test]
fn a_link_bounds_and_seals_partitions_but_no_log_that_only_has_such_a_name() {
    let mut group = Group::at(FormatLevel::V0_9);
    group.pass(0);
    group.ok(partition("a/1"));
    group.ok(plain("a/2"));
    group.ok(change("a/#", create(Role::Source, 100)));
    group.ok(append_to("a/1"));
    group.pass(200);
    assert!(matches!(group.run(append_to("a/1")), Err(Refused::MirrorBehind { .. })));
    group.ok(append_to("a/2"));

    group.ok(change("a/#", LinkChange::Seal { term: 2 }));
    let refused: [Command; 3] =
        [append_to("a/1").into(), partition("a/3").into(), plain("a").into()];
    for command in refused {
        assert!(matches!(group.run(command), Err(Refused::Mirrored { .. })));
    }
    group.ok(append_to("a/2"));
    group.ok(plain("a/3"));
}

#[test]
fn a_runner_neither_replaces_nor_deletes_a_log_of_the_copys_own_site() {
    let mut group = Group::at(FormatLevel::V0_9);
    group.ok(plain("a/1"));
    group.ok(change("a/#", create(Role::Copy, 0)));
    let other = LogUpdate { name: plain("a/1").name, ..update(source(), &[]) };
    let replace = request(&mut group, "a/#", other.clone());
    assert!(matches!(group.run(replace), Err(Refused::BadCopy { .. })));
    let delete = request(&mut group, "a/#", LogUpdate { source: None, ..other });
    group.ok(delete);
    group.ok(append_to("a/1"));
}

#[test]
fn an_extension_drops_no_pattern_and_takes_no_log_and_ends_the_run_and_its_proofs() {
    let mut group = Group::at(FormatLevel::V0_9);
    group.ok(change("a b", create(Role::Copy, 0)));
    let copy = request(&mut group, "a b", update(source(), &[0]));
    group.ok(copy);
    let before = link(&group);
    group.ok(plain("c"));
    for wrong in ["a/#", "a b c/#", "a b *"] {
        let answer = group.run(change(wrong, LinkChange::Extend));
        assert!(matches!(answer, Err(Refused::LinkState { .. })), "{wrong}");
    }
    group.ok(change("b a/#", LinkChange::Extend));
    let after = link(&group);
    assert!(after.run == 0 && after.generation > before.generation, "{after:?}");
    assert_eq!(group.log().mirroring.copy.unwrap().generation, after.generation);
    group.ok(change("b a/#", LinkChange::Extend));
    assert_eq!(link(&group), after);
}

#[test]
fn a_released_level_has_no_topics_pattern() {
    let answer = Group::at(FormatLevel::V0_8).run(change("a/#", create(Role::Source, 0)));
    assert!(matches!(answer, Err(Refused::Undecodable(_))), "{answer:?}");
}

#[test]
fn the_gateways_logs_leave_their_link_when_the_level_rises() {
    const LOG: &str = "_kafka/groups/0";
    let mut group = Group::at(FormatLevel::V0_8);
    group.ok(change("*", create(Role::Copy, 0)));
    let copied = LogUpdate { name: plain(LOG).name, ..update(source(), &[]) };
    let copy = request(&mut group, "*", copied.clone());
    group.ok(copy);
    assert!(matches!(group.run(append_to(LOG)), Err(Refused::Mirrored { .. })));

    group.ok(RaiseLevel { level: FormatLevel::V0_9, version: "0.9.0".to_owned() });
    let delete = request(&mut group, "*", LogUpdate { source: None, ..copied });
    group.ok(delete);
    group.ok(change("*", LinkChange::Seal { term: 2 }));
    group.ok(append_to(LOG));
    group.ok(plain("_kafka/brokers"));
}
