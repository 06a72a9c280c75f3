//! A mirror's copy that is cut while its batches are in segments.

use super::*;
use crate::{
    command::{ChangeLink, CopiedBatch, LinkChange, LogUpdate, MirrorLogs, SourceLog},
    mirror::{LinkKey, LinkLimits, LinkName, Reshape, Role},
    outcome::LogDescription,
    types::{Incarnation, WriterEpoch},
};

fn link() -> LinkKey {
    LinkKey { name: LinkName::new("dr").unwrap(), id: 1, patterns: vec!["a".into()] }
}

/// Makes log `a` a copy.
pub(super) fn seal(node: &mut Node, group: &mut Group) {
    let create =
        LinkChange::Create { peer: [1; 16], role: Role::Source, limits: LinkLimits::default() };
    for change in [create, LinkChange::Seal { term: 2 }, LinkChange::StartRun] {
        node.run(group, &[ChangeLink { key: link(), change }.into()]);
    }
}

/// A batch of the source, with one record.
pub(super) fn copied(offset: u64, time_ms: u64, bytes: usize) -> CopiedBatch {
    let Command::Append(parts) = append("a", 999, bytes) else { unreachable!() };
    CopiedBatch::new(Offset(offset), TimestampMs(time_ms), None, None, None, &parts[0].batch)
}

fn log(group: &Group) -> LogDescription {
    group.model.reader().unwrap().log(&name("a")).unwrap().unwrap()
}

/// An update that only makes log `a` follow another source.
pub(super) fn update(group: &Group) -> LogUpdate {
    let source = SourceLog {
        incarnation: Incarnation(9),
        start: Offset(0),
        trimmed_on_request: Offset(0),
        created: TimestampMs(1),
        trimmed_timestamp: TimestampMs(0),
        writer_epoch: None,
        next_claim: 1,
        read_level: None,
        retention: None,
        owner: None,
        table: None,
        attributes: None,
        handover: Default::default(),
        lineage: Default::default(),
        relayed: false,
        aging: Default::default(),
    };
    LogUpdate {
        name: name("a"),
        source: Some(source),
        continues: Some(log(group).shown()),
        rows: Default::default(),
        batches: Vec::new(),
        reset_cursors: true,
        cursors: Vec::new(),
        deleted_cursors: Vec::new(),
        partial: false,
        reshape: Reshape::default(),
    }
}

/// Applies the first update of a run.
pub(super) fn send(node: &mut Node, group: &mut Group, update: LogUpdate) {
    let run = group.model.reader().unwrap().links().unwrap()[0].run;
    let command = MirrorLogs {
        link: link().name,
        run,
        lane: 0,
        sequence: 1,
        epoch_floor: WriterEpoch(0),
        logs: vec![update],
        history: None,
    };
    node.run(group, &[command.into()]);
}

/// Makes log `a` a copy, cuts it at `at`, and appends one large batch.
fn rejoin(node: &mut Node, group: &mut Group, at: u64) {
    node.run(group, &[raise(FormatLevel::V0_9)]);
    seal(node, group);
    let mut update = update(group);
    update.reshape.cut_at = Some(Offset(at));
    update.batches.push(copied(at, 2, LARGE));
    send(node, group, update);
    assert_eq!(log(group).next_offset, Offset(at + 1));
}

#[test]
fn a_cut_frees_the_segments_of_lost_batches_and_keeps_all_others() {
    for at in [0, 5, 10, 21, 22] {
        let mut node = Node::new();
        let mut group = node.group("state");
        node.fill(&mut group, &"a".repeat(24));
        rejoin(&mut node, &mut group, at);
        group.assert_whole();
        node.roll();
        group.reclaim_all();
        group.assert_whole();
        assert_eq!(group.segments().contains(&2), at > 20, "cut at {at}");
    }
}
