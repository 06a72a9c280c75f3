//! `quorate-bench table`: linearizable gets and compare-and-set, for a table and for etcd.

mod quorate;

use std::ops::Range;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use quorate_kit::{
    exit::Failure,
    output::{Align, Output, Table, units},
};
use rand::{Rng, SeedableRng, rngs::SmallRng};
use serde::Serialize;

use super::{
    connect,
    data::Data,
    etcd,
    load::{Client, Measured, Work, closed_loop, drive},
    local_cluster::{Cluster, REQUEST_TIMEOUT, load_average},
    payload::Payload,
    plan::Plan,
    profiles::Profiles,
    report::{Report, Settings},
    systems::{self, Program},
};
use crate::args::TableArgs;

/// Limits of one request that stores keys. Both are within etcd's defaults.
const FILL_KEYS: u64 = 128;
const FILL_BYTES: u64 = 1 << 20;

/// Unanswered requests while storing the keys.
const FILL_AT_ONCE: usize = 16;

/// A connection to a system. Keys are numbers, and each has a version that changes with its value.
pub trait Store: Clone + Send + Sync + 'static {
    /// Stores the payload of each key, and returns their versions.
    fn fill(
        &self,
        keys: Range<u64>,
        payload: &Payload,
    ) -> impl Future<Output = Result<Vec<u64>, Failure>> + Send;

    /// A linearizable get.
    fn get(&self, key: u64) -> impl Future<Output = Result<Option<Bytes>, Failure>> + Send;

    /// Sets the value and returns the new version. Fails unless the key has `version`.
    fn swap(
        &self,
        key: u64,
        version: u64,
        value: Bytes,
    ) -> impl Future<Output = Result<u64, Failure>> + Send;
}

/// The result, with the field names of `--output json`.
#[derive(Serialize)]
struct Comparison {
    /// The machine's load average before the measurement.
    load_average: f64,
    keys: u64,
    quorate: Loads,
    etcd: Option<Loads>,
    etcd_version: Option<String>,
}

#[derive(Serialize)]
struct Loads {
    get: Report,
    compare_and_set: Report,
}

/// Runs the measurement.
///
/// # Errors
/// A system can't be started, or keeps failing.
pub async fn run(args: &TableArgs, output: Output) -> Result<(), Failure> {
    if args.keys < u64::from(args.load.clients) {
        return Err(Failure::usage("--keys must be at least --clients: each has keys of its own"));
    }
    let load_average = load_average();
    // First, so that a wrong path is noticed at once.
    let etcd = match &args.etcd {
        Some(path) => {
            let data = Data::make(&args.cluster.data, "table-etcd")?;
            let cpus = args.cluster.cpus.clone().map(|cpus| cpus.0).unwrap_or_default();
            let program = Program { name: "etcd", path, dir: data.path().to_owned(), cpus };
            let running = systems::etcd::start(&program).await?;
            // As many connections as for Quorate, and all to the leader, as there.
            let leader = vec![running.writers[0].clone(); running.endpoints.len()];
            let plan = Plan::against(leader, &args.load, REQUEST_TIMEOUT)?;
            let stores =
                connect::channels(&plan).await?.into_iter().map(etcd::Connection).collect();
            Some((measure("etcd", stores, &plan, args, output).await?, running.version.clone()))
        }
        None => None,
    };
    let cluster = Cluster::start(&args.cluster, "table").await?;
    let plan = cluster.plan(&args.load)?;
    let quorate = measure("Quorate", quorate::create(&plan).await?, &plan, args, output).await?;
    let (etcd, etcd_version) = etcd.unzip();
    let report = Comparison { load_average, keys: args.keys, quorate, etcd, etcd_version };
    Profiles::of(&args.cluster).answer(output, &report, || report.text())
}

