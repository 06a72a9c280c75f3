//! Explains what a command is waiting for, if it takes long.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate_client::{Error, Waiting};

use super::{plain, short};
use crate::{options::Global, output::units};

/// Waits longer than an election are explained.
const LONG: Duration = Duration::from_secs(5);

/// The shortest time between two explanations.
const AGAIN: Duration = Duration::from_secs(30);

/// For this long, a node's report about the leader explains more than the failure to reach another
/// node.
const REPORT_COUNTS: Duration = Duration::from_secs(10);

/// Turns a client's waits into explanations.
#[derive(Debug)]
pub struct Explainer {
    timeout: Duration,
    append_timeout: Duration,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    last_explanation: Option<Instant>,
    /// What a node last reported about the leader.
    leader_report: Option<(Instant, String)>,
    /// The last refusal by another cluster, which explains why the leader is not reached.
    wrong_cluster: Option<(Instant, String)>,
}

impl Explainer {
    /// For a command with these options.
    #[must_use]
    pub fn new(global: &Global) -> Self {
        let (timeout, append_timeout) = (global.timeout(), global.append_timeout());
        Self { timeout, append_timeout, state: Mutex::default() }
    }

    /// The explanation, if it is time for one.
    #[must_use]
    pub fn explain(&self, waiting: &Waiting<'_>) -> Option<String> {
        let mut state = self.state.lock();
        let now = Instant::now();
        let recent = |at: Instant, within| now.duration_since(at) < within;
        if let Some(report) = waiting.failure.and_then(leader_report) {
            state.leader_report = Some((now, report));
        }
        if let Some(failure) = waiting.failure.filter(|failure| failure.is_wrong_cluster()) {
            let report = format!("{}: {}", short(waiting.endpoint), failure.message());
            state.wrong_cluster = Some((now, report));
        }
        if waiting.since < LONG || state.last_explanation.is_some_and(|at| recent(at, AGAIN)) {
            return None;
        }
        state.last_explanation = Some(now);
        let wrong_cluster =
            state.wrong_cluster.as_ref().filter(|(at, _)| recent(*at, REPORT_COUNTS));
        let why = match (wrong_cluster.or(state.leader_report.as_ref()), waiting.failure) {
            (Some((at, why)), _) if recent(*at, REPORT_COUNTS) => why.clone(),
            (_, Some(failure)) => {
                format!("{}: {}", short(waiting.endpoint), plain(failure.message()))
            }
            (_, None) => format!("{} has not answered yet", short(waiting.endpoint)),
        };
        let limit = match waiting.rpc {
            // The tailer has its own limit.
            "Tail" => None,
            "AppendStream" => Some(self.append_timeout),
            _ => Some(self.timeout),
        };
        let end = limit.map_or_else(String::new, |limit| {
            format!("; giving up after {} (--timeout)", units::duration(limit))
        });
        Some(format!("waiting for {}: {why}{end}", units::duration(waiting.since)))
    }
}

fn leader_report(failure: &Error) -> Option<String> {
    match failure.leader().filter(|_| !failure.no_leader()) {
        // A hint without a term names just any replica.
        Some(leader) if leader.term == 0 => None,
        Some(leader) => Some(format!(
            "node {} leads, but nothing answers at its address {}",
            leader.node_id,
            short(&leader.address)
        )),
        None if failure.no_leader() => {
            let at = short(failure.endpoint().unwrap_or_default());
            Some(format!("{at}: {}", plain(failure.message())))
        }
        None => None,
    }
}
