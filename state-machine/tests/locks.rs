//! Nobody gets a lock while the holder of a dropped claim may still be working.

use quorate_state_machine::{
    command::*,
    cursor::{Ack, Claimed, Cursor, CursorCopy, Hold, Mode, Start},
    level::FormatLevel,
    outcome::{Accepted, Refused},
    types::*,
};

use crate::{
    copies::{self, Group, begin, finish, one},
    mirrors::create_log,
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
        Self::new(FormatLevel::SERVICE, "_locks/job", "lock")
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
        let mut scene = Scene::without_log(FormatLevel::SERVICE, "_locks/job", "lock");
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
        });
        let name = scene.id.log.clone();
        let cursors = vec![(scene.id.name.clone(), cursor.unwrap())];
        scene.group.ok(one(LogCopy { name: name.clone(), ..begin(0) }));
        scene.group.ok(one(LogCopy { name, cursors, ..finish(0, false) }));
        scene.assert_free_after(LEASE_MS);
    }
}

#[test]
fn a_lock_that_was_released_or_has_expired_does_not_rest() {
    let mut scene = Scene::lock();
    let claim = scene.hold(STATES[0]);
    let release = Ack { claim, release: true, state: Some("".into()), ..Ack::default() };
    scene.acknowledge(release).unwrap();
    scene.evict();
    scene.hold(STATES[0]);
    scene.assert_free_after(LEASE_MS);
}

#[test]
fn other_cursors_and_earlier_levels_are_free_at_once() {
    for (level, log, cursor) in [
        (FormatLevel::SERVICE, "orders", "lock"),
        (FormatLevel::SERVICE, "_locks/job", "reader"),
        (FormatLevel::SAFEGUARDS, "_locks/job", "lock"),
    ] {
        for drop_claim in DROPS {
            let mut scene = Scene::new(level, log, cursor);
            scene.hold(STATES[0]);
            drop_claim(&mut scene);
            assert!(scene.claim().claim.is_some(), "{log} {cursor} at level {level}");
        }
    }
}
