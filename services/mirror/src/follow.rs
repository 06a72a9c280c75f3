//! Gives a copy another source: a promoted mirror, a restored cluster, or its own source after that
//! has gone back in time.
//!
//! The copy takes a higher term first, so nothing is copied until its surplus is saved and the source
//! has taken that term too.

use std::{collections::BTreeMap, ops::Range};

use futures::future::try_join;
use quorate_client::copy::{
    Change, CreateLink, Cut, FollowPeer, KnownLog, LinkRole, Open, read_batch,
};

use crate::{
    Error, Limits, Loss, LostLog, LostTopic, Mirror, Result, Sink,
    agreement::{Comparison, fork_between},
    links::{limits_of, wanted_max_loss_ms},
    loss::{Measured, compare},
    packer::known_log,
    rings::refuse_ring_of_three,
    site::{Site, is_copy},
};

/// What it costs a copy to follow a source.
#[derive(Clone, Debug)]
pub struct Surplus {
    /// What only the copy has.
    pub loss: Loss,
    /// The copy's records before the start of the source's logs. They are saved, because the next
    /// runner trims them.
    pub trimmed: BTreeMap<String, Range<u64>>,
    /// The source's logs get new incarnations, because it has gone back in time and uses offsets again.
    pub forks_source: bool,
    /// The copy's bound on loss, or 0. It doesn't apply while the copy catches up.
    pub max_loss_ms: u64,
    /// The source has that bound, and applies it once the copy has caught up.
    pub keeps_max_loss: bool,
}

struct Plan {
    copy: Site,
    source: Site,
    measured: Measured,
    trimmed: BTreeMap<String, Range<u64>>,
    forks_source: bool,
}

impl Plan {
    /// Saves the batches before the start of the source's logs, which may exist nowhere else.
    async fn save_trimmed(&self, sink: &mut dyn Sink) -> Result<()> {
        for (name, offsets) in &self.trimmed {
            let log = &self.measured.logs[name];
            let lost = LostLog {
                name: name.clone(),
                incarnation: log.incarnation,
                offsets: offsets.clone(),
                start_offset: offsets.start,
                whole: false,
                table: false,
                promoted_incarnation: None,
            };
            let mut next_offset = offsets.start;
            let known =
                KnownLog { next_offset, lacks_rows: false, last_timestamp_ms: 0, ..known_log(log) };
            let open = Open { group: log.group, patterns: vec![name.clone()], ..Open::default() };
            let mut export = self.copy.client.export(open, vec![known]).await?;
            export.request(Cut { without_batches: false });
            while next_offset < offsets.end {
                let response = export.next().await?;
                for change in response.changes {
                    for mut batch in change.batches {
                        if next_offset >= offsets.end {
                            break;
                        }
                        if change.incarnation != log.incarnation || batch.first_offset > next_offset
                        {
                            return Err(Error::Superseded);
                        }
                        batch.visible_from = offsets.start;
                        let batch = read_batch(batch)?;
                        next_offset = batch.offsets().end;
                        sink.save(&lost, &batch).map_err(Error::Save)?;
                    }
                }
                if response.end.is_some() && next_offset < offsets.end {
                    return Err(Error::Superseded);
                }
            }
            sink.flush(&self.measured.loss).map_err(Error::Save)?;
        }
        Ok(())
    }

    fn surplus(self) -> Surplus {
        let max_loss_ms = wanted_max_loss_ms(&self.copy.rows[0]);
        Surplus {
            loss: self.measured.loss,
            trimmed: self.trimmed,
            forks_source: self.forks_source,
            max_loss_ms,
            keeps_max_loss: self
                .source
                .rows
                .iter()
                .any(|row| row.suspended_max_loss_ms.is_some() && wanted_max_loss_ms(row) > 0),
        }
    }
}

fn is_peer(site: &Site, other: &Site) -> bool {
    site.rows.iter().all(|row| row.peer_cluster_id == other.cluster_id)
}

impl Mirror {
    /// Shows what [`Self::follow`] would cost, and changes nothing. `None`: `here` follows `other`.
    pub async fn surplus(&self) -> Result<Option<Surplus>> {
        Ok(self.plan_to_follow(None).await?.map(Plan::surplus))
    }

    /// Makes the copies at `here` follow `other`. What only they have is saved first, and the
    /// next runner removes it. Returns `None` if they follow it already.
    pub async fn follow(&self, sink: &mut dyn Sink) -> Result<Option<Surplus>> {
        let Some(Plan { copy, source, .. }) = self.plan_to_follow(None).await? else {
            return Ok(None);
        };
        let was_peer = is_peer(&copy, &source);
        let term = copy.term().max(source.term()) + 1;
        let follow = |peer: &Site| {
            Change::Follow(FollowPeer { peer_cluster_id: peer.cluster_id.clone(), term })
        };
        // A source that refuses the link should leave the copy as it is. But a runner would start at
        // once if the copy has this peer already.
        if !was_peer {
            add_link(&source, &copy).await?;
        }
        copy.change(follow(&source), |_| true).await?;
        add_link(&source, &copy).await?;
        // The old runner may have copied more meanwhile.
        let mut plan = self.plan_to_follow(Some(was_peer)).await?.ok_or(Error::Superseded)?;
        plan.save_trimmed(sink).await?;
        if plan.forks_source {
            plan.source.change(Change::Promote(term), |row| row.term < term).await?;
            plan.measured.loss =
                self.rejoin_suspecting(sink, true).await?.ok_or(Error::Superseded)?;
            // These are the logs that the source has created, and the copy will get them.
            plan.measured.loss.deletions.clear();
        } else {
            plan.measured.save(&plan.copy, sink).await?;
            plan.source.change(follow(&copy), |_| true).await?;
        }
        Ok(Some(Surplus { max_loss_ms: wanted_max_loss_ms(&copy.rows[0]), ..plan.surplus() }))
    }

