//! `quorate-bench scale`: splits, moves, and what more nodes and groups give and cost.

mod operator;
mod throttle;
mod writers;

use std::{
    collections::BTreeMap,
    path::Path,
    time::{Duration, Instant},
};

use quorate_client::{Client, placement::GetPlacementResponse};
use quorate_kit::{exit::Failure, output::Output};
use tokio::time::sleep;

use self::{
    throttle::Throttle,
    writers::{BULK, STEADY, Writers},
};
use crate::{
    args::{LocalClusterArgs, ScaleCommand, TurnsArgs},
    local_cluster::{Cluster, disk_bytes},
    profiles::Profiles,
    systems::quorate::Shape,
    turns::{Rounds, Side, paused_in_turns},
};

const GROUPS: u32 = 32;

/// Longer than it takes a cluster to reclaim space, or to begin balancing.
const AFTERMATH: Duration = Duration::from_secs(15);

/// A heartbeat's answer waits for the disk, which takes a second or more while it is saturated.
const SLOW_DISKS: [&str; 3] =
    ["raft.heartbeat_ms=2000", "raft.election_min_ms=6000", "raft.election_max_ms=10000"];

/// All nodes share one disk, whose other contents must not decide where the replicas go.
const SHARED_DISK: &str = "placement.max_disk_percent=100";

/// Figures by their names in `--output json`.
type Figures = Vec<(String, f64)>;

fn named<const N: usize>(prefix: &str, figures: [(&str, f64); N]) -> Figures {
    figures.into_iter().map(|(name, value)| (format!("{prefix}{name}"), value)).collect()
}

fn highest(values: impl IntoIterator<Item = f64>) -> f64 {
    values.into_iter().fold(0.0, f64::max)
}

/// Runs the measurement.
///
/// # Errors
/// The nodes can't be started or throttled, or refuse a step.
pub async fn run(command: &ScaleCommand, output: Output) -> Result<(), Failure> {
    let (cluster, figures) = match command {
        ScaleCommand::Writes { cluster, disk_rate, duration } => {
            let three = writes(cluster, 3, (*disk_rate, *duration), output).await?;
            let nine = writes(cluster, 9, (*disk_rate, *duration), output).await?;
            let ratio = named("", [("ratio", nine[0].1 / three[0].1)]);
            (cluster, [three, nine, ratio].concat())
        }
        ScaleCommand::Split { cluster, bytes } => (cluster, split(cluster, *bytes, output).await?),
        ScaleCommand::Grow { cluster, bytes } => (cluster, grow(cluster, *bytes, output).await?),
        ScaleCommand::Idle { cluster, groups, duration } => {
            (cluster, idle(cluster, *groups, *duration, output).await?)
        }
        ScaleCommand::Single { cluster, turns, against } => {
            return single(cluster, turns, against, output).await;
        }
    };
    let line = |(name, value): &(String, f64)| {
        format!("{:<36}{:>12}\n", name.replace('_', " "), (value * 100.0).round() / 100.0)
    };
    let report: BTreeMap<_, _> = figures.iter().cloned().collect();
    Profiles::of(cluster).answer(output, &report, || figures.iter().map(line).collect())
}

async fn placed(
    args: &LocalClusterArgs,
    (nodes, spares): (u16, u16),
    groups: u32,
    output: Output,
) -> Result<(Cluster, Client), Failure> {
    output.note(&format!("placing {groups} groups on {nodes} nodes"));
    let settings = [SHARED_DISK.to_owned()].into_iter().chain(args.settings.clone()).collect();
    let args = &LocalClusterArgs { settings, ..args.clone() };
    let cluster =
        Cluster::start_with(args, "scale", Shape { nodes, spares, ..Shape::groups(1) }).await?;
    let client = cluster.client()?;
    operator::place(&client, groups).await?;
    Ok((cluster, client))
}

/// The first figure is the rate.
async fn writes(
    args: &LocalClusterArgs,
    nodes: u16,
    (rate, duration): (u64, Duration),
    output: Output,
) -> Result<Figures, Failure> {
    let mut throttles = Vec::new();
    let settings = SLOW_DISKS.map(String::from).into_iter().chain(args.settings.clone()).collect();
    let args = &LocalClusterArgs { settings, ..args.clone() };
    let (mut cluster, client) = placed(args, (nodes, 0), GROUPS, output).await?;
    let writers = Writers::prepare(&client, 0, output).await?;
    for node in 0..cluster.size() {
        let throttle =
            cluster.node(node).id().and_then(|id| Throttle::new(id, cluster.dir(), rate));
        throttles.push(throttle.map_err(|why| {
            Failure::refused(format!("can't throttle the nodes' disk: {why}"))
                .advise("run this as root, with --data on a block device")
        })?);
    }
    output.note("appending");
    let measure = async {
        sleep(duration / 3).await;
        let before = (writers.bytes.get(), cluster.usage()?);
        sleep(duration).await;
        Ok::<_, Failure>((writers.bytes.get() - before.0, before.1, cluster.usage()?))
    };
    let (accepted, before, after) = writers.during(BULK, measure).await?;
    let mb_per_s = |bytes: u64| bytes as f64 / 1e6 / duration.as_secs_f64();
    let (mut records, mut files) = (Vec::new(), Vec::new());
    let logs = client
        .list_logs("scale/", 1000, None, &quorate_client::Consistency::linearizable())
        .await?
        .logs;
    for node in cluster.endpoints() {
        let status = client.admin(&client.node_at(node)?).status().await?;
        let own =
            logs.iter().filter(|log| status.groups.iter().any(|group| group.group == log.group));
        records.push(own.map(|log| log.stored_bytes).sum::<u64>() as f64);
        let dir = Path::new(&status.disk.unwrap_or_default().data_dir).join("groups");
        let bytes = disk_bytes(&dir, &mut Default::default());
        files.push(
            bytes.map_err(|why| Failure::refused(format!("{}: {why}", dir.display())))? as f64
        );
    }
    let percent = logs.iter().map(|log| log.stored_bytes).sum::<u64>() as f64 / 100.0;
    Ok(named(
        &format!("with_{nodes}_"),
        [
            ("accepted_mb_per_s", mb_per_s(accepted)),
            (
                "highest_disk_mb_per_s",
                highest(
                    before
                        .iter()
                        .zip(&after)
                        .map(|(a, b)| mb_per_s(b.written_bytes - a.written_bytes)),
                ),
            ),
            ("most_records_percent", highest(records) / percent),
            ("most_files_percent", highest(files) / percent),
            ("failed_appends", writers.failed.get() as f64),
        ],
    ))
}

