//! `quorate-bench failover`: kills the leader again and again, and measures the longest time between two
//! acknowledgements around each kill.
//!
//! The load is the same open loop for all systems: each append is sent when it is due, whether or not
//! earlier ones were answered. The result therefore does not depend on how a client spaces its retries.

mod command;
mod etcd;
mod nats;
mod quorate;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use quorate_kit::{
    exit::Failure,
    output::{Align, Output, Table, units},
};
use serde::{Deserialize, Serialize};

use super::{
    data::Data,
    local_cluster::{load_average, node_program},
    profiles::Profiles,
    security::tls_settings,
    spread::Spread,
    systems::{self, Program, Running, quorate::Shape},
};
use crate::args::{FailoverArgs, Killed};

/// Without acknowledgements for this long, the failover has failed.
const TIMEOUT: Duration = Duration::from_secs(60);
/// A load is steady while no gap between acknowledgements is this long.
const RECOVERED: Duration = Duration::from_millis(500);
/// The answers of a killed leader have arrived after this time.
const LAST_ANSWERS: Duration = Duration::from_millis(100);
/// How often to check for progress.
const CHECK_EVERY: Duration = Duration::from_millis(5);
/// Size of each value.
const SIZE: usize = 128;

/// The result, with the field names of `--output json`.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Failover {
    pub system: String,
    pub version: String,
    pub settings: String,
    /// Appends per second.
    pub rate: u32,
    /// The machine's load average before the measurement.
    pub load_average: f64,
    /// For each kill, the node that was killed and the leader when all nodes were running again.
    pub leaders: Vec<[usize; 2]>,
    /// The longest time between two acknowledgements around each kill, in milliseconds.
    pub gaps_ms: Vec<f64>,
    /// The median of these times.
    pub median_ms: f64,
    /// The longest of these times.
    pub longest_ms: f64,
    /// Appends that failed or were not answered.
    pub failed: u64,
    /// Appends that were sent.
    pub sent: u64,
}

/// A system that can be measured.
trait Target: Send + Sync + 'static {
    /// Sends an append. The future returns whether it was acknowledged.
    fn send(&self, number: u64) -> BoxFuture<'static, bool>;
    /// The index of the leader. Fails until all nodes run and agree on it.
    fn leader(&self) -> BoxFuture<'_, Result<usize, Failure>>;
    /// Called right after each kill.
    fn leader_was_killed(&self) {}
}

/// The times of the acknowledgements.
#[derive(Default)]
struct Acks {
    last: Option<Instant>,
    /// The longest gap since [`Self::forget`].
    longest: Duration,
}

impl Acks {
    fn add(&mut self, now: Instant) {
        if let Some(last) = self.last {
            self.longest = self.longest.max(now.saturating_duration_since(last));
        }
        self.last = Some(now);
    }

    fn forget(&mut self) {
        self.longest = Duration::ZERO;
    }
}

/// Runs the measurement.
///
/// # Errors
/// The nodes can't be started, or appends don't continue after a kill.
pub async fn run(args: &FailoverArgs, output: Output) -> Result<(), Failure> {
    let report = measure(args, output).await?;
    Profiles::of(&args.cluster).answer(output, &report, || report.text())
}

async fn measure(args: &FailoverArgs, output: Output) -> Result<Failover, Failure> {
    if args.system != Killed::Quorate && !args.cluster.settings.is_empty() {
        return Err(Failure::usage("--set can only be used with --system quorate"));
    }
    if args.system != Killed::Quorate && (args.groups > 1 || args.tls || args.sdk.is_some()) {
        return Err(Failure::usage(
            "--groups, --tls and --sdk can only be used with --system quorate",
        ));
    }
    let named = args.cluster.program.as_ref();
    let path = match args.system {
        Killed::Quorate => node_program(named)?,
        Killed::Etcd => named.cloned().unwrap_or_else(|| "etcd".into()),
        Killed::Nats => named.cloned().unwrap_or_else(|| "nats-server".into()),
    };
    let data = Data::make(&args.cluster.data, "failover")?;
    let cpus = args.cluster.cpus.as_ref().map(|cpus| cpus.0.clone()).unwrap_or_default();
    let program = |name| Program { name, path: &path, dir: data.path().to_owned(), cpus };
    let load_average = load_average();
    match args.system {
        Killed::Quorate => {
            let program = program("Quorate");
            let mut settings = args.cluster.settings.clone();
            let ca = args.tls.then(|| data.path().join("ca.pem"));
            if args.tls {
                settings.extend(tls_settings(data.path())?);
            }
            let shape = Shape { settings, ..Shape::groups(args.groups) };
            let (running, _) = systems::quorate::start(&program, &shape).await?;
            let nodes =
                quorate::Nodes::open(&running.endpoints, ca.as_deref(), args.groups).await?;
            if let Some(sdk) = &args.sdk {
                let target = Arc::new(command::AppendCommand::start(sdk, nodes, ca.as_deref())?);
                return kill_again(args, &program, running, target, load_average, output).await;
            }
            let target = quorate::Quorate::open(nodes).await?;
            kill_again(args, &program, running, Arc::new(target), load_average, output).await
        }
        Killed::Etcd => {
            let program = program("etcd");
            let running = systems::etcd::start(&program).await?;
            let target = etcd::Etcd::open(&running.endpoints)?;
            kill_again(args, &program, running, Arc::new(target), load_average, output).await
        }
        Killed::Nats => {
            let program = program("NATS, sync always");
            let running = systems::nats::start(&program, true).await?;
            let target = nats::Nats::open(&running.endpoints).await?;
            kill_again(args, &program, running, Arc::new(target), load_average, output).await
        }
    }
}

