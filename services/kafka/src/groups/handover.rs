//! Taking the groups along when the gateways move to another site, so that members keep their
//! partitions and their commits succeed. After a forced promotion, the groups come without members.
//!
//! A log of groups is marked with the link's term in which it is in use. The first coordinator of a
//! later term copies the groups from the previous site. That site may be off by then, so
//! coordinators also keep a standby copy at every other site, a moment behind.

use std::{collections::BTreeMap, convert::Infallible, time::Duration};

use futures::future::join_all;
use quorate_client::{Attributes, Client, Consistency, ErrorKind, LogInfo, Result};
use quorate_proto::topics::attribute;
use tokio::time::sleep;

use super::{
    coordinator::{Coordinator, REWRITE_SLACK_BYTES},
    journal::{EPOCH_STRIDE, Journal, Loaded},
    names,
    stored::StoredGroup,
};
use crate::{
    call::Gateway,
    sites::{Home, Term},
};

const LINK: &str = "groups.link";
const TERM: &str = "groups.term";
/// Commits of both sites' coordinators reach the same cursors. The new site's epochs stay ahead,
/// even if a gateway that hasn't moved yet takes the old log over this many times.
const EPOCH_LEAD: u64 = 4096 * EPOCH_STRIDE;
const RETRY_AFTER: Duration = Duration::from_secs(2);

type Groups = BTreeMap<String, StoredGroup>;

fn mark(term: Term) -> Attributes {
    [(LINK.to_owned(), term.link.to_string()), (TERM.to_owned(), term.number.to_string())].into()
}

/// The term of this link in which the log was last in use.
fn marked(log: &LogInfo, link: u64) -> Option<u64> {
    attribute(log, LINK).filter(|id| *id == link.to_string())?;
    attribute(log, TERM)?.parse().ok()
}

/// What to store to get from `old` to `new`. With `all`, that includes unchanged groups.
fn changes(old: &Groups, new: &Groups, all: bool) -> Vec<(String, Option<StoredGroup>)> {
    let deleted =
        old.keys().filter(|name| !new.contains_key(*name)).map(|name| (name.clone(), None));
    let changed = new.iter().filter(|(name, group)| all || old.get(*name) != Some(*group));
    deleted.chain(changed.map(|(name, group)| (name.clone(), Some(group.clone())))).collect()
}

/// The groups of an earlier term.
struct Previous {
    term: u64,
    epoch: u64,
    groups: Groups,
}

/// Fences and reads a log, if it was in use after the term `last` and before `term`.
async fn previous_in(
    gateway: &Gateway,
    site: &Client,
    log: &str,
    last: Option<u64>,
    term: Term,
) -> Result<Option<Previous>> {
    let used = match site.describe_log(log, &Consistency::linearizable()).await {
        Ok((info, _)) => marked(&info, term.link),
        Err(error) if error.kind() == ErrorKind::LogNotFound => None,
        Err(error) => return Err(error),
    };
    let Some(used) = used.filter(|used| last < Some(*used) && *used < term.number) else {
        return Ok(None);
    };
    let (journal, loaded) = Journal::take_over(gateway, site, log, 0).await?;
    Ok(Some(Previous { term: used, epoch: journal.commit_epochs().start, groups: loaded.groups }))
}

/// Takes over a log of groups at the gateway's home.
pub async fn take_over(gateway: &Gateway, home: Home, index: usize) -> Result<(Journal, Loaded)> {
    let site = gateway.sites.client(home);
    let log = names::log_name(index);
    let Some(term) = home.term else { return Journal::take_over(gateway, site, &log, 0).await };
    let last = marked(&site.create_log(&log, true).await?.log, term.link);
    if last >= Some(term.number) {
        return Journal::take_over(gateway, site, &log, 0).await;
    }
    let mut found = Vec::new();
    if term.number > 1 {
        found.extend(previous_in(gateway, site, &names::standby_name(index), last, term).await?);
        for other in gateway.sites.away_from(home) {
            match previous_in(gateway, &other, &log, last, term).await {
                Ok(previous) => found.extend(previous),
                Err(error) => gateway.report(&format!(
                    "using the standby copy of {log}, which may lack the last changes of its \
                     groups' members: {error}"
                )),
            }
        }
    }
    // Of equal terms this takes the last, which is the original.
    let previous = found.into_iter().max_by_key(|previous| previous.term);
    let above = previous.as_ref().map_or(0, |previous| previous.epoch.saturating_add(EPOCH_LEAD));
    let (journal, mut loaded) = Journal::take_over(gateway, site, &log, above).await?;
    // Another gateway may have done all of this before the fence, and served requests since.
    if marked(&journal.describe().await?, term.link) != last {
        return Ok((journal, loaded));
    }
    if let Some(previous) = previous {
        // Groups from an earlier stay are outdated. Without one, they are this site's own.
        let mut groups = if last.is_some() { Groups::new() } else { loaded.groups.clone() };
        groups.extend(previous.groups);
        // The standby copy may have members that have left since, and each would keep its
        // partitions for a whole session. The others have to join again anyway, because of the fork.
        if gateway.sites.was_promoted_in(term) {
            groups.values_mut().for_each(|group| group.members.clear());
        }
        loaded.log_bytes += journal.store(&changes(&loaded.groups, &groups, false), false).await?;
        loaded.groups = groups;
    }
    journal.set_attributes(&mark(term)).await?;
    Ok((journal, loaded))
}

/// Keeps the standby copies of a coordinator's log current. No request waits for that.
pub async fn keep_standbys(
    gateway: &Gateway,
    home: Home,
    index: usize,
    coordinator: &Coordinator,
) -> Infallible {
    let log = &names::standby_name(index);
    if let Some(term) = home.term {
        let keep = |site: Client| async move {
            let mut is_reported = false;
            while let Err(error) = copy_to(gateway, &site, log, term, coordinator).await {
                if !is_reported && error.kind() != ErrorKind::Fenced {
                    gateway.report(&format!(
                        "can't update {log} at the other site; retrying: {error}"
                    ));
                    is_reported = true;
                }
                sleep(RETRY_AFTER).await;
            }
        };
        join_all(gateway.sites.away_from(home).into_iter().map(keep)).await;
    }
    std::future::pending().await
}

/// Copies every change until the coordinator closes.
async fn copy_to(
    gateway: &Gateway,
    site: &Client,
    log: &str,
    term: Term,
    coordinator: &Coordinator,
) -> Result<()> {
    let above = coordinator.commit_epochs().start;
    let (standby, mut copied) = Journal::take_over(gateway, site, log, above).await?;
    let mut stored = coordinator.watch_stored();
    let mut is_marked = false;
    while let Ok((groups, bytes)) = coordinator.with(|registry, _| {
        let groups = registry.iter().map(|(name, group)| (name.clone(), group.store()));
        Ok((groups.collect::<Groups>(), registry.bytes()))
    }) {
        let all = copied.log_bytes > 2 * bytes + REWRITE_SLACK_BYTES;
        let added = standby.store(&changes(&copied.groups, &groups, all), all).await?;
        copied = Loaded { groups, log_bytes: if all { added } else { copied.log_bytes + added } };
        if !is_marked {
            standby.set_attributes(&mark(term)).await?;
            is_marked = true;
        }
        stored.changed().await.expect("the coordinator has the sender");
    }
    Ok(())
}
