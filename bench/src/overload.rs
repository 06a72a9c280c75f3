//! `quorate-bench overload`: sends more appends than the nodes can handle. Measures how many succeed and
//! how fast, how the others are refused, and how much memory the nodes use.
//!
//! 1. Finds the peak rate, with clients that wait for their answers.
//! 2. Measures the peak for as long as the overload will last: a disk may be fast for only some seconds.
//! 3. Sends a multiple of the peak: one gRPC call for each request and no retries, so that every refusal
//!    is counted.
//! 4. Measures the peak again.

mod report;
mod tally;
mod trim;
mod wire;

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_client::{Endpoint, Error, ErrorKind};
use quorate_kit::{
    exit::Failure,
    output::{Output, units},
};
use quorate_local::Usage;
use quorate_proto::v1::AppendResponse;

pub use self::report::Overload;
use self::{
    tally::{Offered, Tally},
    trim::Trimmer,
    wire::Wire,
};
use super::{
    append::Appender,
    load::{Client, Work, closed_loop, drive},
    local_cluster::{Cluster, REQUEST_TIMEOUT, load_average},
    memory::Watch,
    pace::Pace,
    payload::Payload,
    profiles::Profiles,
    report::Report,
};
use crate::args::{Load, OverloadArgs};

/// The numbers of clients with which to look for the peak.
const CLIENTS: [u32; 4] = [64, 256, 1024, 2048];
/// How many different requests to send in turns.
const REQUESTS: usize = 64;
/// Load before each measurement.
const WARM_UP: Duration = Duration::from_secs(1);
/// How long to wait for the last answers.
const LAST_ANSWERS: Duration = Duration::from_secs(60);
/// How often to sample the memory.
const SAMPLE_EVERY: Duration = Duration::from_secs(1);

/// Runs the measurement.
///
/// # Errors
/// The nodes can't be started, or no append is acknowledged.
pub async fn run(args: &OverloadArgs, output: Output) -> Result<(), Failure> {
    let mut cluster = Cluster::start(&args.cluster, "overload").await?;
    let load_average = load_average();
    let client = cluster.client()?;
    client.create_log("overload", false).await?;
    let leader = cluster.leader(&client, "overload").await?;
    let leader = Arc::new(Leader(Mutex::new(Endpoint::new(&cluster.endpoints()[leader])?)));
    let sender = Sender {
        leader,
        wires: (0..args.connections).map(|_| Arc::new(Wire::new(REQUEST_TIMEOUT))).collect(),
        requests: requests(&client, args)?,
        trimmer: Trimmer::start(client, "overload".to_owned(), args.keep_records),
        batch: args.batch,
    };
    let mut peak: Option<(u32, Report)> = None;
    for callers in CLIENTS {
        let report = sender.closed(&cluster, args, callers, args.peak_duration).await?;
        let rate = units::rounded(report.records_per_s);
        output.note(&format!("{callers:>5} clients: {rate} records/s"));
        if peak.as_ref().is_none_or(|(_, best)| report.records_per_s > best.records_per_s) {
            peak = Some((callers, report));
        }
    }
    let (callers, burst) = peak.expect("there are clients");
    if burst.requests == 0 {
        return Err(Failure::refused("no append was acknowledged while looking for the peak")
            .advise("use a longer --peak-duration"));
    }
    output.note(&format!("measuring the peak for {}", units::duration(args.duration)));
    let before = sender.closed(&cluster, args, callers, args.duration).await?;
    let per_second = before.requests_per_s * args.factor;
    output.note(&format!(
        "sending {} records/s for {}",
        units::rounded(per_second * f64::from(args.batch)),
        units::duration(args.duration)
    ));
    let offered = sender.open(&mut cluster, args.duration, per_second).await?;
    // The machine may have become slower or faster: because of other programs, or a fuller disk.
    output.note(&format!("measuring the peak again for {}", units::duration(args.duration)));
    let after = sender.closed(&cluster, args, callers, args.duration).await?;
    let mut report = offered.report(args, load_average, callers, [&burst, &before, &after]);
    report.trims_failed = sender.trimmer.failed();
    Profiles::of(&args.cluster).answer(output, &report, || report.text())?;
    match report.acknowledged {
        0 => Err(Failure::refused("no append was acknowledged during the overload")),
        _ => Ok(()),
    }
}

/// The leader, as far as it is known.
struct Leader(Mutex<Endpoint>);

impl Leader {
    fn now(&self) -> Endpoint {
        self.0.lock().clone()
    }

    /// Takes the leader from a refusal, if it names one.
    fn learn(&self, error: &Error) {
        if let Some(Ok(other)) = error.leader().map(|leader| Endpoint::new(&leader.address)) {
            *self.0.lock() = other;
        }
    }
}

struct Sender {
    leader: Arc<Leader>,
    wires: Vec<Arc<Wire>>,
    requests: Vec<Bytes>,
    trimmer: Trimmer,
    batch: u32,
}

/// The requests, encoded.
fn requests(client: &quorate_client::Client, args: &OverloadArgs) -> Result<Vec<Bytes>, Failure> {
    let payload = Payload::new(args.size as usize);
    let mut appender = Appender::new(client.clone(), "overload".into(), payload, args.batch);
    (0..REQUESTS).map(|_| Ok(wire::encoded(&appender.request()?.0))).collect()
}