/// A load that runs until [`Stream::stop`].
struct Stream {
    acks: Arc<Mutex<Acks>>,
    stop: Arc<AtomicBool>,
    sent: Arc<AtomicU64>,
    acked: Arc<AtomicU64>,
    task: tokio::task::JoinHandle<()>,
}

impl Stream {
    fn start(target: Arc<impl Target>, rate: u32) -> Self {
        let acks = Arc::new(Mutex::new(Acks::default()));
        let stop = Arc::new(AtomicBool::new(false));
        let (sent, acked) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicU64::new(0)));
        let state = (acks.clone(), stop.clone(), sent.clone(), acked.clone());
        let task = tokio::spawn(async move {
            let (acks, stop, sent, acked) = state;
            let mut pace = super::pace::Pace::new(rate.into());
            while !stop.load(Ordering::Relaxed) {
                pace.next().await;
                let append = target.send(sent.fetch_add(1, Ordering::Relaxed));
                let (acks, acked) = (acks.clone(), acked.clone());
                tokio::spawn(async move {
                    if append.await {
                        acked.fetch_add(1, Ordering::Relaxed);
                        let mut acks = acks.lock();
                        acks.add(Instant::now());
                    }
                });
            }
        });
        Self { acks, stop, sent, acked, task }
    }

    /// The last acknowledgement, and the longest gap since the last [`Stream::forget`].
    fn progress(&self) -> (Option<Instant>, Duration) {
        let acks = self.acks.lock();
        (acks.last, acks.longest)
    }

    fn forget(&self) {
        self.acks.lock().forget();
    }

    /// Waits until there were acknowledgements for `time` without a gap of [`RECOVERED`].
    async fn steady(&self, time: Duration, running: &str) -> Result<(), Failure> {
        let (mut since, end) = (None, Instant::now() + TIMEOUT);
        loop {
            let now = Instant::now();
            let fresh = self.progress().0.is_some_and(|last| now.duration_since(last) < RECOVERED);
            let begin = *since.get_or_insert(now);
            match fresh {
                true if now.duration_since(begin) >= time => return Ok(()),
                true => {}
                false => since = None,
            }
            if now > end {
                return Err(Failure::refused(format!("{running}: appends don't continue")));
            }
            tokio::time::sleep(CHECK_EVERY).await;
        }
    }

    async fn stop(self) -> Result<(u64, u64), Failure> {
        self.stop.store(true, Ordering::Relaxed);
        let ended = self.task.await;
        ended.map_err(|e| Failure::refused(format!("the load generator failed: {e}")))?;
        // The last append was sent a moment ago, and has not failed.
        let sent = self.sent.load(Ordering::Relaxed);
        let end = Instant::now() + RECOVERED;
        while self.acked.load(Ordering::Relaxed) < sent && Instant::now() < end {
            tokio::time::sleep(CHECK_EVERY).await;
        }
        Ok((sent, self.acked.load(Ordering::Relaxed)))
    }
}

