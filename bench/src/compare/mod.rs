//! `quorate-bench compare`: the same loads for several systems on this machine, in turns.
//!
//! [`loads`] lists the measurements, [`start`] starts the systems, [`sample`] watches the servers,
//! [`summary`] has the medians, [`document`] the results, [`markdown`] and [`chart`] present them.
//! [`outages`] kills leaders and overloads Quorate. Every run is a new process of this program, whose
//! command line can be repeated alone.

mod chart;
mod document;
mod loads;
mod markdown;
mod outages;
mod sample;
mod start;
mod summary;

use std::{
    path::Path,
    process::Stdio,
    time::{Duration, SystemTime},
};

use quorate_kit::{
    exit::Failure,
    output::{Output, json_text, units},
    shell,
};

use self::{
    document::{Comparison, Entry, Machine, RowResult},
    loads::{Bench, Row, Target},
    sample::{Samples, machine_busy},
    start::{Missing, start},
    summary::{OneRun, Summary},
};
use super::{
    data::Data, local_cluster::load_average, report::Report, spread::Spread, systems::Running,
};
use crate::args::CompareArgs;

/// The pause between two runs, so that flushes and compactions of one are not measured with the next.
const REST: Duration = Duration::from_millis(500);

/// The disk's name in tables.
const DISK: &str = "the disk alone (append + fdatasync)";

/// Runs the comparison.
///
/// # Errors
/// No system can be started, or the results can't be written.
pub async fn run(args: &CompareArgs, output: Output) -> Result<(), Failure> {
    let rows = chosen(&args.only)?;
    let data = Data::make(&args.data, "compare")?;
    let load_average_before = load_average();
    let (began, date) = (std::time::Instant::now(), now());
    let mut comparison = Comparison {
        date,
        command: command(),
        machine: Machine::this(data.path()),
        rounds: args.rounds,
        duration_s: args.duration.as_secs_f64(),
        warm_up_s: args.warm_up.as_secs_f64(),
        load_average_before,
        others_busy_cores: None,
        systems: Vec::new(),
        rows: Vec::new(),
        failover: Vec::new(),
        overload: None,
    };
    for row in &rows {
        // Every row starts with empty systems, so that earlier rows don't slow it down or fill the disk.
        let of_row = Data::make(data.path(), "row")?;
        let (mut systems, missing) = start(args, row, of_row.path(), output).await?;
        let result = measure(row, args, &mut systems, &missing, of_row.path(), output).await;
        for system in &systems {
            if !comparison.systems.iter().any(|known| known.name == system.name) {
                comparison.systems.push(system.into());
            }
        }
        comparison.rows.push(result);
        let entries = comparison.rows.iter().flat_map(|r| &r.entries);
        comparison.others_busy_cores =
            Spread::of(entries.flat_map(|e| &e.runs).filter_map(|r| r.others_busy_cores));
        // After each row, so that an interruption doesn't lose the results so far.
        write(&comparison, data.path(), &args.out)?;
    }
    if wants(&args.only, FAILOVER) {
        comparison.failover = outages::failover(args, data.path(), output).await?;
        write(&comparison, data.path(), &args.out)?;
    }
    if wants(&args.only, OVERLOAD) {
        match outages::overload(args, data.path(), output).await {
            Ok(overload) => comparison.overload = Some(overload),
            // The other results are still useful.
            Err(failure) if comparison.has_figures() => {
                output.note(&format!("  {}", failure.what));
            }
            Err(failure) => return Err(failure),
        }
        write(&comparison, data.path(), &args.out)?;
    }
    if !comparison.has_figures() {
        let mut entries = comparison.rows.iter().flat_map(|row| &row.entries);
        let why = entries.find_map(|entry| entry.trouble.as_deref());
        let why = why.unwrap_or("there is no program of any system");
        return Err(Failure::refused(format!("nothing was measured: {why}")));
    }
    output.note(&format!("done in {}", units::duration(began.elapsed())));
    match output.is_json() {
        true => output.print(&(without(json_text(&comparison, true), data.path()) + "\n")),
        false => output.print(&without(markdown::page(&comparison), data.path())),
    }
}

/// Measurements that start their own nodes, and are not rows.
const FAILOVER: &str = "failover";
const OVERLOAD: &str = "overload";

fn wants(only: &[String], group: &str) -> bool {
    only.is_empty() || only.iter().any(|name| name == group)
}

