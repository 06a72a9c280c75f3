//! Creating a link, changing its limits, and deleting it.

use futures::future::try_join_all;
use quorate_client::{
    Client,
    copy::{Change, CreateLink, DeleteLink, LinkRole, LinkStatus, LogChange},
};

use crate::{
    Error, Limits, Mirror, Result,
    packer::Packer,
    run::{Writer, start_run},
    site::{Site, is_copy},
};

/// What a deletion has removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deleted {
    /// There was such a link.
    pub existed: bool,
    /// The number of deleted copies.
    pub logs: u64,
}

pub(crate) fn limits_of(row: &LinkStatus) -> Limits {
    Limits { max_loss_ms: row.max_loss_ms, max_age_ms: row.max_age_ms }
}

impl Mirror {
    /// Makes `here` a copy of the logs of `other` that match. Returns `false` if the link existed already.
    pub async fn create(&self, patterns: &[String], limits: Limits) -> Result<bool> {
        let (copy, source) = self.peers(true).await?;
        let id = match copy.rows.first().or(source.rows.first()) {
            Some(row) => row.id,
            None => rand::random_range(1..1_u64 << 53),
        };
        let fits = |site: &Site, role: LinkRole| {
            site.rows.iter().all(|row| {
                (row.id, &row.patterns[..], row.role(), row.term, limits_of(row))
                    == (id, patterns, role, 1, limits)
            })
        };
        if !fits(&copy, LinkRole::Copy) || !fits(&source, LinkRole::Source) {
            return Err(Error::Mismatch(format!(
                "link {:?} exists with other patterns or limits, or its writing site has changed; \
                 set its limits, delete it, or choose another name",
                self.name
            )));
        }
        check_bound(&source, patterns, limits.max_loss_ms)?;
        let mut created = false;
        // The copy is first, because it may refuse. A source with a bound on loss would then stop its writers.
        for (site, peer, role) in
            [(&copy, &source, LinkRole::Copy), (&source, &copy, LinkRole::Source)]
        {
            let peer_cluster_id = peer.cluster_id.clone();
            let create = CreateLink { peer_cluster_id, role: role.into(), limits: Some(limits) };
            if role == LinkRole::Copy && site.rows.len() < site.groups as usize {
                refuse_existing_logs(site, patterns).await?;
            }
            let key = site.key_with(id, patterns);
            let mut calls = Vec::new();
            for group in 0..site.groups {
                if site.rows.iter().all(|row| row.group != group) {
                    calls.push(site.client.change_link(
                        group,
                        &key,
                        Change::Create(create.clone()),
                    ));
                }
            }
            created |= !try_join_all(calls).await?.is_empty();
        }
        Ok(created)
    }

    /// Sets the limits that are given, at both sites. Returns all limits.
    pub async fn set_limits(
        &self,
        max_loss_ms: Option<u64>,
        max_age_ms: Option<u64>,
    ) -> Result<Limits> {
        let (here, other) = self.sites(true).await?;
        // After a promotion the sites' limits differ, and the new source's count.
        let (copy, source) = if is_copy(&here.rows[0]) { (here, other) } else { (other, here) };
        check_bound(&source, &source.rows[0].patterns, max_loss_ms.unwrap_or(0))?;
        let limits = changed(&source, max_loss_ms, max_age_ms);
        copy.change(Change::SetLimits(limits), |_| true).await?;
        source.change(Change::SetLimits(limits), |_| true).await?;
        Ok(limits)
    }

    /// Deletes the link at both sites. The copy must have no logs, unless `with_logs` deletes them.
    pub async fn delete(&self, with_logs: bool) -> Result<Deleted> {
        let (here, other) = self.peers(true).await?;
        let (copy, source) = match [&here, &other].map(|site| site.rows.iter().any(is_copy)) {
            [true, true] => return Err(interrupted(&self.name)),
            [true, false] => (here, other),
            [false, _] => (other, here),
        };
        check_deletion(&copy, with_logs).await?;
        // The source is first, so that no runner copies the logs again.
        let at_source = remove(&source, false).await?;
        let at_copy = remove(&copy, with_logs).await?;
        Ok(Deleted { existed: at_source.existed || at_copy.existed, ..at_copy })
    }
}

