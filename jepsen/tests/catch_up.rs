//! A follower that needs purged entries catches up with a snapshot while appends go on. Both sides use a
//! bounded amount of memory, and the Raft log a bounded amount of disk.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use quorate_jepsen::{
    run::Run,
    wait::{TIMEOUT, until},
    workload::Mix,
    world::cluster::Settings,
};

const MIB: u64 = 1024 * 1024;

const RETAIN_MB: u64 = 16;
const SEGMENT_MB: u64 = 16;

/// The most disk that the Raft log may use if no replica lags: the retention; the segments that are being
/// written, prepared, recycled and partly purged; and what is written until the next purge.
const LOG_BYTES_STEADY: u64 = (RETAIN_MB + 4 * SEGMENT_MB + 64) * MIB;

/// Under load, the log may exceed [`LOG_BYTES_STEADY`] by what is written in this many seconds: purges
/// happen every second and only up to the newest snapshot, which may be two seconds old; and large batches
/// leave a third of their segments empty.
const LOG_SECONDS: f64 = 3.0 * 1.5;

/// The average bytes of values in an append.
const APPEND_BYTES: f64 = 64.0 * 1024.0;

/// The most memory that a node may need in addition. This is less than the snapshot that it sends or
/// receives.
const GROWTH_AT_MOST: u64 = 96 * MIB;

/// The size of the state when the follower restarts.
const STATE_BYTES: u64 = 384 * MIB;

/// Appends at full speed while the snapshot is transferred, which is two retentions. Together with later
/// appends, the entries after the snapshot would be purged if the leader did not keep them for the replica.
/// It keeps up to eight retentions, which is enough even if large batches leave a third of their segments
/// empty.
const APPENDS_AT_SPEED: usize = 512;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn by_snapshot_under_load_with_bounded_memory_and_disk() -> Result<()> {
    let sections = format!(
        "[log]\nsegment_mb = {SEGMENT_MB}\nretain_mb = {RETAIN_MB}\ncache_mb = 8\n\n[state]\n\
         memtable_mb = 8\nblock_cache_mb = 8\n\n[limits]\ninflight_mb = 8\n"
    );
    let settings = Settings { sections, ..Settings::default() };
    let mix = Mix { record_bytes: 16 * 1024, ..Mix::default() };
    let mut run = Run::start("catch-up", settings, &mix).await?;
    run.progress(20).await?;
    let leader = run.cluster.wait_leader(0).await?.node;
    let nodes = run.cluster.nodes();
    let away = *nodes.iter().find(|node| **node != leader).context("no follower")?;
    let behind = run.cluster.api(away)?.status().await?;
    let behind = behind.groups.first().context("no group")?.last_log_index;
    run.kill(&[away]).await?;

    // Load until the follower needs purged entries, and the state has its size.
    let start = Instant::now();
    let before = run.recorder.acknowledged();
    let mut most_log = 0;
    loop {
        let leader = run.cluster.wait_leader(0).await?.node;
        let status = run.cluster.api(leader)?.status().await?;
        let (group, disk) =
            (status.groups.first().context("no group")?, status.disk.unwrap_or_default());
        most_log = most_log.max(disk.log_bytes);
        let appended = (run.recorder.acknowledged() - before) as f64 * APPEND_BYTES;
        let pace = appended / start.elapsed().as_secs_f64();
        let allowed = LOG_BYTES_STEADY + (pace * LOG_SECONDS) as u64;
        ensure!(
            disk.log_bytes <= allowed,
            "the Raft log takes {} MiB, {} allowed at {} MiB/s",
            disk.log_bytes / MIB,
            allowed / MIB,
            pace as u64 / MIB
        );
        if group.purged_index > behind && disk.state_bytes > STATE_BYTES {
            run.recorder.fault(format!(
                "purged to {} (n{away} had {behind}), state {} MiB, Raft log {} MiB",
                group.purged_index,
                disk.state_bytes / MIB,
                disk.log_bytes / MIB
            ));
            break;
        }
        ensure!(start.elapsed() < 3 * TIMEOUT, "purged to {} only: {disk:?}", group.purged_index);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }

    let leader = run.cluster.wait_leader(0).await?.node;
    let before = run.cluster.machine(leader).usage()?.resident_bytes;
    run.cluster.start_node(away)?;
    let start = Instant::now();
    let acknowledged = run.recorder.acknowledged();
    let (mut most_sender, mut most_receiver) = (0, 0);
    loop {
        most_sender = most_sender.max(run.cluster.machine(leader).usage()?.resident_bytes);
        most_receiver = most_receiver.max(run.cluster.machine(away).usage()?.resident_bytes);
        if run.recorder.acknowledged() - acknowledged > APPENDS_AT_SPEED {
            run.workload.set_pause(Duration::from_millis(200));
        }
        let (mut there, mut here) = (run.cluster.api(leader)?, run.cluster.api(away)?);
        if let (Ok(there), Ok(here)) = (there.status().await, here.status().await) {
            let there = there.groups.first().context("no group")?.commit_index;
            let here = here.groups.first().context("no group")?;
            // As close as followers are under load.
            if here.applied_index + 100 > there {
                break;
            }
        }
        ensure!(start.elapsed() < 2 * TIMEOUT, "n{away} does not catch up under load");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let meanwhile = run.recorder.acknowledged() - acknowledged;
    let log = run.cluster.machine(away).output()?;
    let installed = log.lines().filter(|line| line.contains("snapshot installed")).count();
    run.recorder.fault(format!(
        "n{away} caught up in {} ms by {installed} snapshot(s), {meanwhile} appends meanwhile; \
         resident: sender {} -> at most {} MiB, receiver at most {} MiB; Raft log at most {} MiB",
        start.elapsed().as_millis(),
        before / MIB,
        most_sender / MIB,
        most_receiver / MIB,
        most_log / MIB
    ));
    let leader = run.cluster.wait_leader(0).await?.node;
    let api = run.cluster.api(leader)?;
    until("the Raft log back to its retention", TIMEOUT, || {
        let mut api = api.clone();
        async move {
            let used = api.status().await?.disk.unwrap_or_default().log_bytes;
            ensure!(used <= LOG_BYTES_STEADY, "{} MiB, {LOG_BYTES_STEADY} B allowed", used / MIB);
            Ok(())
        }
    })
    .await?;
    ensure!(meanwhile > 0, "no append was acknowledged meanwhile");
    // The entries after the snapshot were kept, so no second one was needed.
    ensure!(installed == 1, "{installed} snapshots were installed");
    ensure!(most_sender < before + GROWTH_AT_MOST, "the sender grew to {} MiB", most_sender / MIB);
    ensure!(
        most_receiver < before + GROWTH_AT_MOST,
        "the receiver grew to {} MiB",
        most_receiver / MIB
    );
    run.verify(|_, _| Ok(())).await?;
    Ok(())
}
