use std::{collections::BTreeMap, time::Duration};

use kafka_protocol::ResponseError::*;
use tokio::sync::oneshot::Receiver;

use super::{REBALANCE, SESSION, UNLIMITED, as_instance, join, who};
use crate::groups::{
    Answer,
    group::{Group, Identity, Joined, Phase, Synced},
    rebalance::{INITIAL_DELAY, Join, MAX_MEMBERS},
};

const RANGE: &[&str] = &["range"];
/// A consumer's metadata: version 0, and the topic `t`.
const TOPIC_T: &[u8] = b"\0\0\0\0\0\x01\0\x01t";

#[derive(Default)]
struct Script {
    group: Group,
    now: Duration,
}

impl Script {
    /// Generation 1 with these members. Each has its own id as its assignment, and the first one leads.
    fn stable(joins: impl IntoIterator<Item = Join>) -> Self {
        let mut script = Self::default();
        let joins: Vec<_> = joins.into_iter().map(|join| script.join(join).unwrap()).collect();
        script.pass(INITIAL_DELAY);
        let leader = joins.into_iter().map(|joined| now(joined).unwrap().leader).next().unwrap();
        script.sync(&leader).unwrap();
        assert_eq!((script.group.generation, script.group.phase), (1, Phase::Stable));
        script
    }

    fn of(ids: &[&str]) -> Self {
        Self::stable(ids.iter().map(|id| join(id, true, RANGE, b"")))
    }

    fn join(&mut self, join: Join) -> Answer<Receiver<Answer<Joined>>> {
        self.group.join(join, UNLIMITED, self.now)
    }

    fn sync(&mut self, id: &str) -> Answer<Receiver<Answer<Synced>>> {
        let ids: Vec<String> = self.group.members.keys().cloned().collect();
        let all = ids.iter().map(|id| (id.as_str(), id.as_bytes())).collect();
        self.group.sync(who(id, self.group.generation), (None, None), &all, UNLIMITED, self.now)
    }

    fn heartbeat(&mut self, id: &str) -> Answer<()> {
        self.group.heartbeat(who(id, self.group.generation), self.now)
    }

    fn pass(&mut self, time: Duration) {
        self.now += time;
        self.group.tick(self.now);
    }

    /// Lets the rebalance timeout pass, while a member does nothing but send heartbeats.
    fn stall(&mut self, id: &str, expected: Answer<()>) {
        for _ in 0..REBALANCE.as_secs() {
            assert_eq!(self.heartbeat(id), expected);
            self.pass(Duration::from_secs(1));
        }
    }
}

#[track_caller]
fn now<T>(mut answer: Receiver<Answer<T>>) -> Answer<T> {
    answer.try_recv().expect("the request is answered")
}

#[test]
fn members_that_start_together_rebalance_once_and_only_the_leader_sees_them() {
    let mut script = Script::default();
    let a = script.join(join("a", true, RANGE, b"\xff opaque")).unwrap();
    script.pass(INITIAL_DELAY / 2);
    let b = script.join(join("b", true, RANGE, b"")).unwrap();
    script.pass(INITIAL_DELAY / 2);
    assert!(a.is_empty(), "the second member extends the delay");
    script.pass(INITIAL_DELAY / 2);
    let (a, b) = (now(a).unwrap(), now(b).unwrap());
    assert_eq!((a.generation, b.generation, &*b.leader, b.members.len()), (1, 1, "a", 0));
    assert_eq!(a.members[0], ("a".to_owned(), None, b"\xff opaque".to_vec().into()));

    let early = script.sync("b").unwrap();
    assert!(
        early.is_empty(),
        "a follower waits for the leader, and never gets an empty assignment"
    );
    assert_eq!(script.group.may_commit(who("b", 1), script.now), Err(RebalanceInProgress));
    assert_eq!(now(script.sync("a").unwrap()).unwrap().assignment, "a");
    assert_eq!(now(early).unwrap().assignment, "b");
}

