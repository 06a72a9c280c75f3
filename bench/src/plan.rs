//! The settings of a load.

use std::{sync::Arc, time::Duration};

use quorate_client::{Client, ClientBuilder};
use quorate_kit::{exit::Failure, options::Global, output::units, sdk};

use super::{
    load::{Extent, Run},
    report::Settings,
};
use crate::args::Load;

/// The default number of clients on a connection, which keeps about one processor of the server busy.
const CLIENTS_PER_CONNECTION: u32 = 64;

/// The settings that all loads have.
pub struct Plan {
    pub endpoints: Vec<String>,
    /// The number of connections to all endpoints.
    pub connections: u32,
    /// The size of each value.
    pub size: usize,
    /// The limit for one request, including retries.
    pub timeout: Duration,
    /// Settings for SDK clients.
    pub client: ClientBuilder,
    load: Load,
}

/// The largest `--size`. The systems have lower limits, and report them.
const MAX_SIZE: u64 = 16 << 20;

impl Plan {
    /// From the command line.
    ///
    /// # Errors
    /// The values are too large.
    pub fn new(load: &Load, global: &Global) -> Result<Self, Failure> {
        let plan = Self::against(global.endpoints(), load, global.timeout())?;
        Ok(Self { client: sdk::builder(global), ..plan })
    }

    /// As [`Plan::new`], for other nodes than those of the command line.
    ///
    /// # Errors
    /// As [`Plan::new`].
    pub fn against(
        endpoints: Vec<String>,
        load: &Load,
        timeout: Duration,
    ) -> Result<Self, Failure> {
        if load.size > MAX_SIZE {
            return Err(Failure::usage(format!("--size is at most {}", units::bytes(MAX_SIZE))));
        }
        let connections = match load.connections {
            0 => load.clients.div_ceil(CLIENTS_PER_CONNECTION).max(endpoints.len() as u32),
            n => n,
        };
        let client =
            Client::builder().endpoints(endpoints.iter().cloned()).request_timeout(timeout);
        let (size, load) = (load.size as usize, load.clone());
        Ok(Self { endpoints, connections, size, timeout, client, load })
    }

    /// SDK clients, each with its own connections.
    ///
    /// # Errors
    /// An address is invalid.
    pub fn clients(&self) -> Result<Vec<Client>, Failure> {
        self.clients_with(|client| client)
    }

    /// The same, with more settings.
    ///
    /// # Errors
    /// An address is invalid.
    pub fn clients_with(
        &self,
        settings: impl Fn(ClientBuilder) -> ClientBuilder,
    ) -> Result<Vec<Client>, Failure> {
        let client = |_| Ok(settings(self.client.clone()).build()?);
        (0..self.connections).map(client).collect()
    }

    /// A new run.
    #[must_use]
    pub fn run(&self) -> Arc<Run> {
        Run::new(self.load.count.map_or(Extent::Time(self.load.duration), Extent::Count))
    }

    /// The settings for the report.
    #[must_use]
    pub fn settings(&self, workload: &str, batch: u32, in_flight: u32) -> Settings {
        Settings {
            workload: workload.to_owned(),
            endpoints: self.endpoints.clone(),
            clients: self.load.clients,
            connections: self.connections,
            in_flight,
            batch,
            size_bytes: self.load.size,
            spread: 1,
            warm_up_s: self.load.warm_up.as_secs_f64(),
        }
    }
}
