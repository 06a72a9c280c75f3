//! The periodic pass that removes what groups don't need any more: finished transactions, deleted topics, empty groups
//! without offsets, and groups whose offsets have expired.

use std::{collections::BTreeMap, convert::Infallible, time::Duration};

use kafka_protocol::ResponseError as Error;
use quorate_client::{Client, ErrorKind};
use tokio::time::{Instant, sleep};

use super::{
    Answer,
    coordinator::Coordinator,
    deleted_topics,
    deletion::{delete_cursors, forget},
    group::Group,
    names,
    observers::Observers,
    partitions, pending,
    registry::Time,
    unrecorded,
};
use crate::{call::Gateway, topics};

/// Kafka's default for `offsets.retention.check.interval.ms`.
const MAX_INTERVAL: Duration = Duration::from_secs(600);
/// A short `offsets.retention.minutes` makes the passes more frequent.
const PASSES_PER_RETENTION: u32 = 10;
/// How soon a shorter interval takes effect.
const TICK: Duration = Duration::from_secs(1);
/// The partitions that are searched for a cursor together, after the first.
const BATCH: usize = 128;

fn interval(gateway: &Gateway) -> Duration {
    MAX_INTERVAL.min(gateway.defaults.offsets_retention() / PASSES_PER_RETENTION)
}

pub async fn keep_expiring(gateway: &Gateway, coordinator: &Coordinator) -> Infallible {
    let mut last_pass = Instant::now();
    loop {
        sleep(TICK).await;
        // The defaults are in the group of the leases, and may be outdated while that is missing.
        if last_pass.elapsed() < interval(gateway) || !gateway.brokers.has_lease() {
            continue;
        }
        if let Err(error) = clean_up(gateway, coordinator).await {
            gateway.report(&format!("can't finish the search for unused groups yet: {error}"));
        }
        last_pass = Instant::now();
    }
}

async fn clean_up(gateway: &Gateway, coordinator: &Coordinator) -> Answer<()> {
    for name in select(coordinator, |group, _| !group.transactions.is_empty())? {
        pending::survey_and_prune(gateway, coordinator, &name).await?;
    }

    let mut groups_by_users = BTreeMap::<Vec<String>, Vec<String>>::new();
    coordinator.with(|registry, _| {
        for (name, group) in registry.iter() {
            groups_by_users.entry(group.users()).or_default().push(name.clone());
        }
        Ok(())
    })?;
    for (users, groups) in groups_by_users {
        let observers = Observers::of_users(gateway, &coordinator.committers, &users)?;
        deleted_topics::forget(coordinator, &observers, &groups, partitions::deadline()).await?;
        let deadline = partitions::deadline();
        for name in &groups {
            delete_if_without_offsets(gateway, coordinator, &observers, name, deadline).await?;
        }
    }

    let retention = gateway.defaults.offsets_retention();
    for name in select(coordinator, |group, time| group.is_abandoned(time, retention))? {
        if let Err(error) = expire(gateway, coordinator, &name).await {
            gateway.report(&format!("can't delete the unused group {name:?} yet: {error}"));
            if matches!(error, Error::NotCoordinator | Error::CoordinatorLoadInProgress) {
                break;
            }
        }
    }
    Ok(())
}

fn select(coordinator: &Coordinator, which: impl Fn(&Group, Time) -> bool) -> Answer<Vec<String>> {
    coordinator.with(|registry, time| {
        let selected = registry.iter().filter(|(_, group)| which(group, time));
        Ok(selected.map(|(name, _)| name.clone()).collect())
    })
}

