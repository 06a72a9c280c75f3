//! The loads: rows of runs that are compared with each other. Each run is a command line of this program,
//! so that it can be repeated alone.

use super::super::systems::{Id, Running};

/// The numbers of clients in the rows of appends.
const CALLERS: [u32; 4] = [1, 64, 256, 1024];
/// The sizes of values in the rows of appends.
const SIZES: [u32; 2] = [128, 1024];
/// The number of clients in the rows of reads.
const READERS: u32 = 64;
/// The number of records to read from, each appended alone.
const STORED: u32 = 20_000;
/// Unanswered requests on each stream.
const STREAM_IN_FLIGHT: u32 = 64;

/// What a run measures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    System(Id),
    /// The disk alone.
    Disk,
}

/// One measurement in a row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bench {
    /// What it measures.
    pub target: Target,
    /// Its name, if the row has several for one system.
    pub variant: &'static str,
    /// The arguments after `quorate-bench`, without endpoints and times.
    pub args: Vec<String>,
    /// The nodes that get the requests.
    pub ask: Ask,
}

/// The nodes of a system that get the requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ask {
    /// Those that need not forward writes.
    Writers,
    All,
    /// All before the measurement, and then only the last one.
    Last,
}

/// Runs that are compared with each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// Its group, for `--only`: append, batches, groups, read or replicas.
    pub group: &'static str,
    pub title: String,
    /// Size of each value.
    pub size: u32,
    /// Unanswered requests at a time.
    pub callers: u32,
    /// Its measurements, in the order of the table.
    pub benches: Vec<Bench>,
}

/// All rows.
#[must_use]
pub fn rows() -> Vec<Row> {
    let mut rows = Vec::new();
    for callers in CALLERS {
        rows.extend(SIZES.map(|size| appends(callers, size)));
    }
    rows.extend(SIZES.map(batches));
    rows.push(groups());
    rows.push(linearizable());
    rows.push(any_replica());
    rows.push(replicas());
    rows
}

fn bench(target: Target, variant: &'static str, ask: Ask, args: &str) -> Bench {
    let args = args.split_whitespace().map(str::to_owned).collect();
    Bench { target, variant, args, ask }
}

fn appends(callers: u32, size: u32) -> Row {
    use Target::System;
    let load = format!("--clients {callers} --size {size}B");
    let to = |id, variant, name: &str| {
        bench(System(id), variant, Ask::Writers, &format!("{name} {load}"))
    };
    let mut benches = vec![to(Id::Quorate, "SDK append", "append --mode sdk")];
    benches.push(to(Id::Quorate, "unary append", "append --mode unary"));
    if callers >= STREAM_IN_FLIGHT {
        let streams = callers / STREAM_IN_FLIGHT;
        let args = format!(
            "append --mode stream --clients {streams} --in-flight {STREAM_IN_FLIGHT} --size {size}B"
        );
        benches.push(bench(System(Id::Quorate), "stream", Ask::Writers, &args));
    }
    benches.push(to(Id::Etcd, "", "etcd-put"));
    benches.push(to(Id::NatsAlways, "", "nats-publish"));
    benches.push(to(Id::NatsDefault, "", "nats-publish"));
    benches.push(to(Id::Redis, "", "redis-xadd"));
    if callers == 1 {
        benches.push(bench(Target::Disk, "", Ask::All, &format!("disk --size {size}B")));
    }
    let title = match callers {
        1 => format!("append, one at a time, {}", bytes(size)),
        n => format!("append, {n} at a time, {}", bytes(size)),
    };
    Row { group: "append", title, size, callers, benches }
}

fn bytes(size: u32) -> String {
    match size {
        1024 => "1 KiB".into(),
        n => format!("{n} B"),
    }
}

/// The same number of unacknowledged records for all systems. Quorate's client sends them in batches; the
/// others have no batches of messages that are acknowledged one by one.
fn batches(size: u32) -> Row {
    use Target::System;
    let (clients, in_flight, batch) = (4, 8, 64);
    let args = format!(
        "append --mode stream --clients {clients} --in-flight {in_flight} --batch {batch} --size {size}B"
    );
    let callers = clients * in_flight * batch;
    let nats = format!("nats-publish --clients {callers} --size {size}B");
    let benches = vec![
        bench(System(Id::Quorate), "64 records a request", Ask::Writers, &args),
        bench(System(Id::NatsAlways), "", Ask::Writers, &nats),
        bench(System(Id::NatsDefault), "", Ask::Writers, &nats),
    ];
    let size_text = bytes(size);
    let title = format!("append, {callers} records at a time, in batches if possible, {size_text}");
    Row { group: "batches", title, size, callers, benches }
}

/// Whether several groups on a node slow each other down: they share its log and its disk.
fn groups() -> Row {
    let args = "append --mode stream --clients 64 --in-flight 16 --logs 64 --size 1024B";
    let of = |id, variant| bench(Target::System(id), variant, Ask::All, args);
    let benches = vec![of(Id::Quorate, "one group"), of(Id::QuorateGroups, "")];
    let title = "append to 64 logs, 1024 at a time, 1 KiB".into();
    Row { group: "groups", title, size: 1024, callers: 1024, benches }
}

