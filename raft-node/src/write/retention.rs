//! Enforces the retention of a group's logs (`quorate_state_machine::retention`).
//!
//! The replicated state lists the logs that are due, the most urgent first, so nothing is searched.
//! The leader proposes a check of them; apply decides what expires.
//!
//! Appends wait for whatever is applied before them. So the logs that are due are spread over the
//! second until the next scan of the list, a few to an entry, and the leader reads beforehand what
//! apply will need from its disk.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use quorate_state_machine::{
    clock::Stamp,
    command::{Command, Retain},
    types::{Incarnation, LogName, TimestampMs},
    view::ViewError,
};

use super::{
    admission::Admission,
    chores::{Chore, Step},
    grace::Grace,
    proposer::Proposer,
    stamps::Stamps,
};
use crate::{
    raft::group::{Group, Role},
    runtime,
};

/// Time between scans of the list.
const EVERY: Duration = Duration::from_secs(1);

/// Time between portions of the list.
const STEP: Duration = Duration::from_millis(10);

/// Portions that a list is divided into. They fit into [`EVERY`] with some time to spare.
const STEPS: usize = 80;

/// The fewest logs in a portion, because on an idle group each portion costs an entry.
const SMALLEST_PORTION: usize = 32;

/// Logs that are taken from the list at a time. If there are more, the next page follows at once.
const PAGE: usize = STEPS * 256;

/// Maximum logs that are proposed and not yet answered. Portions don't wait for each other, so that
/// slow commits don't make records stay longer.
const ON_THEIR_WAY: usize = 512;

const _: () = assert!(PAGE / STEPS <= ON_THEIR_WAY, "a portion can be on its way");
const _: () = assert!(STEP.as_millis() * (STEPS as u128) < EVERY.as_millis());

/// A row of the list.
type Due = (TimestampMs, LogName, Incarnation);

/// Enforces the group's retention until its core stops.
pub async fn run(
    group: Group,
    proposer: Proposer,
    admission: Admission,
    stamps: Arc<Stamps>,
    grace: Arc<Grace>,
) {
    // Busy logs are due again at once, and are listed before all others. So each pass goes to the end of the list.
    let mut after = None;
    while group.vitals().stopped.is_none() {
        let due = match group.role() == Role::Leader {
            true => due(&group, after, &stamps, grace.clone()).await,
            false => Ok(Vec::new()),
        };
        let due = due.unwrap_or_else(|error| {
            tracing::error!(group = group.id.0, %error, "can't read which logs are due");
            Vec::new()
        });
        after = due.get(PAGE - 1).map(|(at, _, log)| (*at, *log));
        let portions = carry_out(&group, &due, &proposer, &admission, &stamps);
        match after {
            Some(_) => portions.await,
            None => tokio::join!(portions, runtime::next_beat(EVERY)).0,
        }
    }
}

/// Brings the oldest batches of these logs into memory. Returns the logs that have to wait for a
/// repair: a key that is damaged on all replicas would stop apply, and with it the whole group.
async fn read_ahead(group: &Group, logs: &[Due], stamp: Stamp) -> BTreeSet<Incarnation> {
    let store = group.store();
    let mut damaged = group.state().damage.lost_keys.lock().clone();
    let is_unread = |log: &Incarnation| !store.knows_oldest(*log) && !damaged.contains(log);
    let logs: Vec<Due> = logs.iter().filter(|(.., log)| is_unread(log)).cloned().collect();
    if logs.is_empty() {
        return damaged;
    }
    let group = group.id.0;
    let read = move || {
        let view = store.view().map_err(ViewError::from);
        let preview = |name: &LogName| {
            let view = view.as_ref().map_err(ViewError::clone)?;
            match view.log(name)?.and_then(|log| log.retention) {
                Some(retention) => view.first_kept(name, &retention, stamp).map(drop),
                None => Ok(()),
            }
        };
        for (_, name, log) in &logs {
            if let Err(error) = preview(name) {
                tracing::error!(group, %error, "can't read the oldest records of a log");
                damaged.extend(error.is_damage().then_some(*log));
            }
        }
        damaged
    };
    runtime::blocking(read).await
}

/// Proposes a check of these logs, portion by portion, for as long as this node leads.
async fn carry_out(
    group: &Group,
    mut logs: &[Due],
    proposer: &Proposer,
    admission: &Admission,
    stamps: &Stamps,
) {
    let portion = logs.len().div_ceil(STEPS).max(SMALLEST_PORTION);
    let mut steps: VecDeque<Step<'_>> = VecDeque::new();
    while !logs.is_empty() && group.role() == Role::Leader {
        let (began, some) = (runtime::now(), &logs[..portion.min(logs.len())]);
        let damaged = read_ahead(group, some, stamps.now()).await;
        for step in steps.drain(..(steps.len() + some.len()).saturating_sub(ON_THEIR_WAY)) {
            step.accepted().await;
        }
        for (_, name, incarnation) in some {
            if damaged.contains(incarnation) {
                logs = &logs[1..];
                continue;
            }
            let command = Command::Retain(Retain { name: name.clone(), incarnation: *incarnation });
            // At the admission limit, the rest waits for the next portion.
            let Some(step) = Chore::Retention.submit(command, proposer, admission) else { break };
            steps.push_back(step);
            logs = &logs[1..];
        }
        runtime::sleep(STEP.saturating_sub(began.elapsed())).await;
    }
    for step in steps {
        step.accepted().await;
    }
}

async fn due(
    group: &Group,
    after: Option<(TimestampMs, Incarnation)>,
    stamps: &Stamps,
    grace: Arc<Grace>,
) -> Result<Vec<Due>, ViewError> {
    let view = group.view()?;
    let until = stamps.date(&view);
    let search = move || {
        let due = view.due(after, until, PAGE)?;
        grace.admit(&view, due, |(.., log)| *log)
    };
    runtime::blocking(search).await
}
