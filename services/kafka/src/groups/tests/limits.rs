//! What each tenant may store in a log of groups, and how it gets that back.

use std::{collections::BTreeMap, time::Duration};

use kafka_protocol::ResponseError::*;

use super::{SESSION, join, root, who};
use crate::groups::{
    Answer,
    access::User,
    charges::{Freed, KEEP_PEAK},
    forks::Used,
    group::Group,
    rebalance::{INITIAL_DELAY, Join},
    registry::{Limit, MAX_LOG_BYTES, Registry, Time},
    stored::StoredGroup,
};

const QUOTA: usize = 256 << 10;
/// A topic with this many partitions takes more than half of [`QUOTA`].
const WIDE: i32 = 2100;

fn tenant(name: &'static str) -> User<'static> {
    User { principal: name, tenant: name, quota_bytes: Some(QUOTA), ..root() }
}

#[derive(Default)]
struct Log {
    registry: Registry,
    time: Time,
}

impl Log {
    fn commit(&mut self, user: User<'_>, name: &str, topic: &str, partitions: i32) -> Answer<()> {
        self.registry.change(name, user, self.time, |group, capacity| {
            group.use_topics(&BTreeMap::from([(topic, partitions)]), capacity)?;
            group.note_epochs(&[Used { topic, index: 0, epoch: 1 }]);
            Ok(())
        })
    }

    /// A new member joins, and assigns to itself.
    fn join(&mut self, user: User<'_>, name: &str, id: &str, bytes: usize) -> Answer<()> {
        let now = self.time.running;
        for is_new in [true, false] {
            let mut join = Join { id_first: true, ..join(id, is_new, &["range"], &vec![0; bytes]) };
            join.profile.principal = user.principal.to_owned();
            let join = |group: &mut Group, capacity| group.join(join, capacity, now).map(drop);
            match self.registry.change(name, user, self.time, join) {
                Ok(()) | Err(MemberIdRequired) => {}
                Err(error) => return Err(error),
            }
        }
        self.pass(INITIAL_DELAY);
        let now = self.time.running;
        self.registry.change(name, user, self.time, |group, capacity| {
            let assignments = BTreeMap::from([(id, &b"assigned"[..])]);
            group
                .sync(who(id, group.generation), (None, None), &assignments, capacity, now)
                .map(drop)
        })
    }

    fn pass(&mut self, time: Duration) {
        self.time.running += time;
        self.registry.tick(self.time);
    }

    /// Another coordinator takes over. `rewrite` changes what it finds.
    fn fail_over(&mut self, rewrite: impl Fn(StoredGroup) -> StoredGroup) {
        let all = self.registry.take_unstored(true).into_iter();
        let all = all.filter_map(|(name, group)| Some((name, rewrite(group?))));
        self.registry = Registry::restore(all.collect(), self.time);
    }

    fn free_bytes(&self, user: User<'_>) -> usize {
        self.registry.capacity("new", user).bytes
    }
}

#[test]
fn a_tenant_without_a_quota_leaves_space_for_others() {
    let jobs = User { quota_bytes: None, ..tenant("jobs") };
    let mut log = Log::default();
    let mut names = (0..).map(|number| format!("job-{number}"));
    for partitions in [WIDE, 1] {
        while log.commit(jobs, &names.next().unwrap(), "t", partitions).is_ok() {}
    }
    assert_eq!(log.registry.capacity("job", jobs).limit, Limit::Share);
    assert!(log.registry.bytes() > MAX_LOG_BYTES * 3 / 4);
    assert_eq!(log.commit(jobs, "job-0", "t", WIDE), Ok(()), "that is no growth");
    assert_eq!(log.join(tenant("shop"), "billing", "m", 1000), Ok(()));
}

#[test]
fn a_tenant_pays_for_what_it_adds_to_the_group_of_another() {
    let shop = tenant("shop");
    let jobs = tenant("jobs");
    let mut log = Log::default();
    log.commit(shop, "billing", "orders", 1).unwrap();
    let free_for_shop = log.free_bytes(shop);
    log.commit(jobs, "billing", "wide", WIDE).unwrap();
    log.join(jobs, "billing", "m", 50_000).unwrap();
    let free_for_jobs = log.free_bytes(jobs);
    for _ in 0..2 {
        assert_eq!(log.commit(shop, "billing", "wide", WIDE), Ok(()));
        for name in ["billing", "own"] {
            assert_eq!(log.commit(jobs, name, "wider", WIDE), Err(InvalidCommitOffsetSize));
            assert_eq!(log.registry.capacity(name, jobs).limit, Limit::Quota { bytes: QUOTA });
        }
        assert_eq!([log.free_bytes(shop), log.free_bytes(jobs)], [free_for_shop, free_for_jobs]);
        log.fail_over(|stored| stored);
    }
    log.registry.delete("billing");
    assert_eq!(log.free_bytes(jobs), Log::default().free_bytes(jobs));
}

#[test]
fn a_group_of_an_earlier_release_keeps_working_above_the_limit_of_its_tenant() {
    let shop = tenant("shop");
    let mut log = Log::default();
    log.join(User { quota_bytes: None, ..shop }, "billing", "m1", 2 * QUOTA).unwrap();
    log.fail_over(|stored| StoredGroup { payer: String::new(), ..stored });
    assert_eq!(log.commit(shop, "other", "t", 1), Err(InvalidCommitOffsetSize));

    log.pass(SESSION);
    assert!(log.registry.get("billing").unwrap().is_empty());
    assert_eq!(log.free_bytes(shop), 0, "the group keeps the memory for its next member");
    assert_eq!(log.join(shop, "billing", "m2", 2 * QUOTA + 1000), Err(GroupMaxSizeReached));
    assert_eq!(log.join(shop, "billing", "m2", 2 * QUOTA), Ok(()));

    log.pass(SESSION);
    log.pass(KEEP_PEAK);
    assert_eq!(log.commit(shop, "other", "t", WIDE), Ok(()));
}

#[test]
fn forgetting_a_topic_frees_its_memory_at_once_and_is_no_use_of_the_group() {
    let shop = tenant("shop");
    let mut log = Log::default();
    log.commit(shop, "billing", "kept", 1).unwrap();
    log.commit(shop, "billing", "deleted", WIDE).unwrap();
    log.registry.take_unstored(false);
    log.time.running += KEEP_PEAK;
    let forget = |group: &mut Group| group.forget_topics(&["deleted"].into());
    log.registry.prune("billing", Freed::Released, log.time, forget);
    let (_, stored) = log.registry.take_unstored(false).pop().expect("the group is stored");
    let stored = stored.unwrap();
    assert!(stored.topics.keys().eq(["kept"]) && stored.epochs.keys().eq(["kept"]));
    assert_eq!(log.commit(shop, "other", "wide", WIDE), Ok(()));

    let is_dispensable = |name| log.registry.get(name).unwrap().is_dispensable(log.time, SESSION);
    assert!(is_dispensable("billing") && !is_dispensable("other"));
}
