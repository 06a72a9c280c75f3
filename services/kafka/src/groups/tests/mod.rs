//! The pure parts: scripts, random histories, and the stored form.

mod access;
mod assignors;
mod consumer_histories;
mod consumer_scripts;
mod histories;
mod holds;
mod limits;
mod patterns;
mod scripts;
mod storage;

use std::{sync::LazyLock, time::Duration};

use uuid::Uuid;

use super::{
    access::User,
    consumers::{Heartbeat, Lookup, Partitions, Topic},
    group::Identity,
    rebalance::Join,
    stored::{Profile, Protocol},
};
use crate::security::{Exclusive, Rights};

const SESSION: Duration = Duration::from_secs(10);
const REBALANCE: Duration = Duration::from_secs(30);
const UNLIMITED: usize = usize::MAX;

/// A join of the member `id`, or of a member that gets this id if `new`. Each protocol has `metadata`.
fn join(id: &str, new: bool, protocols: &[&str], metadata: &[u8]) -> Join {
    let protocol =
        |name: &&str| Protocol { name: (*name).to_owned(), metadata: metadata.to_vec().into() };
    Join {
        member: if new { String::new() } else { id.to_owned() },
        fresh_id: id.to_owned(),
        id_first: false,
        can_skip_assignment: false,
        protocol_type: "consumer".to_owned(),
        profile: Profile {
            session_timeout_ms: SESSION.as_millis() as u32,
            rebalance_timeout_ms: REBALANCE.as_millis() as u32,
            protocols: protocols.iter().map(protocol).collect(),
            ..Profile::default()
        },
    }
}

/// A user with all permissions.
fn root() -> User<'static> {
    static RIGHTS: LazyLock<Rights> = LazyLock::new(|| Rights::new(None));
    static EXCLUSIVE: LazyLock<Exclusive> = LazyLock::new(Exclusive::default);
    User {
        principal: "root",
        administrator: true,
        rights: &RIGHTS,
        exclusive: &EXCLUSIVE,
        tenant: "root",
        quota_bytes: None,
    }
}

/// A topic whose name is one letter.
fn topic(letter: char, partitions: i32) -> Topic {
    Topic { name: letter.to_string(), id: Uuid::from_u128(u32::from(letter).into()), partitions }
}

fn found(topics: &[Topic]) -> Lookup {
    Lookup { found: topics.to_vec(), is_partial: false }
}

/// A heartbeat that says nothing new.
fn beat(member: &str, epoch: i32) -> Heartbeat {
    Heartbeat { member: member.to_owned(), epoch, session_timeout: SESSION, ..Heartbeat::default() }
}

/// A heartbeat with all fields. Each letter of `topics` is a topic.
fn full_beat(member: &str, epoch: i32, topics: &str, owned: &Partitions) -> Heartbeat {
    Heartbeat {
        rebalance_timeout: Some(REBALANCE),
        names: Some(topics.chars().map(String::from).collect()),
        owned: Some(owned.clone()),
        ..beat(member, epoch)
    }
}

fn as_instance(mut join: Join, instance: &str) -> Join {
    join.profile.instance = Some(instance.to_owned());
    join
}

fn who(member: &str, generation: i32) -> Identity<'_> {
    Identity { member, instance: None, generation }
}
