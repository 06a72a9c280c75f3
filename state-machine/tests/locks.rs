//! Nobody gets a lock while the holder of a dropped claim may still be working. Idle locks are deleted, and their tokens
//! still rise.

use quorate_state_machine::{
    access::{Action, Quotas},
    command::*,
    cursor::{Ack, Claimed, Cursor, CursorCopy, Hold, Mode, Start},
    keys::{MARK, TERM_MARK},
    level::FormatLevel,
    outcome::{Accepted, Refused},
    retention::{Retention, lock::IDLE_MS},
    types::*,
};

use crate::{
    copies::{self, Group, NOW, begin, finish, one},
    mirrors::create_log,
    sponsors::{by, log, may},
};

const LEASE_MS: u64 = 30_000;

/// As `quorate lock` stores it, and as the manual's example in Python does.
const STATES: [&str; 2] = [r#"{"token":7,"lease_ms":30000}"#, r#"{"token": 7, "lease_ms": 30000}"#];

struct Scene {
    group: Group,
    id: CursorId,
    attempts: u8,
}

impl Scene {
    fn without_log(level: FormatLevel, log: &str, cursor: &str) -> Self {
        let mut group = Group::at(level);
        group.agreed_ms = (level >= FormatLevel::V0_10).then_some(NOW);
        group.pass(0);
        let id = CursorId { log: LogName::new(log).unwrap(), ..copies::id(cursor) };
        Self { group, id, attempts: 0 }
    }

    fn new(level: FormatLevel, log: &str, cursor: &str) -> Self {
        let mut this = Self::without_log(level, log, cursor);
        this.group.ok(CreateLog { name: this.id.log.clone(), ..create_log() });
        this
    }

    fn lock() -> Self {
        Self::new(FormatLevel::V0_10, "_locks/job", "lock")
    }

    /// A lock whose holder has stored this state.
    fn restored(state: &'static str) -> Self {
        let mut scene = Self::without_log(FormatLevel::V0_10, "_locks/job", "lock");
        let cursor = Cursor::from_copy(CursorCopy {
            mode: Mode::Ordered,
            position: Offset(0),
            delivered: Vec::new(),
            deliveries: 0,
            state: state.into(),
            hold: Hold::default(),
            next_claim: 2,
            missed_records: 0,
            dead_letters: None,
            committed: None,
            owner: None,
        });
        let name = scene.id.log.clone();
        let cursors = vec![(scene.id.name.clone(), cursor.unwrap())];
        scene.group.ok(one(LogCopy { name: name.clone(), ..begin(0) }));
        scene.group.ok(one(LogCopy { name, cursors, ..finish(0, false) }));
        scene
    }

    fn claim(&mut self) -> Claimed {
        self.attempts += 1;
        let mut claim = ClaimRecords { id: self.id.clone(), ..copies::claim("any") };
        claim.ask.attempt = [self.attempts; 16];
        claim.ask.lease_ms = LEASE_MS;
        claim.ask.create = Some((Mode::Ordered, Start::Oldest));
        let Accepted::Claimed(_, claimed) = self.group.ok(claim) else { panic!("a claim") };
        *claimed
    }

    fn acknowledge(&mut self, ack: Ack) -> Result<Accepted, Refused> {
        self.group.run(Acknowledge { id: self.id.clone(), ack })
    }

    /// Takes the lock, and returns the number of the claim.
    fn hold(&mut self, state: &'static str) -> u64 {
        let claim = self.claim().claim.expect("the lock is free");
        self.acknowledge(Ack { claim, state: Some(state.into()), ..Ack::default() }).unwrap();
        claim
    }

    fn evict(&mut self) {
        let id = self.id.clone();
        self.group.ok(SetCursor { id, mode: Mode::Ordered, to: Some(Start::Oldest), hold: None });
    }

    fn delete_cursor(&mut self) {
        self.group.ok(DeleteCursor { id: self.id.clone() });
    }

    fn release(&mut self, claim: u64) {
        let release = Ack { claim, release: true, state: Some("".into()), ..Ack::default() };
        self.acknowledge(release).unwrap();
    }

    fn create(&mut self) {
        self.group.ok(CreateLog { name: self.id.log.clone(), if_absent: true, ..create_log() });
    }

    fn fence(&mut self, min: u64) -> u64 {
        let name = self.id.log.clone();
        let fence = Fence { name, min_epoch: Some(WriterEpoch(min)), incarnation: None };
        let Accepted::Fenced(_, token) = self.group.ok(fence) else { panic!("a token") };
        token.0
    }

    /// Lets time pass, checks the logs that are due as a leader does, and returns whether the log is left.
    fn exists_after(&mut self, ms: u64) -> bool {
        self.group.pass(ms);
        self.group.ok(MarkDigest);
        let reader = self.group.state.reader().unwrap();
        let due = reader.due(None, reader.clock().unwrap(), 10).unwrap();
        for (_, name, incarnation) in due {
            self.group.ok(Retain { name, incarnation });
        }
        self.group.state.reader().unwrap().log(&self.id.log).unwrap().is_some()
    }

    #[track_caller]
    fn assert_deleted_after(&mut self, ms: u64) {
        assert!(self.exists_after(ms - 1), "it is deleted too early");
        assert!(!self.exists_after(1), "it is not deleted");
    }

    #[track_caller]
    fn assert_free_after(&mut self, ms: u64) {
        assert_eq!(self.claim().retry_ms, Some(ms));
        self.group.pass(ms - 1);
        assert_eq!(self.claim().claim, None);
        self.group.pass(1);
        assert!(self.claim().claim.is_some());
    }
}

const DROPS: [fn(&mut Scene); 2] = [Scene::evict, Scene::delete_cursor];

#[test]
fn a_dropped_claim_rests_until_its_lease_ends_however_often_it_is_dropped() {
    for first in DROPS {
        for second in DROPS {
            let mut scene = Scene::lock();
            let claim = scene.hold("");
            scene.group.pass(1000);
            first(&mut scene);
            let renewal = Ack { claim, lease_ms: Some(LEASE_MS), ..Ack::default() };
            assert!(scene.acknowledge(renewal).is_err(), "the holder learns of it");
            second(&mut scene);
            scene.assert_free_after(LEASE_MS - 1000);
        }
    }
}

#[test]
fn a_restored_lock_rests_for_the_lease_in_its_state() {
    for state in STATES {
        Scene::restored(state).assert_free_after(LEASE_MS);
    }
}

#[test]
fn a_lock_that_was_released_or_has_expired_does_not_rest() {
    let mut scene = Scene::lock();
    let claim = scene.hold(STATES[0]);
    scene.release(claim);
    scene.evict();
    scene.hold(STATES[0]);
    scene.assert_free_after(LEASE_MS);
}

#[test]
fn other_cursors_and_earlier_levels_are_free_at_once() {
    for (level, log, cursor) in [
        (FormatLevel::V0_10, "orders", "lock"),
        (FormatLevel::V0_10, "_locks/job", "reader"),
        (FormatLevel::V0_9, "_locks/job", "lock"),
    ] {
        for drop_claim in DROPS {
            let mut scene = Scene::new(level, log, cursor);
            scene.hold(STATES[0]);
            drop_claim(&mut scene);
            assert!(scene.claim().claim.is_some(), "{log} {cursor} at level {level}");
        }
    }
}

#[test]
fn a_lock_is_deleted_when_it_has_been_unused_for_the_idle_time() {
    let uses: [fn(&mut Scene); 2] = [Scene::create, |scene| {
        let claim = scene.hold(STATES[0]);
        scene.release(claim);
    }];
    for use_it in uses {
        let mut scene = Scene::lock();
        assert!(scene.exists_after(IDLE_MS - 1));
        use_it(&mut scene);
        scene.assert_deleted_after(IDLE_MS);
    }
}

#[test]
fn a_lock_stays_while_it_is_held_or_rests() {
    let keep_claim: fn(&mut Scene) = |_| {};
    for drop_claim in DROPS.into_iter().chain([keep_claim]) {
        let mut scene = Scene::lock();
        let claim = scene.hold("");
        scene
            .acknowledge(Ack { claim, lease_ms: Some(2 * IDLE_MS + 1), ..Ack::default() })
            .unwrap();
        drop_claim(&mut scene);
        assert!(scene.exists_after(IDLE_MS) && scene.exists_after(IDLE_MS));
        scene.assert_deleted_after(IDLE_MS);
    }
}

#[test]
fn a_restored_lock_rests_before_it_is_deleted() {
    Scene::restored("").assert_deleted_after(IDLE_MS);
    let mut scene = Scene::restored(STATES[0]);
    assert!(scene.exists_after(IDLE_MS));
    scene.assert_deleted_after(IDLE_MS);
}

#[test]
fn a_lock_stays_until_the_clock_has_passed_its_token() {
    let mut scene = Scene::lock();
    let token = scene.fence(NOW + 10 * IDLE_MS);
    assert!(scene.exists_after(IDLE_MS));
    scene.assert_deleted_after(10 * IDLE_MS);
    scene.create();
    assert!(scene.fence(0) > token);
}

#[test]
fn tokens_rise_after_a_deletion_whatever_the_holders_clocks_show() {
    let mut scene = Scene::lock();
    let first = scene.fence(0);
    assert!(!scene.exists_after(2 * IDLE_MS));
    let floor = scene.group.state.reader().unwrap().epoch_floor();
    assert_eq!(floor, WriterEpoch(0), "the epochs of other logs don't leap");
    scene.create();
    let second = scene.fence(0);
    let ahead = scene.fence(NOW + 10 * IDLE_MS);
    scene.group.ok(DeleteLog { name: scene.id.log.clone(), incarnation: None });
    scene.create();
    let tokens = [first, second, ahead, scene.fence(0)];
    assert!(tokens.is_sorted_by(|earlier, later| earlier < later), "{tokens:?}");
}

#[test]
fn the_locks_of_earlier_levels_end_after_the_upgrade() {
    let mut scene = Scene::new(FormatLevel::V0_9, "_locks/job", "lock");
    assert!(scene.exists_after(2 * IDLE_MS));
    scene.group.ok(RaiseLevel { level: FormatLevel::V0_10, version: "0.10.0".to_owned() });
    assert!(scene.exists_after(IDLE_MS / 2));
    assert!(!scene.exists_after(2 * IDLE_MS));
}

#[test]
fn a_deleted_lock_leaves_no_row_and_other_logs_stay() {
    assert!(Scene::new(FormatLevel::V0_10, "orders", "lock").exists_after(2 * IDLE_MS));
    let mut scene = Scene::without_log(FormatLevel::V0_10, "_locks/job", "lock");
    let keys = |scene: &Scene| -> Vec<Vec<u8>> {
        let all = scene.group.state.rows().map(|(key, _)| key.to_vec());
        all.filter(|key| ![MARK, TERM_MARK].contains(&key[0])).collect()
    };
    let before = keys(&scene);
    scene.create();
    scene.hold(STATES[0]);
    scene.fence(0);
    assert!(!scene.exists_after(2 * IDLE_MS));
    assert_eq!(keys(&scene), before);
}

#[test]
fn whoever_may_fence_a_lock_may_create_it_from_the_level_that_deletes_it() {
    let kept = Some(Retention { max_bytes: Some(50), ..Retention::default() });
    for (level, name, retention, is_allowed) in [
        (FormatLevel::V0_10, "_locks/job", None, true),
        (FormatLevel::V0_10, "_locks/job", kept, false),
        (FormatLevel::V0_10, "job", None, false),
        (FormatLevel::V0_9, "_locks/job", None, false),
    ] {
        let mut group = Group::closed_at(level);
        let user = may(&[Action::Read, Action::Fence], "*", Quotas::default());
        group.ok(group.change_of("user", user));
        let created =
            group.run(by("user", CreateLog { name: log(name), retention, ..create_log() }));
        assert_eq!(created.is_ok(), is_allowed, "{name} at {level:?}: {created:?}");
    }
}
