//! The Kafka libraries that can run transactions, and their programs.

use std::{collections::BTreeMap, process::Command};

use anyhow::{Context as _, Result};
use clap::ValueEnum;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::world::commands;

const INSTALL_SCRIPT: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../services/kafka/clients/check.sh");

/// A Kafka library.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize,
)]
#[serde(rename_all = "kebab-case")]
pub enum Library {
    /// With both group protocols.
    #[default]
    FranzGo,
    /// Through confluent-kafka for Python, with several batches in flight.
    Librdkafka,
    /// With the classic group protocol.
    Kafkajs,
    /// Kafka's own client, with both group protocols.
    Java,
}

impl Library {
    pub const ALL: [Self; 4] = [Self::FranzGo, Self::Librdkafka, Self::Kafkajs, Self::Java];

    /// Its name on the command line.
    #[must_use]
    pub fn name(self) -> String {
        self.to_possible_value().expect("no library is hidden").get_name().to_owned()
    }

    /// Returns the line for a shell that starts its program, or `None` if the suite's own client has it.
    /// The first call may download it, so it belongs before the runner enters its network namespace.
    pub fn install(self) -> Result<Option<String>> {
        static INSTALLED: Mutex<BTreeMap<Library, String>> = Mutex::new(BTreeMap::new());
        if self == Self::FranzGo {
            return Ok(None);
        }
        let mut installed = INSTALLED.lock();
        if let Some(line) = installed.get(&self) {
            return Ok(Some(line.clone()));
        }
        let output = Command::new(INSTALL_SCRIPT).args(["--transactions", &self.name()]).output();
        let line = commands::printed("check.sh --transactions", output.context(INSTALL_SCRIPT)?)
            .with_context(|| format!("{} can't be installed", self.name()))?;
        installed.insert(self, line.clone());
        Ok(Some(line))
    }
}
