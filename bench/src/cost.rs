//! `quorate-bench cost`: the processor time and the disk writes that an append costs.
//!
//! The kernel counts the bytes that each thread writes (through the page cache: the pages that it makes
//! dirty), and the nodes' threads are named after their work. The flushes and compactions after the
//! load are part of its cost, so the measurement waits for them.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use quorate_kit::{
    exit::Failure,
    output::{Align, Output, Table, units},
};
use serde::{Deserialize, Serialize};

use super::{
    append,
    local_cluster::{Cluster, load_average},
    profiles::Profiles,
};
use crate::args::{AppendMode, AppendShape, CostArgs, Load};

const LOG: &str = "cost";
/// Unanswered requests on each stream.
const IN_FLIGHT: u32 = 64;
/// When nothing was written for this long, all flushes and compactions are done. Longer than the
/// interval between flushes.
const QUIET: Duration = Duration::from_secs(12);
/// Don't wait longer than this for the nodes to become idle.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Heartbeats write less than this between two samples.
const NOISE_BYTES: u64 = 1 << 20;
const SAMPLE_EVERY: Duration = Duration::from_secs(1);

/// The purpose of each thread's writes, by the beginning of the thread's name.
const PURPOSES: [(&str, &str); 4] = [
    ("log-sync", "the Raft log"),
    ("log-prepare", "new files of the Raft log"),
    ("rocksdb:high", "flushes of memtables (values and keys)"),
    ("rocksdb:low", "compaction"),
];
const REST: &str = "everything else";

/// The result, with the field names of `--output json`.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Cost {
    /// Bytes of a record's value.
    pub size_bytes: u64,
    /// Records in each request.
    pub batch: u32,
    /// Unanswered requests at a time.
    pub in_flight: u32,
    /// The machine's load average before the measurement.
    pub load_average: f64,
    /// Records that were acknowledged.
    pub records: u64,
    /// Records per second.
    pub records_per_s: f64,
    /// Processor time of all nodes per record while appending, in microseconds.
    pub cpu_us_per_record: f64,
    /// The same, including the work that followed.
    pub cpu_us_per_record_in_all: f64,
    /// The cost for each node.
    pub nodes: Vec<NodeCost>,
}

/// What one node wrote.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct NodeCost {
    /// Whether it was the leader.
    pub leader: bool,
    /// Bytes written for each byte of values.
    pub written_per_byte: f64,
    /// The same by purpose.
    pub written_per_byte_for: BTreeMap<String, f64>,
    /// The share of entries in the writes to the Raft log; the rest is padding of blocks.
    pub log_payload_share: f64,
}

/// What the nodes have used up to a moment.
struct Sample {
    cpu: Duration,
    written: Vec<u64>,
    by_thread: Vec<BTreeMap<String, u64>>,
    log_written: Vec<f64>,
    log_payload: Vec<f64>,
}

impl Sample {
    async fn at(cluster: &Cluster) -> Result<Self, Failure> {
        let (mut log_written, mut log_payload) = (Vec::new(), Vec::new());
        for node in 0..cluster.size() {
            let metrics = cluster.metrics(node).await?;
            log_written.push(metrics.get("quorate_log_store_written_bytes_total"));
            log_payload.push(metrics.get("quorate_log_store_payload_bytes_total"));
        }
        let by_thread = cluster.written_by_thread()?;
        let usage = cluster.usage()?;
        Ok(Self {
            cpu: usage.iter().map(|u| u.cpu).sum(),
            written: usage.iter().map(|u| u.written_bytes).collect(),
            by_thread,
            log_written,
            log_payload,
        })
    }
}

/// Runs the measurement.
///
/// # Errors
/// The nodes can't be started, or keep failing.
pub async fn run(args: &CostArgs, output: Output) -> Result<(), Failure> {
    let cluster = Cluster::start(&args.cluster, "cost").await?;
    let load_average = load_average();
    let client = cluster.client()?;
    client.create_log(LOG, false).await?;
    let leader = cluster.leader(&client, LOG).await?;
    output.note(&format!("warming up for {}", units::duration(args.warm_up)));
    append(args, &cluster, args.warm_up).await?;
    until_idle(&cluster, output).await?;
    let before = Sample::at(&cluster).await?;
    let (records, elapsed) = append(args, &cluster, args.duration).await?;
    let loaded = cluster.usage()?.iter().map(|u| u.cpu).sum::<Duration>();
    until_idle(&cluster, output).await?;
    let after = Sample::at(&cluster).await?;
    let us = |cpu: Duration| (cpu - before.cpu).as_secs_f64() * 1e6 / records as f64;
    let bytes = records as f64 * args.size as f64;
    let report = Cost {
        size_bytes: args.size,
        batch: args.batch,
        in_flight: args.in_flight,
        load_average,
        records,
        records_per_s: records as f64 / elapsed.as_secs_f64(),
        cpu_us_per_record: us(loaded),
        cpu_us_per_record_in_all: us(after.cpu),
        nodes: (0..cluster.size())
            .map(|node| node_cost(&before, &after, node, node == leader, bytes))
            .collect(),
    };
    Profiles::of(&args.cluster).answer(output, &report, || report.text())
}

