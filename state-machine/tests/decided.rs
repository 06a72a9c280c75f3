//! Only a principal with `delegate` publishes past permissions and limits, and only in the steps of a commit.

use bytes::Bytes;
use quorate_state_machine::{
    access::{Action, OWNER_ATTRIBUTE, Quotas},
    attributes::Attributes,
    command::*,
    cursor::{Ack, Ask, CursorName, Mode, Start},
    level::FormatLevel,
    limits::MAX_CURSORS_PER_LOG,
    outcome::{Accepted, Refused},
    retention::{OnFull, Retention},
    table::{Cleanup, Limits, Policy},
    types::*,
};

use crate::{
    copies::Group,
    mirrors::create_log,
    sponsors::{append, by, log, may},
};

const PROGRESS: &str = "_progress.txn.00000000000000ab.1";

fn id(cursor: &str) -> CursorId {
    CursorId { log: log("t"), incarnation: None, name: CursorName::new(cursor).unwrap() }
}

/// `t` belongs to `tenant`, which may store 100 bytes.
fn group(level: FormatLevel, create: CreateLog) -> Group {
    let mut group = Group::closed_at(level);
    let quota = Quotas { stored_bytes: Some(100), ..Quotas::default() };
    let actions = [Action::Create, Action::Append, Action::Read];
    group.ok(group.change_of("tenant", may(&actions, "*", quota)));
    let gateway = may(&[Action::Delegate, Action::Create], "*", Quotas::default());
    group.ok(group.change_of("gateway", gateway));
    group.ok(by("tenant", CreateLog { name: log("t"), ..create }));
    group
}

fn claim(cursor: &str) -> ClaimRecords {
    let ask = Ask {
        attempt: [1; 16],
        worker: "gateway".into(),
        lease_ms: 1,
        max_records: 0,
        create: Some((Mode::Ordered, Start::End)),
        max_deliveries: None,
        compacted: false,
    };
    ClaimRecords { id: id(cursor), ask }
}

/// Claims the cursor, and appends 1,000 bytes without a key while advancing it.
fn publish(group: &mut Group, principal: &str, cursor: &str) -> Result<Accepted, Refused> {
    let (_, claimed) = ClaimRecords::answer(group.run(by(principal, claim(cursor)))?).unwrap();
    let Command::Append(parts) = append("t", 1000) else { unreachable!() };
    let ack = Ack { claim: claimed.claim.unwrap(), ..Ack::default() };
    group.run(by(principal, Append { parts, acks: vec![(id(cursor), ack)] }))
}

fn offset(epoch: u64, decided: Option<Decided>) -> CommitCursor {
    CommitCursor {
        id: id("kafka:g"),
        offset: Offset(0),
        epoch,
        state: Bytes::new(),
        decided,
        owner: GroupOwner::Unknown,
    }
}

#[test]
fn no_quota_limit_or_policy_refuses_a_publisher_but_each_refuses_a_tenant_that_imitates_it() {
    let full =
        Retention { max_bytes: Some(50), on_full: OnFull::RefuseAppends, ..Retention::default() };
    let cleanup = Some(Cleanup { policy: Policy::Compact, ..Cleanup::default() });
    let logs = [
        create_log(),
        CreateLog { retention: Some(full), ..create_log() },
        CreateLog { table: Some(Limits { cleanup, ..Limits::default() }), ..create_log() },
    ];
    for create in logs {
        let mut group = group(FormatLevel::V0_10, create);
        publish(&mut group, "gateway", PROGRESS).unwrap();
        group.ok(by("gateway", DeleteCursor { id: id(PROGRESS) }));
        let refused = publish(&mut group, "tenant", PROGRESS).unwrap_err();
        assert!(
            matches!(
                refused,
                Refused::NoRoom { .. } | Refused::LogFull { .. } | Refused::BadKey { .. }
            ),
            "{refused}"
        );
    }
}

#[test]
fn delegate_allows_nothing_else_and_nothing_below_the_level() {
    let is_not_allowed = |result| matches!(result, Err(Refused::NotAllowed { .. }));
    let mut old = group(FormatLevel::V0_9, create_log());
    assert!(is_not_allowed(publish(&mut old, "gateway", PROGRESS)));
    let mut group = group(FormatLevel::V0_10, create_log());
    assert!(is_not_allowed(publish(&mut group, "gateway", "_progress.other")));
    assert!(is_not_allowed(group.run(by("gateway", append("t", 1)))));
    assert!(is_not_allowed(group.run(by("gateway", offset(1, None)))));
}

#[test]
fn a_publisher_never_passes_a_fence() {
    let mut group = group(FormatLevel::V0_10, create_log());
    group.ok(by("root", Fence { name: log("t"), min_epoch: None, incarnation: None }));
    assert!(matches!(publish(&mut group, "gateway", PROGRESS), Err(Refused::Fenced { .. })));
}

#[test]
fn decided_commits_have_cursors_in_a_log_that_has_reached_its_limit() {
    let mut group = group(FormatLevel::V0_10, create_log());
    group.most_splits = 1;
    let readers = (0..MAX_CURSORS_PER_LOG)
        .map(|n| CommitCursor { id: id(&format!("kafka:{n}")), ..offset(1, None) });
    for commit in readers {
        group.ok(by("tenant", commit));
    }
    let decided = || offset(1, Some(Decided::default()));
    assert!(matches!(group.run(by("tenant", decided())), Err(Refused::TooManyCursors { .. })));
    group.ok(by("gateway", decided()));
    publish(&mut group, "gateway", PROGRESS).unwrap();
}

#[test]
fn a_decided_offset_yields_to_a_later_epoch_unless_it_names_that_one() {
    let mut group = group(FormatLevel::V0_10, create_log());
    group.ok(by("tenant", offset(9, None)));
    let replacing = |epoch| offset(1, Some(Decided { replaces_epoch: epoch }));
    for (principal, epoch) in [("gateway", None), ("gateway", Some(8)), ("tenant", Some(9))] {
        let refused = group.run(by(principal, replacing(epoch)));
        assert!(matches!(refused, Err(Refused::CommitFenced { .. })), "{refused:?}");
    }
    group.ok(by("gateway", replacing(Some(9))));
    group.ok(by("tenant", offset(2, None)));
}

#[test]
fn only_a_publisher_can_name_the_owner_of_a_new_log() {
    let mut group = group(FormatLevel::V0_10, create_log());
    for (creator, named, owner) in
        [("gateway", "tenant", "tenant"), ("tenant", "gateway", "tenant")]
    {
        let attributes = Attributes::new([(OWNER_ATTRIBUTE.to_owned(), named.to_owned())].into());
        let name = log(&format!("of-{creator}"));
        let create =
            CreateLog { name: name.clone(), attributes: Some(attributes.unwrap()), ..create_log() };
        group.ok(by(creator, create));
        let found = group.state.reader().unwrap().owner_of(&name).unwrap();
        assert_eq!(found.unwrap().as_str(), owner);
    }
}