async fn measure<S: Store>(
    system: &str,
    stores: Vec<S>,
    plan: &Plan,
    args: &TableArgs,
    output: Output,
) -> Result<Loads, Failure> {
    let (keys, clients) = (args.keys, args.load.clients as usize);
    let payload = Payload::new(plan.size);
    let store = |n: usize| stores[n % stores.len()].clone();
    let report = |load: &str, measured: &Measured| {
        let workload = format!("{system} {load}");
        let report =
            Report::new(Settings { spread: keys, ..plan.settings(&workload, 1, 1) }, measured);
        match report.requests {
            0 => {
                let why = report.first_failure.as_deref().unwrap_or("no answer came in time");
                Err(Failure::refused(format!("{workload}: {why}")))
            }
            _ => Ok(report),
        }
    };

    output.note(&format!("{system}: storing {} keys", units::grouped(keys)));
    let versions = fill(&stores[0], keys, &payload).await?;

    output.note(&format!("{system}: gets"));
    let run = plan.run();
    let getters = (0..clients).map(|id| {
        let rng = SmallRng::from_os_rng();
        closed_loop(
            run.clone(),
            id,
            Getter { store: store(id), keys, payload: payload.clone(), rng },
        )
    });
    let get = report("get", &drive(&run, args.load.warm_up, getters.collect::<Vec<_>>()).await?)?;

    output.note(&format!("{system}: compare-and-set"));
    let run = plan.run();
    let swappers = (0..clients).map(|id| {
        let own = (id..versions.len()).step_by(clients).map(|n| (n as u64, versions[n])).collect();
        let rng = SmallRng::from_os_rng();
        closed_loop(
            run.clone(),
            id,
            Swapper { store: store(id), own, payload: payload.clone(), rng },
        )
    });
    let measured = drive(&run, args.load.warm_up, swappers.collect::<Vec<_>>()).await?;
    Ok(Loads { get, compare_and_set: report("compare-and-set", &measured)? })
}

/// Stores all keys, and returns their versions.
async fn fill(store: &impl Store, keys: u64, payload: &Payload) -> Result<Vec<u64>, Failure> {
    let step = (FILL_BYTES / payload.size().max(1) as u64).clamp(1, FILL_KEYS);
    let ranges = (0..keys).step_by(step as usize).map(|first| first..keys.min(first + step));
    let requests: Vec<_> = ranges.map(|range| store.fill(range, payload)).collect();
    let versions = futures::stream::iter(requests).buffered(FILL_AT_ONCE).try_concat().await;
    versions.map_err(|failure| failure.at("storing the keys"))
}

struct Getter<S> {
    store: S,
    keys: u64,
    payload: Payload,
    rng: SmallRng,
}

impl<S: Store> Client for Getter<S> {
    async fn call(&mut self) -> Result<Work, Failure> {
        let key = self.rng.random_range(0..self.keys);
        match self.store.get(key).await? == Some(self.payload.of(key)) {
            true => Ok(Work { records: 1, bytes: self.payload.size() as u64 }),
            false => Err(Failure::refused("a get answered without the value that was stored")),
        }
    }
}

struct Swapper<S> {
    store: S,
    /// The keys that only this client changes, with their versions.
    own: Vec<(u64, u64)>,
    payload: Payload,
    rng: SmallRng,
}

impl<S: Store> Client for Swapper<S> {
    async fn call(&mut self) -> Result<Work, Failure> {
        let chosen = self.rng.random_range(0..self.own.len());
        let (key, version) = self.own[chosen];
        self.own[chosen].1 =
            self.store.swap(key, version, self.payload.next(&mut self.rng)).await?;
        Ok(Work { records: 1, bytes: self.payload.size() as u64 })
    }
}

impl Comparison {
    fn text(&self) -> String {
        let mut table = Table::new(&[
            ("load", Align::Left),
            ("per second", Align::Right),
            ("p50", Align::Right),
            ("p99", Align::Right),
            ("failed", Align::Right),
            ("times etcd", Align::Right),
        ]);
        let loads: [fn(&Loads) -> &Report; 2] = [|all| &all.get, |all| &all.compare_and_set];
        for load in loads {
            let etcd = self.etcd.as_ref().map(load);
            for report in [load(&self.quorate)].into_iter().chain(etcd) {
                let ratio = etcd.map(|etcd| report.requests_per_s / etcd.requests_per_s);
                let cells = [
                    report.settings.workload.clone(),
                    units::rounded(report.requests_per_s),
                    units::micros(report.latency_us.p50),
                    units::micros(report.latency_us.p99),
                    report.failures.to_string(),
                    ratio.map_or("-".to_owned(), |ratio| format!("{ratio:.1}")),
                ];
                table.row(cells.into_iter().map(Into::into).collect());
            }
        }
        let Settings { clients, size_bytes, .. } = self.quorate.get.settings;
        format!(
            "{} keys, values of {}, {clients} clients; load average {:.1}\n{}",
            units::grouped(self.keys),
            units::bytes(size_bytes),
            self.load_average,
            table.render(false)
        )
    }
}