async fn split(args: &LocalClusterArgs, bytes: u64, output: Output) -> Result<Figures, Failure> {
    let cluster = Cluster::start(args, "scale").await?;
    let client = cluster.client()?;
    output.note("filling the logs");
    let writers = Writers::prepare(&client, bytes, output).await?;
    writers.during(STEADY, sleep(AFTERMATH / 3)).await;
    let (usual, before, began) = (writers.longest.take(), cluster.usage()?, Instant::now());
    output.note("splitting");
    let work = async {
        operator::split(&client, 1).await?;
        let took = began.elapsed();
        sleep(AFTERMATH).await;
        Ok::<_, Failure>(took)
    };
    let took = writers.during(STEADY, work).await?;
    let written = before
        .iter()
        .zip(cluster.usage()?)
        .map(|(a, b)| (b.written_bytes - a.written_bytes) as f64);
    Ok(named(
        "",
        [
            ("longest_append_before_ms", usual.as_secs_f64() * 1e3),
            ("longest_append_ms", writers.longest.get().as_secs_f64() * 1e3),
            ("split_ms", took.as_secs_f64() * 1e3),
            ("written_by_a_node_mb", highest(written) / 1e6),
            ("failed_appends", writers.failed.get() as f64),
        ],
    ))
}

async fn grow(args: &LocalClusterArgs, bytes: u64, output: Output) -> Result<Figures, Failure> {
    let (cluster, client) = placed(args, (3, 3), GROUPS, output).await?;
    let writers = Writers::prepare(&client, bytes, output).await?;
    let copies = |now: GetPlacementResponse| now.map.unwrap_or_default().last_generation;
    let (before, began) = (copies(operator::settled(&client).await?), Instant::now());
    output.note("adding three nodes");
    let work = async {
        for address in &cluster.direct_endpoints()[3..] {
            let new = client.admin(&client.node_at(address)?).status().await?;
            operator::ask(&client, async |admin| {
                admin.add_learner(0, new.node_id, &new.peer_address, &new.client_address).await
            })
            .await?;
        }
        operator::settled(&client).await?;
        let took = began.elapsed();
        // Moves that begin later count too.
        sleep(AFTERMATH).await;
        Ok::<_, Failure>((took, copies(operator::settled(&client).await?) - before))
    };
    let (took, moved) = writers.during(STEADY, work).await?;
    if moved == 0 {
        return Err(Failure::refused("no replica moved to the new nodes, so nothing was measured")
            .advise("nodes with a nearly full disk get no replicas; choose another with --data"));
    }
    let mut copied = 0.0;
    for node in 0..cluster.size() {
        copied += cluster.metrics(node).await?.sum("quorate_peer_snapshot_received_bytes_total");
    }
    // The new nodes have to get half of three replicas.
    let least = 1.5;
    Ok(named(
        "",
        [
            ("appends", writers.appends.get() as f64),
            ("failed_appends", writers.failed.get() as f64),
            ("longest_append_ms", writers.longest.get().as_secs_f64() * 1e3),
            ("took_s", took.as_secs_f64()),
            ("moved_replicas", moved as f64),
            ("replicas_over_minimum", moved as f64 / (least * f64::from(GROUPS))),
            ("bytes_over_minimum", copied / (least * bytes as f64)),
        ],
    ))
}

async fn idle(
    args: &LocalClusterArgs,
    groups: u32,
    duration: Duration,
    output: Output,
) -> Result<Figures, Failure> {
    let (cluster, client) = placed(args, (3, 0), groups, output).await?;
    Writers::prepare(&client, 0, output).await?;
    output.note("idling");
    sleep(duration / 2).await;
    let before = cluster.usage()?;
    sleep(duration).await;
    let after = cluster.usage()?;
    let busy = before.iter().zip(&after).map(|(a, b)| (b.cpu - a.cpu).div_duration_f64(duration));
    Ok(named(
        "highest_",
        [
            ("percent_of_a_core", highest(busy) * 100.0),
            ("memory_mb", highest(after.iter().map(|usage| usage.resident_bytes as f64 / 1e6))),
        ],
    ))
}

async fn single(
    args: &LocalClusterArgs,
    turns: &TurnsArgs,
    against: &Path,
    output: Output,
) -> Result<(), Failure> {
    let mut sides = Vec::new();
    for (name, program) in [("other", Some(against.to_owned())), ("this", args.program.clone())] {
        let cluster =
            Cluster::start(&LocalClusterArgs { program, ..paused_in_turns(args, 2) }, name).await?;
        cluster.client()?.create_log("single", false).await?;
        let client = Client::builder().endpoints(cluster.endpoints().iter().cloned());
        sides.push(Side::new(name, cluster, client, "single"));
    }
    let mut rounds = Rounds::new();
    rounds.measure(turns, &sides, output, |_| std::future::pending()).await?;
    let report = rounds.compare(turns);
    Profiles::of(args).answer(output, &report, || report.text())
}
