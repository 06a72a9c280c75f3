//! Clients whose logs show whether a restore is exact. They use the Rust SDK.

mod writer;

use std::{sync::atomic::Ordering, time::Duration};

use anyhow::{Context as _, Result, ensure};
use quorate_client::Client;
use quorate_jepsen_core::{history::Event, work::Limits};
use tokio::{task::JoinSet, time::timeout};

use self::writer::Writer;
use crate::{
    finding::Unhealthy,
    wait::{TIMEOUT, until},
    world::World,
};

/// Plain appends, which are not repeated, and those of producers.
pub const MIXED: &str = "archive/mixed";
/// Each atomic append adds as many records to one as to the other.
pub const PAIR: [&str; 2] = ["archive/{pair}-left", "archive/{pair}-right"];
/// A worker appends one result for each record that it acknowledges.
pub const INPUT: &str = "archive/{pipe}-input";
pub const RESULTS: &str = "archive/{pipe}-results";
pub const CURSOR: &str = "work";
/// Its retention keeps a few records, and nodes read older ones from the archive.
pub const RETAINED: &str = "archive/retained";
/// Trimmed on request.
const TRIMMED: &str = "archive/trimmed";
/// Deleted and created again. Incarnations are unique only in a group, and the SDK doesn't report
/// the group, so the tag puts it next to [`super::RECREATED`].
pub const RECREATED: &str = "archive/{recreated}";

/// The logs that are never deleted.
const LASTING: [&str; 7] = [MIXED, PAIR[0], PAIR[1], INPUT, RESULTS, RETAINED, TRIMMED];

/// What [`RETAINED`] keeps. At the preset's rate, more are appended between two rounds.
const KEPT: u64 = 10;

const CLIENTS: u32 = 8;

/// The running clients. If this is dropped, their open requests stay without an answer.
pub struct ArchiveLoad {
    writer: Writer,
    clients: JoinSet<Result<()>>,
}

impl ArchiveLoad {
    /// The logs to read back at the end.
    pub fn logs() -> impl Iterator<Item = String> {
        LASTING.into_iter().chain([RECREATED]).map(String::from)
    }

    /// Creates the logs, waits until they are archived and held, and starts the clients.
    pub async fn start(world: &World, rate: u64) -> Result<Self> {
        let site = world.site(0);
        let client = site.client()?;
        let pause = Duration::from_secs(CLIENTS.into()).div_f64(rate.max(1) as f64);
        let seed = world.seed.fork("archived clients");
        let writer = Writer::new(client.clone(), world.recorder.clone(), seed, pause);
        for name in LASTING {
            timeout(TIMEOUT, writer.create(name)).await.context("creating a log")??;
        }
        let limits = Limits { log: RETAINED.to_owned(), records: KEPT, age_ms: 0, hold: None };
        world.recorder.add(Event::Limits(limits));
        site.run(&format!("log archive-reads {RETAINED} on")).await?;
        world.archive()?.until_current().await?;
        let is_held = async || {
            ensure!(!client.cursors(RETAINED).await?.is_empty(), "it has no cursor");
            Ok(())
        };
        until("the archiver holds the log with retention", TIMEOUT, is_held).await?;
        Ok(Self::run(writer))
    }

    /// Ends the clients at once. Returns a function that starts new ones at the source.
    pub(super) async fn interrupt(self) -> Result<impl FnOnce(&World) -> Result<Self>> {
        let mut writer = self.writer.fork("next site");
        self.abandon().await?;
        Ok(|world: &World| {
            writer.client = world.site(world.source()).client()?;
            Ok(Self::run(writer))
        })
    }

    fn run(writer: Writer) -> Self {
        let mut clients = JoinSet::new();
        clients.spawn(writer.fork("plain").plain(writer.client.clone()).write(&[MIXED]));
        let producers: [&'static [&'static str]; 3] = [&[MIXED], &PAIR, &[RETAINED]];
        for logs in producers {
            clients.spawn(writer.fork(logs[0]).write(logs));
        }
        let (input, fed) = tokio::sync::mpsc::unbounded_channel();
        clients.spawn(writer.fork(INPUT).feed(input));
        clients.spawn(writer.fork(RESULTS).work(fed));
        clients.spawn(writer.fork(TRIMMED).write_and_trim());
        clients.spawn(writer.fork(RECREATED).recreate());
        Self { writer, clients }
    }

    /// Sends one more plain append, through this client.
    pub fn append_through(&mut self, client: Client) {
        let mut writer = self.writer.fork("single").plain(client);
        self.clients.spawn(async move { writer.append(&[MIXED], 1, None).await.map(drop) });
    }

    /// Ends the clients after their current requests, and lets the worker do what is left.
    pub async fn finish(&mut self) -> Result<()> {
        self.writer.stop.store(true, Ordering::Relaxed);
        let ended = timeout(TIMEOUT, self.join()).await;
        ended.map_err(|_| Unhealthy("the clients of archived logs get no answer".to_owned()))?
    }

    /// Also turns retention off, so that the replicas can be compared.
    pub async fn stop(mut self) -> Result<()> {
        self.finish().await?;
        let keep = async || Ok(self.writer.client.set_retention(RETAINED, None, None).await?);
        until("taking the limits of a log away", TIMEOUT, keep).await.map(drop)
    }

    /// Ends the clients of a cluster that is gone.
    pub async fn abandon(mut self) -> Result<()> {
        self.clients.abort_all();
        self.join().await
    }

    async fn join(&mut self) -> Result<()> {
        while let Some(ended) = self.clients.join_next().await {
            match ended {
                Err(why) if why.is_cancelled() => {}
                ended => {
                    ended?.map_err(|why| Unhealthy(format!("a client has failed: {why:#}")))?
                }
            }
        }
        Ok(())
    }
}
