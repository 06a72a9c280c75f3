//! Changing the writing site: the planned switch, and the forced promotion.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use quorate_client::{
    Client, LogInfo,
    copy::{Change, LinkNotice, LinkRole, LinkStatus, LogProbe, OpenLink},
};
use tokio::time::{Instant, sleep};

use crate::{
    Error, Event, Link, Mirror, Result,
    links::limits_of,
    run::Run,
    site::{Site, is_copy, is_sealed},
    status,
};

/// The source is sealed once catching up takes less than this, or after so many rounds. Writers then pause for about as
/// long as another round takes.
const QUICK: Duration = Duration::from_millis(500);
const ROUNDS: usize = 5;

/// A runner that starts at the same moment may take the run back. It yields when it is superseded.
const ATTEMPTS: usize = 3;

/// A source counts as silent once the copy's proven age exceeds this. A working link renews its
/// proof many times a second.
const SILENCE: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(50);

/// The result of a switch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Switched {
    pub term: u64,
    /// How long this call left the logs without a writing site. `None`: the site was the source already.
    pub paused: Option<Duration>,
    /// An interrupted switch had sealed the source, so the writers have paused for longer than `paused`.
    pub resumed: bool,
}

/// What a forced promotion would keep.
#[derive(Clone, Debug)]
pub struct Preview {
    /// Its age bounds the loss.
    pub link: Link,
    /// Sorted by name. The cursors of a `partial` log may lag its records, and an `incomplete` table lacks rows.
    pub logs: Vec<LogInfo>,
    /// The groups without a majority. Their logs are not listed, and would stay copies.
    pub missing_groups: Vec<u32>,
}

impl Mirror {
    /// Makes `here` the source, without loss. It needs no runner, and takes over from one.
    pub async fn switch(&self) -> Result<Switched> {
        self.switch_noting(&AtomicBool::new(false)).await
    }

    /// Like [`Self::switch`], and sets `sealing` before it stops any writer.
    pub(crate) async fn switch_noting(&self, sealing: &AtomicBool) -> Result<Switched> {
        for _ in 1..ATTEMPTS {
            match self.try_switch(sealing).await {
                Err(error) if error.is_outdated() => {}
                result => return result,
            }
        }
        self.try_switch(sealing).await
    }

    async fn try_switch(&self, sealing: &AtomicBool) -> Result<Switched> {
        let (new, old) = self.sites(true).await?;
        if new.is_forced() || old.is_forced() {
            return Err(Error::State(format!(
                "a site of link {:?} was promoted by force; let the other one rejoin first",
                self.name
            )));
        }
        if new.is_all(LinkRole::Source) && new.feeds(&old) {
            return Ok(Switched { term: new.term(), paused: None, resumed: false });
        }
        if let Some(link) = old.neighbour(LinkRole::Copy, &old.rows[0].patterns) {
            return Err(Error::State(format!(
                "the other site is a mirror too, through link {link:?}. Nothing was changed; switch \
                 that link there first"
            )));
        }
        let term = new.rows.iter().map(|row| row.term).min().unwrap_or_default();
        let opened = |row: &LinkStatus| !is_copy(row) && row.term == term + 1;
        let resumed = old.rows.iter().any(|row| is_sealed(row, term));
        let (began, epoch_floor) = if old.feeds(&new) {
            new.check_permissions()?;
            // The limits may have been set at the source alone.
            let limits = limits_of(&old.rows[0]);
            new.change(Change::SetLimits(limits), |row| limits_of(row) != limits).await?;
            let run = Run::start(self, &old, &new, "mirror switch").await?;
            let drained = tokio::select! {
                biased;
                drained = self.drain(&run, &old, &new, sealing) => drained,
                error = run.work() => Err(error),
            };
            if drained.is_err() {
                run.leave().await;
            }
            drained?
        } else if old.rows.iter().all(|row| is_sealed(row, term))
            && new.rows.iter().all(|row| opened(row) || is_copy(row) && row.term == term)
        {
            // A group is open only after the final cuts of all groups were copied.
            let ends = old.list().await?.ends;
            (Instant::now(), ends.iter().map(|end| end.epoch_floor).max().unwrap_or_default())
        } else {
            return Err(Error::State(format!(
                "a switch of link {:?} to the other site was interrupted; repeat that one first",
                self.name
            )));
        };
        new.change(Change::Open(OpenLink { term: term + 1, epoch_floor }), is_copy).await?;
        if self.faults.has("open_before_seal") {
            self.seal(&old, term + 1).await?;
        }
        Ok(Switched { term: term + 1, paused: Some(began.elapsed()), resumed })
    }

    /// Seals the source, and waits for its final cuts. Returns when the pause began, and the cuts' epoch floor.
    async fn drain(
        &self,
        run: &Run<'_>,
        old: &Site,
        new: &Site,
        sealing: &AtomicBool,
    ) -> Result<(Instant, u64)> {
        for _ in 0..ROUNDS {
            let began = Instant::now();
            run.catch_up().await?;
            if began.elapsed() < QUICK {
                break;
            }
        }
        new.notify(LinkNotice::Switching, |_| true).await?;
        sealing.store(true, Ordering::Relaxed);
        let began = Instant::now();
        if !self.faults.has("open_before_seal") {
            // Of two switches over different links of one source, group 0 lets only one pass. Otherwise each could
            // seal some groups, and neither could ever end.
            let term = new.term() + 1;
            old.change(Change::Seal(term), |row| row.group == 0 && row.term < term).await?;
            self.seal(old, term).await?;
        }
        let epoch_floor = run.catch_up().await?;
        // Empty cuts write nothing, so they would not have noticed a runner with an older cut.
        run.check(&Site::read(&new.client, &self.name, true).await?.rows)?;
        Ok((began, epoch_floor))
    }

