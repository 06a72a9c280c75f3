//! Links and their copies. Every history is also applied in one batch, with the same result.

use proptest::prelude::*;
use quorate_state_machine::{
    access::{Action, Logs, Principal, PrincipalName, Rule},
    command::*,
    copy::{INCARNATIONS, LEAP},
    cursor::{Ack, Span},
    level::FormatLevel,
    mirror::{LinkKey, LinkLimits, LinkName, Role},
    outcome::{Accepted, Refused},
    retention::Retention,
    types::*,
};

use crate::copies::{Group, NOW, append, batch, claim, entry, id, name, queue};

/// The incarnation of the source's log.
const SOURCE: Incarnation = Incarnation(77);

fn key(name: &str, pattern: &str) -> LinkKey {
    LinkKey {
        name: LinkName::new(name).unwrap(),
        id: name.len() as u64,
        patterns: vec![pattern.into()],
    }
}

pub(super) fn change(change: LinkChange) -> ChangeLink {
    ChangeLink { key: key("dr", "*"), change }
}

pub(super) fn create(role: Role, max_loss_ms: u64) -> LinkChange {
    LinkChange::Create { peer: [1; 16], role, limits: LinkLimits { max_loss_ms, max_age_ms: 0 } }
}

pub(super) fn create_log() -> CreateLog {
    CreateLog {
        name: name(),
        if_absent: false,
        read_level: None,
        retention: None,
        table: None,
        attributes: None,
        inherited: Inherited::NOTHING,
    }
}

pub(super) fn source() -> SourceLog {
    SourceLog {
        incarnation: SOURCE,
        start: Offset(0),
        trimmed_on_request: Offset(0),
        created: TimestampMs(5),
        trimmed_timestamp: TimestampMs(0),
        writer_epoch: None,
        next_claim: 1,
        read_level: None,
        retention: None,
        owner: None,
        handover: Default::default(),
        table: None,
        attributes: None,
        lineage: Default::default(),
        relayed: false,
        aging: Default::default(),
    }
}

/// Batches of two records at these offsets, from one producer.
pub(super) fn update(source: SourceLog, firsts: &[u64]) -> LogUpdate {
    LogUpdate {
        name: name(),
        source: Some(source),
        continues: None,
        batches: firsts.iter().map(|first| batch(*first, Some(first / 2))).collect(),
        reset_cursors: false,
        cursors: Vec::new(),
        deleted_cursors: Vec::new(),
        partial: false,
        rows: Default::default(),
        reshape: Default::default(),
    }
}

fn group() -> Group {
    let mut group = Group::new();
    group.ok(RaiseLevel { level: FormatLevel::V0_8, version: "0.8.0".to_owned() });
    group
}

pub(super) struct Runner {
    run: u64,
    sequence: u64,
}

impl Runner {
    pub(super) fn start(group: &mut Group) -> Self {
        let Accepted::LinkChanged(Some(link), ..) = group.ok(change(LinkChange::StartRun)) else {
            panic!("a link")
        };
        Self { run: link.run, sequence: 0 }
    }

    pub(super) fn next(&mut self, update: LogUpdate) -> MirrorLogs {
        self.sequence += 1;
        let (link, epoch_floor, Self { run, sequence }) =
            (key("dr", "*").name, WriterEpoch(0), self);
        MirrorLogs {
            link,
            run: *run,
            lane: 0,
            sequence: *sequence,
            epoch_floor,
            logs: vec![update],
            history: None,
        }
    }
}

/// A mirror with records 0 to 3 and the cursor `queue`.
fn mirror() -> (Group, Runner) {
    let mut group = group();
    group.ok(change(create(Role::Copy, 0)));
    let mut runner = Runner::start(&mut group);
    group.ok(runner.next(LogUpdate { cursors: queue().cursors, ..update(source(), &[0, 2]) }));
    (group, runner)
}

fn cursors(group: &Group) -> Vec<String> {
    let cursors = group.state.reader().unwrap().cursors(&group.log(), None, 99).unwrap();
    cursors.iter().map(|cursor| cursor.name.as_str().to_owned()).collect()
}

