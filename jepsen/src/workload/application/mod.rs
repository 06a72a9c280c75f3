//! An application: a topic with a consumer group, a compacted topic, a table, and a queue with dead
//! letters. It is judged only by what its clients see.
//!
//! - `seen`: its data, and the observations. `ledger` has the rules for them.
//! - `clients`: its loops, each with a `connection`. They report to a `journal`.
//! - `instance`: all clients at one site.
//! - `cases`: provoke situations that the load itself seldom meets.

mod cases;
mod clients;
mod connection;
mod instance;
mod journal;
mod ledger;
#[cfg(test)]
mod ledger_tests;
mod seen;

use std::time::Duration;

use anyhow::Result;
use quorate_client::table::TableOptions;
use quorate_jepsen_core::ids::Moment;
use serde_json::json;

use self::{
    connection::{Connection, log_of},
    instance::{Instance, insist},
    journal::Journal,
    seen::{DEAD, DONE, Seen, Stream},
};
use crate::world::World;

/// The compacted topic keeps all records for this long, and then only the latest of each key.
const COMPACT_AFTER_MS: &str = "5000";

/// The tolerance between the clock of retention and that of the history.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(2);

/// The topic that grows unless it has a retention.
pub(super) fn growing_topic() -> &'static str {
    Stream::Orders.name()
}

/// The other logs that grow unless they have a retention.
pub(super) fn growing_logs() -> [&'static str; 4] {
    [Stream::Accounts.name(), Stream::Jobs.name(), DONE, DEAD]
}

/// The application of a run.
#[derive(Debug)]
pub(super) struct Application {
    journal: Journal,
    running: Option<Instance>,
    /// The leader epochs of the orders, as its consumers know them.
    epochs: Vec<i32>,
    has_moved: bool,
    was_restored: bool,
}

impl Application {
    /// Creates the application's data at the site that accepts appends, and starts it there.
    pub(super) async fn start(world: &World) -> Result<Self> {
        let site = world.source();
        let mut connection = Connection::to(world, site)?;
        create(&mut connection).await.map_err(instance::stalled)?;
        if world.topology.sites > 1 {
            until_mirrored(world).await?;
            cases::mirror_by_name(world).await.map_err(instance::stalled)?;
        }
        let epochs = insist("describing the orders", async || connection.epochs().await).await?;
        let journal = Journal::new(world.recorder.clone(), site);
        let running = Some(Instance::start(world, &journal).await?);
        Ok(Self { journal, running, epochs, has_moved: false, was_restored: false })
    }

    pub(super) async fn until_served(&self) -> Result<()> {
        match &self.running {
            Some(instance) => instance.until_served().await,
            None => Ok(()),
        }
    }

    /// Checks that the clients are served, and have got no error since this moment.
    pub(super) async fn check_undisturbed(&self, since: Moment) -> Result<()> {
        self.until_served().await?;
        Ok(self.journal.check_no_error_since(since)?)
    }

    /// Ends the clients until [`Self::move_to`] starts them again.
    pub(super) async fn interrupt(&mut self) -> Result<()> {
        match &mut self.running {
            Some(instance) => instance.interrupt().await,
            None => Ok(()),
        }
    }

    /// Restarts the application at another site, unless it follows a planned switch by itself.
    pub(super) async fn move_to(
        &mut self,
        world: &World,
        site: usize,
        may_lose_since: Option<Moment>,
    ) -> Result<()> {
        if world.topology.follow && may_lose_since.is_none() {
            return Ok(());
        }
        let Some(mut old) = self.running.take() else { return Ok(()) };
        old.interrupt().await?;
        // Until they notice the promotion, running gateways would write at the old site.
        if let Some(gateways) = world.gateways(site).filter(|_| world.topology.follow) {
            gateways.restart().await?;
        }
        self.journal = self.journal.continued_at(site);
        // At a later move, the site may know the group from an earlier stay.
        if !std::mem::replace(&mut self.has_moved, true) && may_lose_since.is_none() {
            cases::list_group(world, site).await?;
        }
        if let Some(since) = may_lose_since {
            self.journal.add(&Seen::Fork { since });
        }
        let new = self.running.insert(Instance::start(world, &self.journal).await?);
        if may_lose_since.is_some() {
            cases::find_fork(world, "promotion-unnoticed", new, &self.epochs).await?;
        }
        self.epochs =
            insist("describing the orders", async || new.connection.epochs().await).await?;
        Ok(())
    }

    /// Runs a second instance at a restored site, until it has done all work that it finds there.
    pub(super) async fn try_at(
        &mut self,
        world: &World,
        site: usize,
        complete_until: Moment,
    ) -> Result<()> {
        let tried = async {
            world.add_gateways(&[site], 1).await?;
            let journal = self.journal.continued_at(site);
            journal.add(&Seen::Fork { since: complete_until });
            let mut second = Instance::start(world, &journal).await?;
            second.until_served().await?;
            cases::find_fork(world, "restore-unnoticed", &mut second, &self.epochs).await?;
            second.finish().await?;
            if !std::mem::replace(&mut self.was_restored, true) {
                cases::at_spare_site(world, site).await?;
            }
            Ok(())
        };
        let result = tried.await;
        world.remove_gateways(site);
        result
    }

    /// Records that a retention of this age has just ended.
    pub(super) fn note_expiry(&self, max_age: Duration) {
        let kept_ns = max_age.saturating_sub(CLOCK_TOLERANCE).as_nanos() as u64;
        let before = Moment(self.journal.recorder.moment().0.saturating_sub(kept_ns));
        self.journal.add(&Seen::Expiry { before });
    }

    /// Ends the application, and checks its data. A second call does nothing.
    pub(super) async fn stop(&mut self) -> Result<()> {
        match self.running.take() {
            Some(instance) => instance.finish().await,
            None => Ok(()),
        }
    }
}

async fn create(connection: &mut Connection) -> Result<()> {
    let compacted = json!({"cleanup.policy": "compact", "segment.ms": COMPACT_AFTER_MS});
    for (topic, configs) in [(Stream::Orders, json!({})), (Stream::Profiles, compacted)] {
        connection.create_topic(topic.name(), topic.partitions(), configs).await?;
    }
    let options = TableOptions { if_absent: true, ..TableOptions::default() };
    connection.sdk.create_table(Stream::Accounts.name(), &options).await?;
    for log in [Stream::Jobs.name(), DONE, DEAD] {
        connection.sdk.create_log(log, true).await?;
    }
    Ok(())
}

/// Waits until every site has all partitions, although the links were given only the topics' names.
async fn until_mirrored(world: &World) -> Result<()> {
    for site in 0..crate::world::mirror::sites(world).len() {
        let mut copy = Connection::to(world, site)?;
        // A client that follows would read at the source.
        copy.sdk = world.site(site).client()?;
        for topic in [Stream::Orders, Stream::Profiles] {
            for log in (0..topic.partitions()).map(|partition| log_of(topic.name(), partition)) {
                insist("mirroring a partition", async || copy.read(&log).await).await?;
            }
        }
    }
    Ok(())
}