    /// Seals the old site after a forced promotion in `term`.
    pub(crate) async fn fence(&self, old: &Site, term: u64) -> Result<()> {
        self.seal(old, term).await.map_err(|error| match error.is_outdated() {
            true => Error::State(format!(
                "the old site refuses to be sealed: {error}. If it is a copy itself, the site that \
                 writes its logs is not fenced: stop the writers there, and delete link {:?}",
                self.name
            )),
            false => error,
        })?;
        old.notify(LinkNotice::Overruled, |row| {
            row.term < term || row.notice() != LinkNotice::Overruled
        })
        .await
    }

    /// Makes a site a copy in `term`, in the groups that are not yet.
    async fn seal(&self, site: &Site, term: u64) -> Result<()> {
        if !site.change(Change::Seal(term), |row| row.term < term).await?.is_empty() {
            self.emit(Event::Sealed { term });
        }
        Ok(())
    }
}

/// A site that is `forced` passes, so that a promotion can be repeated.
fn check_promotable(site: &Site) -> Result<()> {
    if site.is_all(LinkRole::Source) && !site.is_forced() {
        let why = format!("this site is already the source of link {:?}", site.name);
        return Err(Error::State(why));
    }
    Ok(())
}

/// Refuses to promote the end of a chain: only a link's own source can be fenced.
async fn check_fenceable(site: &Site) -> Result<()> {
    let logs = site.list().await?.logs;
    let probes = logs.into_keys().map(|name| LogProbe { name, ..LogProbe::default() }).collect();
    let answers = site.probe(&site.rows[0].patterns, probes).await?;
    if !site.is_all(LinkRole::Copy) || answers.iter().all(|log| !log.relayed) {
        return Ok(());
    }
    let name = &site.name;
    Err(Error::State(format!(
        "the source of link {name:?} is a mirror too, so nothing could stop the site that writes; \
         nothing was changed. Promote that mirror instead, and this one follows. If it is lost, run \
         `quorate mirror follow {name} --from PROFILE` with the writing site's profile. If both are \
         lost, stop the runners, and `quorate mirror delete --keep-copies {name}` makes the logs writable here"
    )))
}

/// Refuses to choose a term that a missing group could not be promoted in later.
async fn check_missing_terms(site: &Site) -> Result<()> {
    if site.missing_groups.is_empty() {
        return Ok(());
    }
    let links = status(&site.client).await?.links;
    let mut rows = links.iter().filter(|link| link.name == site.name).flat_map(|link| &link.groups);
    let Some(ahead) = rows.find(|row| is_copy(row) && row.term > site.term()) else {
        return Ok(());
    };
    Err(Error::State(format!(
        "group {} has no majority, and an interrupted command has left it in a later term than the \
         others; nothing was changed. Start its voters, and repeat",
        ahead.group
    )))
}

/// Shows what [`promote`] would keep, and changes nothing.
pub async fn preview(site: &Client, name: &str) -> Result<Preview> {
    let copy = Site::read_available(site, name).await?.complete()?;
    check_promotable(&copy)?;
    // The age is from before the logs, so it is true of them.
    let link = status(site).await?.links.into_iter().find(|link| link.name == name);
    let link = link.ok_or_else(|| Error::NoLink(format!("link {name:?} has been deleted")))?;
    let logs = copy.list().await?.logs.into_values().collect();
    Ok(Preview { link, logs, missing_groups: copy.missing_groups })
}

/// Whether all groups of the source answer a runner during this call. If the source has only just
/// failed, it takes a few seconds to find that out.
pub async fn source_answers(site: &Client, name: &str) -> Result<bool> {
    let began = Instant::now();
    loop {
        let waited = began.elapsed();
        let link = status(site).await?.links.into_iter().find(|link| link.name == name);
        let age_ms = link.filter(|link| link.runner.is_some()).and_then(|link| link.age_ms);
        match age_ms.map(Duration::from_millis) {
            Some(age) if age < waited => return Ok(true),
            Some(age) if age < SILENCE => sleep(POLL).await,
            _ => return Ok(false),
        }
    }
}

/// Makes a copy the source without the other site, whose latest records may be lost. Returns the new term.
///
/// # Errors
/// [`Error::PartlyPromoted`] after it has promoted all groups that have a majority.
pub async fn promote(site: &Client, name: &str) -> Result<u64> {
    let site = Site::read_available(site, name).await?.complete()?;
    check_promotable(&site)?;
    check_fenceable(&site).await?;
    check_missing_terms(&site).await?;
    let term = site.term() + u64::from(!site.is_forced());
    site.change(Change::Promote(term), |row| row.term < term).await?;
    if !site.missing_groups.is_empty() {
        return Err(Error::PartlyPromoted(site.missing_groups));
    }
    Ok(term)
}
