//! Faults of an archive's store.

use std::{sync::Arc, time::Duration};

use anyhow::{Context as _, Result, bail, ensure};
use quorate_client::{AppendOptions, Batch, Client, ErrorKind, ProducerId};
use tokio::time::sleep;

use super::strike::{Effect, OWN_LOGS, Strike};
use crate::{
    finding::Finding,
    wait::{TIMEOUT, until_slowly},
    world::{
        World,
        archive::{
            Archive,
            records::{Records, is_refused_as, read},
            store::Store,
        },
        cluster::Cluster,
        commands,
    },
};

/// The longest time until retention trims a log that exceeds its limits.
const RETENTION_ACTS: Duration = Duration::from_millis(2500);

/// The archive of the site at which the fault aims. A site that is being restored has none, so there
/// it is the archive that the restore reads.
fn aim(strike: &mut Strike<'_>) -> Result<Arc<Archive>> {
    let world = strike.world;
    let mut archives = world.archives().into_iter();
    let own = archives.find(|archive| Arc::ptr_eq(&world.site(archive.site), &strike.site));
    let archive = own.map_or_else(|| world.archive(), Ok)?;
    strike.trace.hit.push(archive.archiver()?.machine.number);
    Ok(archive)
}

/// The archiver can't commit its rounds, and dies. Retention then acts on the holds that it has left.
pub(super) async fn refuse_commits(strike: &mut Strike<'_>) -> Result<Effect> {
    let archive = aim(strike)?;
    let archiver = archive.archiver()?;
    let before = archiver.failures()?;
    let refusals = || match &archive.store {
        Store::S3(_, proxy) => Ok(proxy.hits()),
        Store::Folder(_) => archiver.failures().map(|failures| failures - before),
    };
    let chain = archive.chain()?;
    archive.store.refuse_commits(chain, true)?;
    strike.last_until(|_| !matches!(refusals(), Ok(0))).await;
    let effect = Effect::new(refusals()?, "commits refused");
    archiver.machine.take_down(libc::SIGKILL).await?;
    archive.store.refuse_commits(chain, false)?;
    sleep(RETENTION_ACTS).await;
    archiver.machine.release()?;
    Ok(effect)
}

/// Flips a bit of an archived record, and follows the manual until the archive is whole again.
pub(super) async fn rot(strike: &mut Strike<'_>) -> Result<Effect> {
    let world = strike.world;
    let archive = aim(strike)?;
    // Random bytes can't be compressed, so they can be found in their object.
    let value: Vec<u8> = (0..512).flat_map(|_| strike.seed.next_u64().to_le_bytes()).collect();
    let victim = Victim::create(world, &archive, &value).await?;
    archive.until_current().await?;
    let (object, at) = archive.store.find(archive.chain()?, &value[2000..2032]).await?;
    victim.append(b"intact").await?;
    archive.until_current().await?;
    archive.store.flip_bit(&object, at).await?;
    strike.begin();

    let healed = async {
        if let Some(complaint) = victim.restore().await?.filter(|said| !said.contains(&object)) {
            world.recorder.fault(format!("a restore has not reached the damage: {complaint}"));
        }
        victim.restore_the_rest(&object).await?;
        strike.last().await;
        victim.replace_chain(&object).await?;
        victim.check_restorable(&object).await?;
        victim.delete(&victim.log).await
    }
    .await;
    // A restore that has begun with the old chain continues only after the object is repaired.
    archive.store.flip_bit(&object, at).await?;
    healed.map(|()| Effect::new(1, "damaged objects named"))
}

/// A log whose first record rots in the archive.
struct Victim<'a> {
    world: &'a World,
    archive: &'a Archive,
    site: Arc<Cluster>,
    client: Client,
    log: String,
}

impl<'a> Victim<'a> {
    async fn create(world: &'a World, archive: &'a Archive, value: &[u8]) -> Result<Self> {
        let site = world.site(archive.site);
        let client = site.client()?;
        let log = format!("{OWN_LOGS}{}", world.recorder.process());
        let victim = Self { world, archive, site, client, log };
        victim.append(value).await?;
        Ok(victim)
    }

    async fn append(&self, value: &[u8]) -> Result<()> {
        let Self { client, log, .. } = self;
        let producer = Some((ProducerId::random(), 0));
        let options = AppendOptions { producer, ..AppendOptions::default() };
        let append = async || {
            client.create_log(log, true).await?;
            Ok(client.append_with(log, Batch::of([value.to_vec()])?, &options).await?)
        };
        until_slowly("appending a record", TIMEOUT, append).await?;
        Ok(())
    }

