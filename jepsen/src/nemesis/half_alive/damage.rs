//! Different groups are damaged on different nodes. Each group keeps a majority of intact replicas,
//! although a majority of the nodes has some damage.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use anyhow::Result;
use quorate_jepsen_core::ids::Node;
use quorate_local::Deadline;
use tokio::time::{Instant, sleep};

use crate::{
    finding::Finding,
    nemesis::{
        lost_files::reports,
        processes::{release, take_down},
        strike::{Effect, Strike},
    },
    wait::TIMEOUT,
    world::{
        cluster::View,
        disk::Manifest,
        machine::{Machine, was_killed},
    },
};

/// A node owes no service for this long after the fault has restarted it.
const START_WITHIN: Duration = Duration::from_secs(5);

const CHECK_EVERY: Duration = Duration::from_millis(250);

/// Together, they are several times the Raft log that a site with several groups retains.
const BALLAST_BYTES: usize = 512 << 10;
const BALLAST_BATCHES: usize = 32;

/// A node with one damaged replica.
struct Victim {
    machine: Arc<Machine>,
    group: u32,
    manifest: Manifest,
    has_reported: bool,
    is_repaired: bool,
    /// Its status and its last line, if it has exited.
    exit: Option<String>,
}

pub async fn damage_groups(strike: &mut Strike<'_>) -> Result<Effect> {
    let mut victims = restart_damaged(strike).await?;
    let started = Instant::now();
    let mut deadline = Deadline::after(TIMEOUT);
    let is_undecided = |victim: &Victim| {
        !victim.is_repaired && victim.exit.is_none() && victim.machine.is_target()
    };
    while strike.is_on().await || (victims.iter().any(is_undecided) && !deadline.has_passed()) {
        sleep(CHECK_EVERY).await;
        let view = strike.site.view().await;
        for victim in &mut victims {
            if started.elapsed() > START_WITHIN {
                victim.machine.set_impaired_for(victim.group);
            }
            victim.supervise(&view)?;
        }
    }
    // An operation may have taken one of the intact replicas away.
    if !strike.is_during_operation
        && let Some(finding) = victims.iter().find_map(Victim::finding)
    {
        strike.world.recorder.found(&finding);
    }
    for victim in &victims {
        if !victim.is_repaired {
            victim.machine.set_impaired(true);
            victim.machine.take_down(libc::SIGKILL).await?;
            // Flipping the bit again restores it.
            victim.manifest.damage()?;
        }
        victim.machine.release()?;
    }
    let noticed = victims.iter().filter(|victim| victim.has_reported || victim.exit.is_some());
    Ok(Effect::new(noticed.count() as u64, "nodes that have noticed their damage"))
}

/// Damages the fault's group and the next one. The victims stay held, so that they may exit.
async fn restart_damaged(strike: &mut Strike<'_>) -> Result<Vec<Victim>> {
    strike.prefer_logs().await;
    let site = strike.site.clone();
    let view = site.wait_for(|view| view.leader(strike.group).map(|_| view.clone())).await?;
    let groups = [strike.group, (strike.group + 1) % view.groups()];
    let mut voters = BTreeMap::from(groups.map(|group| (group, view.voters(group))));
    voters.values_mut().for_each(|nodes| strike.seed.shuffle(nodes));
    let mut chosen = minorities(&voters);
    chosen.retain(|node, _| site.machine(*node).is_target());
    if !strike.is_during_operation {
        for (node, group) in &chosen {
            purge_log(strike, *node, *group).await?;
        }
    }
    strike.trace.hit = chosen.keys().copied().collect();
    strike.trace.hit_leader = chosen.contains_key(&view.leader(strike.group)?.node);
    let machines: Vec<_> = chosen.keys().map(|node| site.machine(*node)).collect();
    machines.iter().for_each(|machine| machine.set_impaired(true));
    take_down(strike, &machines).await?;

    let mut victims = Vec::new();
    for (machine, group) in machines.into_iter().zip(chosen.into_values()) {
        let manifest = match Manifest::open(&site.data_dir(machine.number), group) {
            // The operation may have moved the replica.
            Err(why) if strike.is_during_operation => {
                strike.world.recorder.fault(format!("{} is not damaged: {why:#}", machine.name));
                release(&[machine])?;
                continue;
            }
            manifest => manifest?,
        };
        manifest.damage()?;
        machine.release()?;
        machine.hold();
        victims.push(Victim {
            machine,
            group,
            manifest,
            has_reported: false,
            is_repaired: false,
            exit: None,
        });
    }
    Ok(victims)
}