/// Only the groups that have such logs would refuse, and the link would be left in the others.
async fn refuse_existing_logs(copy: &Site, patterns: &[String]) -> Result<()> {
    match copy.list_matching(patterns).await?.logs.keys().next() {
        None => Ok(()),
        Some(log) => Err(Error::State(format!(
            "the future copy already has log {log:?}, which matches the link's patterns; delete \
             such logs there, or choose other patterns"
        ))),
    }
}

/// The bound works by refusing appends at the link's source.
fn check_bound(source: &Site, patterns: &[String], max_loss_ms: u64) -> Result<()> {
    if max_loss_ms == 0 || !source.only_passes_on(patterns) {
        return Ok(());
    }
    Err(Error::State(format!(
        "--max-loss would have no effect on link {:?}: its source is a mirror too, and takes no \
         appends. For a bound, link this copy directly to the site that writes",
        source.name
    )))
}

fn changed(site: &Site, max_loss_ms: Option<u64>, max_age_ms: Option<u64>) -> Limits {
    let row = &site.rows[0];
    Limits {
        max_loss_ms: max_loss_ms.unwrap_or(row.max_loss_ms),
        max_age_ms: max_age_ms.unwrap_or(row.max_age_ms),
    }
}

/// Like [`Mirror::set_limits`], at one site alone.
pub async fn set_limits(
    site: &Client,
    name: &str,
    max_loss_ms: Option<u64>,
    max_age_ms: Option<u64>,
) -> Result<Limits> {
    let site = Site::read(site, name, true).await?.complete()?;
    check_bound(&site, &site.rows[0].patterns, max_loss_ms.unwrap_or(0))?;
    let limits = changed(&site, max_loss_ms, max_age_ms);
    site.change(Change::SetLimits(limits), |_| true).await?;
    Ok(limits)
}

/// Like [`Mirror::delete`], at one site alone.
pub async fn delete(site: &Client, name: &str, with_logs: bool) -> Result<Deleted> {
    let site = Site::read(site, name, true).await?;
    check_deletion(&site, with_logs).await?;
    remove(&site, with_logs).await
}

/// Either site may then have the only complete logs.
fn interrupted(name: &str) -> Error {
    Error::State(format!(
        "a switch or promotion of link {name:?} was interrupted; repeat it before deleting the link"
    ))
}

/// Makes the checks that single groups would make, before any group is changed.
async fn check_deletion(site: &Site, with_logs: bool) -> Result<()> {
    if !site.rows.iter().any(is_copy) {
        return Ok(());
    }
    if !site.is_all(LinkRole::Copy) {
        return Err(interrupted(&site.name));
    }
    if with_logs && let Some(next) = site.neighbour(LinkRole::Source, &site.rows[0].patterns) {
        return Err(Error::State(format!(
            "link {next:?} mirrors these copies to another site, which would lose its logs and \
             cursors too; delete that link first"
        )));
    }
    match if with_logs { 0 } else { copies(site).await?.len() } {
        0 => Ok(()),
        logs => Err(Error::State(format!(
            "the copy of link {:?} still has logs ({logs}); delete them with the link \
             (--delete-copies), or promote the copy to keep them",
            site.name
        ))),
    }
}

/// In groups that don't have the link, logs that match are ordinary ones.
async fn copies(site: &Site) -> Result<Vec<String>> {
    let logs = site.list().await?.logs.into_values();
    let linked = |group| site.rows.iter().any(|row| row.group == group);
    Ok(logs.filter(|log| linked(log.group)).map(|log| log.name).collect())
}

async fn remove(site: &Site, with_logs: bool) -> Result<Deleted> {
    let mut logs = 0;
    if with_logs && site.rows.iter().any(is_copy) {
        let (runs, mut packer) = (start_run(site).await?, Packer::new(site.layout, []));
        let gone = |name| LogChange { name, deleted: true, ..LogChange::default() };
        let changes: Vec<_> = copies(site).await?.into_iter().map(gone).collect();
        logs = changes.len() as u64;
        let mut requests = packer.add(changes);
        requests.extend(packer.finish().into_iter().flatten());
        let mut writer = Writer::new(site, &runs, 0);
        writer.send(requests, 0).await?;
        writer.flush().await?;
    }
    site.change(Change::Delete(DeleteLink {}), |_| true).await?;
    Ok(Deleted { existed: !site.rows.is_empty(), logs })
}
