//! Members of KIP-848, step by step.

use std::time::Duration;

use kafka_protocol::ResponseError::*;

use super::{REBALANCE, SESSION, UNLIMITED, beat, found, full_beat, join, topic, who};
use crate::groups::{
    Answer,
    consumers::{Beat, Cleared, Heartbeat, LEAVE_EPOCH, Lookup, Partitions, STATIC_LEAVE_EPOCH},
    group::Group,
    pending::Listed,
    stored::StoredGroup,
};

/// A group that consumes the topic `a`, which has two partitions.
#[derive(Default)]
struct Script {
    group: Group,
    now: Duration,
}

fn partitions(indexes: &[i32]) -> Partitions {
    indexes.iter().map(|index| (topic('a', 0).id, *index)).collect()
}

fn joining(member: &str) -> Heartbeat {
    full_beat(member, 0, "a", &Partitions::new())
}

fn owning(member: &str, epoch: i32, indexes: &[i32]) -> Heartbeat {
    Heartbeat { owned: Some(partitions(indexes)), ..beat(member, epoch) }
}

fn given(epoch: i32, indexes: &[i32]) -> Beat {
    Beat { epoch, assignment: Some(partitions(indexes)) }
}

impl Script {
    /// `x` has both partitions in epoch 1, and has been told to give partition 1 to `y`.
    fn revoking() -> Self {
        let mut script = Self::default();
        assert_eq!(script.send(&joining("x")), Ok(given(1, &[0, 1])));
        assert_eq!(script.send(&owning("x", 1, &[0, 1])), Ok(Beat { epoch: 1, assignment: None }));
        assert_eq!(script.send(&joining("y")), Ok(given(2, &[])));
        assert_eq!(script.send(&beat("x", 1)), Ok(given(1, &[0])));
        script
    }

    fn send(&mut self, heartbeat: &Heartbeat) -> Answer<Beat> {
        self.send_with(heartbeat, found(&[topic('a', 2)]))
    }

    fn send_with(&mut self, heartbeat: &Heartbeat, lookup: Lookup) -> Answer<Beat> {
        let answer = self.group.consumer_heartbeat(heartbeat, Some(lookup), 1 << 20, self.now);
        answer.map_err(|refusal| refusal.error)
    }

    fn commit(&mut self, member: &str, epoch: i32, indexes: &[i32]) -> Answer<()> {
        self.group.check_commit(who(member, epoch), &Vec::from_iter(partitions(indexes)), self.now)
    }

    fn pass(&mut self, time: Duration) {
        self.now += time;
        self.group.tick(self.now);
    }
}

#[test]
fn a_partition_moves_only_when_its_owner_has_given_it_up() {
    let mut script = Script::revoking();
    assert_eq!(script.send(&owning("x", 1, &[0, 1])), Ok(given(1, &[0])));
    script.group = Group::restore(script.group.store(), script.now);
    assert_eq!(script.send(&beat("y", 2)), Ok(given(2, &[])));
    assert_eq!(script.commit("x", 1, &[0, 1]), Ok(()));
    assert_eq!(script.send(&owning("x", 1, &[0])), Ok(given(2, &[0])));
    assert_eq!(script.send(&beat("y", 2)), Ok(given(2, &[1])));
    assert_eq!(script.send(&beat("y", 2)), Ok(given(2, &[1])), "the answer may have been lost");
    assert!(script.group.consumers.is_stable());

    assert_eq!(script.commit("x", 1, &[1]), Err(StaleMemberEpoch));
    assert_eq!(script.commit("x", 1, &[0]), Ok(()), "it has had this one all the time");
    assert_eq!(script.commit("x", 3, &[0]), Err(StaleMemberEpoch));
    assert_eq!(script.commit("", -1, &[0]), Err(UnknownMemberId));
    assert_eq!(script.send(&owning("x", 1, &[0])), Ok(given(2, &[0])), "it missed an answer");
    assert_eq!(script.send(&owning("x", 1, &[0, 1])), Err(FencedMemberEpoch));
    assert_eq!(script.send(&beat("x", 3)), Err(FencedMemberEpoch));
}

#[test]
fn a_member_is_removed_when_it_is_silent_or_keeps_a_partition_for_too_long() {
    let mut script = Script::revoking();
    while script.now < REBALANCE {
        assert_eq!(script.send(&beat("x", 1)), Ok(given(1, &[0])));
        assert_eq!(script.send(&beat("y", 2)), Ok(Beat { epoch: 2, assignment: None }));
        script.pass(SESSION / 2);
    }
    assert_eq!(script.send(&beat("x", 1)), Err(UnknownMemberId));
    assert_eq!(script.send(&beat("y", 2)), Ok(given(3, &[0, 1])));
    script.pass(SESSION);
    assert!(script.group.is_empty());
    assert_eq!(script.commit("y", 3, &[0]), Err(UnknownMemberId));
    assert_eq!(script.commit("", -1, &[0]), Ok(()));
}

