//! The Kafka gateways of each site, installed as docs/kafka/README.md describes.

mod client;
mod connection;
mod credentials;
mod library;
pub mod produce;
mod transaction;
mod wire;

use std::{
    collections::BTreeSet,
    ffi::OsString,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
};

use anyhow::{Result, ensure};
use quorate_local::program;

use self::connection::Login;
pub use self::{
    client::{RUNNER_SCRIPT, client_program},
    connection::{Connection, accepted},
    credentials::client_token,
    library::Library,
    transaction::{ProducerSettings, TransactionalProducer},
    wire::KafkaUser,
};
use super::{
    World,
    cluster::{Cluster, ZONES},
    commands,
    machine::Machine,
    needs::Need,
    programs::Program,
    rack::Port,
    topology::Service,
};
use crate::{
    finding::Finding,
    wait::{TIMEOUT, until_slowly},
};

/// The gateways of a site. Two are enough for one to take over from the other.
pub const GATEWAYS: usize = 2;

/// The running gateways of one site. With `--follow`, sites 0 and 1 have the same ones.
#[derive(Clone, Debug)]
pub struct Gateways {
    /// The site whose authority Kafka's clients trust.
    pub site: Arc<Cluster>,
    pub machines: Vec<Arc<Machine>>,
    client_token: PathBuf,
}

impl World {
    /// Starts gateways at each site, if the topology has them.
    pub(super) async fn start_gateways(&self) -> Result<()> {
        if !self.topology.has(Service::Kafka) {
            return Ok(());
        }
        if self.topology.follow {
            credentials::add_principals(&self.site(0)).await?;
            credentials::copy_principals(&self.site(0), &self.site(1)).await?;
            return self.add_gateways(&[0, 1], GATEWAYS).await;
        }
        for (number, _) in self.sites() {
            self.add_gateways(&[number], GATEWAYS).await?;
        }
        Ok(())
    }

    /// Starts gateways that are given these sites, and waits until they answer. With `--follow`, the
    /// sites must have the principals of site 0 already.
    pub async fn add_gateways(&self, sites: &[usize], count: usize) -> Result<()> {
        let site = self.site(sites[0]);
        let client_token = if self.topology.follow {
            client_token(&self.site(0))
        } else {
            credentials::add_principals(&site).await?;
            client_token(&site)
        };
        let machines = (0..count).map(|_| self.add_machine(Some(Service::Kafka)));
        let gateways = Gateways { site, machines: machines.collect::<Result<_>>()?, client_token };
        let mut profiles = Vec::new();
        for site in sites {
            let earlier = self.state.lock().gateways.insert(*site, gateways.clone());
            assert!(earlier.is_none(), "a site gets its gateways once");
            profiles.push(gateways.issue_profile(&self.site(*site)).await?);
        }
        let has_transactions =
            self.topology.kafka_transactions || self.rack.provides(Need::Transactions);
        for (id, machine) in (1..).zip(&gateways.machines) {
            let release = self.topology.gateway_programs.as_deref().filter(|_| id == 1);
            let mut command = gateways.command(id, machine, &profiles, release)?;
            command.args(has_transactions.then_some("--kafka-transactions"));
            machine.install(&command);
            machine.start()?;
            // Each site is the first one of some gateway.
            profiles.rotate_left(1);
        }
        gateways.until_answering().await
    }

    /// The gateways of a site, if it has any.
    #[must_use]
    pub fn gateways(&self, site: usize) -> Option<Gateways> {
        self.state.lock().gateways.get(&site).cloned()
    }

    /// Ends the gateways of a site, and frees their machines.
    pub fn remove_gateways(&self, site: usize) {
        let gateways = self.state.lock().gateways.remove(&site);
        for machine in gateways.into_iter().flat_map(|gateways| gateways.machines) {
            self.remove_machine(&machine);
        }
    }
}

