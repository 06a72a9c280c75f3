//! The forced promotion, and the seal of the old site.

use std::time::Duration;

use quorate_client::{
    Client, LogInfo,
    copy::{Change, LinkNotice, LinkRole, LogProbe},
};
use tokio::time::{Instant, sleep};

use crate::{
    CommitCursor, Error, Event, Link, Mirror, Result,
    site::{Listing, Site, is_copy},
    status,
};

/// A source counts as silent once the copy's proven age exceeds this. A working link renews its
/// proof many times a second.
const SILENCE: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(50);

/// What a forced promotion would keep.
#[derive(Clone, Debug)]
pub struct Preview {
    /// Its age bounds the loss.
    pub link: Link,
    /// Sorted by name. The cursors of a `partial` log may lag its records, and an `incomplete` table lacks rows.
    pub logs: Vec<LogInfo>,
    /// The groups without a majority. Their logs are not listed, and would stay copies.
    pub missing_groups: Vec<u32>,
    /// The Kafka transactions that were being published to these logs, or had just been.
    pub commits: Vec<CommitCursor>,
}

impl Mirror {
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
    pub(crate) async fn seal(&self, site: &Site, term: u64) -> Result<()> {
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
    let Listing { logs, commits, .. } = copy.list().await?;
    let logs = logs.into_values().collect();
    Ok(Preview { link, logs, missing_groups: copy.missing_groups, commits })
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