#[test]
fn a_copy_refuses_every_change_and_recognises_retries() {
    let (mut group, _) = mirror();
    let (name, incarnation, other) = (name(), Some(SOURCE), LogName::new("b").unwrap());
    let changes: [Command; 6] = [
        append(None, Some(2)).into(),
        TrimLog { name: name.clone(), before: Offset(1), incarnation }.into(),
        Fence { name: name.clone(), min_epoch: None, incarnation }.into(),
        DeleteLog { name: name.clone(), incarnation }.into(),
        SetRetention { name, retention: None, incarnation }.into(),
        CreateLog { name: other, ..create_log() }.into(),
    ];
    for change in changes {
        assert!(matches!(group.run(change.clone()), Err(Refused::Mirrored { .. })), "{change:?}");
    }
    let Accepted::Appended(parts) = group.ok(append(None, Some(1))) else { panic!("an append") };
    assert_eq!((parts[0].first_offset, parts[0].deduplicated), (Offset(2), true));
    assert_eq!(parts[0].shown, Some(SOURCE));
}

#[test]
fn requests_take_effect_once_in_order_and_only_for_the_current_runner() {
    let (mut group, mut old) = mirror();
    let delete = old.next(LogUpdate { source: None, ..update(source(), &[]) });
    let again = old.next(update(SourceLog { incarnation: Incarnation(78), ..source() }, &[0]));
    assert!(matches!(group.run(again.clone()), Err(Refused::LinkState { .. })), "a gap");
    for request in [&delete, &again, &delete] {
        group.ok(request.clone());
    }
    assert_eq!((group.log().shown().0, group.log().next_offset.0), (78, 2));
    let mut new = Runner::start(&mut group);
    assert!(matches!(group.run(old.next(update(source(), &[]))), Err(Refused::LinkState { .. })));
    group.ok(new.next(update(source(), &[0, 2, 4])));
    let log = group.log();
    assert_eq!((log.shown(), log.next_offset.0), (SOURCE, 6));
    assert!(log.mirroring.copy.unwrap().replaced_at.0 > 0, "earlier proofs are about another log");
}

#[test]
fn a_copy_follows_trims_and_counts_what_it_skips() {
    let (mut group, mut runner) = mirror();
    let from = |start| SourceLog { start: Offset(start), ..source() };
    group.ok(runner.next(update(from(3), &[2, 4])));
    assert_eq!((group.log().start_offset.0, group.log().next_offset.0), (3, 6));
    group.ok(runner.next(update(from(11), &[])));
    group.ok(runner.next(update(from(11), &[10, 12])));
    let (log, reader) = (group.log(), group.state.reader().unwrap());
    assert_eq!((log.start_offset.0, log.next_offset.0), (11, 14));
    assert_eq!(reader.batches(log.incarnation, Offset(11), Offset(14), 999).unwrap().len(), 2);
    assert_eq!(reader.links().unwrap()[0].skipped_records, 5);
    drop(reader);
    assert!(matches!(
        group.run(runner.next(update(from(11), &[16]))),
        Err(Refused::OffsetMismatch { .. })
    ));
}

#[test]
fn copied_cursors_are_read_only_and_local_ones_survive_a_reset() {
    let (mut group, mut runner) = mirror();
    assert!(matches!(group.run(claim("queue")), Err(Refused::CursorMirrored { .. })));
    assert!(matches!(
        group.run(DeleteCursor { id: id("queue") }),
        Err(Refused::CursorMirrored { .. })
    ));
    group.ok(claim("local"));
    group.ok(claim("local"));
    group.ok(runner.next(LogUpdate { reset_cursors: true, ..update(source(), &[]) }));
    assert_eq!(cursors(&group), ["local"]);
    group.ok(claim("queue"));
    group.ok(runner.next(LogUpdate { cursors: queue().cursors, ..update(source(), &[]) }));
    assert!(
        matches!(group.run(claim("queue")), Err(Refused::CursorMirrored { .. })),
        "the source's wins"
    );
}

