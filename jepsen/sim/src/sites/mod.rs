//! Runs with three clusters: site 0 writes, site 1 mirrors it, and site 2 mirrors site 1. The first two change roles.
//!
//! - [`programs`]: runners, the operator and an outbox, on hosts of their own; `transport`: how they reach the nodes.
//! - [`verdict`]: the checks.
//! - This file: what the operator is asked to do, the load, and when the sites agree.

pub mod programs;
mod transport;
pub mod verdict;

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    time::Duration,
};

use quorate_proto::v1::{self as wire, log_service_server::LogService};
use quorate_raft_node::runtime;

use crate::{
    cluster::{self, Cluster, Shape},
    host, rpc,
    schedule::Theme,
    settle,
    workload::{self, Mix},
    world::{self, CLIENTS, HostId},
};

/// What the operator does. It repeats that until it succeeds, also after a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    Create,
    Switch,
    Promote,
    Rejoin,
    LiftBound,
}

thread_local! {
    static ORDER: Cell<Option<Order>> = const { Cell::new(None) };
    static WRITING: Cell<u64> = const { Cell::new(0) };
    /// The last problem of each host, for reports.
    static PROBLEMS: RefCell<BTreeMap<HostId, String>> = const { RefCell::new(BTreeMap::new()) };
}

/// The site that writes, as of the operator's last finished order.
#[must_use]
pub fn writing() -> u64 {
    WRITING.get()
}

/// The operator's unfinished order.
#[must_use]
pub fn ordered() -> Option<Order> {
    ORDER.get()
}

/// Gives the operator an order. `None`: it is busy.
#[must_use]
pub fn order(order: Order) -> Option<()> {
    ordered().is_none().then(|| {
        ORDER.set(Some(order));
        verdict::changing((order == Order::Switch).then_some(1 - writing()));
    })
}

/// Has the bound on loss removed. With one, even an idle source logs confirmations, and never stands still.
pub fn lift_bound() {
    assert_eq!(ORDER.replace(Some(Order::LiftBound)), None, "invariant: the operator has finished");
}

fn problem(host: HostId, what: String) {
    world::trace(format_args!("n{host}: {what}"));
    PROBLEMS.with_borrow_mut(|all| all.insert(host, what));
}

/// The operator's order and the last problems.
#[must_use]
pub fn describe() -> String {
    PROBLEMS.with_borrow(|problems| format!("order {:?}, {problems:?}", ordered()))
}

/// Starts the programs, and has the links created.
pub fn start(cluster: &mut Cluster, theme: Theme) {
    ORDER.set(Some(Order::Create));
    let needed = |id: &HostId| *id != programs::OUTBOX || theme == Theme::Offline;
    programs::ALL.into_iter().filter(needed).for_each(|id| cluster.start_program(id));
}

/// The clients of a theme.
#[must_use]
pub fn mix(theme: Theme, usual: Mix) -> Mix {
    let usual = Mix { plain: 1, repeating: 3, readers: 6, workers: 2, pause_ms: 60, ..usual };
    match theme {
        // The checks of conditions and epochs assume a log that never forks.
        Theme::Promotion => Mix { plain: 0, fenced: 0, ..usual },
        // Producers promise nothing for retries after a day.
        Theme::Offline => Mix { producers: 0, repeating: 0, workers: 0, ..usual },
        _ => usual,
    }
}

/// Starts a task that ends once the programs have finished and all nodes agree. Returns its name.
#[must_use]
pub fn compare(shape: &Shape) -> String {
    let mut logs = workload::logs(shape);
    logs.extend((0..shape.groups).map(workload::pipes::output));
    let name = format!("compare at {}", world::tick());
    let task = name.clone();
    host::spawn(CLIENTS, async move {
        let busy = || ordered().is_some() || workload::stopped() && programs::has_undelivered();
        while busy() || !agree(&logs).await {
            runtime::sleep(Duration::from_millis(50)).await;
        }
        settle::done(task);
    });
    name
}

/// Whether all nodes have the same incarnation, end and cursors of each log, or all lack it.
async fn agree(logs: &[String]) -> bool {
    for log in logs {
        let asked = cluster::in_service().into_iter().map(|id| summary(id, log.clone()));
        let all = futures::future::join_all(asked).await;
        let known = all[0].as_ref().err().is_none_or(|kind| kind == "LOG_NOT_FOUND");
        if !known || all.iter().any(|other| *other != all[0]) {
            problem(CLIENTS, format!("{log} is {all:?}"));
            return false;
        }
    }
    true
}

async fn summary(id: HostId, log: String) -> Result<(u64, u64, Vec<u64>), String> {
    let level = wire::Level::Eventual.into();
    let consistency = Some(wire::Consistency { level, ..Default::default() });
    let body = wire::DescribeCursorsRequest { log, consistency, ..Default::default() };
    let answer = rpc::call(id, Duration::from_secs(1), |logs| async move {
        Ok(logs.describe_cursors(tonic::Request::new(body)).await?.into_inner())
    });
    let answer = answer.await.map_err(|failure| failure.kind)?;
    let header = answer.header.unwrap_or_default();
    let cursors = answer.cursors.iter().map(|cursor| cursor.offset).collect();
    Ok((header.incarnation, header.next_offset, cursors))
}
