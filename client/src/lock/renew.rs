//! Renews the lease of a lock, and decides when it counts as lost.

use std::time::Duration;

use futures::{StreamExt as _, stream::FuturesUnordered};
use tokio::sync::watch;

use super::is_transient;
use crate::{
    client::Client,
    cursors::Acknowledgement,
    errors::{Error, ErrorKind},
    runtime::{self, Moment},
};

/// The shortest pause between two renewals.
const PAUSE: Duration = Duration::from_millis(50);

/// The last lease that the cluster has confirmed.
#[derive(Clone, Debug)]
pub(super) struct Lease {
    /// When its request was sent.
    pub requested: Moment,
    pub length: Duration,
    /// Set once, and never cleared.
    pub loss: Option<Error>,
}

impl Lease {
    pub(super) fn age(&self) -> Duration {
        self.requested.until(&Moment::now())
    }

    /// The rest of the lease is for the program to stop, and for clocks that run at different rates.
    fn usable(&self) -> Duration {
        self.length * 7 / 10
    }

    pub(super) fn time_left(&self) -> Duration {
        self.usable().saturating_sub(self.age())
    }

    /// Returns whether that has changed anything.
    pub(super) fn end_if_overdue(&mut self) -> bool {
        self.time_left().is_zero() && self.end(overdue())
    }

    fn end(&mut self, why: Error) -> bool {
        let is_new = self.loss.is_none();
        self.loss.get_or_insert(why);
        is_new
    }
}

fn overdue() -> Error {
    Error::of(ErrorKind::ClaimLost, "its lease could not be renewed in time")
}

/// Renews until the lock is lost, released or dropped.
pub(super) async fn run(client: Client, renewal: Acknowledgement, lease: watch::Sender<Lease>) {
    let renewing = async {
        while lease.borrow().loss.is_none() {
            let last = lease.borrow().clone();
            // A step of the wall clock alone doesn't end the renewals.
            let deadline = last.requested.instant() + last.usable();
            match runtime::timeout_at(deadline, renew(&client, &renewal, &last)).await {
                Some(Ok(requested)) => lease.send_modify(|lease| lease.requested = requested),
                Some(Err(refusal)) => drop(lease.send_if_modified(|lease| lease.end(refusal))),
                None => drop(lease.send_if_modified(|lease| lease.end(overdue()))),
            }
        }
    };
    tokio::select! {
        biased;
        () = lease.closed() => {}
        () = renewing => {}
    }
}

/// Renews the lease once, also through an outage. Returns when the confirmed request was sent.
async fn renew(client: &Client, renewal: &Acknowledgement, last: &Lease) -> Result<Moment, Error> {
    loop {
        // Early, so that most of the lease is left to ride out an election.
        runtime::sleep((last.length / 10).saturating_sub(last.age()).max(PAUSE)).await;
        let requested = Moment::now();
        let nodes = client.each_site().into_iter().flat_map(|site| site.endpoints());
        let mut through_any: FuturesUnordered<_> = nodes
            .map(|node| renew_through(client.pinned_to(&node), renewal, last.length / 20))
            .collect();
        let answer = tokio::select! {
            answer = client.acknowledge(renewal) => answer.map(|_| requested),
            Some(requested) = through_any.next() => Ok(requested),
        };
        if !answer.as_ref().is_err_and(is_transient) {
            return answer;
        }
    }
}

/// The client waits seconds for a leader that has gone silent, which a short lease can't afford.
/// So while a renewal is late, every node is asked, until one of them leads.
async fn renew_through(node: Client, renewal: &Acknowledgement, interval: Duration) -> Moment {
    loop {
        runtime::sleep(interval).await;
        let requested = Moment::now();
        if node.acknowledge(renewal).await.is_ok() {
            return requested;
        }
    }
}
