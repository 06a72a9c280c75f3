//! Creating a link, and changing its limits.

use futures::future::try_join_all;
use quorate_client::{
    Client,
    copy::{Change, CreateLink, LinkRole, LinkStatus},
};
use quorate_proto::{copy::v1::LinkLimitsChange, patterns};

use crate::{
    Error, Limits, Mirror, Result,
    rings::refuse_ring,
    site::{Site, is_copy},
    topics::check_whole,
};

pub(crate) fn limits_of(row: &LinkStatus) -> Limits {
    Limits { max_loss_ms: row.max_loss_ms, max_age_ms: row.max_age_ms }
}

/// The bound on loss that the link has, whether it is in force or suspended. 0: none.
pub(crate) fn wanted_max_loss_ms(row: &LinkStatus) -> u64 {
    row.max_loss_ms.max(row.suspended_max_loss_ms())
}

/// The highest [`wanted_max_loss_ms`] of a site's groups.
pub(crate) fn bound_of(rows: &[LinkStatus]) -> u64 {
    rows.iter().map(wanted_max_loss_ms).max().unwrap_or_default()
}

/// Gives the old source's bound on loss to the groups of the `new` one that have none. It begins suspended.
pub(crate) async fn inherit_bound(new: &Site, old: &Site) -> Result<()> {
    let max_loss_ms = bound_of(&old.rows);
    if max_loss_ms > 0 {
        let has_none = |row: &LinkStatus| row.max_loss_ms == 0 && row.suspended_max_loss_ms() == 0;
        new.change(Change::SuspendMaxLossMs(max_loss_ms), has_none).await?;
    }
    Ok(())
}

/// Sets the limits that are given at one site, and returns all of its limits.
async fn apply(site: &Site, max_loss_ms: Option<u64>, max_age_ms: Option<u64>) -> Result<Limits> {
    let change = LinkLimitsChange { max_loss_ms, max_age_ms };
    site.change(Change::ChangeLimits(change), |_| true).await?;
    let row = &site.rows[0];
    Ok(Limits {
        max_loss_ms: max_loss_ms.unwrap_or(row.max_loss_ms),
        max_age_ms: max_age_ms.unwrap_or(row.max_age_ms),
    })
}

impl Mirror {
    /// Makes `here` a copy of the logs of `other` that match, and of the rest of their topics.
    /// Returns `false` if the link existed already.
    pub async fn create(&self, patterns: &[String], limits: Limits) -> Result<bool> {
        let (copy, source) = self.peers(true).await?;
        let id = match copy.rows.first().or(source.rows.first()) {
            Some(row) => row.id,
            None => rand::random_range(1..1_u64 << 53),
        };
        let patterns = &with_whole_topics(&source, &copy, patterns).await?[..];
        let fits = |site: &Site, role: LinkRole| {
            site.rows.iter().all(|row| {
                (row.id, &row.patterns[..], row.role(), row.term, limits_of(row))
                    == (id, patterns, role, 1, limits)
            })
        };
        if !fits(&copy, LinkRole::Copy) || !fits(&source, LinkRole::Source) {
            return Err(Error::Mismatch(format!(
                "link {:?} exists with other patterns or limits, or its writing site has changed; \
                 set its limits, or choose another name",
                self.name
            )));
        }
        check_bound(&source, patterns, limits.max_loss_ms)?;
        if copy.rows.is_empty() {
            refuse_ring(&source, &copy, patterns).await?;
        }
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
        apply(&copy, max_loss_ms, max_age_ms).await?;
        apply(&source, max_loss_ms, max_age_ms).await
    }
}

/// The patterns for a link of the `given` logs. A link that exists keeps the topics that it has.
async fn with_whole_topics(source: &Site, copy: &Site, given: &[String]) -> Result<Vec<String>> {
    if let Some(row) = copy.rows.first().or(source.rows.first()) {
        let stored = patterns::extended(&row.patterns, &Default::default());
        let is_same = patterns::joined(&row.patterns, given) == Some(stored);
        return Ok(if is_same { row.patterns.clone() } else { given.to_vec() });
    }
    let divided = source.divided_by(given, copy).await?;
    if divided.is_empty() && patterns::topics_in(given).is_empty() {
        return Ok(given.to_vec());
    }
    refuse_existing_logs(copy, given).await?;
    let whole = patterns::extended(given, &divided);
    check_whole(source, copy, &whole).await?;
    Ok(whole)
}

/// Only the groups that have such logs would refuse, and the link would be left in the others.
async fn refuse_existing_logs(copy: &Site, patterns: &[String]) -> Result<()> {
    match copy.list_matching(patterns).await?.logs.keys().next() {
        None => Ok(()),
        Some(log) => Err(Error::State(format!(
            "the future copy, at {}, already has log {log:?}, which matches the link's patterns. If \
             that cluster is to be the source, name it with --from instead; otherwise choose other \
             patterns",
            copy.address()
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

/// Like [`Mirror::set_limits`], at one site alone.
pub async fn set_limits(
    site: &Client,
    name: &str,
    max_loss_ms: Option<u64>,
    max_age_ms: Option<u64>,
) -> Result<Limits> {
    let site = Site::read(site, name, true).await?.complete()?;
    check_bound(&site, &site.rows[0].patterns, max_loss_ms.unwrap_or(0))?;
    apply(&site, max_loss_ms, max_age_ms).await
}