#[test]
fn a_new_member_gets_its_id_first_and_an_unused_id_expires() {
    let mut script = Script::of(&["a"]);
    for n in 0..MAX_MEMBERS {
        let first = Join { id_first: true, ..join(&format!("p{n}"), true, RANGE, b"") };
        assert_eq!(script.join(first).err(), Some(MemberIdRequired));
    }
    let one_more = Join { id_first: true, ..join("q", true, RANGE, b"") };
    assert_eq!(script.join(one_more).err(), Some(CoordinatorLoadInProgress));
    assert_eq!(script.heartbeat("a"), Ok(()), "an id alone starts no rebalance");
    script.join(join("p0", false, RANGE, b"")).unwrap();
    assert_eq!(script.heartbeat("a"), Err(RebalanceInProgress));
    script.pass(SESSION);
    assert_eq!(script.join(join("p1", false, RANGE, b"")).err(), Some(UnknownMemberId));
}

#[test]
fn the_protocol_is_the_favourite_among_those_that_all_support() {
    let mut script = Script::stable([
        join("a", true, &["only-a", "range", "sticky"], b""),
        join("b", true, &["sticky", "range"], b""),
        join("c", true, &["sticky", "range"], b""),
    ]);
    assert_eq!(script.group.protocol, "sticky");
    let connect = Join { protocol_type: "connect".to_owned(), ..join("d", true, RANGE, b"") };
    for misfit in [join("d", true, &["only-a"], b""), join("d", true, &[], b""), connect] {
        assert_eq!(script.join(misfit).err(), Some(InconsistentGroupProtocol));
    }
    let other = (Some("consumer"), Some("range"));
    let synced = script.group.sync(who("b", 1), other, &BTreeMap::new(), UNLIMITED, script.now);
    assert_eq!(synced.err(), Some(InconsistentGroupProtocol));
    assert_eq!(script.group.phase, Phase::Stable);
}

#[test]
fn a_follower_starts_a_rebalance_only_with_new_metadata_and_the_leader_always() {
    let mut script = Script::of(&["a", "b"]);
    assert_eq!(now(script.join(join("b", false, RANGE, b"")).unwrap()).unwrap().generation, 1);
    // The second round of a cooperative rebalance.
    let b = script.join(join("b", false, RANGE, b"gave up a partition")).unwrap();
    assert_eq!(script.heartbeat("a"), Err(RebalanceInProgress));
    assert_eq!(script.group.may_commit(who("a", 1), script.now), Ok(()));
    script.join(join("a", false, RANGE, b"")).unwrap();
    assert_eq!(now(b).unwrap().generation, 2);
    script.sync("a").unwrap();
    assert_eq!(script.group.may_commit(who("b", 1), script.now), Err(IllegalGeneration));
    script.join(join("a", false, RANGE, b"")).unwrap();
    assert_eq!(script.heartbeat("b"), Err(RebalanceInProgress));
}

#[test]
fn silent_members_expire_and_only_an_empty_group_accepts_commits_from_outside() {
    let mut script = Script::of(&["a", "b"]);
    assert_eq!(script.group.may_commit(who("", -1), script.now), Err(UnknownMemberId));
    script.pass(SESSION / 2);
    script.heartbeat("a").unwrap();
    script.pass(SESSION / 2);
    assert_eq!(script.heartbeat("a"), Err(RebalanceInProgress));
    assert_eq!(script.heartbeat("b"), Err(UnknownMemberId));
    script.pass(SESSION);
    assert_eq!((script.group.phase, script.group.generation), (Phase::Empty, 2));
    assert_eq!(script.group.may_commit(who("", -1), script.now), Ok(()));
    assert_eq!(script.group.may_commit(who("a", 2), script.now), Err(UnknownMemberId));
}

#[test]
fn a_member_that_neither_joins_nor_assigns_is_removed_after_the_rebalance_timeout() {
    let mut script = Script::of(&["a"]);
    let b = script.join(join("b", true, RANGE, b"")).unwrap();
    script.stall("a", Err(RebalanceInProgress));
    assert_eq!(now(b).unwrap().members.len(), 1, "b waited for longer than its session");

    script.join(join("c", true, RANGE, b"")).unwrap();
    script.join(join("b", false, RANGE, b"")).unwrap();
    let c = script.sync("c").unwrap();
    script.stall("b", Ok(()));
    assert_eq!(now(c).err(), Some(RebalanceInProgress));
    assert_eq!(script.group.members.keys().collect::<Vec<_>>(), ["c"]);
}

