//! Signals, and the phases of a graceful stop.

use std::{io, time::Duration};

use tokio::{
    signal::unix::{Signal, SignalKind, signal},
    sync::watch,
    time,
};

/// How far a process is from exiting. It only moves forward.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    Running,
    /// It is not ready, but still serves, while load balancers remove it.
    Leaving,
    /// It closes its ports and finishes the work in progress.
    Stopping,
    /// A second signal has asked it to exit at once.
    Aborting,
}

/// The handlers of SIGINT and SIGTERM.
pub(super) struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    /// From here on, no signal is missed.
    pub fn install() -> io::Result<Self> {
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
        })
    }

    async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }

    /// Moves `phase` forward as signals arrive.
    pub async fn drive(mut self, phase: watch::Sender<Phase>, delay: Duration) {
        self.next().await;
        phase.send_replace(Phase::Leaving);
        if time::timeout(delay, self.next()).await.is_err() {
            phase.send_replace(Phase::Stopping);
            self.next().await;
        }
        phase.send_replace(Phase::Aborting);
    }
}