    /// `was_peer`: whether `other` was the copy's source before this operation, if that has begun.
    async fn plan_to_follow(&self, was_peer: Option<bool>) -> Result<Option<Plan>> {
        let name = &self.name;
        let (copy, source) =
            try_join(Site::read(&self.here, name, true), Site::read(&self.other, name, true))
                .await?;
        let copy = copy.complete()?;
        check_roles(&copy, &source)?;
        let is_linked = is_peer(&copy, &source) && source.rows.len() == source.groups as usize;
        if is_linked && source.feeds(&copy) && !copy.has_diverged() {
            return Ok(None);
        }
        let was_peer = was_peer.unwrap_or_else(|| is_peer(&copy, &source));
        let patterns = &copy.rows[0].patterns;
        refuse_ring_of_three(&source, &copy, patterns)?;
        let old_logs = copy.list().await?.logs;
        let new_logs = source.list_matching(patterns).await?.logs;
        let mut forks: Vec<_> = old_logs
            .values()
            .filter_map(|old| fork_between(old, new_logs.get(&old.name)?))
            .collect();
        let is_same_log = |name: &String| old_logs[name].created_ms == new_logs[name].created_ms;
        if !was_peer && !old_logs.is_empty() && !forks.iter().any(|fork| is_same_log(&fork.log)) {
            return Err(Error::State(format!(
                "no log at {} continues a copy of link {name:?}, so nothing was changed. Check --from, \
                 and let a restore finish first. A promotion or restore before release 0.9.0 can't be followed",
                source.address()
            )));
        }
        let reuses_incarnations = !forks.iter().all(|fork| is_same_log(&fork.log));
        let sites = Comparison { old: &copy, new: &source, old_logs, new_logs };
        let lowered = sites
            .lower(&mut forks, |fork| was_peer && fork.incarnation == fork.promoted_incarnation)
            .await?;
        let Comparison { old_logs, new_logs, .. } = sites;
        let forks_source =
            !lowered.is_empty() || reuses_incarnations || source.rows.iter().any(|row| row.forced);
        if forks_source && (!was_peer || source.neighbour(LinkRole::Copy, patterns).is_some()) {
            return Err(Error::State(format!(
                "the site at {} lacks records of this copy, although it has not forked from them. Let \
                 it catch up with its own source, or promote it; then repeat this command",
                source.address()
            )));
        }
        let mut trimmed = BTreeMap::new();
        for fork in &mut forks {
            fork.next_offset = fork.next_offset.min(new_logs[&fork.log].next_offset);
            let old = &old_logs[&fork.log];
            let end = new_logs[&fork.log].start_offset.min(fork.next_offset).min(old.next_offset);
            if old.start_offset < end {
                trimmed.insert(fork.log.clone(), old.start_offset..end);
            }
        }
        let (logs, deletions) = compare(&old_logs, forks.clone(), Vec::new());
        let topics = LostTopic::all(&logs, &old_logs, &new_logs, &forks);
        let loss =
            Loss { term: copy.term(), sealed: true, logs, deletions, topics, ..Loss::default() };
        let measured = Measured { loss, logs: old_logs, lowered };
        Ok(Some(Plan { copy, source, measured, trimmed, forks_source }))
    }
}

fn check_roles(copy: &Site, source: &Site) -> Result<()> {
    let name = &copy.name;
    let own = &copy.rows[0];
    let is_this_link = is_peer(source, copy)
        && source.rows.iter().all(|row| row.id == own.id && row.patterns == own.patterns);
    let why = if copy.cluster_id == source.cluster_id {
        "both sites have the same cluster id; --from names the new source".to_owned()
    } else if !copy.rows.iter().all(is_copy) {
        format!("this site is not the copy of link {name:?}; run the command at the mirror")
    } else if !is_this_link {
        format!("the new source has another link named {name:?}; delete it at that site alone")
    } else if source.rows.iter().any(is_copy) {
        format!("a switch of link {name:?} was interrupted; repeat that one")
    } else if source.overrules(copy) && source.is_all(LinkRole::Source) {
        format!(
            "the source of link {name:?} has forked already; repeat this command with `rejoin` in place of `follow`"
        )
    } else {
        return Ok(());
    };
    Err(Error::State(why))
}

/// Gives the source its half of the copy's link, in the groups that lack it. The bound on loss
/// begins suspended, because it would stop the source until the copy has caught up.
async fn add_link(source: &Site, copy: &Site) -> Result<()> {
    let row = &copy.rows[0];
    let key = source.key_with(row.id, &row.patterns);
    let create = CreateLink {
        peer_cluster_id: copy.cluster_id.clone(),
        role: LinkRole::Source.into(),
        limits: Some(Limits { max_loss_ms: 0, ..limits_of(row) }),
    };
    // A bound has no effect at a site that takes no appends.
    let max_loss_ms =
        if source.only_passes_on(&row.patterns) { 0 } else { wanted_max_loss_ms(row) };
    for group in 0..source.groups {
        let half = match source.rows.iter().find(|row| row.group == group) {
            // The source's own limits count, unless an interrupted attempt has created its half.
            Some(half) if is_peer(copy, source) && half.term >= copy.term() => continue,
            Some(half) => Some(half.clone()),
            None => {
                source.client.change_link(group, &key, Change::Create(create.clone())).await?.link
            }
        };
        if max_loss_ms > 0 && half.is_some_and(|half| half.suspended_max_loss_ms == Some(0)) {
            source.client.change_link(group, &key, Change::SuspendMaxLossMs(max_loss_ms)).await?;
        }
    }
    Ok(())
}
