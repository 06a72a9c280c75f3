//! Keeps a group's owner and that of its cursors the same.
//!
//! Each commit gives the cursor the group's owner. In the other direction, the cursors have the owner of a group that
//! was restored, mirrored or used without a gateway, and only the nodes know when an ownership has lapsed.

use std::{collections::BTreeSet, time::Duration};

use quorate_client::ErrorKind;
use tokio::time::{Instant, timeout};

use super::{
    Answer, access::Obstacle, charges::Freed, coordinator::Coordinator, group::Group, names,
    partitions, tenure::user,
};
use crate::{call::Call, topics};

/// A join must not depend on its topics. The check is repeated at the member's commit.
const JOIN_TIMEOUT: Duration = Duration::from_secs(2);

/// The owner of one of a group's cursors.
#[derive(Clone, Debug)]
pub struct FoundOwner {
    pub principal: String,
    pub topic: String,
}

/// Whether the cursors may change who can use the group. A later member need not ask, because the first one has.
fn is_in_doubt(
    call: &Call,
    coordinator: &Coordinator,
    name: &str,
    is_joining: bool,
) -> Answer<bool> {
    coordinator.with(|registry, _| {
        let group = registry.get(name);
        let lacks_owner =
            |group: &Group| group.owner.is_none() && (!is_joining || group.is_empty());
        Ok(!call.caller.principal.is_empty()
            && match user(call).obstacle(name, group) {
                None => group.is_none_or(lacks_owner),
                Some(obstacle) => obstacle == Obstacle::Taken,
            })
    })
}

/// Looks at the group's cursors in these partitions. Frees the group if its ownership has lapsed, and returns the
/// owner that it inherits if it has none.
async fn look_up(
    call: &Call,
    coordinator: &Coordinator,
    name: &str,
    wanted: &[(&str, i32)],
    deadline: Instant,
) -> Answer<Option<FoundOwner>> {
    let cursor = &names::cursor_name(name);
    let read = |position: usize| async move {
        let (topic, index) = wanted[position];
        match call.caller.client.cursor(&topics::log_name(topic, index), cursor).await {
            Ok(found) => Ok(Some(found)),
            Err(error)
                if matches!(error.kind(), ErrorKind::LogNotFound | ErrorKind::CursorNotFound) =>
            {
                Ok(None)
            }
            Err(error) => Err(partitions::error(error)),
        }
    };
    let answers = partitions::each(0..wanted.len(), deadline, read).await;
    let mut lapsed = BTreeSet::new();
    let mut owner = None;
    for ((topic, _), answer) in wanted.iter().zip(answers) {
        let Some(found) = answer? else { continue };
        lapsed.insert(found.lapsed_owner);
        if owner.is_none() && !found.owner.is_empty() {
            owner = Some(FoundOwner { principal: found.owner, topic: (*topic).to_owned() });
        }
    }
    coordinator.with(|registry, time| {
        registry.prune(name, Freed::Kept, time, |group| {
            let is_lapsed = |it: &mut String| owner.is_none() && lapsed.contains(it.as_str());
            if let Some(former) = group.owner.take_if(is_lapsed) {
                group.dismiss_principals(|principal| principal == former, time.running);
                group.changed = true;
            }
        });
        Ok(())
    })?;
    Ok(owner)
}

/// The owner that the group inherits at a commit to these partitions.
pub async fn before_commit(
    call: &Call,
    coordinator: &Coordinator,
    name: &str,
    wanted: &[(&str, i32)],
    deadline: Instant,
) -> Answer<Option<FoundOwner>> {
    if !is_in_doubt(call, coordinator, name, false)? {
        return Ok(None);
    }
    look_up(call, coordinator, name, wanted, deadline).await
}

/// The owner that the group inherits when a member with these topics joins.
pub async fn before_join(
    call: &Call,
    coordinator: &Coordinator,
    name: &str,
    subscribed: Option<&BTreeSet<String>>,
) -> Answer<Option<FoundOwner>> {
    if !is_in_doubt(call, coordinator, name, true)? {
        return Ok(None);
    }
    let search = async {
        let mut wanted = Vec::new();
        for topic in subscribed.into_iter().flatten() {
            // A topic that doesn't exist, or that the caller may not read, has no offsets for it.
            let count = call.gateway.topics.count(call, topic).await.unwrap_or(0);
            wanted.extend((0..count).map(|index| (topic.as_str(), index)));
        }
        look_up(call, coordinator, name, &wanted, partitions::deadline()).await
    };
    Ok(timeout(JOIN_TIMEOUT, search).await.ok().and_then(Result::ok).flatten())
}

/// What an admitted commit states as the group's owner. Anonymous callers know no owners.
pub fn for_cursors(call: &Call, coordinator: &Coordinator, name: &str) -> Answer<Option<String>> {
    coordinator.with(|registry, _| {
        let owner = registry.get(name).and_then(|group| group.owner.clone());
        Ok((!call.caller.principal.is_empty()).then(|| owner.unwrap_or_default()))
    })
}