/// A group also lists topics in which its members have never committed, so this asks for the cursors. It deletes none.
async fn delete_if_without_offsets(
    gateway: &Gateway,
    coordinator: &Coordinator,
    observers: &Observers,
    name: &str,
    deadline: Instant,
) -> Answer<()> {
    // So a group lasts one interval on average.
    let grace = interval(gateway) / 2;
    let found = coordinator.with(|registry, time| {
        let group = registry.get(name).filter(|group| group.is_dispensable(time, grace));
        Ok(group.map(|group| (group.topics.clone(), group.committer.is_some())))
    })?;
    let Some((topics, has_committed)) = found else { return Ok(()) };
    let began = Instant::now();
    if may_have_cursor(observers, name, &topics, has_committed, deadline).await {
        return Ok(());
    }
    coordinator.with(|registry, time| {
        // Any use since the search began has started its idleness again.
        let searched = began.elapsed();
        if registry.get(name).is_some_and(|group| group.is_dispensable(time, grace.max(searched))) {
            registry.delete(name);
        }
        Ok(())
    })
}

/// Where the gateway may not look, a group has no offsets unless a principal `has_committed`.
async fn may_have_cursor(
    observers: &Observers,
    group: &str,
    topics: &BTreeMap<String, i32>,
    has_committed: bool,
    deadline: Instant,
) -> bool {
    let cursor = &names::cursor_name(group);
    let all = partitions::all_of(topics);
    // Most groups have a cursor on their first partition.
    let (first, others) = all.split_at(all.len().min(1));
    for batch in std::iter::once(first).chain(others.chunks(BATCH)) {
        let find = |position: usize| async move {
            let (topic, index) = batch[position];
            observers.find(&topics::log_name(topic, index), Some(cursor)).await
        };
        let found = partitions::each(0..batch.len(), deadline, find).await;
        if found.into_iter().any(|found| found.map_or(true, |it| it.unwrap_or(has_committed))) {
            return true;
        }
    }
    false
}

async fn expire(gateway: &Gateway, coordinator: &Coordinator, name: &str) -> Answer<()> {
    let _gate = coordinator.gate(name).write().await;
    coordinator.confirm().await?;
    let retention = gateway.defaults.offsets_retention();
    let abandoned = coordinator.with(|registry, time| {
        let group = registry.get(name).filter(|group| group.is_abandoned(time, retention));
        Ok(group.map(|group| (group.users(), group.topics.clone())))
    })?;
    let Some((users, topics)) = abandoned else { return Ok(()) };
    let deadline = partitions::deadline();
    let mut deleted = expire_cursors(&gateway.own, name, &topics, deadline).await;
    for principal in &users {
        if deleted == Err(Error::TopicAuthorizationFailed) {
            let client = gateway.callers.acting_for(principal).map_err(partitions::error)?;
            deleted = expire_cursors(&client, name, &topics, deadline).await;
        }
    }
    match deleted {
        Err(Error::TopicAuthorizationFailed | Error::PolicyViolation) => gateway.report(&format!(
            "deleting the unused group {name:?}, but not its cursors {}: the gateway may not change them",
            names::cursor_name(name)
        )),
        Err(Error::NonEmptyGroup) => {
            return coordinator.with(|registry, time| {
                registry.note_use(name, time);
                Ok(())
            });
        }
        deleted => deleted?,
    }
    forget(coordinator, name).await
}

/// Deletes the cursors, unless one was last committed at another site. This site can't know when
/// that was, so the group counts as in use: `NonEmptyGroup`.
async fn expire_cursors(
    client: &Client,
    group: &str,
    topics: &BTreeMap<String, i32>,
    deadline: Instant,
) -> Answer<()> {
    let cursor = &names::cursor_name(group);
    let all = &partitions::all_of(topics);
    let check = |index: usize| async move {
        let (topic, partition) = all[index];
        match client.cursor(&topics::log_name(topic, partition), cursor).await {
            Ok(found) if unrecorded::is_copied(&found) => Err(Error::NonEmptyGroup),
            Err(error)
                if !matches!(error.kind(), ErrorKind::LogNotFound | ErrorKind::CursorNotFound) =>
            {
                Err(partitions::error(error))
            }
            _ => Ok(()),
        }
    };
    partitions::each(0..all.len(), deadline, check).await.into_iter().collect::<Answer<()>>()?;
    delete_cursors(client, group, topics, deadline).await
}
