//! What a process has once, however many services it runs.

use std::{io, sync::Arc, time::Duration};

use parking_lot::Mutex;
use quorate_client::Presence;
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::watch,
};

use super::{
    Metrics, Service, ServiceArgs, ServiceKind, endpoint, logging,
    stop::{Phase, Signals},
};
use crate::{
    exit::Failure,
    output::{Output, without_error_numbers},
};

/// The log, the signals, and the port for metrics and probes.
#[derive(Clone, Debug)]
pub struct Runtime {
    pub(super) process: Arc<Process>,
    pub(super) services: Arc<Mutex<Vec<Service>>>,
}

/// What the services of a process share.
#[derive(Debug)]
pub(super) struct Process {
    pub output: Output,
    pub metrics: Metrics,
    pub phase: watch::Sender<Phase>,
    /// The process serves metrics.
    pub is_monitored: bool,
    /// The entries of its services on the status page.
    pub presences: Mutex<Vec<Presence>>,
}

impl Runtime {
    /// Starts logging, takes over the signals, and opens the port in `--metrics`. After SIGTERM or
    /// Ctrl-C, the services go on for `stop_delay`, but are not ready.
    ///
    /// # Errors
    /// The address can't be listened on, or the signals can't be handled.
    pub async fn start(
        args: &ServiceArgs,
        stop_delay: Duration,
        output: Output,
    ) -> Result<Self, Failure> {
        logging::start(args, output)?;
        logging::start_queues()?;
        let runtime = Self::new(output, args.metrics.is_some());
        let cannot_handle = |why| Failure::refused(format!("can't handle signals: {why}"));
        // Tokio never removes a handler. Files are read again anyway, so there is nothing to do.
        drop(signal(SignalKind::hangup()).map_err(cannot_handle)?);
        let signals = Signals::install().map_err(cannot_handle)?;
        tokio::spawn(signals.drive(runtime.process.phase.clone(), stop_delay));
        if let Some(address) = args.metrics {
            let cannot_listen = |why: io::Error| {
                let why = without_error_numbers(&why.to_string());
                Failure::refused(format!("can't listen on {address}: {why}"))
                    .advise("give each service its own address in --metrics")
            };
            let listener = crate::listen::bind(address).map_err(cannot_listen)?;
            let address = listener.local_addr().map_err(cannot_listen)?;
            tracing::info!("serving metrics and probes on http://{address}");
            tokio::spawn(endpoint::serve(listener, runtime.clone()));
        }
        Ok(runtime)
    }

    /// For a command that does a service's work once. It only starts logging.
    ///
    /// # Errors
    /// The process has a log already.
    pub fn for_one_run(args: &ServiceArgs, output: Output) -> Result<Self, Failure> {
        logging::start(args, output)?;
        Ok(Self::detached(output))
    }

    /// For tests. It leaves the log and the signals alone, and opens no port.
    #[must_use]
    pub fn detached(output: Output) -> Self {
        Self::new(output, false)
    }

    fn new(output: Output, is_monitored: bool) -> Self {
        let phase = watch::Sender::new(Phase::Running);
        let process = Process {
            output,
            metrics: Metrics::default(),
            phase,
            is_monitored,
            presences: Mutex::default(),
        };
        Self { process: Arc::new(process), services: Arc::default() }
    }

    /// Adds a service, which is not ready yet. Add all of them before one becomes ready, because
    /// the process is ready when those that it knows are.
    ///
    /// # Panics
    /// The process has a service of this kind already.
    #[must_use]
    pub fn service(&self, kind: ServiceKind) -> Service {
        let mut services = self.services.lock();
        assert!(services.iter().all(|other| other.kind() != kind), "one service of each kind");
        let service = Service::new(kind, self.process.clone());
        services.push(service.clone());
        service
    }

    /// The text of a scrape.
    #[must_use]
    pub fn scrape(&self) -> String {
        for service in self.services.lock().iter() {
            service.publish();
        }
        self.process.metrics.text()
    }
}
