//! The process crashes at each step of log append, vote, truncation, purge, apply, snapshot build, transfer
//! and install, as leader or as follower. After the restart no acknowledged record is missing, and the
//! replicas are equal. At each point, the states have large batches in segments of the Raft log.
//!
//! `QUORATE_CRASH_POINT=log.append` tests only the points with this prefix, as leader and as follower. The
//! binary lists its crash points; if this test does not know how to reach one of them, it fails.

use std::{
    fmt::Write as _,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail, ensure};
use quorate_jepsen::{
    run::Run,
    wait::{TIMEOUT, until},
    workload::Mix,
    world::{cluster::Settings, machine::was_killed},
};
use quorate_jepsen_core::{ids::Node, seed::Seed};

/// How a node gets to a crash point.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reach {
    /// Under load, on leaders and followers.
    Load {
        most: u64,
    },
    Election,
    /// By replacing entries with those of another leader.
    Conflict,
    /// By installing a snapshot, after it was down until it needed purged entries.
    Snapshot,
}

fn reach(point: &str) -> Result<Reach> {
    Ok(match point {
        "log.append.queued" | "log.append.written" | "log.append.synced" | "apply.begin"
        | "apply.written" => Reach::Load { most: 400 },
        "log.purge.written"
        | "snapshot.build.begin"
        | "snapshot.build.checkpointed"
        | "snapshot.build.sealed" => Reach::Load { most: 3 },
        "log.segment.rolled" => Reach::Load { most: 1 },
        "log.vote.synced" => Reach::Election,
        "log.truncate.written" => Reach::Conflict,
        point
            if point.starts_with("snapshot.receive.") || point.starts_with("snapshot.install.") =>
        {
            Reach::Snapshot
        }
        point => bail!("crash point {point} is new: add to this test how it is reached"),
    })
}

fn points() -> Result<Vec<String>> {
    let output = std::process::Command::new(quorate_local::program::node()?)
        .arg("--list-crash-points")
        .output()?;
    ensure!(output.status.success(), "--list-crash-points: {}", output.status);
    let mut points: Vec<_> = String::from_utf8(output.stdout)?.lines().map(str::to_owned).collect();
    // `jepsen scale` reaches the first two, and the tests of missing groups the last.
    points.retain(|point| !["split.", "move.", "restore."].iter().any(|it| point.starts_with(it)));
    ensure!(points.len() >= 17, "only {points:?}");
    Ok(points)
}

/// The last log index of a node.
async fn last_index(run: &Run, node: Node) -> Result<u64> {
    let status = run.cluster.api(node)?.status().await?;
    Ok(status.groups.first().context("no group")?.last_log_index)
}

async fn follower(run: &mut Run, seed: &mut Seed) -> Result<Node> {
    let leader = run.cluster.wait_leader(0).await?.node;
    let others: Vec<_> = run.cluster.nodes().into_iter().filter(|node| *node != leader).collect();
    Ok(*seed.pick(&others))
}

/// Starts a node that will crash at `point`.
fn start_armed(run: &mut Run, node: Node, point: &str) -> Result<()> {
    run.recorder.fault(format!("starting n{node}, to crash at {point}"));
    run.cluster.machine(node).start_with(&[("QUORATE_CRASH_AT".to_owned(), point.to_owned())])
}

/// Waits for a node to exit, which must be a crash at the point.
async fn must_crash(run: &mut Run, node: Node, point: &str) -> Result<()> {
    let status = run
        .cluster
        .machine(node)
        .wait_exit(TIMEOUT)
        .await
        .with_context(|| format!("n{node} never reached {point}"))?;
    ensure!(was_killed(status), "n{node} ended with {status} instead of a crash at {point}");
    run.recorder.fault(format!("n{node} crashed at {point}"));
    Ok(())
}

async fn under_load(
    run: &mut Run,
    seed: &mut Seed,
    point: &str,
    most: u64,
    lead: bool,
) -> Result<()> {
    let node = follower(run, seed).await?;
    // A future leader passes the point as a follower, too. A high count lets it become leader first.
    let count = 1 + seed.below(most) + if lead && most > 3 { 300 } else { 0 };
    let point = format!("{point}:{count}");
    run.kill(&[node]).await?;
    start_armed(run, node, &point)?;
    if lead {
        // It may crash before it leads, which also is a valid test of the point.
        let deadline = Instant::now() + Duration::from_secs(10);
        while run.cluster.machine(node).exited().is_none() && Instant::now() < deadline {
            let Ok(leader) = run.cluster.view().await.leader(0) else { continue };
            if leader.node == node {
                run.recorder.fault(format!("n{node} leads"));
                break;
            }
            // Refused until the target has caught up.
            let _ = run.cluster.api(leader.node)?.transfer_leader(0, node).await;
        }
    }
    must_crash(run, node, &point).await
}

async fn in_an_election(run: &mut Run, seed: &mut Seed, point: &str) -> Result<()> {
    let node = follower(run, seed).await?;
    run.kill(&[node]).await?;
    start_armed(run, node, &format!("{point}:1"))?;
    // It may vote at once if an election is going on.
    let leader = run.cluster.wait_leader(0).await?.node;
    if leader != node {
        run.kill(&[leader]).await?;
    }
    must_crash(run, node, point).await
}

