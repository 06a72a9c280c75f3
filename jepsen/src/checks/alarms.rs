//! If clients fail for long, an alarm says why. After healing, the alarms clear.

use anyhow::{Result, bail};
use quorate_proto::admin::v1::Alarm;
use tokio::time::Instant;

use super::outage::{LIMIT, Outage};
use crate::{
    finding::Finding,
    wait::{TIMEOUT, until_slowly},
    world::{World, cluster::View},
};

/// Warnings that explain failures, as every critical alarm does.
const EXPLAINING: [&str; 4] = ["data_damaged", "link_behind", "overloaded", "slow_disk"];

/// These report the last minute, hour or day by design, or the state of the disk that the runner uses.
const LASTING: [&str; 6] =
    ["damage_repaired", "link_skipped", "rebuilt", "overloaded", "slow_disk", "disk_filling"];

/// How long one site has failed without an alarm.
#[derive(Debug, Default)]
pub(super) struct Silence(Outage);

impl Silence {
    /// `stuck` are the groups that commit nothing. With `refuses`, clients get nothing but errors.
    pub(super) fn observe(&mut self, view: &View, stuck: &[u32], refuses: bool) -> Option<Finding> {
        let alarms: Vec<_> = view.statuses.values().flat_map(|status| &status.alarms).collect();
        let unexplained = unexplained(&alarms, stuck, refuses);
        let is_silent = unexplained.is_some() && !view.has_nothing_more_to_report();
        if !self.0.observe(is_silent, Instant::now()) {
            return None;
        }
        let names: Vec<_> = alarms.iter().map(|alarm| &alarm.name).collect();
        let what = format!("{} for {LIMIT:?}, and the only alarms are {names:?}", unexplained?);
        Some(Finding { name: "no-alarm", what })
    }
}

/// A failure that none of these alarms explains.
fn unexplained(alarms: &[&Alarm], stuck: &[u32], refuses: bool) -> Option<String> {
    let causes =
        || alarms.iter().filter(|alarm| alarm.critical || EXPLAINING.contains(&&*alarm.name));
    let is_named = |group: u32| causes().any(|alarm| alarm.group.is_none_or(|own| own == group));
    if let Some(group) = stuck.iter().find(|group| !is_named(**group)) {
        return Some(format!("group {group} has committed nothing"));
    }
    (refuses && causes().next().is_none()).then(|| "all appends were refused".to_owned())
}

/// Waits until no node has an alarm whose cause is gone.
pub(super) async fn until_cleared(world: &World) -> Result<()> {
    let stays = |name: &str| LASTING.contains(&name) || world.expects_alarm(name);
    let are_cleared = async || {
        for (_, site) in world.sites() {
            for (node, status) in site.view().await.statuses {
                if let Some(alarm) = status.alarms.iter().find(|alarm| !stays(&alarm.name)) {
                    bail!("n{node} has {}: {}", alarm.name, alarm.text);
                }
            }
        }
        Ok(())
    };
    let cleared = until_slowly("after healing", TIMEOUT, are_cleared).await;
    Ok(cleared.map_err(|why| Finding { name: "alarm-stays", what: format!("{why:#}") })?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_alarm_about_the_failure_explains_it() {
        let alarm = |name: &str, critical, group| Alarm {
            name: name.into(),
            critical,
            group,
            ..Alarm::default()
        };
        let no_leader = alarm("no_leader", true, Some(2));
        let unrelated = alarm("certificate_ends", false, None);
        assert_eq!(unexplained(&[], &[], false), None);
        assert_eq!(unexplained(&[&no_leader], &[2], true), None);
        assert_eq!(unexplained(&[&alarm("link_behind", false, None)], &[], true), None);
        assert!(unexplained(&[&no_leader], &[2, 3], false).unwrap().starts_with("group 3"));
        assert!(unexplained(&[&unrelated], &[2], false).is_some());
        assert!(unexplained(&[&unrelated], &[], true).is_some());
    }
}