#[test]
fn a_switch_keeps_incarnations_and_starts_retention() {
    let (mut group, mut runner) = mirror();
    let retention = Some(Retention { max_records: Some(2), ..Retention::default() });
    let fenced = SourceLog { retention, writer_epoch: Some(WriterEpoch(3)), ..source() };
    let due =
        |group: &Group| group.state.reader().unwrap().due(None, TimestampMs(NOW), 9).unwrap().len();
    let open = change(LinkChange::Open { term: 2, epoch_floor: WriterEpoch(8) });
    group.ok(runner.next(LogUpdate { partial: true, ..update(fenced.clone(), &[]) }));
    assert!(matches!(group.run(open.clone()), Err(Refused::LinkState { .. })), "it is partial");
    group.ok(runner.next(LogUpdate { reset_cursors: true, ..update(fenced, &[]) }));
    assert_eq!(due(&group), 0);
    group.ok(open.clone());
    group.ok(open);
    assert_eq!((group.log().shown(), due(&group), group.retain()), (SOURCE, 1, 2));
    group.ok(append(Some(3), Some(2)));
    let fence = group.ok(Fence { name: name(), min_epoch: None, incarnation: Some(SOURCE) });
    assert!(matches!(fence, Accepted::Fenced(_, WriterEpoch(9))), "{fence:?}");
    assert!(matches!(
        group.run(runner.next(update(source(), &[]))),
        Err(Refused::LinkState { .. })
    ));

    group.ok(change(LinkChange::Seal { term: 3 }));
    assert!(matches!(group.run(append(Some(9), None)), Err(Refused::Mirrored { .. })));
    assert_eq!(due(&group), 0);
    let late = change(LinkChange::Open { term: 2, epoch_floor: WriterEpoch(0) });
    assert!(
        matches!(group.run(late), Err(Refused::LinkState { .. })),
        "a late request opens nothing"
    );
}

#[test]
fn nothing_that_the_old_site_has_granted_is_valid_after_a_promotion() {
    let (mut group, mut runner) = mirror();
    group
        .ok(runner.next(update(SourceLog { writer_epoch: Some(WriterEpoch(3)), ..source() }, &[])));
    group.ok(change(LinkChange::Promote { term: 2 }));
    let log = group.log();
    group.ok(change(LinkChange::Promote { term: 2 }));
    assert_eq!(group.log(), log, "it may be repeated");
    assert!(INCARNATIONS.contains(&log.shown().0));
    let fork = group.state.reader().unwrap().fork(&name()).unwrap().unwrap();
    assert_eq!(
        (fork.incarnation, fork.next_offset, fork.promoted),
        (SOURCE, Offset(4), log.shown())
    );
    let old = Fence { name: name(), min_epoch: None, incarnation: Some(SOURCE) };
    assert!(matches!(group.run(old), Err(Refused::LogRecreated { .. })));
    assert!(matches!(group.run(append(Some(4), None)), Err(Refused::Fenced { .. })));
    let resumed = group.run(append(Some(4 + LEAP), Some(5)));
    assert!(
        matches!(resumed, Err(Refused::SequenceGap { expected: Sequence(2), .. })),
        "{resumed:?}"
    );
    let Accepted::Claimed(_, new) = group.ok(claim("queue")) else { panic!("a claim") };
    assert_eq!(new.claim, Some(4 + LEAP));
    let done = vec![Span { from: Offset(0), to: Offset(2) }];
    let late = Acknowledge { id: id("queue"), ack: Ack { claim: 4, done, ..Ack::default() } };
    assert!(matches!(group.run(late), Err(Refused::ClaimLost { .. })));
}

#[test]
fn batches_after_a_switch_are_no_older_than_those_that_were_never_copied() {
    let (mut group, mut runner) = mirror();
    let trimmed_timestamp = TimestampMs(NOW + 5000);
    group.ok(runner.next(update(SourceLog { start: Offset(9), trimmed_timestamp, ..source() }, &[])));
    group.ok(change(LinkChange::Open { term: 2, epoch_floor: WriterEpoch(0) }));
    let Accepted::Appended(parts) = group.ok(append(None, None)) else { panic!("an append") };
    assert_eq!((parts[0].first_offset, parts[0].timestamp), (Offset(9), trimmed_timestamp));
}