#[test]
fn a_restarted_static_member_keeps_its_assignment_and_fences_its_predecessor() {
    let instance = |id, metadata: &[u8]| as_instance(join(id, true, RANGE, metadata), "one");
    let held = [TOPIC_T, b"partitions that it holds"].concat();
    let mut script = Script::stable([instance("a", &held), join("b", true, RANGE, TOPIC_T)]);
    script.group.changed = false;
    let joined = now(script.join(instance("a2", TOPIC_T)).unwrap()).unwrap();
    assert_eq!((joined.generation, &*joined.leader, &*joined.member), (1, "a", "a2"));
    assert!(script.group.changed, "a successor must fence the old id too");
    assert_eq!(now(script.sync("a2").unwrap()).unwrap().assignment, "a");
    assert_eq!(script.heartbeat("b"), Ok(()));
    let old = Identity { instance: Some("one"), ..who("a", 1) };
    assert_eq!(script.group.heartbeat(old, script.now), Err(FencedInstanceId));
    assert_eq!(script.group.may_commit(old, script.now), Err(FencedInstanceId));
    assert_eq!(script.group.leave(&[("a", Some("one"))], script.now), [Err(FencedInstanceId)]);

    let other_topic = script.join(instance("a3", b"\0\0\0\0\0\x01\0\x01u")).unwrap();
    assert_eq!(script.heartbeat("b"), Err(RebalanceInProgress));
    script.join(instance("a4", TOPIC_T)).unwrap();
    assert_eq!(now(other_topic).err(), Some(FencedInstanceId));
    let left = script.group.leave(&[("", Some("one")), ("", Some("two"))], script.now);
    assert_eq!(left, [Ok(()), Err(UnknownMemberId)]);
}

#[test]
fn a_restarted_leader_that_can_skip_the_assignment_stays_the_leader() {
    let instance = |id| as_instance(join(id, true, RANGE, TOPIC_T), "one");
    let mut script = Script::stable([instance("a"), join("b", true, RANGE, TOPIC_T)]);
    let restart = Join { can_skip_assignment: true, ..instance("a2") };
    let joined = now(script.join(restart).unwrap()).unwrap();
    assert_eq!((&*joined.leader, joined.members.len(), joined.skip_assignment), ("a2", 2, true));
    assert_eq!(now(script.sync("a2").unwrap()).unwrap().assignment, "a");
}

#[test]
fn a_static_member_keeps_its_place_in_a_rebalance_that_it_misses() {
    let mut script = Script::stable([as_instance(join("a", true, RANGE, b""), "one")]);
    let b = script.join(join("b", true, RANGE, b"")).unwrap();
    script.stall("a", Err(RebalanceInProgress));
    let b = now(b).unwrap();
    assert_eq!((&*b.leader, b.members.len()), ("b", 2));
}

#[test]
fn a_successor_continues_the_generation_or_repeats_the_rebalance() {
    let mut script = Script::of(&["a", "b"]);
    script.now += SESSION * 5;
    script.group = Group::restore(script.group.store(), script.now);
    script.pass(SESSION / 2);
    assert_eq!(now(script.sync("b").unwrap()).unwrap().assignment, "b");

    script.join(join("c", true, RANGE, b"")).unwrap();
    script.group = Group::restore(script.group.store(), script.now);
    assert_eq!(script.heartbeat("a"), Err(RebalanceInProgress));
    assert_eq!(script.heartbeat("c"), Err(UnknownMemberId));
}

#[test]
fn a_held_member_joins_again_without_a_rebalance_unless_the_leader_finds_other_partitions() {
    let mut script = Script::stable(["a", "b"].map(|id| join(id, true, RANGE, TOPIC_T)));
    let with_user_data = [TOPIC_T, b"other"].concat();
    for id in ["a", "b"] {
        script.group.members.get_mut(id).unwrap().is_held = true;
        let joined = now(script.join(join(id, false, RANGE, &with_user_data)).unwrap()).unwrap();
        assert_eq!((joined.generation, &*joined.leader), (1, "a"));
        assert_eq!(now(script.sync(id).unwrap()).unwrap().assignment, id);
    }
    assert_eq!(script.heartbeat("b"), Ok(()));

    let new_partition = [TOPIC_T, b"\0\0\0\x01\0\0\0\x07"].concat();
    let assignments = BTreeMap::from([("b", &new_partition[..])]);
    let synced = script.group.sync(who("a", 1), (None, None), &assignments, UNLIMITED, script.now);
    assert_eq!(synced.err(), Some(RebalanceInProgress));
    assert_eq!(script.heartbeat("b"), Err(RebalanceInProgress));
}