fn chosen(only: &[String]) -> Result<Vec<Row>, Failure> {
    let all = loads::rows();
    let mut groups: Vec<&str> = all.iter().map(|row| row.group).collect();
    groups.extend([FAILOVER, OVERLOAD]);
    if let Some(unknown) = only.iter().find(|name| !groups.contains(&name.as_str())) {
        groups.dedup();
        let what = format!("--only {unknown} is unknown; choose from {}", groups.join(", "));
        return Err(Failure::usage(what));
    }
    Ok(all.into_iter().filter(|row| wants(only, row.group)).collect())
}

/// Measures a row, round by round.
async fn measure(
    row: &Row,
    args: &CompareArgs,
    systems: &mut [Running],
    missing: &[Missing],
    data: &Path,
    output: Output,
) -> RowResult {
    output.note(&row.title);
    let mut result = RowResult::new(row);
    // Each with its index in the result.
    let mut benches: Vec<(usize, &Bench)> = Vec::new();
    for bench in &row.benches {
        let (system, trouble) = match bench.target {
            Target::Disk => (DISK, None),
            Target::System(id) => {
                let running = systems.iter().find(|s| s.id == id).map(|s| (s.name, None));
                let missing = missing.iter().find(|m| m.id == id);
                match running.or(missing.map(|m| (m.name, Some(m.why.clone())))) {
                    Some(named) => named,
                    None => continue,
                }
            }
        };
        if trouble.is_none() {
            benches.push((result.entries.len(), bench));
        }
        let (system, variant) = (system.to_owned(), bench.variant.to_owned());
        let (command, runs) = (String::new(), Vec::new());
        result.entries.push(Entry { system, variant, command, summary: None, trouble, runs });
    }
    for round in 1..=args.rounds {
        for (place, bench) in &benches {
            let entry = &mut result.entries[*place];
            let system = systems.iter_mut().find(|s| bench.target == Target::System(s.id));
            match one_run(round, bench, args, system, data, entry).await {
                Ok(run) => entry.runs.push(run),
                Err(failure) => {
                    output.note(&format!("  {}: {}", entry.name(), failure.what));
                    entry.trouble.get_or_insert(failure.what);
                }
            }
            tokio::time::sleep(REST).await;
        }
    }
    for entry in &mut result.entries {
        entry.summary = Summary::of(&entry.runs);
        if let Some(summary) = &entry.summary {
            let rate = units::rounded(summary.records_per_s.median);
            let (p50, p99) = (summary.p50_us.median, summary.p99_us.median);
            let times = format!("{} p50, {} p99", units::micros(p50), units::micros(p99));
            output.note(&format!("  {:<44}{rate:>10} records/s   {times}", entry.name()));
        }
    }
    result
}

/// Runs this program for one measurement, and watches the servers.
async fn one_run(
    round: u32,
    bench: &Bench,
    args: &CompareArgs,
    mut system: Option<&mut Running>,
    data: &Path,
    entry: &mut Entry,
) -> Result<OneRun, Failure> {
    if let Some(failure) = system.as_mut().and_then(|s| s.ended()) {
        return Err(failure);
    }
    let mut words = bench.command(system.as_deref(), data);
    let ms = |time: Duration| format!("{}ms", time.as_millis());
    words.extend(["--duration".into(), ms(args.duration), "--warm-up".into(), ms(args.warm_up)]);
    entry.command = format!("quorate-bench {}", shell::command(&words));
    words.extend(["--output".into(), "json".into()]);
    let exe = std::env::current_exe().map_err(|e| Failure::refused(e.to_string()))?;
    let mut child = tokio::process::Command::new(exe);
    child.args(words).stdin(Stdio::null()).kill_on_drop(true);
    let before = Busy::now(system.as_deref());
    let began = std::time::Instant::now();
    let output = child.output();
    tokio::pin!(output);
    let mut samples = Samples::default();
    let mut look = tokio::time::interval(sample::EVERY);
    let ended = loop {
        tokio::select! {
            ended = &mut output => break ended,
            _ = look.tick() => watch(&mut samples, system.as_deref()),
        }
    };
    watch(&mut samples, system.as_deref());
    let ended = ended.map_err(|e| Failure::refused(format!("the load generator: {e}")))?;
    if !ended.status.success() {
        return Err(refusal(&ended.stderr));
    }
    let report: Report = serde_json::from_slice(&ended.stdout)
        .map_err(|e| Failure::refused(format!("the load generator's report: {e}")))?;
    let used = samples.used(report.began_unix_ms, report.elapsed_s);
    let others = Busy::now(system.as_deref()).others_since(&before, began.elapsed());
    Ok(OneRun::new(round, report, used, others))
}

fn watch(samples: &mut Samples, system: Option<&Running>) {
    // If a server has ended, the run itself fails.
    if let Some(Ok(usage)) = system.map(Running::usage) {
        samples.add(SystemTime::now(), usage);
    }
}

