//! A site's logs with their cursors and ties, but without records. This needs only `replicate`.

use std::collections::BTreeMap;

use futures::future::try_join_all;
use quorate_client::{
    LogInfo,
    copy::{CursorState, Cut, Open},
};
use quorate_proto::{copy::v1::Tie, route::AUDIT_LOG, topics::is_site_local};

use crate::{
    Error, Result,
    site::{Site, is_copy},
};

#[derive(Clone, Default)]
pub struct Log {
    pub info: LogInfo,
    pub owner: String,
    pub cursors: BTreeMap<String, CursorState>,
    pub ties: Vec<Tie>,
    /// A schedule's target, or a target's schedule. An export of the target has both.
    pub partner: Option<LogInfo>,
}

/// By name.
pub type Inventory = BTreeMap<String, Log>;

/// The logs that match, apart from those that no link copies. Each group's part is linearizable.
pub async fn read(site: &Site, patterns: &[String]) -> Result<Inventory> {
    let groups = try_join_all((0..site.groups).map(|group| read_group(site, group, patterns)));
    let logs = groups.await?.into_iter().flatten();
    Ok(logs.filter(|(name, _)| name != AUDIT_LOG && !is_site_local(name)).collect())
}

async fn read_group(site: &Site, group: u32, patterns: &[String]) -> Result<Inventory> {
    let open = Open { group, patterns: patterns.to_vec(), ..Open::default() };
    let mut export = site.client.export(open, Vec::new()).await?;
    if export.opened().groups > site.groups {
        return Err(Error::Split);
    }
    export.request(Cut { without_batches: true });
    let mut logs = Inventory::new();
    loop {
        let response = export.next().await?;
        for change in response.changes {
            let log = logs.entry(change.name).or_default();
            if let Some(state) = change.state {
                log.info = state.info.unwrap_or_default();
                log.owner = state.owner;
                log.ties = state.ties;
            }
            log.cursors.extend(change.cursors.into_iter().map(|c| (c.name.clone(), c)));
        }
        if response.end.is_some() {
            join_partners(&mut logs);
            return Ok(logs);
        }
    }
}

fn join_partners(logs: &mut Inventory) {
    let mut partners = Vec::new();
    for Log { info: schedule, .. } in logs.values() {
        if let Some(target) = schedule.schedule_target().and_then(|name| logs.get(name)) {
            partners.push((schedule.name.clone(), target.info.clone()));
            partners.push((target.info.name.clone(), schedule.clone()));
        }
    }
    for (name, partner) in partners {
        logs.entry(name).and_modify(|log| log.partner = Some(partner));
    }
}

/// Whether `site` is the one of the two that writes, or that wrote last.
pub fn is_source(site: &Site, peer: &Site) -> bool {
    let rank = |site: &Site| (site.term(), !site.rows.iter().all(is_copy));
    rank(site) > rank(peer)
}