impl Gateways {
    /// The environment with which the suite's Kafka client reaches them.
    #[must_use]
    pub fn client_variables(&self) -> Vec<(&'static str, OsString)> {
        let addresses: Vec<_> = self.addresses().map(|address| address.to_string()).collect();
        let mut variables = vec![("KAFKA_BROKERS", addresses.join(",").into())];
        if self.site.settings.has_zones {
            // The first gateway is in that zone, and the others redirect the consumers to it.
            variables.push(("KAFKA_RACK", ZONES[0].into()));
        }
        if self.site.is_secured() {
            variables.push(("KAFKA_CA", self.site.own("ca.pem").into()));
            variables.push(("KAFKA_USER", credentials::CLIENT.into()));
            variables.push(("KAFKA_TOKEN_FILE", self.client_token.clone().into()));
        }
        variables
    }

    /// Waits until each gateway lists the topics, which takes the cluster, and names exactly the
    /// gateways of its site as brokers.
    pub async fn until_answering(&self) -> Result<()> {
        let client = client_program()?;
        let expected: BTreeSet<_> = self.addresses().collect();
        for (machine, address) in self.machines.iter().zip(self.addresses()) {
            let answers = async || {
                let mut ask = program::command(&client);
                ask.arg("brokers").envs(self.client_variables());
                ask.env("KAFKA_BROKERS", address.to_string());
                let printed = commands::run(ask).await?;
                let brokers: BTreeSet<SocketAddr> =
                    printed.lines().map(str::parse).collect::<Result<_, _>>()?;
                ensure!(brokers == expected, "it names the brokers {brokers:?}, not {expected:?}");
                Ok(())
            };
            if let Err(why) = until_slowly(&machine.name, TIMEOUT, answers).await {
                let what = format!("{why:#}; its last output: {}", machine.last_lines(2));
                return Err(Finding { name: "gateway-unavailable", what }.into());
            }
        }
        Ok(())
    }

    /// Where clients reach them, in the order of their machines.
    pub fn addresses(&self) -> impl Iterator<Item = SocketAddr> {
        self.machines.iter().map(|machine| self.site.rack.advertised(machine.number, Port::Client))
    }

    /// Connects as the principal of Kafka's clients. `number` counts modulo the gateways.
    pub async fn connect(&self, number: usize) -> Result<Connection> {
        let login = self.site.is_secured().then(|| Login {
            authorities: self.site.own("ca.pem"),
            principal: credentials::CLIENT.to_owned(),
            token: self.client_token.clone(),
        });
        let address = self.addresses().nth(number % self.machines.len());
        Connection::open(address.expect("each machine has an address"), login.as_ref()).await
    }

    /// Restarts all gateways, and waits until they answer.
    pub async fn restart(&self) -> Result<()> {
        for machine in &self.machines {
            machine.kill().await?;
        }
        self.machines.iter().try_for_each(|machine| machine.start())?;
        self.until_answering().await
    }

    /// `release` is the folder of the last release's programs.
    fn command(
        &self,
        id: u32,
        machine: &Machine,
        profiles: &[PathBuf],
        release: Option<&Path>,
    ) -> Result<Command> {
        let listening = self.site.rack.listening(machine.number, Port::Client).to_string();
        let advertised = self.site.rack.advertised(machine.number, Port::Client).to_string();
        let mut command = match release {
            Some(folder) => program::command(Program::Cli.in_folder(folder)?),
            None => self.site.cli(&[])?,
        };
        command.args(["gateway", "--broker-id", &id.to_string()]).env("NO_PROXY", "*");
        command.args(["--kafka", &listening, "--advertise", &advertised]);
        // For KIP-848, the same session as the suite's classic members ask for.
        command.args(["--kafka-session-timeout", "6s"]);
        command.env("QUORATE_PROFILE", &profiles[0]);
        if self.site.settings.has_zones {
            command.env("QUORATE_ZONE", ZONES[(id as usize - 1) % ZONES.len()]);
        }
        for other in &profiles[1..] {
            command.arg("--other-site").arg(other);
        }
        if self.site.is_secured() {
            let certificate = credentials::certificate(&self.site);
            let key = certificate.with_extension("key");
            command.arg("--require-token").arg("--kafka-ca").arg(self.site.own("ca.pem"));
            command.arg("--kafka-certificate").arg(&certificate).arg("--kafka-key").arg(&key);
        }
        Ok(command)
    }
}
