//! `quorate-bench soak`: full load for minutes. Watches the memory of each node, the rate, and
//! elections.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use quorate_client::Client;
use quorate_kit::{
    exit::Failure,
    output::{Output, units},
};
use serde::{Deserialize, Serialize};

use super::{
    append,
    load::Measured,
    local_cluster::{Cluster, load_average},
    memory::{Memory, Watch},
    profiles::Profiles,
    report::Latency,
};
use crate::args::{AppendMode, AppendShape, Load, SoakArgs};

const LOG: &str = "soak";
/// How often to sample the memory.
const SAMPLE_EVERY: Duration = Duration::from_secs(1);
/// How often to trim the log.
const TRIM_EVERY: Duration = Duration::from_secs(10);

/// The result, with the field names of `--output json`.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Soak {
    /// Clients, each with one request at a time.
    pub clients: u32,
    /// Size of each record's value.
    pub size_bytes: u64,
    /// Seconds of load.
    pub elapsed_s: f64,
    /// The machine's load average before the measurement.
    pub load_average: f64,
    /// The same after it.
    pub load_average_after: f64,
    /// Records that were acknowledged.
    pub records: u64,
    /// Records per second.
    pub records_per_s: f64,
    /// The latency of an append.
    pub latency_us: Latency,
    /// Appends that failed.
    pub failures: u64,
    /// The term before and after. If they differ, there were elections.
    pub terms: [u64; 2],
    /// How many times a node learned of a new leader, for all nodes together.
    pub leader_changes: u64,
    /// The memory of each node.
    pub memory: Vec<Memory>,
    /// Disk usage of all nodes at the end.
    pub disk_bytes: u64,
}

/// Runs the measurement.
///
/// # Errors
/// The nodes can't be started, a node ends, or appends keep failing.
pub async fn run(args: &SoakArgs, output: Output) -> Result<(), Failure> {
    let mut cluster = Cluster::start(&args.cluster, "soak").await?;
    let load_average_before = load_average();
    let client = cluster.client()?;
    client.create_log(LOG, false).await?;
    let before = cluster.elections().await?;
    let mut watch = Watch::new(cluster.usage()?);
    let stop = Arc::new(AtomicBool::new(false));
    let trimmer = tokio::spawn(trim(client, args.keep_records, stop.clone()));
    let measured = append_and_watch(args, &mut cluster, &mut watch, output).await?;
    stop.store(true, Ordering::Relaxed);
    let trimmed = trimmer.await;
    trimmed.map_err(|e| Failure::refused(format!("trimming the log failed: {e}")))??;
    let after = cluster.elections().await?;
    let report = Soak {
        clients: args.clients,
        size_bytes: args.size,
        elapsed_s: measured.elapsed.as_secs_f64(),
        load_average: load_average_before,
        load_average_after: load_average(),
        records: measured.work.records,
        records_per_s: measured.work.records as f64 / measured.elapsed.as_secs_f64(),
        latency_us: Latency::of(&measured.latency_ns),
        failures: measured.failures,
        terms: [before.0, after.0],
        leader_changes: after.1.saturating_sub(before.1),
        memory: watch.done(),
        disk_bytes: cluster.disk_bytes()?,
    };
    Profiles::of(&args.cluster).answer(output, &report, || report.text())
}

/// Runs the load and watches the nodes.
async fn append_and_watch(
    args: &SoakArgs,
    cluster: &mut Cluster,
    watch: &mut Watch,
    output: Output,
) -> Result<Measured, Failure> {
    let load = Load {
        clients: args.clients,
        connections: args.clients.div_ceil(64),
        size: args.size,
        duration: args.duration,
        count: None,
        warm_up: Duration::ZERO,
    };
    let shape = AppendShape { mode: AppendMode::Sdk, batch: 1, in_flight: 1, logs: 1, keep: true };
    let plan = cluster.plan(&load)?;
    let (clients, logs) = (plan.clients()?, [LOG.to_owned()]);
    let work = append::measure(&plan, &load, &shape, &clients, &logs);
    tokio::pin!(work);
    let (mut sample, began) = (tokio::time::interval(SAMPLE_EVERY), Instant::now());
    let mut minute = 1;
    loop {
        tokio::select! {
            done = &mut work => return done,
            _ = sample.tick() => {
                if let Some(failure) = cluster.ended() {
                    return Err(failure);
                }
                let usage = cluster.usage()?;
                watch.sample(&usage);
                if began.elapsed() >= minute * Duration::from_secs(60) {
                    let memory: Vec<String> =
                        usage.iter().map(|u| units::bytes(u.resident_bytes)).collect();
                    let term = cluster.elections().await?.0;
                    let memory = memory.join(", ");
                    output.note(&format!("{minute:>3} min: {memory}, term {term}"));
                    minute += 1;
                }
            }
        }
    }
}

async fn trim(client: Client, keep: u64, stop: Arc<AtomicBool>) -> Result<(), Failure> {
    let mut next = Instant::now() + TRIM_EVERY;
    while !stop.load(Ordering::Relaxed) {
        if Instant::now() >= next {
            let linearizable = quorate_client::Consistency::linearizable();
            let (info, _) = client.describe_log(LOG, &linearizable).await?;
            if info.next_offset > keep {
                client.trim_log(LOG, info.next_offset - keep, None).await?;
            }
            next = Instant::now() + TRIM_EVERY;
        }
        tokio::time::sleep(SAMPLE_EVERY).await;
    }
    Ok(())
}

impl Soak {
    fn text(&self) -> String {
        format!(
            "{} clients, {} values, {} of load; load average {:.1} before and {:.1} after\n\
             {:>12} records/s   ({} records, {} appends failed)\n\
             {}{:>12} was the term before, {} after; nodes learned of a new leader {} times\n\
             {:>12} on disk at the end\n{}",
            self.clients,
            units::bytes(self.size_bytes),
            units::duration(Duration::from_secs_f64(self.elapsed_s)),
            self.load_average,
            self.load_average_after,
            units::rounded(self.records_per_s),
            units::grouped(self.records),
            self.failures,
            self.latency_us.line(),
            self.terms[0],
            self.terms[1],
            self.leader_changes,
            units::bytes(self.disk_bytes),
            Memory::table(&self.memory),
        )
    }
}
