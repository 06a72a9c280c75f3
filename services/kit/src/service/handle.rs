//! What one service uses of the runtime.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use quorate_logging::{REMIND_EVERY, Rate, Repeats, Verdict};
use tokio::{
    net::{TcpListener, TcpStream},
    time,
};

use super::{
    Cause, Metrics, Series, Step, presence::Shortfalls, runtime::Process, step::Work, stop::Phase,
    table,
};
use crate::{exit::Failure, output::units};

/// The pause when no connection can be accepted, mostly because too many files are open.
pub(super) const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Follows the last line that the rate allows.
const TOO_MANY: &str = "too many messages: the next ones are left out for a few seconds";

/// A value of the label `service`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServiceKind {
    /// `quorate gateway`.
    Http,
    /// `quorate gateway --kafka`.
    Kafka,
    /// `quorate archive run`.
    Archiver,
    /// `quorate mirror run`.
    Mirror,
}

impl ServiceKind {
    /// As written in a scrape.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Http => "http",
            Self::Kafka => "kafka",
            Self::Archiver => "archiver",
            Self::Mirror => "mirror",
        }
    }
}

/// One service of a process. Clones share everything.
#[derive(Clone, Debug)]
pub struct Service(Arc<State>);

#[derive(Debug)]
struct State {
    kind: ServiceKind,
    process: Arc<Process>,
    ready: AtomicBool,
    /// How many steps are failing for each cause.
    failing: Mutex<BTreeMap<(Cause, Work), usize>>,
    repeats: Mutex<Repeats>,
    last_progress: Series,
    shortfalls: Shortfalls,
}

impl Service {
    pub(super) fn new(kind: ServiceKind, process: Arc<Process>) -> Self {
        let metrics = &process.metrics;
        let name = kind.name();
        metrics.series(table::INFO, &[name, env!("CARGO_PKG_VERSION")]).set(1.0);
        metrics.series(table::START, &[name]).set(unix_seconds());
        // A rate misses the event that a series appears with.
        metrics.series(table::LINES_SUPPRESSED, &[name]);
        for cause in Cause::ALL {
            metrics.series(table::FAILURES, &[name, cause.name()]);
        }
        let last_progress = metrics.series(table::LAST_PROGRESS, &[name]);
        last_progress.set(unix_seconds());
        Self(Arc::new(State {
            kind,
            process,
            ready: AtomicBool::new(false),
            failing: Mutex::default(),
            repeats: Mutex::new(Repeats::new(Rate::SERVICE, REMIND_EVERY)),
            last_progress,
            shortfalls: Shortfalls::default(),
        }))
    }

    /// Which service this is.
    #[must_use]
    pub fn kind(&self) -> ServiceKind {
        self.0.kind
    }

    pub(super) fn process(&self) -> &Process {
        &self.0.process
    }

    pub(super) fn shortfalls(&self) -> &Shortfalls {
        &self.0.shortfalls
    }

    /// The metrics of the process.
    #[must_use]
    pub fn metrics(&self) -> &Metrics {
        &self.0.process.metrics
    }

    /// Whether the process serves metrics. If so, a service whose credentials are refused at its
    /// start stays up, so that an alert can name the cause. If not, only its exit would be noticed.
    #[must_use]
    pub fn is_monitored(&self) -> bool {
        self.0.process.is_monitored
    }

    /// Sets what `/readyz` answers until the process is asked to stop.
    pub fn set_ready(&self, ready: bool) {
        self.0.ready.store(ready, Ordering::Relaxed);
    }

