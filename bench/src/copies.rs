//! `quorate-bench copies`: an append at each write level, followed by a read at each read level that finds it.

use std::time::{Duration, Instant};

use quorate_client::{AckLevel, AppendOptions, Client, Consistency, Endpoint, Level};
use quorate_kit::{
    exit::Failure,
    output::{Align, Output, Table, units},
};
use serde::{Deserialize, Serialize};

use super::{
    load::histogram,
    local_cluster::{Cluster, load_average},
    payload::Payload,
    profiles::Profiles,
    report::Latency,
};
use crate::args::CopiesArgs;

const LOG: &str = "copies";
/// Size of each value.
const SIZE: usize = 128;

const WRITES: [(&str, AckLevel); 3] =
    [("QUORUM", AckLevel::Quorum), ("ALL", AckLevel::All), ("ALL_APPLIED", AckLevel::AllApplied)];

const READS: [(&str, Level); 3] = [
    ("LINEARIZABLE", Level::Linearizable),
    ("BOUNDED 1 s", Level::Bounded(Duration::from_secs(1))),
    ("EVENTUAL", Level::Eventual),
];

/// The result, with the field names of `--output json`.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Copies {
    /// The machine's load average before the measurement.
    pub load_average: f64,
    /// How many times each pair of levels was measured.
    pub pairs: u32,
    pub rows: Vec<Row>,
}

/// One pair of levels.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Row {
    /// The level of the append.
    pub write: String,
    /// The level of the read.
    pub read: String,
    /// The latency of the append.
    pub append_us: Latency,
    /// The latency of the read.
    pub read_us: Latency,
}

/// Runs the measurement.
///
/// # Errors
/// The nodes can't be started, a call fails, or a read does not find its record.
pub async fn run(args: &CopiesArgs, output: Output) -> Result<(), Failure> {
    let cluster = Cluster::start(&args.cluster, "copies").await?;
    let load_average = load_average();
    let client = cluster.client()?;
    client.create_log(LOG, false).await?;
    let follower = (cluster.leader(&client, LOG).await? + 1) % cluster.size();
    let follower = Endpoint::new(&cluster.endpoints()[follower])?;
    let pairs = WRITES.iter().flat_map(|write| READS.iter().map(move |read| (write, read)));
    let mut pairs: Vec<_> = pairs.map(|levels| (levels, [histogram(), histogram()])).collect();
    let payload = Payload::new(SIZE);
    // In turns, so that a change of the machine's speed is the same for all.
    for round in 1..=args.pairs {
        for (((_, write), (_, read)), latencies_ns) in &mut pairs {
            let took = pair(&client, &follower, (*write, *read), &payload).await?;
            for (latency_ns, took) in latencies_ns.iter_mut().zip(took) {
                latency_ns.saturating_record(took.as_nanos() as u64);
            }
        }
        if round.is_multiple_of(500) {
            output.note(&format!("{round} of {}", args.pairs));
        }
    }
    let rows = pairs.iter().map(|(((write, _), (read, _)), [append_ns, read_ns])| Row {
        write: (*write).into(),
        read: (*read).into(),
        append_us: Latency::of(append_ns),
        read_us: Latency::of(read_ns),
    });
    let report = Copies { load_average, pairs: args.pairs, rows: rows.collect() };
    Profiles::of(&args.cluster).answer(output, &report, || report.text())
}

/// How long the append and the read take.
async fn pair(
    client: &Client,
    follower: &Endpoint,
    (write, read): (AckLevel, Level),
    payload: &Payload,
) -> Result<[Duration; 2], Failure> {
    let (writer, options) = (client.with_acknowledgement(write), AppendOptions::default());
    let began = Instant::now();
    let appended = writer.append_with(LOG, [payload.of(0)], &options).await?;
    let appending = began.elapsed();
    let consistency = match write == AckLevel::AllApplied || read == Level::Linearizable {
        true => Consistency::new(read),
        false => Consistency::new(read).at_least(appended.position),
    };
    let reader = client.read(LOG).from_offset(appended.first_offset).at(follower);
    let records = reader.consistency(consistency).open().await?.collect().await?;
    if records.is_empty() {
        return Err(Failure::refused(format!("a read at {read:?} missed an append at {write:?}")));
    }
    Ok([appending, began.elapsed() - appending])
}

impl Copies {
    fn text(&self) -> String {
        let mut table = Table::new(&[
            ("write", Align::Left),
            ("read", Align::Left),
            ("append p50", Align::Right),
            ("p99", Align::Right),
            ("read p50", Align::Right),
            ("p99", Align::Right),
        ]);
        for Row { write, read, append_us, read_us } in &self.rows {
            let times = [append_us.p50, append_us.p99, read_us.p50, read_us.p99].map(units::micros);
            let cells = [write.clone(), read.clone()].into_iter().chain(times);
            table.row(cells.map(Into::into).collect());
        }
        format!(
            "{} times each, one record of {SIZE} B; load average {:.1}\n{}",
            self.pairs,
            self.load_average,
            table.render(false)
        )
    }
}