/// An isolated leader appends entries that are never committed, while the others go on without it.
async fn in_a_conflict(run: &mut Run, point: &str) -> Result<()> {
    // It is a race whether the others had read all entries of the leader before they were paused.
    for _ in 0..10 {
        let leader = run.cluster.wait_leader(0).await?.node;
        let mut others = run.cluster.nodes();
        others.retain(|node| *node != leader);
        for node in &others {
            run.cluster.machine(*node).signal(libc::SIGSTOP)?;
        }
        // Requests of the clients fill the leader's log up to its limit of entries in flight.
        let api = run.cluster.api(leader)?;
        let alone = until("entries on the leader alone", Duration::from_secs(2), || {
            let mut api = api.clone();
            async move {
                let status = api.status().await?;
                let group = status.groups.first().context("no group")?;
                let (last, committed) = (group.last_log_index, group.commit_index);
                ensure!(last > committed, "all of {last} is committed");
                Ok((last, committed))
            }
        })
        .await?;
        run.kill(&others).await?;
        run.kill(&[leader]).await?;
        for node in others {
            run.cluster.start_node(node)?;
        }
        run.cluster.wait_leader(0).await?;
        run.progress(20).await?;
        let (last, committed) = alone;
        run.recorder.fault(format!("n{leader} had entries to {last}, committed to {committed}"));
        start_armed(run, leader, &format!("{point}:1"))?;
        // Either it crashes, or the others have the same entries after all.
        let start = Instant::now();
        loop {
            if run.cluster.machine(leader).exited().is_some() {
                return must_crash(run, leader, point).await;
            }
            let status = run.cluster.api(leader)?.status().await;
            let group = status.ok().and_then(|status| status.groups.first().cloned());
            if group.is_some_and(|group| group.applied_index > last) {
                break;
            }
            ensure!(start.elapsed() < TIMEOUT, "n{leader} neither catches up nor crashes");
        }
        run.kill(&[leader]).await?;
        run.start_all()?;
        run.cluster.wait_converged().await?;
    }
    bail!("in ten attempts no leader had an entry that the others lacked")
}

async fn after_a_purge(run: &mut Run, seed: &mut Seed, point: &str) -> Result<()> {
    let node = follower(run, seed).await?;
    run.kill(&[node]).await?;
    let gone_at = {
        let leader = run.cluster.wait_leader(0).await?.node;
        last_index(run, leader).await?
    };
    let start = Instant::now();
    loop {
        let leader = run.cluster.wait_leader(0).await?.node;
        let status = run.cluster.api(leader)?.status().await?;
        let purged = status.groups.first().context("no group")?.purged_index;
        if purged > gone_at {
            run.recorder.fault(format!("log purged up to {purged}; n{node} had {gone_at} at most"));
            break;
        }
        ensure!(start.elapsed() < TIMEOUT, "purged up to {purged} only, {gone_at} was wanted");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let point = format!("{point}:{}", 1 + if point.ends_with(".file") { seed.below(3) } else { 0 });
    start_armed(run, node, &point)?;
    must_crash(run, node, &point).await
}

/// Tests the crash points of one part, each in a role that is drawn from the seed. With
/// `QUORATE_CRASH_POINT` set, tests the points with this prefix in both roles.
async fn every_step(name: &str, part: fn(Reach) -> bool) -> Result<()> {
    let only = std::env::var("QUORATE_CRASH_POINT").ok();
    let sections = "[log]\nsegment_mb = 16\nretain_mb = 4\n\n[state]\nmemtable_mb = 4\n";
    let settings = Settings { sections: sections.to_owned(), ..Settings::default() };
    let mix = Mix { record_bytes: 1500, large_one_in: 8, ..Mix::default() };
    let mut run = Run::start(name, settings, &mix).await?;
    let mut seed = run.seed.fork("kill-points");
    run.progress(50).await?;
    let mut table = format!("{:<30} {:<9} {:>8}\n", "point", "on", "took");
    for point in points()? {
        let reach = reach(&point)?;
        if !part(reach) || only.as_ref().is_some_and(|only| !point.starts_with(only.as_str())) {
            continue;
        }
        let roles: &[bool] = match reach {
            Reach::Load { .. } if only.is_some() => &[false, true],
            Reach::Load { .. } => seed.pick(&[&[false], &[true]]).as_slice(),
            _ => &[false],
        };
        for lead in roles {
            run.wait_segments().await.with_context(|| format!("before {point}"))?;
            let start = Instant::now();
            match reach {
                Reach::Load { most } => under_load(&mut run, &mut seed, &point, most, *lead).await,
                Reach::Election => in_an_election(&mut run, &mut seed, &point).await,
                Reach::Conflict => in_a_conflict(&mut run, &point).await,
                Reach::Snapshot => after_a_purge(&mut run, &mut seed, &point).await,
            }
            .with_context(|| point.clone())?;
            run.start_all()?;
            run.progress(10).await.with_context(|| format!("after a crash at {point}"))?;
            run.cluster.wait_converged().await.with_context(|| format!("after {point}"))?;
            let role = if *lead { "leader" } else { "follower" };
            writeln!(table, "{point:<30} {role:<9} {:>5} ms", start.elapsed().as_millis())?;
        }
    }
    print!("{table}");
    run.verify(|_, _| Ok(())).await?;
    Ok(())
}

mod long_running {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn death_at_every_step_of_log_and_apply() -> Result<()> {
        every_step("kill-points", |reach| reach != Reach::Snapshot).await
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn death_at_every_step_of_a_snapshot_received() -> Result<()> {
        every_step("kill-points-snapshot", |reach| reach == Reach::Snapshot).await
    }
}