async fn kill_again(
    args: &FailoverArgs,
    program: &Program<'_>,
    mut running: Running,
    target: Arc<impl Target>,
    load_average: f64,
    output: Output,
) -> Result<Failover, Failure> {
    let stream = Stream::start(target.clone(), args.rate);
    let (mut gaps_ms, mut leaders) = (Vec::new(), Vec::new());
    for kill in 1..=args.kills {
        stream.steady(args.steady, running.name).await?;
        let leader = program.ready(&running.nodes, || target.leader()).await?;
        stream.forget();
        let killed = running.nodes[leader].kill();
        killed.map_err(|e| Failure::refused(format!("kill -9: {e}")))?;
        target.leader_was_killed();
        let dead = Instant::now() + LAST_ANSWERS;
        // An acknowledgement of the killed leader may still arrive, but later ones are from another.
        let end = dead + TIMEOUT;
        while stream.progress().0.is_none_or(|last| last < dead) && Instant::now() < end {
            tokio::time::sleep(CHECK_EVERY).await;
        }
        stream.steady(args.steady / 2, running.name).await?;
        let gap = stream.progress().1;
        output.note(&format!("{kill:>4}: node {} killed, {}", leader + 1, units::duration(gap)));
        gaps_ms.push(gap.as_secs_f64() * 1e3);
        running.start_again(program, leader)?;
        let next = program.ready(&running.nodes, || target.leader()).await?;
        leaders.push([leader + 1, next + 1]);
    }
    let (sent, acked) = stream.stop().await?;
    let spread = Spread::of(gaps_ms.iter().copied()).expect("there is at least one kill");
    let mut changed = args.cluster.settings.clone();
    changed.extend((args.groups > 1).then(|| format!("groups={}", args.groups)));
    changed.extend(args.tls.then(|| "TLS".to_owned()));
    let settings = match changed.is_empty() {
        true => running.settings.to_owned(),
        false => changed.join(" "),
    };
    Ok(Failover {
        system: running.name.into(),
        version: running.version.clone(),
        settings,
        rate: args.rate,
        load_average,
        leaders,
        median_ms: spread.median,
        longest_ms: spread.max,
        gaps_ms,
        failed: sent.saturating_sub(acked),
        sent,
    })
}

impl Failover {
    /// Adds another measurement of the same system.
    pub fn join(&mut self, other: Self) {
        self.leaders.extend(other.leaders);
        self.gaps_ms.extend(other.gaps_ms);
        if let Some(spread) = Spread::of(self.gaps_ms.iter().copied()) {
            (self.median_ms, self.longest_ms) = (spread.median, spread.max);
        }
        self.failed += other.failed;
        self.sent += other.sent;
    }

    /// The gap that 95 % of the kills don't exceed.
    fn p95_ms(&self) -> f64 {
        let mut gaps = self.gaps_ms.clone();
        gaps.sort_by(f64::total_cmp);
        gaps[(gaps.len() * 95).div_ceil(100) - 1]
    }

    fn text(&self) -> String {
        let columns = [
            ("system", Align::Left),
            ("kills", Align::Right),
            ("median", Align::Right),
            ("p95", Align::Right),
            ("longest", Align::Right),
            ("failed", Align::Right),
            ("load average", Align::Right),
        ];
        let mut table = Table::new(&columns);
        table.row(vec![
            format!("{} {}", self.system, self.version).into(),
            self.gaps_ms.len().into(),
            format!("{:.0} ms", self.median_ms).into(),
            format!("{:.0} ms", self.p95_ms()).into(),
            format!("{:.0} ms", self.longest_ms).into(),
            format!("{} of {}", units::grouped(self.failed), units::grouped(self.sent)).into(),
            format!("{:.1}", self.load_average).into(),
        ]);
        table.render(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Acknowledges all appends except those in a range.
    struct Gap(std::ops::Range<u64>);

    impl Target for Gap {
        fn send(&self, number: u64) -> BoxFuture<'static, bool> {
            let acknowledged = !self.0.contains(&number);
            Box::pin(async move { acknowledged })
        }

        fn leader(&self) -> BoxFuture<'_, Result<usize, Failure>> {
            Box::pin(async { Ok(0) })
        }
    }

    #[test]
    fn the_longest_gap_starts_again_after_forget() {
        let (start, mut acks) = (Instant::now(), Acks::default());
        let add = |acks: &mut Acks, ms| acks.add(start + Duration::from_millis(ms));
        [0, 5, 10, 110, 115].into_iter().for_each(|ms| add(&mut acks, ms));
        assert_eq!(acks.longest, Duration::from_millis(100));
        acks.forget();
        assert_eq!(acks.longest, Duration::ZERO);
        add(&mut acks, 122);
        assert_eq!(
            acks.longest,
            Duration::from_millis(7),
            "a gap starts at the last acknowledgement"
        );
    }

    /// The length of the gap depends on the machine, so only the counts are checked.
    #[tokio::test]
    async fn unacknowledged_appends_are_counted() {
        let stream = Stream::start(Arc::new(Gap(50..150)), 1000);
        let end = Instant::now() + TIMEOUT;
        while stream.acked.load(Ordering::Relaxed) < 200 {
            assert!(Instant::now() < end, "it does not continue after the gap");
            tokio::time::sleep(CHECK_EVERY).await;
        }
        assert!(stream.progress().0.is_some());
        let (sent, acked) = stream.stop().await.expect("it ends");
        // Appends that were unanswered at the end may or may not be counted.
        assert!(acked >= 200 && sent - acked >= 100, "{sent} {acked}");
    }
}