/// Chooses the largest minority of each group, and no node twice. Nodes that vote in all of these
/// groups come first, because the repairs then depend on each other.
fn minorities(voters: &BTreeMap<u32, Vec<Node>>) -> BTreeMap<Node, u32> {
    let mut chosen = BTreeMap::new();
    for (group, own) in voters {
        let mut free: Vec<_> = own.iter().filter(|node| !chosen.contains_key(*node)).collect();
        free.sort_by_key(|node| !voters.values().all(|nodes| nodes.contains(node)));
        free.truncate(own.len().saturating_sub(1) / 2);
        chosen.extend(free.into_iter().map(|node| (*node, *group)));
    }
    chosen
}

/// Appends until a replica has purged entries. With a complete Raft log, it could repair itself alone.
async fn purge_log(strike: &Strike<'_>, node: Node, group: u32) -> Result<()> {
    let site = &strike.site;
    if group == 0 && site.is_placed() {
        // That group has no logs, and is never repaired from its Raft log.
        return Ok(());
    }
    let log = strike.create_log_in(group).await?;
    let client = site.client()?.with_timeout(TIMEOUT);
    for _ in 0..BALLAST_BATCHES {
        if site.view().await.replica(node, group).is_some_and(|replica| replica.purged_index > 0) {
            return Ok(());
        }
        client.append(&log, [quorate_local::noise(0, BALLAST_BYTES)]).await?;
        sleep(CHECK_EVERY).await;
    }
    strike.world.recorder.fault(format!("n{node} still has the whole Raft log of group {group}"));
    Ok(())
}

impl Victim {
    /// Notes what the node reports, and restarts it after a failure, as a service manager would.
    fn supervise(&mut self, view: &View) -> Result<()> {
        let all = reports(view, self.machine.number).iter();
        for report in all.filter(|report| report.group == Some(self.group)) {
            self.has_reported = true;
            self.is_repaired |= report.repaired_ms.is_some();
        }
        let failure =
            self.machine.exited().filter(|status| !status.success() && !was_killed(*status));
        if let Some(status) = failure {
            self.exit = Some(format!("{status}: {}", self.machine.last_lines(1)));
            self.machine.release()?;
            self.machine.hold();
        }
        Ok(())
    }

    fn finding(&self) -> Option<Finding> {
        if self.is_repaired {
            return None;
        }
        let state = self.exit.as_deref().unwrap_or("it still runs");
        let what = format!(
            "{} has not repaired group {}, although a majority of its replicas is intact; {state}",
            self.machine.name, self.group
        );
        Some(Finding { name: "unrepaired", what })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(groups: &[&[u64]]) -> Vec<(u64, u32)> {
        let voters = groups.iter().map(|nodes| nodes.iter().copied().map(Node).collect());
        let chosen = minorities(&(0..).zip(voters).collect());
        chosen.into_iter().map(|(node, group)| (node.0, group)).collect()
    }

    #[test]
    fn each_group_loses_a_minority_on_nodes_that_the_other_needs() {
        assert_eq!(chosen(&[&[1, 2, 3], &[1, 2, 3]]), [(1, 0), (2, 1)]);
        assert_eq!(chosen(&[&[1, 2, 3], &[4, 2, 3]]), [(2, 0), (3, 1)]);
        assert_eq!(chosen(&[&[1, 2, 3, 4, 5], &[1, 2, 3, 4]]), [(1, 0), (2, 0), (3, 1)]);
        assert_eq!(chosen(&[&[1, 2], &[]]), []);
    }
}
