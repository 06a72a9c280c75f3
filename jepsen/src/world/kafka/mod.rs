//! The Kafka gateways of each site, installed as docs/kafka.md describes.

mod client;

use std::{collections::BTreeSet, ffi::OsString, net::SocketAddr, process::Command, sync::Arc};

use anyhow::{Context as _, Result, ensure};
use quorate_local::program;

pub use self::client::{RUNNER_SCRIPT, client_program};
use super::{World, cluster::Cluster, commands, machine::Machine, rack::Port, topology::Service};
use crate::{
    finding::Finding,
    wait::{TIMEOUT, until_slowly},
};

/// The gateways of a site. Two are enough for one to take over from the other.
pub const GATEWAYS: usize = 2;

/// The principal of the gateways.
const GATEWAY: &str = "kafka";
const GATEWAY_RULES: [&str; 2] = ["read,append,create,fence,trim,configure:_kafka/*", "delegate"];

/// The principal of Kafka's clients.
const CLIENT: &str = "kafka-client";
const CLIENT_RULES: [&str; 1] = ["read,append,create,configure,delete:*"];

/// The running gateways of one site.
#[derive(Clone, Debug)]
pub struct Gateways {
    pub site: Arc<Cluster>,
    pub machines: Vec<Arc<Machine>>,
}

impl World {
    /// Starts gateways at each site, if the topology has them.
    pub(super) async fn start_gateways(&self) -> Result<()> {
        if self.topology.has(Service::Kafka) {
            for (number, _) in self.sites() {
                self.add_gateways(number, GATEWAYS).await?;
            }
        }
        Ok(())
    }

    /// Starts gateways at a site that has none, and waits until they answer.
    pub async fn add_gateways(&self, site: usize, count: usize) -> Result<Gateways> {
        let machines = (0..count).map(|_| self.add_machine(Some(Service::Kafka)));
        let gateways =
            Gateways { site: self.site(site), machines: machines.collect::<Result<_>>()? };
        let earlier = self.state.lock().gateways.insert(site, gateways.clone());
        assert!(earlier.is_none(), "a site gets its gateways once");
        if gateways.site.is_secured() {
            gateways.issue_credentials().await?;
        }
        for (id, machine) in (1..).zip(&gateways.machines) {
            machine.install(&gateways.command(id, machine)?);
            machine.start()?;
        }
        gateways.until_answering().await?;
        Ok(gateways)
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
        if self.site.is_secured() {
            variables.push(("KAFKA_CA", self.site.own("ca.pem").into()));
            variables.push(("KAFKA_USER", CLIENT.into()));
            variables.push(("KAFKA_TOKEN_FILE", self.site.own(&format!("{CLIENT}.token")).into()));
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

    fn addresses(&self) -> impl Iterator<Item = SocketAddr> {
        self.machines.iter().map(|machine| self.site.rack.advertised(machine.number, Port::Client))
    }

    async fn issue_credentials(&self) -> Result<()> {
        self.site.add_principal(GATEWAY, &GATEWAY_RULES).await?;
        self.site.add_principal(CLIENT, &CLIENT_RULES).await?;
        let mut issue = self.site.cli(&["cert", "client", GATEWAY, "--force", "--dir"])?;
        issue.arg(self.site.own(""));
        for address in self.addresses() {
            issue.arg("--address").arg(address.ip().to_string());
        }
        commands::run(issue).await.map(drop).context("issuing the gateways' certificate")
    }

    fn command(&self, id: u32, machine: &Machine) -> Result<Command> {
        let listening = self.site.rack.listening(machine.number, Port::Client).to_string();
        let advertised = self.site.rack.advertised(machine.number, Port::Client).to_string();
        let mut command = self.site.cli(&["gateway", "--broker-id", &id.to_string()])?;
        command.args(["--kafka", &listening, "--advertise", &advertised]);
        if self.site.is_secured() {
            let certificate = self.site.own(&format!("client-{GATEWAY}.pem"));
            let key = certificate.with_extension("key");
            command.arg("--require-token");
            command.arg("--certificate").arg(&certificate).arg("--key").arg(&key);
            command.arg("--kafka-certificate").arg(&certificate).arg("--kafka-key").arg(&key);
        }
        Ok(command)
    }
}