    /// Checks that the damage doesn't keep the second record from being restored.
    async fn restore_the_rest(&self, object: &str) -> Result<()> {
        let prefix = format!("{OWN_LOGS}{}/", self.world.recorder.process());
        let words = ["--yes", "--skip-damaged", "--logs", &self.log, "--prefix", &prefix];
        let ended = commands::output(self.archive.restore(&self.site, &words)?).await?;
        let said = String::from_utf8_lossy(&ended.stderr);
        let copy = format!("{prefix}{}", self.log);
        let restored = self.records(&copy).await?;
        let original = self.records(&self.log).await?;
        // An operation may interrupt the restore, but the damage must not.
        let is_right = match ended.status.success() {
            true => restored.iter().skip(1).eq(original.iter().skip(1)),
            false => !said.contains(object),
        };
        if !is_right {
            let what = format!("{copy} has {restored:?} instead of {original:?}: {said}");
            bail!(Finding { name: "restore-differs", what });
        }
        self.delete(&copy).await
    }

    /// Restores it next to the original, and checks whatever was written. Returns the message of a
    /// restore that has failed.
    async fn restore(&self) -> Result<Option<String>> {
        let prefix = format!("{OWN_LOGS}{}/", self.world.recorder.process());
        let words = ["--yes", "--logs", &self.log, "--prefix", &prefix];
        let ended = commands::output(self.archive.restore(&self.site, &words)?).await?;
        let has_failed = !ended.status.success();
        let copy = format!("{prefix}{}", self.log);
        let restored = self.records(&copy).await?;
        let original = self.records(&self.log).await?;
        if restored != original && !(has_failed && restored.is_empty()) {
            let what = format!("{copy} has {restored:?}, and its original has {original:?}");
            bail!(Finding { name: "restore-differs", what });
        }
        self.delete(&copy).await?;
        Ok(has_failed.then(|| String::from_utf8_lossy(&ended.stderr).trim().to_owned()))
    }

    /// Verifies the archive, and waits for the alarm and for a new full copy.
    async fn replace_chain(&self, object: &str) -> Result<()> {
        let archive = self.archive;
        let damaged = archive.chain()?;
        // The copy of so few records would be complete before anybody could see the alarm.
        archive.store.refuse_chain(damaged + 1, true)?;
        let reported = self.until_reported(object).await;
        archive.store.refuse_chain(damaged + 1, false)?;
        reported?;
        archive.expect_new_chain(damaged);
        if damaged > 1 {
            // An archiver pauses for 120 rounds before it replaces a second chain.
            let machine = archive.archiver()?.machine;
            machine.take_down(libc::SIGTERM).await?;
            machine.release()?;
        }
        archive.until_current().await.context("replacing a damaged chain")
    }

    /// Checks that a restore succeeds without the damaged object.
    async fn check_restorable(&self, object: &str) -> Result<()> {
        let attempt = async || match self.restore().await {
            // An operation may have interrupted it.
            Ok(Some(complaint)) if !complaint.contains(object) => bail!(complaint),
            ended => Ok(ended),
        };
        match until_slowly("restoring from a new chain", TIMEOUT, attempt).await?? {
            None => {}
            Some(what) => bail!(Finding { name: "archive-not-healed", what }),
        }
        Ok(())
    }

    async fn until_reported(&self, object: &str) -> Result<()> {
        let found = self.archive.verify(self.world, Store::for_writing).await?;
        let own = found.iter().filter(|damage| damage.object == object);
        if !own.flat_map(|damage| &damage.logs).any(|span| span.log == self.log) {
            let what = format!("{} is damaged in {object}, and verify names {found:?}", self.log);
            bail!(Finding { name: "damage-not-named", what });
        }
        let has_alarm = async || {
            let view = self.site.view().await;
            let mut alarms = view.statuses.values().flat_map(|status| &status.alarms);
            ensure!(alarms.any(|alarm| alarm.name == "archive_damaged"), "no node reports it");
            Ok(())
        };
        // The archiver looks for the marks of a verification every twelve rounds.
        let within = TIMEOUT + 12 * self.archive.every;
        let raised = until_slowly("the archive is damaged", within, has_alarm).await;
        Ok(raised.map_err(|why| Finding { name: "no-alarm", what: format!("{why:#}") })?)
    }

    async fn records(&self, log: &str) -> Result<Records> {
        let read_all = async || match read(self.client.read(log)).await {
            Err(why) if is_refused_as(&why, ErrorKind::LogNotFound) => Ok(Records::new()),
            records => records,
        };
        until_slowly("reading a log", TIMEOUT, read_all).await
    }

    async fn delete(&self, log: &str) -> Result<()> {
        let delete = async || match self.client.delete_log(log, None).await {
            Err(why) if why.kind() != ErrorKind::LogNotFound => Err(why.into()),
            _ => Ok(()),
        };
        until_slowly("deleting a log", TIMEOUT, delete).await
    }
}