/// The load generator's error message, without the JSON.
fn refusal(stderr: &[u8]) -> Failure {
    let document: Option<serde_json::Value> = serde_json::from_slice(stderr).ok();
    let message = document.as_ref().and_then(|d| d["error"]["message"].as_str());
    let text = String::from_utf8_lossy(stderr);
    Failure::refused(message.unwrap_or(text.trim()))
}

/// Processor time since the machine was started.
struct Busy {
    machine: Option<Duration>,
    servers: Duration,
    load_generator: Duration,
}

impl Busy {
    fn now(system: Option<&Running>) -> Self {
        let stat = std::fs::read_to_string("/proc/stat").unwrap_or_default();
        let servers = system.and_then(|s| s.usage().ok()).unwrap_or_default().cpu;
        Self { machine: machine_busy(&stat), servers, load_generator: children() }
    }

    /// How many processors other programs used on average.
    fn others_since(&self, before: &Self, elapsed: Duration) -> Option<f64> {
        let all = self.machine?.saturating_sub(before.machine?);
        let ours = self.servers.saturating_sub(before.servers)
            + self.load_generator.saturating_sub(before.load_generator);
        Some(all.saturating_sub(ours).as_secs_f64() / elapsed.as_secs_f64().max(1e-3))
    }
}

/// The processor time of this process's children that have ended.
fn children() -> Duration {
    // SAFETY: getrusage fills in the struct, for which zeroes are valid.
    let usage = unsafe {
        let mut usage: libc::rusage = std::mem::zeroed();
        libc::getrusage(libc::RUSAGE_CHILDREN, &raw mut usage);
        usage
    };
    let time = |t: libc::timeval| {
        Duration::from_secs(t.tv_sec as u64) + Duration::from_micros(t.tv_usec as u64)
    };
    time(usage.ru_utime) + time(usage.ru_stime)
}

fn now() -> String {
    jiff::Timestamp::now().strftime("%Y-%m-%d %H:%M UTC").to_string()
}

/// The command line, without directories that only this machine has.
fn command() -> String {
    match std::env::var("QUORATE_COMPARE_COMMAND") {
        Ok(front) if !front.is_empty() => {
            front.split(' ').map(portable).collect::<Vec<_>>().join(" ")
        }
        _ => {
            let typed = std::env::args().skip(1).map(|word| portable(&word));
            shell::command(std::iter::once("quorate".to_owned()).chain(typed))
        }
    }
}

/// A word of the command line; only the last part if it is an absolute path.
fn portable(word: &str) -> String {
    let (option, value) = match word.split_once('=') {
        Some((option, value)) => (format!("{option}="), value),
        None => (String::new(), word),
    };
    match value.strip_prefix('/') {
        Some(path) => option + path.rsplit('/').next().unwrap_or_default(),
        None => word.to_owned(),
    }
}

/// Removes the directory of the servers' data from a text.
fn without(text: String, data: &Path) -> String {
    text.replace(&*data.to_string_lossy(), "DATA")
}

fn write(comparison: &Comparison, data: &Path, out: &Path) -> Result<(), Failure> {
    let files = [
        ("compare.json", json_text(comparison, false) + "\n"),
        ("compare.md", markdown::page(comparison)),
        ("compare.svg", chart::svg(comparison)),
    ];
    std::fs::create_dir_all(out)
        .and_then(|()| {
            let mut files = files.into_iter();
            files.try_for_each(|(name, text)| std::fs::write(out.join(name), without(text, data)))
        })
        .map_err(|e| Failure::refused(format!("{}: {e}", out.display())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_of_this_machine_are_removed() {
        let table = [
            ("--etcd", "--etcd"),
            ("/usr/bin/etcd", "etcd"),
            ("--out=/home/me/figures", "--out=figures"),
            ("docs/performance", "docs/performance"),
            ("--set=a=b", "--set=a=b"),
        ];
        for (word, want) in table {
            assert_eq!(portable(word), want);
        }
        let text = without(
            "quorate-bench disk --dir /run/x/compare-7/row-7".into(),
            Path::new("/run/x/compare-7"),
        );
        assert_eq!(text, "quorate-bench disk --dir DATA/row-7");
    }

    #[test]
    fn unknown_groups_are_refused() {
        let only = |name: &str| chosen(&[name.to_owned()]).map(|rows| rows.len());
        assert_eq!((only("failover").unwrap(), only("groups").unwrap()), (0, 1));
        let refusal = only("nothing").unwrap_err();
        assert!(refusal.what.contains("append, batches, groups, read"), "{}", refusal.what);
    }
}