/// A client that waits for each answer.
struct WaitingClient {
    leader: Arc<Leader>,
    wire: Arc<Wire>,
    request: Bytes,
    work: Work,
    acknowledged: Arc<AtomicU64>,
}

/// Updates the end of the log.
fn update_end(acknowledged: &AtomicU64, answer: &AppendResponse) {
    let end = answer.part.map_or(0, |part| part.next_offset);
    acknowledged.fetch_max(end, Ordering::Relaxed);
}

impl Client for WaitingClient {
    async fn call(&mut self) -> Result<Work, Failure> {
        loop {
            let to = self.leader.now();
            let (answer, _) = self.wire.append(&to, self.request.clone(), REQUEST_TIMEOUT).await;
            let error = match answer {
                Ok(answer) => {
                    update_end(&self.acknowledged, &answer);
                    return Ok(self.work);
                }
                Err(error) => error,
            };
            self.leader.learn(&error);
            // As the SDK does: if the node is at capacity, wait and try again.
            match error.kind() {
                ErrorKind::ResourceExhausted => tokio::time::sleep(error.retry_after()).await,
                _ => return Err(error.into()),
            }
        }
    }
}

impl Sender {
    /// Measures with clients that wait for their answers.
    async fn closed(
        &self,
        cluster: &Cluster,
        args: &OverloadArgs,
        callers: u32,
        duration: Duration,
    ) -> Result<Report, Failure> {
        let load = Load {
            clients: callers,
            connections: args.connections,
            size: args.size,
            duration,
            count: None,
            warm_up: WARM_UP,
        };
        let plan = cluster.plan(&load)?;
        let run = plan.run();
        let clients = (0..callers as usize).map(|id| {
            let client = WaitingClient {
                leader: self.leader.clone(),
                wire: self.wires[id % self.wires.len()].clone(),
                request: self.requests[id % self.requests.len()].clone(),
                work: Work { records: self.batch.into(), bytes: u64::from(self.batch) * args.size },
                acknowledged: self.trimmer.acknowledged(),
            };
            closed_loop(run.clone(), id, client)
        });
        let measured = drive(&run, WARM_UP, clients.collect::<Vec<_>>()).await?;
        Ok(Report::new(plan.settings("append (unary)", self.batch, 1), &measured))
    }

    /// Sends requests at a fixed rate, and waits for the last answers.
    async fn open(
        &self,
        cluster: &mut Cluster,
        duration: Duration,
        per_second: f64,
    ) -> Result<Offered, Failure> {
        let began = Instant::now();
        let tally = Arc::new(Mutex::new(Tally::new(began)));
        let in_flight = Arc::new(AtomicU64::new(0));
        let (before, term) = (cluster.usage()?, cluster.elections().await?.0);
        let of_mine = || {
            let usage = Usage::of(std::process::id());
            usage.map_err(|e| Failure::refused(format!("can't measure this process: {e}")))
        };
        let mine = of_mine()?;
        let mut watch = Watch::new(before.clone());
        let (mut sample, mut in_flight_max) = (tokio::time::interval(SAMPLE_EVERY), 0);
        let (mut pace, mut sent) = (Pace::new(per_second), 0_u64);
        while began.elapsed() < duration {
            tokio::select! {
                due = pace.next() => {
                    let request = self.requests[sent as usize % self.requests.len()].clone();
                    let wire = self.wires[sent as usize % self.wires.len()].clone();
                    let leader = self.leader.clone();
                    let (tally, in_flight) = (tally.clone(), in_flight.clone());
                    let acknowledged = self.trimmer.acknowledged();
                    sent += 1;
                    in_flight.fetch_add(1, Ordering::Relaxed);
                    tokio::spawn(async move {
                        let (to, late) = (leader.now(), due.elapsed());
                        let (answer, handed) = wire.append(&to, request, REQUEST_TIMEOUT).await;
                        let answer = answer.inspect_err(|error| leader.learn(error));
                        let answer = answer.inspect(|answer| update_end(&acknowledged, answer));
                        let mut tally = tally.lock();
                        tally.sent(due, late, handed);
                        tally.add(due, answer.err().as_ref());
                        drop(tally);
                        in_flight.fetch_sub(1, Ordering::Relaxed);
                    });
                }
                _ = sample.tick() => {
                    if let Some(failure) = cluster.ended() {
                        return Err(failure);
                    }
                    watch.sample(&cluster.usage()?);
                    in_flight_max = in_flight_max.max(in_flight.load(Ordering::Relaxed));
                }
            }
        }
        let elapsed = began.elapsed();
        let busy = |from: Usage, to: Usage| {
            to.cpu.saturating_sub(from.cpu).as_secs_f64() / elapsed.as_secs_f64()
        };
        let sum = |all: Vec<Usage>| all.into_iter().fold(Usage::default(), |sum, one| sum + one);
        let busy = [busy(mine, of_mine()?), busy(sum(before), sum(cluster.usage()?))];
        let end = Instant::now() + LAST_ANSWERS;
        while in_flight.load(Ordering::Relaxed) > 0 && Instant::now() < end {
            sample.tick().await;
            watch.sample(&cluster.usage()?);
        }
        let unanswered = in_flight.load(Ordering::Relaxed);
        let elections = cluster.elections().await?.0.saturating_sub(term);
        let mut tally = tally.lock();
        let tally = std::mem::replace(&mut *tally, Tally::new(began));
        let memory = watch.done();
        Ok(Offered { tally, sent, unanswered, in_flight_max, elapsed, busy, elections, memory })
    }
}