#[test]
fn a_copy_that_has_not_diverged_takes_the_new_incarnation() {
    let (mut group, mut runner) = mirror();
    let (stored, promoted) =
        (group.log().incarnation, SourceLog { incarnation: Incarnation(99), ..source() });
    group.ok(runner.next(LogUpdate { continues: Some(SOURCE), ..update(promoted, &[4]) }));
    let log = group.log();
    assert_eq!(
        (log.incarnation, log.shown().0, log.start_offset.0, log.next_offset.0),
        (stored, 99, 0, 6)
    );
    let fork = group.state.reader().unwrap().fork(&name()).unwrap().expect("for its own mirrors");
    assert_eq!((fork.incarnation, fork.next_offset.0, fork.promoted.0), (SOURCE, 4, 99));
}

#[test]
fn a_source_stops_while_an_append_is_unconfirmed_for_too_long() {
    let mut group = group();
    group.ok(change(create(Role::Source, 1000)));
    group.ok(create_log());
    group.pass(5000);
    group.ok(append(None, Some(0)));
    let confirm = |group: &Group| {
        let (index, at) =
            (LogIndex(group.items.len() as u64), group.state.reader().unwrap().moment());
        change(LinkChange::Confirm { index, at })
    };
    let first = confirm(&group);
    group.pass(900);
    group.ok(append(None, Some(1)));
    group.pass(200);
    assert!(matches!(group.run(append(None, Some(2))), Err(Refused::MirrorBehind { .. })));
    group.ok(append(None, Some(1)));
    group.ok(first);
    assert!(matches!(group.run(append(None, Some(2))), Err(Refused::MirrorBehind { .. })));
    group.ok(confirm(&group));
    group.pass(5000);
    group.ok(append(None, Some(2)));
}

#[test]
fn a_log_has_one_writer_whatever_links_are_made() {
    let mut source = group();
    source.ok(create_log());
    assert!(matches!(source.run(change(create(Role::Copy, 0))), Err(Refused::LinkState { .. })));

    let (mut group, mut runner) = mirror();
    let onward = |change| ChangeLink { key: key("onward", "a"), change };
    let third = |role| LinkChange::Create { peer: [3; 16], role, limits: LinkLimits::default() };
    for refused in [third(Role::Copy), create(Role::Source, 0)] {
        assert!(matches!(group.run(onward(refused)), Err(Refused::LinkState { .. })));
    }
    group.ok(onward(third(Role::Source)));
    for refused in [
        onward(LinkChange::Seal { term: 2 }),
        onward(LinkChange::Promote { term: 2 }),
        change(LinkChange::Delete),
    ] {
        assert!(matches!(group.run(refused), Err(Refused::LinkState { .. })));
    }
    group.ok(runner.next(LogUpdate { source: None, ..update(self::source(), &[]) }));
    group.ok(change(LinkChange::Delete));
    group.ok(create_log());
}

#[test]
fn only_replicate_changes_links_and_only_writers_record_progress() {
    let mut group = group();
    group.ok(change(create(Role::Source, 0)));
    group.ok(create_log());
    let who = |name| PrincipalName::new(name).unwrap();
    let principal = |name, action| {
        let rules = vec![Rule { actions: [action].into_iter().collect(), logs: Logs::All }];
        (who(name), Some(Principal { rules, ..Principal::default() }))
    };
    let changes = [
        ("root", Action::Admin),
        ("runner", Action::Replicate),
        ("till", Action::Append),
        ("reader", Action::Read),
    ];
    let mut changes: Vec<_> = changes.map(|(name, action)| principal(name, action)).into();
    let rules = vec![Rule {
        actions: [Action::Replicate].into_iter().collect(),
        logs: Logs::Named("a".into()),
    }];
    changes.push((who("narrow"), Some(Principal { rules, ..Principal::default() })));
    let (expected, node_secret) = (AccessRevision(0), [1; 32]);
    group.ok(AccessChange {
        expected,
        revision: None,
        enforced: true,
        node_secret,
        changes,
        audit: None,
    });
    let mut may = |name, command: Command| {
        let outcome = group.run(Command::As { principal: who(name), command: Box::new(command) });
        !matches!(outcome, Err(Refused::NotAllowed { .. }))
    };
    assert!(
        may("till", claim("_progress.1").into()) && !may("reader", claim("_progress.1").into())
    );
    let seal = || change(LinkChange::Seal { term: 2 }).into();
    assert!(!may("till", seal()) && may("runner", seal()));
    assert!(!may("runner", change(LinkChange::Delete).into()), "that needs `operate` too");
    let request = Runner { run: 0, sequence: 0 }.next(update(source(), &[]));
    let start = Command::As {
        principal: who("runner"),
        command: Box::new(change(LinkChange::StartRun).into()),
    };
    let Accepted::LinkChanged(Some(link), ..) = group.ok(start) else { panic!("a link") };
    let command = Box::new(MirrorLogs { run: link.run, ..request }.into());
    let narrow = group.run(Command::As { principal: who("narrow"), command });
    assert!(
        matches!(narrow, Err(Refused::NotAllowed { .. })),
        "it needs the whole link: {narrow:?}"
    );
}