/// Appends for `duration`; returns the number of records in the log and the time. Records that were
/// acknowledged after the end count too, as they were written.
async fn append(
    args: &CostArgs,
    cluster: &Cluster,
    duration: Duration,
) -> Result<(u64, Duration), Failure> {
    let clients = args.in_flight.div_ceil(IN_FLIGHT);
    let load = Load {
        clients,
        connections: clients.min(4),
        size: args.size,
        duration,
        count: None,
        warm_up: Duration::ZERO,
    };
    let shape = AppendShape {
        mode: AppendMode::Stream,
        batch: args.batch,
        in_flight: args.in_flight.min(IN_FLIGHT),
        logs: 1,
        keep: true,
    };
    let (plan, client) = (cluster.plan(&load)?, cluster.client()?);
    let began = cluster.next_offset(&client, LOG).await?;
    let measured = append::measure(&plan, &load, &shape, &plan.clients()?, &[LOG.into()]).await?;
    if let Some(why) = measured.first_failure {
        // It may have been appended, and its cost would be counted without the record.
        return Err(Failure::refused(format!("an append failed: {why}")));
    }
    Ok((cluster.next_offset(&client, LOG).await? - began, measured.elapsed))
}

/// Waits until the nodes have stopped writing.
async fn until_idle(cluster: &Cluster, output: Output) -> Result<(), Failure> {
    let end = Instant::now() + TIMEOUT;
    let (mut last, mut since) = (0, Instant::now());
    loop {
        let written: u64 = cluster.usage()?.iter().map(|u| u.written_bytes).sum();
        if written.saturating_sub(last) > NOISE_BYTES {
            (last, since) = (written, Instant::now());
        }
        if since.elapsed() >= QUIET {
            return Ok(());
        }
        if Instant::now() > end {
            output.note("the nodes are still writing; counting what they have written so far");
            return Ok(());
        }
        tokio::time::sleep(SAMPLE_EVERY).await;
    }
}

fn purpose(thread: &str) -> &'static str {
    let known = PURPOSES.iter().find(|(name, _)| thread.starts_with(name));
    known.map_or(REST, |(_, purpose)| purpose)
}

fn node_cost(before: &Sample, after: &Sample, node: usize, leader: bool, bytes: f64) -> NodeCost {
    let all = (after.written[node] - before.written[node]) as f64;
    let mut by_purpose: BTreeMap<String, f64> = BTreeMap::new();
    let mut known = 0.0;
    for (thread, written) in &after.by_thread[node] {
        let earlier = before.by_thread[node].get(thread).copied().unwrap_or_default();
        let more = written.saturating_sub(earlier) as f64;
        known += more;
        *by_purpose.entry(purpose(thread).to_owned()).or_default() += more / bytes;
    }
    // Writes of threads that have ended since.
    *by_purpose.entry(REST.to_owned()).or_default() += (all - known).max(0.0) / bytes;
    let log = after.log_written[node] - before.log_written[node];
    let payload = after.log_payload[node] - before.log_payload[node];
    NodeCost {
        leader,
        written_per_byte: all / bytes,
        written_per_byte_for: by_purpose,
        log_payload_share: if log > 0.0 { payload / log } else { 0.0 },
    }
}

impl Cost {
    fn text(&self) -> String {
        let mut text = format!(
            "{} unanswered requests, each with {} records of {}; load average {:.1}\n\
             {:>12} records/s   {:.1} µs processor time of all nodes per record ({:.1} µs with the work \
             that followed)\n",
            self.in_flight,
            self.batch,
            units::bytes(self.size_bytes),
            self.load_average,
            units::rounded(self.records_per_s),
            self.cpu_us_per_record,
            self.cpu_us_per_record_in_all,
        );
        let mut columns = vec![("bytes written per byte of values", Align::Left)];
        let names = ["node 1", "node 2", "node 3"];
        columns.extend(names.iter().map(|name| (*name, Align::Right)));
        let mut table = Table::new(&columns);
        let row = |table: &mut Table, name: &str, value: &dyn Fn(&NodeCost) -> String| {
            let mut cells = vec![name.into()];
            cells.extend(self.nodes.iter().map(|node| value(node).into()));
            table.row(cells);
        };
        for purpose in PURPOSES.iter().map(|(_, purpose)| *purpose).chain([REST]) {
            row(&mut table, purpose, &|node| {
                let n = node.written_per_byte_for.get(purpose).copied().unwrap_or_default();
                format!("{n:.2}")
            });
        }
        row(&mut table, "total", &|node| format!("{:.2}", node.written_per_byte));
        row(&mut table, "share of entries in the Raft log", &|node| {
            format!("{:.0} %", 100.0 * node.log_payload_share)
        });
        row(&mut table, "leader", &|node| if node.leader { "yes" } else { "" }.into());
        text += &table.render(false);
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_are_listed_by_purpose() {
        let sample = |sync: u64, flush: u64, all: u64, log: f64, payload: f64| Sample {
            cpu: Duration::ZERO,
            written: vec![all],
            by_thread: vec![BTreeMap::from([
                ("log-sync".to_owned(), sync),
                ("rocksdb:high0".to_owned(), flush),
            ])],
            log_written: vec![log],
            log_payload: vec![payload],
        };
        let (before, after) =
            (sample(100, 0, 100, 50.0, 50.0), sample(1200, 1000, 2600, 1050.0, 950.0));
        let cost = node_cost(&before, &after, 0, true, 1000.0);
        assert_eq!(cost.written_per_byte, 2.5);
        let of = |purpose: &str| cost.written_per_byte_for[purpose];
        assert_eq!((of(PURPOSES[0].1), of(PURPOSES[2].1)), (1.1, 1.0));
        assert!((of(REST) - 0.4).abs() < 1e-9, "writes of threads that have ended");
        assert_eq!(cost.log_payload_share, 0.9);
    }
}