fn linearizable() -> Row {
    let load = format!("--clients {READERS} --size 128B");
    let quorate = |mode: &str| format!("read --mode {mode} {load} --records {STORED}");
    let etcd = format!("etcd-range {load} --keys {STORED}");
    let benches = vec![
        bench(Target::System(Id::Quorate), "SDK read", Ask::All, &quorate("sdk")),
        bench(Target::System(Id::Quorate), "unary read", Ask::All, &quorate("unary")),
        bench(Target::System(Id::Etcd), "", Ask::All, &etcd),
    ];
    let title = format!("linearizable read of one record, {READERS} at a time, 128 B");
    Row { group: "read", title, size: 128, callers: READERS, benches }
}

fn any_replica() -> Row {
    let load = format!("--clients {READERS} --size 128B");
    let quorate = |variant, mode: &str, level: &str| {
        let args = format!("read --mode {mode} {load} --records {STORED} --consistency {level}");
        bench(Target::System(Id::Quorate), variant, Ask::All, &args)
    };
    let benches = vec![
        quorate("SDK, eventual", "sdk", "eventual"),
        quorate("SDK, at most 1 s old", "sdk", "bounded:1s"),
        quorate("unary, eventual", "unary", "eventual"),
        quorate("unary, at most 1 s old", "unary", "bounded:1s"),
        bench(
            Target::System(Id::Etcd),
            "serializable",
            Ask::All,
            &format!("etcd-range {load} --keys {STORED} --serializable"),
        ),
    ];
    let title = format!("read of one record from any replica, {READERS} at a time, 128 B");
    Row { group: "read", title, size: 128, callers: READERS, benches }
}

/// On one machine, all replicas share the processors. This shows the overhead of using all of them, not
/// what three machines would achieve.
fn replicas() -> Row {
    let load = format!("--clients {READERS} --size 128B --records {STORED}");
    let args = format!("read {load} --consistency bounded:1s");
    let of = |variant, ask| bench(Target::System(Id::Quorate), variant, ask, &args);
    let benches = vec![of("one replica", Ask::Last), of("three replicas", Ask::All)];
    let title = format!("read at most 1 s old, {READERS} at a time, 128 B");
    Row { group: "replicas", title, size: 128, callers: READERS, benches }
}

impl Bench {
    /// The arguments of this program for the run.
    #[must_use]
    pub fn command(&self, system: Option<&Running>, disk: &std::path::Path) -> Vec<String> {
        let mut command = self.args.clone();
        let Some(system) = system else {
            command.extend(["--dir".into(), disk.display().to_string()]);
            return command;
        };
        let endpoints = match self.ask {
            Ask::Writers => &system.writers,
            Ask::All | Ask::Last => &system.endpoints,
        };
        command.extend(["--endpoints".into(), endpoints.join(",")]);
        if let (Ask::Last, Some(last)) = (self.ask, system.endpoints.last()) {
            command.extend(["--node".into(), last.clone()]);
        }
        command
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::args::Cli;

    fn system(id: Id) -> Running {
        Running {
            id,
            name: "",
            version: String::new(),
            settings: "",
            acknowledges: "",
            endpoints: vec!["http://a:1".into(), "http://b:2".into()],
            writers: vec!["http://a:1".into()],
            nodes: Vec::new(),
            arguments: Vec::new(),
        }
    }

    /// Otherwise a comparison would fail after half an hour.
    #[test]
    fn every_command_line_is_valid() {
        let mut names = Vec::new();
        for row in rows() {
            for bench in &row.benches {
                let system = match bench.target {
                    Target::System(id) => Some(system(id)),
                    Target::Disk => None,
                };
                let mut words = vec!["quorate-bench".to_owned()];
                words.extend(bench.command(system.as_ref(), std::path::Path::new("/d")));
                if let Err(e) = Cli::try_parse_from(&words) {
                    panic!("{words:?}: {e}");
                }
                names.push((row.title.clone(), bench.target, bench.variant));
            }
        }
        let count = names.len();
        for i in 1..count {
            assert!(!names[..i].contains(&names[i]), "{:?} twice", names[i]);
        }
    }

    /// All systems in a row have the same number of unanswered records.
    #[test]
    fn a_row_is_fair() {
        let value = |bench: &Bench, option: &str| {
            let at = bench.args.iter().position(|a| a == option)?;
            bench.args[at + 1].trim_end_matches('B').parse::<u32>().ok()
        };
        for row in rows().iter().filter(|row| ["append", "batches"].contains(&row.group)) {
            for bench in &row.benches {
                let clients = value(bench, "--clients").unwrap_or(1);
                let in_flight = value(bench, "--in-flight").unwrap_or(1);
                let records = clients * in_flight * value(bench, "--batch").unwrap_or(1);
                assert_eq!(records, row.callers, "{}: {bench:?}", row.title);
                assert_eq!(value(bench, "--size"), Some(row.size), "{}: {bench:?}", row.title);
            }
        }
    }
}
