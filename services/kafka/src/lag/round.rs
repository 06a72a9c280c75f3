//! One round of measuring: lists the partitions, and reads the cursors of each.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use futures::future::join_all;
use quorate_client::{
    Client, Consistency, CursorInfo, Error, ErrorKind, KAFKA_CURSOR_PREFIX, LogInfo,
};
use quorate_proto::topics::{Mark, is_topic_name};
use tokio::time::{Instant, sleep_until};

use super::tally::{Gap, Position, Tally};
use crate::{
    call::Gateway,
    security::{Action, Rights},
};

/// A listing gives up a Raft group after half of this, which is longer than an election.
const TIMEOUT: Duration = Duration::from_secs(4);

/// Logs that one round lists at most.
const MAX_LOGS: usize = 100_000;

/// Partitions whose cursors are read at the same time.
const CONCURRENCY: usize = 16;

/// These two set the pace, and so limit the load on the nodes: at most 500 calls, or 20,000
/// cursors, a second.
const TIME_PER_CALL: Duration = Duration::from_millis(2);
const TIME_PER_CURSOR: Duration = Duration::from_micros(50);

struct Partition {
    log: String,
    topic: String,
    records: u64,
    /// It is a mirror's copy, and the gateway doesn't know the site that writes it.
    is_copy: bool,
}

impl Partition {
    fn of(log: &LogInfo, has_several_sites: bool) -> Option<Self> {
        let topic = Mark::of(log).map_or(log.name.as_str(), |mark| mark.topic);
        is_topic_name(topic).then(|| Self {
            log: log.name.clone(),
            topic: topic.to_owned(),
            records: log.next_offset - log.start_offset,
            is_copy: !log.mirror.is_empty() && !has_several_sites,
        })
    }

    async fn cursors(&self, client: &Client) -> Result<Vec<CursorInfo>, Error> {
        // A copy can be read while its link is down.
        let level =
            if self.is_copy { Consistency::eventual() } else { Consistency::linearizable() };
        client.cursors_with(&self.log, &level).await
    }

    /// `None` if the cursor isn't that of a Kafka group which consumes at this site.
    fn position<'a>(&self, cursor: &'a CursorInfo, now: Duration) -> Option<Position<'a>> {
        let consumer_group = cursor.name.strip_prefix(KAFKA_CURSOR_PREFIX)?;
        // The other site exports the lag of its own groups. A copied cursor has epoch 0.
        if self.is_copy && cursor.commit.is_none_or(|commit| commit.epoch == 0) {
            return None;
        }
        let oldest = cursor.oldest_ms.map_or(now, Duration::from_millis);
        let age = now.saturating_sub(oldest);
        Some(Position { consumer_group, behind_records: cursor.behind_records, age })
    }
}

#[derive(Default)]
struct Listing {
    /// By Raft group.
    partitions: BTreeMap<u32, Vec<Partition>>,
    missing_groups: BTreeSet<u32>,
    gaps: BTreeSet<Gap>,
}

/// Replaces the tally of the previous round. What can't be read keeps its value.
pub(super) async fn measure(gateway: &Gateway, previous: &mut Tally) {
    let began = Instant::now();
    let client = gateway.own.with_timeout(TIMEOUT);
    let listing = match list(&client, gateway.sites.are_several()).await {
        Ok(listing) => listing,
        Err(error) => {
            // The lease fails for the same reasons, and reports them as problems.
            tracing::debug!(%error, "can't list the topics to measure lag");
            previous.gaps.insert(Gap::Unavailable);
            return;
        }
    };
    let mut tally = Tally::default();
    tally.gaps.extend(listing.gaps);
    let mut unavailable = listing.missing_groups;
    for (&raft_group, partitions) in &listing.partitions {
        if unavailable.contains(&raft_group) {
            continue;
        }
        if let Err(error) = read(&client, raft_group, partitions, &mut tally).await {
            tracing::warn!(group = raft_group, %error, "can't measure the lag in a Raft group");
            unavailable.insert(raft_group);
        }
    }
    for raft_group in unavailable {
        tally.carry_over(raft_group, previous);
    }
    tally.took = began.elapsed();
    *previous = tally;
}

async fn list(client: &Client, has_several_sites: bool) -> Result<Listing, Error> {
    let mut listing = Listing::default();
    if !may_view_all(client).await? {
        listing.gaps.insert(Gap::Permission);
    }
    let newest = Consistency::linearizable();
    let mut token: Option<String> = None;
    let mut listed = 0;
    loop {
        let page = client.list_available_logs("", 0, token.as_deref(), &newest).await?;
        listing.missing_groups.extend(page.missing_groups);
        listing.gaps.extend(page.lacks_first_site.then_some(Gap::Unavailable));
        for log in &page.logs {
            let partition = Partition::of(log, has_several_sites);
            listing.partitions.entry(log.group).or_default().extend(partition);
        }
        listed += page.logs.len();
        token = page.next_page;
        if token.is_none() {
            return Ok(listing);
        }
        if listed >= MAX_LOGS {
            listing.gaps.insert(Gap::Limit);
            return Ok(listing);
        }
    }
}

/// A listing silently leaves out the logs that its caller may not view.
async fn may_view_all(client: &Client) -> Result<bool, Error> {
    let who = client.who_am_i().await?;
    let rights = Rights::default();
    rights.update(who.rules);
    Ok(who.administrator || !rights.are_known() || rights.allow_for_all(Action::View))
}

/// Adds the partitions of one Raft group. It stops at the first failure, because each further call
/// would wait for its timeout.
async fn read(
    client: &Client,
    raft_group: u32,
    partitions: &[Partition],
    tally: &mut Tally,
) -> Result<(), Error> {
    for partitions in partitions.chunks(CONCURRENCY) {
        let mut next = Instant::now();
        let answers = join_all(partitions.iter().map(|partition| partition.cursors(client))).await;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        for (partition, answer) in partitions.iter().zip(answers) {
            let cursors = match answer {
                Ok(cursors) => cursors,
                // It was deleted after the listing.
                Err(error) if error.kind() == ErrorKind::LogNotFound => continue,
                Err(error) => return Err(error),
            };
            next += TIME_PER_CALL.max(TIME_PER_CURSOR * cursors.len() as u32);
            let positions = cursors.iter().filter_map(|cursor| partition.position(cursor, now));
            tally.add(raft_group, &partition.topic, partition.records, positions);
        }
        sleep_until(next).await;
    }
    Ok(())
}
