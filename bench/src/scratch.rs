//! Temporary logs for a measurement.

use quorate_client::Client;
use quorate_kit::{exit::Failure, output::Output};

/// Logs that were created for one measurement.
pub struct Scratch {
    client: Client,
    /// Their names.
    pub names: Vec<String>,
    keep: bool,
}

impl Scratch {
    /// Creates `count` logs with unique names.
    ///
    /// # Errors
    /// The cluster refuses it.
    pub async fn create(client: &Client, count: u32, keep: bool) -> Result<Self, Failure> {
        let run = uuid::Uuid::new_v4().simple().to_string();
        let names: Vec<String> = (0..count).map(|i| format!("bench/{}/{i}", &run[..8])).collect();
        for name in &names {
            client.create_log(name, false).await.map_err(Failure::from)?;
        }
        Ok(Self { client: client.clone(), names, keep })
    }

    /// Deletes the logs, unless they are to be kept. If that fails, it only prints a note, as the
    /// measurement succeeded.
    pub async fn clean_up(self, output: Output) {
        if self.keep {
            output.note(&format!("the logs are kept: {}", self.names.join(" ")));
            return;
        }
        for name in &self.names {
            if let Err(error) = self.client.delete_log(name, None).await {
                output.note(&format!("can't delete log {name}: {error}"));
            }
        }
    }
}
