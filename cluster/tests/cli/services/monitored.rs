//! A service that runs with `--metrics`.

use std::{fs, path::Path, process::Command, thread};

use quorate_kit::service::Cause;
use quorate_local::{
    Ports, Process,
    metrics::{self, Metrics},
};

use crate::cluster::{self, Cluster, TIMEOUT};

/// It is killed when this is dropped.
pub struct Monitored {
    pub process: Process,
    /// The value of the label `service`.
    kind: &'static str,
    /// Of its metrics and probes.
    pub address: String,
    /// Where it serves its clients, if it is a gateway.
    pub clients: String,
    _ports: Ports,
}

impl Monitored {
    /// Adds `--metrics` to the command, and the address of a gateway. Waits until the service is
    /// alive.
    pub fn start(cluster: &Cluster, kind: &'static str, mut command: Command) -> Self {
        let ports = Ports::reserve(2).expect("free ports");
        let address = format!("127.0.0.1:{}", ports.first());
        let clients = format!("127.0.0.1:{}", ports.first() + 1);
        command.args(["--metrics", &address]).env("NO_PROXY", "127.0.0.1");
        if kind == "http" {
            command.args(["--listen", &clients]);
        } else if kind == "kafka" {
            command.args(["--kafka", &clients]);
        }
        let mut process = Process::new(cluster.path(&format!("{kind}-{}.log", ports.first())));
        process.start(command).expect("quorate starts");
        let this = Self { process, kind, address, clients, _ports: ports };
        this.wait(cluster, "the service has metrics", || {
            get(&this.address, "/metrics").is_some_and(|(_, text)| text.contains("_service_info"))
        });
        this
    }

    /// Waits for a condition, during which the service must not exit.
    #[track_caller]
    pub fn wait(&self, cluster: &Cluster, what: &str, holds: impl Fn() -> bool) {
        cluster.wait(what, |_| {
            assert!(self.process.is_running(), "the service has exited before: {what}");
            holds()
        });
    }

    /// The status and the body of an answer from the port for metrics.
    #[track_caller]
    pub fn get(&self, path: &str) -> (u16, String) {
        get(&self.address, path).expect("the service answers")
    }

    /// One sample, by its name with its labels. 0 if it is missing.
    pub fn metric(&self, sample: &str) -> f64 {
        Metrics::parse(&self.get("/metrics").1).get(sample)
    }

    /// A sample of `quorate_service_NAME`, with these labels after `service`.
    pub fn common(&self, name: &str, labels: &str) -> f64 {
        self.metric(&format!("quorate_service_{name}{{service=\"{}\"{labels}}}", self.kind))
    }

    /// The causes in `quorate_service_problem`.
    pub fn problems(&self) -> Vec<&'static str> {
        let metrics = Metrics::parse(&self.get("/metrics").1);
        let lasts = |cause: &&str| {
            let labels = format!("service=\"{}\",cause=\"{cause}\"", self.kind);
            metrics.get(&format!("quorate_service_problem{{{labels}}}")) == 1.0
        };
        Cause::ALL.iter().map(|cause| cause.name()).filter(lasts).collect()
    }

    /// Waits until this is the service's only problem.
    #[track_caller]
    pub fn wait_for_problem(&self, cluster: &Cluster, cause: &str) {
        self.wait(cluster, cause, || self.problems() == [cause]);
        assert_eq!(self.get("/livez").0, 200);
    }

    /// Waits until the service is ready, and has no problem.
    #[track_caller]
    pub fn wait_until_well(&self, cluster: &Cluster) {
        let is_well = || self.get("/readyz").0 == 200 && self.problems().is_empty();
        self.wait(cluster, "the service is ready and has no problem", is_well);
    }

    /// Waits until the service has exited, and returns its exit code.
    #[track_caller]
    pub fn exit_code(&self, cluster: &Cluster) -> Option<i32> {
        cluster.wait("the service exits", |_| self.process.exited().is_some());
        self.process.exited().expect("waited for").code()
    }

    /// What it has written to stdout and stderr.
    pub fn log(&self) -> String {
        self.process.output().expect("a file")
    }
}

impl Drop for Monitored {
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("The service's output:\n{}", self.process.last_lines(40));
            let scrape = get(&self.address, "/metrics").unwrap_or_default().1;
            let problems =
                scrape.lines().filter(|line| line.starts_with("quorate_service_problem"));
            problems.filter(|line| line.ends_with(" 1")).for_each(|line| eprintln!("{line}"));
        }
    }
}

/// The status and the body of the answer. `None` if the port is closed.
pub fn get(address: &str, path: &str) -> Option<(u16, String)> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let answer = async { tokio::time::timeout(TIMEOUT, metrics::get(address, path)).await };
    runtime.expect("a runtime").block_on(answer).expect("an answer in time").ok()
}

/// `quorate` for a secured cluster, without the administrator's certificate.
pub fn unprivileged(cluster: &Cluster, args: &[&str]) -> Command {
    let mut command = cluster::program(cluster.endpoints(), args);
    command.env("QUORATE_CA", cluster.path("certs/ca.pem"));
    command
}

/// Replaces a file in one step, as Kubernetes does.
pub fn replace(file: &Path, content: &str) {
    let new = file.with_extension("new");
    fs::write(&new, content).expect("a file");
    fs::rename(new, file).expect("the same folder");
}