    /// Whether the service is ready, and has not been asked to stop.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.0.ready.load(Ordering::Relaxed) && !self.is_leaving()
    }

    pub(super) fn is_leaving(&self) -> bool {
        *self.0.process.phase.borrow() > Phase::Running
    }

    /// Sets the metrics that follow from the service's state, before a scrape.
    pub(super) fn publish(&self) {
        let name = self.kind().name();
        self.metrics().series(table::READY, &[name]).set(self.is_ready().into());
        let dropped = self.metrics().series(table::LINES_DROPPED, &[name]);
        dropped.set_total(quorate_logging::dropped_lines());
        let causes = self.causes();
        for cause in Cause::ALL {
            let problem = self.metrics().series(table::PROBLEM, &[name, cause.name()]);
            problem.set(causes.contains(cause).into());
        }
    }

    /// Notes that the service has just done its work.
    pub fn progress(&self) {
        self.0.last_progress.set(unix_seconds());
    }

    /// Begins to track a kind of work that is repeated.
    #[must_use]
    pub fn step(&self) -> Step {
        Step::new(self.clone(), Work::Essential)
    }

    /// The same for the certificate of a listener.
    pub(super) fn listener_step(&self) -> Step {
        Step::new(self.clone(), Work::Listening)
    }

    /// The same for work that the service can do without. Its failures are logged and counted, but
    /// are not a problem of the service.
    #[must_use]
    pub fn optional_step(&self) -> Step {
        Step::new(self.clone(), Work::Optional)
    }

    /// Why steps are failing at the moment, without the causes that follow from another one.
    #[must_use]
    pub fn causes(&self) -> Vec<Cause> {
        let failing = self.0.failing.lock();
        let all = || failing.iter().filter(|(_, steps)| **steps > 0).map(|(failure, _)| *failure);
        let is_explained = |symptom: &Cause| {
            all().any(|(cause, work)| work == Work::Essential && cause.explains(*symptom))
        };
        let mut causes: Vec<Cause> = all().map(|(cause, _)| cause).collect();
        causes.dedup();
        causes.retain(|cause| !is_explained(cause));
        causes
    }

    pub(super) fn count_failure(&self, cause: Cause) {
        self.metrics().series(table::FAILURES, &[self.kind().name(), cause.name()]).add(1);
    }

    /// Notes that a step which failed for the cause `old` fails for `new`.
    pub(super) fn exchange_cause(&self, work: Work, old: Option<Cause>, new: Option<Cause>) {
        let mut failing = self.0.failing.lock();
        for (cause, change) in [(new, 1), (old, -1)] {
            let Some(cause) = cause else { continue };
            let steps = failing.entry((cause, work)).or_default();
            *steps = steps.checked_add_signed(change).expect("a step withdraws only its own cause");
        }
    }

    /// Publishes when a credential expires, in Unix seconds.
    pub fn credential_expires(&self, credential: &str, at: i64) {
        let labels = [self.kind().name(), credential];
        self.metrics().series(table::CREDENTIAL_EXPIRY, &labels).set(at as f64);
    }

    /// Logs an event. Clients can cause such lines, so their rate is limited.
    pub fn report(&self, text: &str) {
        let verdict = self.0.repeats.lock().admit_any(Instant::now());
        self.write(verdict, text);
    }

    /// Logs a problem that lasts, and that clients keep running into, once a minute.
    pub fn remind(&self, text: &str) {
        let verdict = self.0.repeats.lock().admit(text, Instant::now());
        self.write(verdict, text);
    }

    fn write(&self, verdict: Verdict, text: &str) {
        let output = self.0.process.output;
        if verdict == Verdict::LeaveOut {
            return self.metrics().series(table::LINES_SUPPRESSED, &[self.kind().name()]).add(1);
        }
        // The text may quote a client.
        output.remark(&text.replace(char::is_control, " "));
        if verdict == Verdict::WriteLast {
            output.remark(TOO_MANY);
        }
    }

    /// Returns when the service has to close its ports and finish its work: after SIGTERM or
    /// Ctrl-C, and the stop delay. Later calls return at once.
    pub async fn stopping(&self) {
        self.reaches(Phase::Stopping).await;
    }

    /// Returns after a second signal, which asks for an exit without finishing anything.
    pub async fn aborted(&self) -> Failure {
        self.reaches(Phase::Aborting).await;
        Failure::interrupted()
    }

    async fn reaches(&self, wanted: Phase) {
        let mut phase = self.0.process.phase.subscribe();
        phase.wait_for(|phase| *phase >= wanted).await.expect("the service holds the sender");
    }

    /// Serves each connection in a task of its own. Dropping the future closes the listener, and
    /// leaves those tasks running.
    pub async fn accept<F>(
        &self,
        listener: TcpListener,
        serve: impl Fn(TcpStream, SocketAddr) -> F,
    ) -> Infallible
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let connections = self.metrics().series(table::CONNECTIONS, &[self.kind().name()]);
        loop {
            let (stream, peer) = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(why) => {
                    self.remind(&format!("can't accept a connection: {why}"));
                    time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            // Answers should leave at once.
            if let Err(why) = stream.set_nodelay(true) {
                tracing::debug!(%peer, %why, "a connection ended before it was served");
            }
            let open = OpenConnection::new(connections.clone());
            let serving = serve(stream, peer);
            tokio::spawn(async move {
                serving.await;
                drop(open);
            });
        }
    }
}

/// Counts a connection until it is dropped, also by a task that panics.
struct OpenConnection(Series);

impl OpenConnection {
    fn new(connections: Series) -> Self {
        connections.add(1);
        Self(connections)
    }
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.0.subtract(1);
    }
}

fn unix_seconds() -> f64 {
    units::now_ms() as f64 / 1000.0
}
