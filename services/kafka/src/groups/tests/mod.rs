//! The pure parts: scripts, random histories, and the stored form.

mod histories;
mod scripts;
mod storage;

use std::time::Duration;

use super::{
    group::Identity,
    rebalance::Join,
    stored::{Profile, Protocol},
};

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
        protocol_type: "consumer".to_owned(),
        profile: Profile {
            session_timeout_ms: SESSION.as_millis() as u32,
            rebalance_timeout_ms: REBALANCE.as_millis() as u32,
            protocols: protocols.iter().map(protocol).collect(),
            ..Profile::default()
        },
    }
}

fn as_instance(mut join: Join, instance: &str) -> Join {
    join.profile.instance = Some(instance.to_owned());
    join
}

fn who(member: &str, generation: i32) -> Identity<'_> {
    Identity { member, instance: None, generation }
}
