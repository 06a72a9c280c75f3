//! Damaged and failing disks. A torn tail is truncated without loss of acknowledged data. With damage in
//! the middle, the node refuses to start and explains what to do. After a failed sync or write, it exits at
//! once with a specific exit code. The other nodes go on, and afterwards every replica is complete.

use std::process::ExitStatus;

use anyhow::{Context as _, Result, ensure};
use quorate_jepsen::{
    run::Run,
    wait::{TIMEOUT, until},
    workload::{Mix, SHARED},
    world::{
        cluster::Settings,
        disk::{Fault, FaultyDisk, Stored, batches, damage, find_large_records, tear},
    },
};
use quorate_jepsen_core::ids::Node;

/// The exit code for failed storage (`EX_IOERR` of sysexits).
const IO_EXIT: i32 = 74;

/// Waits until the node has exited. Returns its last log line, too.
async fn ended(run: &mut Run, node: Node) -> Result<(ExitStatus, String)> {
    let status = run.cluster.machine(node).wait_exit(TIMEOUT).await?;
    let log = run.cluster.machine(node).output()?;
    Ok((status, log.lines().last().unwrap_or_default().to_owned()))
}

/// Starts the nodes that are down, and waits until they have caught up.
async fn recover(run: &mut Run) -> Result<()> {
    run.start_all()?;
    run.cluster.wait_converged().await?;
    Ok(())
}

async fn torn_tails(run: &mut Run) -> Result<()> {
    let nodes = run.cluster.nodes();
    run.kill(&nodes).await?;
    for node in nodes {
        tear(&run.cluster.log_dir(node))?;
        run.recorder.fault(format!("tore the tail of n{node}'s Raft log"));
    }
    recover(run).await?;
    run.progress(50).await
}

async fn damaged_middle(run: &mut Run, node: Node) -> Result<()> {
    run.kill(&[node]).await?;
    let all = batches(&run.cluster.log_dir(node))?;
    ensure!(all.len() > 10, "only {} batches", all.len());
    // A start gets past damage in any segment but the newest.
    let batch = &all[all.len() - 2];
    damage(batch)?;
    run.recorder.fault(format!("flipped a bit in batch {} of n{node}", batch.number));
    run.cluster.start_node(node)?;
    let (status, message) = ended(run, node).await?;
    run.recorder.fault(format!("n{node} ended by {status}: {message}"));
    ensure!(status.code() == Some(IO_EXIT), "{status} is not {IO_EXIT}");
    let file = batch.file.file_name().context("a segment has a name")?.to_string_lossy();
    for wanted in [&*file, "damaged", "quorate-node rebuild"] {
        ensure!(message.contains(wanted), "{wanted:?} is not in: {message}");
    }
    run.progress(50).await.context("the others do not go on")?;
    damage(batch)?;
    run.recorder.fault(format!("put n{node}'s bit back"));
    recover(run).await
}

/// Injects `fault` into the disk of a leader or a follower.
async fn failing(run: &mut Run, fault: Fault, durability: &str, leads: bool) -> Result<()> {
    let leader = run.cluster.wait_leader(0).await?.node;
    let other = run.cluster.nodes().into_iter().find(|node| *node != leader);
    let node = other.context("no follower")?;
    let disk =
        FaultyDisk::new(run.cluster.dir(), &format!("node{node}"), &run.cluster.data_dir(node))?;
    let mut environment = disk.environment()?;
    environment.push(("QUORATE_LOG_DURABILITY".to_owned(), durability.to_owned()));
    run.kill(&[node]).await?;
    run.cluster.machine(node).start_with(&environment)?;
    run.cluster.wait_converged().await?;
    if leads {
        run.make_leader(node).await?;
    }
    disk.set(fault)?;
    let role = if leads { "leader" } else { "follower" };
    run.recorder.fault(format!("{fault:?} on n{node}, {role}, {durability}"));
    let (status, message) = ended(run, node).await?;
    run.recorder.fault(format!("n{node} ended by {status}: {message}"));
    ensure!(disk.done()? > 0, "the fault did not affect n{node}");
    let advice = match fault {
        Fault::WriteError(libc::ENOSPC) => "out of disk space: the file system at ",
        _ => "Check the disk",
    };
    ensure!(message.contains(advice), "the last line does not say what to do: {message}");
    ensure!(status.code() == Some(IO_EXIT), "{status} is not {IO_EXIT}");
    run.progress(50).await.context("the others do not go on")?;
    recover(run).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn torn_damaged_and_failing_disks() -> Result<()> {
    let mut run = Run::start("disks", Settings::default(), &Mix::default()).await?;
    run.progress(100).await?;
    torn_tails(&mut run).await?;
    let leader = run.cluster.wait_leader(0).await?.node;
    let follower = run.cluster.nodes().into_iter().find(|node| *node != leader);
    damaged_middle(&mut run, follower.context("no follower")?).await?;
    for (fault, durability, leads) in [
        (Fault::SyncError(libc::EIO), "fdatasync", false),
        (Fault::SyncError(libc::EIO), "direct", true),
        (Fault::SyncError(libc::EIO), "fdatasync", true),
        (Fault::WriteError(libc::ENOSPC), "auto", true),
    ] {
        failing(&mut run, fault, durability, leads)
            .await
            .with_context(|| format!("{fault:?}, {durability}, leads: {leads}"))?;
    }
    run.verify(|_, _| Ok(())).await?;
    Ok(())
}

/// The fault `bit-rot` chooses a segment only about every second time.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flipped_bit_in_a_segment_of_the_state_is_not_served() -> Result<()> {
    let mix = Mix { large_one_in: 4, ..Mix::default() };
    let mut run = Run::start("segment-rot", Settings::default(), &mix).await?;
    run.wait_segments().await?;
    run.progress(200).await?;
    let leader = run.cluster.wait_leader(0).await?.node;
    let follower = run.cluster.nodes().into_iter().find(|node| *node != leader);
    let node = follower.context("no follower")?;
    let mut api = run.cluster.api(node)?;
    let batches = api.read_all(SHARED).await?.batches;
    let served = batches.into_iter().flat_map(|batch| batch.records).flatten().collect();
    // Makes the pointers durable, so that a start does not apply these batches again.
    api.trigger_snapshot(0).await?;
    run.kill(&[node]).await?;
    let rotten = find_large_records(&run.cluster.data_dir(node), &served)?;
    ensure!(!rotten.is_empty(), "n{node} has no large record in a segment");
    rotten.iter().try_for_each(Stored::damage)?;
    run.cluster.start_node(node)?;

    let read = until("the damaged log", TIMEOUT, async || api.read_all(SHARED).await).await?;
    let mut records = read.batches.iter().flat_map(|batch| &batch.records);
    ensure!(records.all(Option::is_some), "n{node} served damaged bytes");
    until("a repair", TIMEOUT, async || {
        api.read_all(SHARED).await?;
        ensure!(run.cluster.machine(node).output()?.contains("were copied from node"), "none yet");
        Ok(())
    })
    .await?;
    run.progress(50).await.context("the cluster does not go on")?;
    run.verify(|_, _| Ok(())).await?;
    Ok(())
}
