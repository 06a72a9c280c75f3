//! One round of measuring: lists the partitions and the groups' cursors side by side, since both are sorted by log.

use std::{
    collections::{BTreeSet, VecDeque},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use quorate_client::{
    Client, Consistency, CursorInfo, CursorQuery, Error, KAFKA_CURSOR_PREFIX, ListedCursor, LogInfo,
};
use quorate_proto::topics::{Mark, is_topic_name};
use tokio::time::{Instant, sleep};

use super::tally::{Gap, Position, Tally};
use crate::{call::Gateway, security::may_view_all};

/// A listing gives up a Raft group after half of this, which is longer than an election.
const TIMEOUT: Duration = Duration::from_secs(4);

/// Sets the pace, and so limits the load on the nodes: at most 20,000 logs and cursors a second.
const TIME_PER_ITEM: Duration = Duration::from_micros(50);

/// What the two listings have left out.
#[derive(Default)]
struct Missing {
    raft_groups: BTreeSet<u32>,
    first_site: bool,
}

/// The cursors of all consumer groups, from the next log on.
#[derive(Default)]
struct Cursors {
    listed: VecDeque<ListedCursor>,
    next_page: Option<String>,
    has_ended: bool,
}

impl Cursors {
    /// Takes the cursors of this log, and drops those of the logs before it.
    async fn of(
        &mut self,
        client: &Client,
        log: &LogInfo,
        missing: &mut Missing,
    ) -> Result<Vec<CursorInfo>, Error> {
        let mut found = Vec::new();
        loop {
            match self.listed.pop_front() {
                None if self.has_ended => return Ok(found),
                None => self.list_more(client, missing).await?,
                Some(listed) if listed.log > log.name => {
                    self.listed.push_front(listed);
                    return Ok(found);
                }
                Some(listed) if listed.log == log.name => found.extend(listed.cursor),
                Some(_) => {}
            }
        }
    }

    async fn list_more(&mut self, client: &Client, missing: &mut Missing) -> Result<(), Error> {
        let query = CursorQuery::default().cursor_prefix(KAFKA_CURSOR_PREFIX).allow_partial(true);
        let page = client.list_cursors(&query, self.next_page.as_deref()).await?;
        missing.raft_groups.extend(page.missing_groups);
        missing.first_site |= page.lacks_first_site;
        sleep(TIME_PER_ITEM * page.cursors.len() as u32).await;
        self.listed.extend(page.cursors);
        self.has_ended = page.next_page.is_none();
        self.next_page = page.next_page;
        Ok(())
    }
}

/// `None` if the consumer group doesn't consume at this site. `is_copy`: the log is a mirror's copy,
/// and the gateway doesn't know the site that writes it.
fn position(cursor: &CursorInfo, is_copy: bool, now: Duration) -> Option<Position<'_>> {
    let consumer_group = cursor.name.strip_prefix(KAFKA_CURSOR_PREFIX)?;
    // The other site exports the lag of its own groups. A copied cursor has epoch 0.
    if is_copy && cursor.commit.is_none_or(|commit| commit.epoch == 0) {
        return None;
    }
    let oldest = cursor.oldest_ms.map_or(now, Duration::from_millis);
    let age = now.saturating_sub(oldest);
    Some(Position { consumer_group, behind_records: cursor.behind_records, age })
}

/// Replaces the tally of the previous round. What can't be read keeps its value.
pub(super) async fn measure(gateway: &Gateway, previous: &mut Tally) {
    let began = Instant::now();
    let client = gateway.own.with_timeout(TIMEOUT);
    let mut tally = Tally::default();
    let missing = match add_all(&client, gateway.sites.are_several(), &mut tally).await {
        Ok(missing) => missing,
        Err(error) => {
            // The lease fails in an outage too, and reports it as a problem.
            if error.is_retryable() {
                tracing::debug!(%error, "can't measure the lag of consumer groups");
            } else {
                tracing::warn!(%error, "can't measure the lag of consumer groups");
            }
            previous.gaps.insert(Gap::Unavailable);
            return;
        }
    };
    tally.gaps.extend(missing.first_site.then_some(Gap::Unavailable));
    for raft_group in missing.raft_groups {
        tally.carry_over(raft_group, previous);
    }
    tally.took = began.elapsed();
    *previous = tally;
}

async fn add_all(
    client: &Client,
    has_several_sites: bool,
    tally: &mut Tally,
) -> Result<Missing, Error> {
    if !may_view_all(client).await? {
        tally.gaps.insert(Gap::Permission);
    }
    let newest = Consistency::linearizable();
    let mut missing = Missing::default();
    let mut cursors = Cursors::default();
    let mut token: Option<String> = None;
    loop {
        let page = client.list_available_logs("", 0, token.as_deref(), &newest).await?;
        missing.raft_groups.extend(page.missing_groups);
        missing.first_site |= page.lacks_first_site;
        for log in &page.logs {
            let topic = Mark::of(log).map_or(log.name.as_str(), |mark| mark.topic);
            if !is_topic_name(topic) {
                continue;
            }
            let found = cursors.of(client, log, &mut missing).await?;
            let is_copy = !log.mirror.is_empty() && !has_several_sites;
            let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
            let positions = found.iter().filter_map(|cursor| position(cursor, is_copy, now));
            tally.add(log.group, topic, log.lag_without_cursor(), positions);
        }
        token = page.next_page;
        if token.is_none() {
            return Ok(missing);
        }
        sleep(TIME_PER_ITEM * page.logs.len() as u32).await;
    }
}
