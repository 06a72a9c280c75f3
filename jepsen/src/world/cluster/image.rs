//! Starts a cluster from copies of the disks of one that was shut down.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{Cluster, install::CREDENTIALS, operator};
use crate::world::{commands, disk, machine::Machine};

/// A cluster that was shut down. Its copies must have the same machines, at the same addresses.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Image {
    dir: PathBuf,
    pub(super) cluster_id: Uuid,
    heir: u32,
    groups: u32,
}

impl Cluster {
    /// Stops all nodes, once they have the same data.
    pub async fn shut_down(&self) -> Result<Image> {
        self.wait_converged().await?;
        let stops = self.machines().into_iter().map(async |machine| {
            let status = machine.stop().await?;
            ensure!(status.success(), "{} has stopped with {status}", machine.name);
            Ok(())
        });
        try_join_all(stops).await?;
        let state = self.state.lock();
        Ok(Image {
            dir: self.dir.clone(),
            cluster_id: self.cluster_id,
            heir: state.heir,
            groups: state.groups,
        })
    }

    /// Starts all nodes with the data of an image, and waits until they serve.
    pub(super) async fn start_from(&self, image: &Image) -> Result<()> {
        if self.is_secured() {
            for name in CREDENTIALS {
                fs::copy(image.dir.join(operator::FOLDER).join(name), self.own(name))?;
            }
        }
        let machines = self.machines();
        try_join_all(machines.iter().map(|machine| copy_disk(&image.dir, machine))).await?;
        {
            let mut state = self.state.lock();
            state.heir = image.heir;
            state.groups = image.groups;
        }
        machines.iter().try_for_each(|machine| machine.start())?;
        self.wait_converged().await.map(drop)
    }
}

async fn copy_disk(image: &Path, machine: &Machine) -> Result<()> {
    let from = image.join(&machine.name);
    let to = machine.dir().to_owned();
    // This keeps the hard links between the Raft log and the states.
    let mut copy = Command::new("cp");
    copy.arg("-a").arg(from.join(".")).arg(&to);
    commands::run(copy).await?;
    // `init` and `join` write absolute paths.
    for entry in fs::read_dir(&to)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "toml") {
            let text = fs::read_to_string(&path)?;
            fs::write(&path, text.replace(&*from.to_string_lossy(), &to.to_string_lossy()))?;
        }
    }
    // The copy has to survive a power loss.
    Ok(tokio::task::spawn_blocking(move || disk::sync_tree(&to)).await??)
}