#[test]
fn a_principal_with_some_patterns_runs_a_link_but_displaces_nobody() {
    let mut group = group();
    let key = LinkKey { patterns: vec!["a".into(), "b".into()], ..key("dr", "*") };
    let change = |change| Command::from(ChangeLink { key: key.clone(), change });
    group.run(change(create(Role::Copy, 0))).unwrap();
    let who = |name: &str| PrincipalName::new(name).unwrap();
    let principals = [
        ("root", Action::Admin, "*"),
        ("narrow", Action::Replicate, "a"),
        ("stranger", Action::Replicate, "c"),
    ];
    let changes = principals.map(|(name, action, logs)| {
        let rule =
            Rule { actions: [action].into_iter().collect(), logs: Logs::parse(logs).unwrap() };
        (who(name), Some(Principal { rules: vec![rule], ..Principal::default() }))
    });
    group.ok(AccessChange {
        expected: AccessRevision(0),
        revision: None,
        enforced: true,
        node_secret: [1; 32],
        changes: changes.into(),
        audit: None,
    });
    let may = |group: &mut Group, name: &str, command: Command| match group
        .run(Command::As { principal: who(name), command: Box::new(command) })
    {
        Ok(_) => true,
        Err(Refused::NotAllowed { .. }) => false,
        Err(other) => panic!("{other}"),
    };
    let run = |group: &Group| group.state.reader().unwrap().links().unwrap()[0].run;
    let may_write = |group: &mut Group, log: &str| {
        let update = LogUpdate { name: LogName::new(log).unwrap(), ..update(source(), &[]) };
        let request = Runner { run: run(group), sequence: 0 }.next(update);
        may(group, "narrow", request.into())
    };
    let start = || change(LinkChange::StartRun);
    assert!(!may(&mut group, "narrow", start()), "nodes of 0.9.0 would refuse it");

    group.ok(RaiseLevel { level: FormatLevel::V0_10, version: "0.10.0".to_owned() });
    assert!(!may(&mut group, "stranger", start()));
    assert!(may(&mut group, "narrow", start()), "the link has had no runner");
    assert!(may(&mut group, "narrow", start()), "it replaces its own run");
    assert!(!may_write(&mut group, "b") && may_write(&mut group, "a"));
    assert!(!may(&mut group, "narrow", change(LinkChange::Promote { term: 2 })));

    assert!(may(&mut group, "root", start()));
    let diverge = change(LinkChange::Diverge { run: run(&group) });
    assert!(!may(&mut group, "narrow", start()));
    assert!(!may(&mut group, "narrow", diverge));
    assert!(!may_write(&mut group, "a"));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    /// `run_bytes` fails if apply stops or panics.
    #[test]
    fn a_damaged_command_is_an_outcome(
        of_link: bool,
        flips in prop::collection::vec((any::<prop::sample::Index>(), 1_u8..), 1..4),
    ) {
        let (mut group, mut runner) = mirror();
        let trimmed = SourceLog { start: Offset(3), ..source() };
        let logs = runner.next(LogUpdate { cursors: queue().cursors, ..update(trimmed, &[4, 6]) });
        let whole = if of_link { change(LinkChange::Promote { term: 2 }).into() } else { logs.into() };
        let mut bytes = entry(&whole).to_vec();
        // The entry's frame and the command's kind stay.
        let content = &mut bytes[16..];
        flips.iter().for_each(|(at, bits)| content[at.index(content.len())] ^= bits);
        if group.run_bytes(bytes.into()).is_err() {
            group.ok(whole);
        }
        prop_assert_eq!(group.state.reader().unwrap().log_count(), 1);
    }
}