#[test]
fn a_static_member_leaves_its_partitions_to_its_successor() {
    let fixed = |heartbeat| Heartbeat { instance: Some("i".to_owned()), ..heartbeat };
    let mut script = Script::default();
    script.send(&fixed(joining("old"))).unwrap();
    script.send(&joining("y")).unwrap();
    assert_eq!(script.send(&fixed(joining("new"))), Err(UnreleasedInstanceId));
    script.send(&fixed(beat("old", STATIC_LEAVE_EPOCH))).unwrap();
    assert_eq!(script.send(&beat("y", 2)), Ok(given(2, &[1])));
    assert_eq!(script.commit("old", 1, &[0]), Err(UnknownMemberId));
    assert_eq!(script.send(&fixed(joining("new"))), Ok(given(2, &[0])), "there is no rebalance");
    assert_eq!(script.send(&fixed(beat("old", 1))), Err(FencedInstanceId));
    assert_eq!(script.group.leave(&[("", Some("i"))], script.now), [Ok(())]);
    assert_eq!(script.send(&beat("y", 2)), Ok(given(3, &[0, 1])));
}

#[test]
fn a_group_with_transactions_hands_out_only_cleared_partitions() {
    let fixed = |heartbeat| Heartbeat { instance: Some("i".to_owned()), ..heartbeat };
    let cleared = |epoch, indexes: &[i32]| Heartbeat {
        cleared: Cleared { epoch, partitions: partitions(indexes) },
        ..beat("old", 1)
    };
    let mut script = Script::default();
    script.group.transactions.insert("id".to_owned(), Listed::restore(String::new()));
    assert_eq!(script.send(&fixed(joining("old"))), Ok(given(1, &[])));
    let unchanged = Beat { epoch: 1, assignment: None };
    assert_eq!(script.send(&cleared(0, &[0, 1])), Ok(unchanged), "the epoch has changed");
    assert_eq!(script.send(&cleared(1, &[1])), Ok(given(1, &[1])));
    assert_eq!(script.send(&beat("old", 1)), Ok(given(1, &[1])), "it keeps what it has");

    script.send(&fixed(beat("old", STATIC_LEAVE_EPOCH))).unwrap();
    assert_eq!(script.send(&fixed(joining("new"))), Ok(given(1, &[])));
    assert_eq!(script.group.consumers.free_for("new"), partitions(&[0, 1]));
}

#[test]
fn a_topic_can_grow_and_be_deleted_but_an_outage_changes_nothing() {
    let mut script = Script::default();
    script.send(&joining("x")).unwrap();
    let outage = Lookup { found: Vec::new(), is_partial: true };
    assert_eq!(script.send_with(&beat("x", 1), outage), Ok(given(1, &[0, 1])));
    assert_eq!(script.send_with(&beat("x", 1), found(&[topic('a', 3)])), Ok(given(2, &[0, 1, 2])));
    let huge = found(&[topic('a', i32::MAX)]);
    assert_eq!(script.send_with(&beat("x", 2), huge), Err(GroupMaxSizeReached));
    assert_eq!(script.send_with(&beat("x", 2), found(&[])), Ok(given(2, &[])));
}

#[test]
fn a_shared_subscription_counts_for_each_member() {
    let mut script = Script::default();
    let pattern = "a".repeat(30_000);
    for member in ["x", "y", "z"] {
        script.send(&Heartbeat { pattern: Some(pattern.clone()), ..joining(member) }).unwrap();
    }
    assert!(script.group.bytes() > 3 * pattern.len());
    assert_eq!(Group::restore(script.group.store(), script.now).bytes(), script.group.bytes());
}

#[test]
fn only_an_empty_group_changes_its_protocol() {
    let classic = |script: &mut Script| {
        script.group.join(join("c", true, &["range"], b""), UNLIMITED, script.now).map(drop)
    };
    let mut script = Script::default();
    classic(&mut script).unwrap();
    assert_eq!(script.send(&joining("x")), Err(InconsistentGroupProtocol));
    script.group.leave(&[("c", None)], script.now);
    assert_eq!(script.send(&joining("x")), Ok(given(2, &[0, 1])));
    assert_eq!(classic(&mut script), Err(InconsistentGroupProtocol));
    script.send(&beat("x", LEAVE_EPOCH)).unwrap();
    assert_eq!(classic(&mut script), Ok(()));
    assert!(!script.group.uses_consumer_protocol);
}

#[test]
fn a_group_that_release_0_8_has_rewritten_keeps_its_members() {
    let stored = Script::revoking().group.store();
    // That release kept the member's metadata, and dropped the fields that it didn't know.
    let rewritten = StoredGroup { uses_consumer_protocol: false, ..stored.clone() };
    assert_eq!(Group::restore(rewritten, Duration::ZERO).store(), stored);
}
