//! The application while it runs at one site.

use anyhow::{Context as _, Result};
use tokio::{sync::watch, task::JoinSet};

use super::{
    clients,
    connection::{Cache, Connection},
    journal::Journal,
    seen::{Contents, DEAD, Seen, Stream},
};
use crate::{
    finding::Finding,
    wait::{TIMEOUT, until_slowly},
    world::World,
};

const WORKERS: usize = 2;

/// Repeats something that the application can't do without. A fault may still be on at first, so
/// this waits for twice the usual time.
pub(super) async fn insist<T>(what: &str, attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    until_slowly(what, 2 * TIMEOUT, attempt).await.map_err(stalled)
}

/// Makes a finding of an error that a client has got from a healthy site.
pub(super) fn stalled(why: anyhow::Error) -> anyhow::Error {
    if why.is::<Finding>() {
        return why;
    }
    Finding { name: "app-stalled", what: format!("{why:#}") }.into()
}

/// Running clients, which are killed when this is dropped.
#[derive(Debug)]
pub(super) struct Instance {
    /// What the site had before the clients started.
    pub(super) found: Contents,
    pub(super) connection: Connection,
    journal: Journal,
    writers: JoinSet<()>,
    others: JoinSet<()>,
    group: JoinSet<Result<()>>,
    halt: watch::Sender<bool>,
}

impl Instance {
    /// Checks what the journal's site has, and starts the clients there.
    pub(super) async fn start(world: &World, journal: &Journal) -> Result<Self> {
        let connect = || Connection::to(world, journal.site);
        let mut connection = connect()?;
        let found = audit(journal, &mut connection).await?;
        let mut writers = JoinSet::new();
        for stream in Stream::ALL {
            let seed = world.seed.fork(&format!("{} {}", stream.name(), found.orders.len()));
            writers.spawn(clients::write(journal.clone(), connect()?, stream, seed));
        }
        let mut others = JoinSet::new();
        for stream in Stream::KEYED {
            others.spawn(clients::read(journal.clone(), connect()?, stream));
        }
        for _ in 0..WORKERS {
            others.spawn(clients::work(journal.clone(), connection.sdk.clone()));
        }
        let halt = watch::Sender::new(false);
        let mut group = JoinSet::new();
        let offsets = found.committed.clone();
        let consume = clients::consume(journal.clone(), connect()?, offsets, halt.subscribe());
        group.spawn(world.recorder.clone().noting_failure(consume));
        Ok(Self { found, connection, journal: journal.clone(), writers, others, group, halt })
    }

    /// Waits until each kind of client has succeeded again.
    pub(super) async fn until_served(&self) -> Result<()> {
        let since = self.journal.recorder.moment();
        let what = format!("the application at site {}", self.journal.site);
        let is_served = async || self.journal.check_served_since(since);
        until_slowly(&what, TIMEOUT, is_served).await.map_err(stalled)
    }

    /// Ends the clients at once. It doesn't need their site.
    pub(super) async fn interrupt(&mut self) -> Result<()> {
        self.halt.send_replace(true);
        abort(&mut self.writers).await?;
        abort(&mut self.others).await?;
        while let Some(ended) = self.group.join_next().await {
            ended.context("the group panicked")??;
        }
        Ok(())
    }

    /// Stops the writers, waits until all orders and jobs are handled, and checks everything.
    pub(super) async fn finish(mut self) -> Result<()> {
        abort(&mut self.writers).await?;
        let site = self.journal.site;
        let is_drained =
            async || Ok(self.journal.check_drained(&self.connection.contents().await?)?);
        let drained =
            until_slowly(&format!("the last work at site {site}"), TIMEOUT, is_drained).await;
        self.interrupt().await?;
        drained.map_err(stalled)?;
        let contents = audit(&self.journal, &mut self.connection).await?;
        let dead =
            insist("reading the dead letters", async || self.connection.read(DEAD).await).await?;
        self.journal.recorder.summarize(format!(
            "the application ended at site {site} with {} orders, {} jobs and {} dead letters",
            contents.orders.len(),
            contents.jobs.len(),
            dead.len()
        ));
        Ok(())
    }
}

async fn abort(clients: &mut JoinSet<()>) -> Result<()> {
    clients.abort_all();
    while let Some(ended) = clients.join_next().await {
        match ended {
            Err(why) if why.is_cancelled() => {}
            ended => ended.context("a client panicked")?,
        }
    }
    Ok(())
}

/// Reads all of the application's data into the journal, while no client runs at that site.
async fn audit(journal: &Journal, connection: &mut Connection) -> Result<Contents> {
    let read_all = async || {
        for stream in Stream::KEYED {
            clients::read_once(journal, connection, stream, &mut Cache::default()).await?;
        }
        let began = journal.recorder.moment();
        let contents = connection.contents().await?;
        journal.add(&Seen::Contents { began, contents: contents.clone() });
        Ok(contents)
    };
    insist(&format!("reading the application's data at site {}", journal.site), read_all).await
}
