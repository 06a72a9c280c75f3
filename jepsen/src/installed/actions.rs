//! What an operator does. Each action begins with three nodes that are ready, and ends with three that run.

use std::{fs, io::Write as _, path::Path, time::Duration};

use anyhow::{Result, ensure};
use clap::ValueEnum;

use super::{
    Finding, SECOND_CLUSTER, commands,
    site::{EVENTUALLY, MACHINES, Site},
};
use crate::{say::say, wait::until};

/// For a node to show that it would be ready although it must not.
const WRONGLY_READY: Duration = Duration::from_secs(4);

const MIB: usize = 1 << 20;

/// See the module.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Action {
    /// Each of the others, in a random order.
    All,
    /// Start a node with an empty disk, then rebuild it.
    EmptyDisk,
    /// The same with the node that began the cluster.
    LoseFirst,
    /// Rebuild a node that has its data.
    Rebuild,
    /// Delete everything on a machine, and join again.
    Reinstall,
    /// Drain two nodes at once, and stop those that may be stopped.
    Drain,
    /// Restart all nodes, each as soon as the one before it is ready.
    RollingRestart,
    /// The same, while the first has no space for the snapshot that it needs.
    RestartBehind,
    /// Append until the disks are full, and delete that log.
    FillAndDelete,
    /// Renew the certificates of all nodes.
    Renew,
    /// Replace the authority.
    ReplaceAuthority,
}

impl Site {
    pub(super) async fn act(&mut self, action: Action) -> Result<()> {
        let mut order: [usize; MACHINES] = std::array::from_fn(|n| n);
        // One planted fault is in the first node only.
        if self.mutant.is_none() && action != Action::LoseFirst {
            self.seed.shuffle(&mut order);
        }
        self.note(format!("{action:?}, machines in the order {order:?}"));
        match action {
            Action::RestartBehind | Action::FillAndDelete if !self.has_small_disks() => {
                say("SKIPPED mount: full disks need the right to mount\n");
                Ok(())
            }
            Action::All => unreachable!("it stands for the others"),
            Action::EmptyDisk | Action::LoseFirst => {
                self.empty_disk(order[0]).await?;
                self.rebuild(order).await
            }
            Action::Rebuild => {
                self.stop(order[0]).await?;
                self.rebuild(order).await
            }
            Action::Reinstall => self.reinstall(order).await,
            Action::Drain => self.drain(order).await,
            Action::RollingRestart => self.restart(&order).await,
            Action::RestartBehind => self.restart_behind(order).await,
            Action::FillAndDelete => self.fill_and_delete(order[0]).await,
            Action::Renew => self.renew(order, &self.own("ca.key")).await,
            Action::ReplaceAuthority => self.replace_authority(order).await,
        }
    }

    /// Deletes a node's data, checks that it does not become ready, and leaves it stopped.
    pub(super) async fn empty_disk(&mut self, n: usize) -> Result<()> {
        self.stop(n).await?;
        fs::remove_dir_all(self.dir(n).join("node"))?;
        self.start(n)?;
        if self.becomes_ready(n, WRONGLY_READY).await? {
            let what = format!("machine {n} is ready with an empty disk");
            return Err(Finding { name: SECOND_CLUSTER, what }.into());
        }
        self.nodes[n].kill()?;
        Ok(())
    }

    /// Rebuilds the first, which does not run. The authority's key is on any of the machines for that.
    async fn rebuild(&mut self, order @ [n, next, _]: [usize; MACHINES]) -> Result<()> {
        let has_key = *self.seed.pick(&order);
        let key = self.dir(has_key).join("ca.key");
        fs::copy(self.own("ca.key"), &key)?;
        let rebuild = |flags: &'static [&str]| {
            move |site: &Self| {
                let mut command = site.server(&["rebuild"])?;
                command.args(flags).arg("--config").arg(site.dir(n).join("node.toml"));
                Ok(command)
            }
        };
        let delete: &[&str] = &["--delete-old-data"];
        let flags = *self.seed.pick(&[&[], delete]);
        match self.repeat(rebuild(flags)).await {
            // There is no space for both, and the refusal says what to do.
            Err(why) if why.to_string().contains("repeat this with --delete-old-data") => {
                self.repeat(rebuild(delete)).await?
            }
            ended => ended?,
        };
        fs::remove_file(key)?;
        remove_all(&self.dir(n), "node.old-")?;
        self.check_appends("rebuilt-but-needed").await?;
        self.start(n)?;
        self.until_ready(n).await?;
        self.restart(&[next]).await
    }

    async fn reinstall(&mut self, [n, other, next]: [usize; MACHINES]) -> Result<()> {
        let id = self.replica(n).await?.node().0.to_string();
        self.stop(n).await?;
        remove_all(&self.dir(n), "")?;
        let remove = || async { commands::run(self.cli(&["member", "remove", &id])?).await };
        until("removing the lost node", EVENTUALLY, remove).await?;
        self.join_through(n, other).await?;
        self.until_ready(n).await?;
        self.restart(&[next]).await
    }

    async fn drain(&mut self, [a, b, _]: [usize; MACHINES]) -> Result<()> {
        let drain = async |n| {
            let id = self.replica(n).await?.node().0.to_string();
            anyhow::Ok(commands::output(self.cli(&["node", "drain", &id])?).await?)
        };
        let (mut first, mut second) = tokio::try_join!(drain(a), drain(b))?;
        // It may have been refused only because the leader changed.
        for (n, said) in [(a, &mut first), (b, &mut second)] {
            if !said.status.success() {
                *said = drain(n).await?;
            }
        }
        let drained =
            [(a, &first), (b, &second)].into_iter().filter(|(_, said)| said.status.success());
        let drained: Vec<usize> = drained.map(|(n, _)| n).collect();
        ensure!(
            !drained.is_empty(),
            "neither was drained: {}",
            String::from_utf8_lossy(&first.stderr)
        );
        for n in &drained {
            self.stop(*n).await?;
        }
        self.check_appends("drained-but-needed").await?;
        drained.into_iter().try_for_each(|n| self.start(n))
    }

    /// Restarts these nodes, each as soon as the one before it is ready.
    pub(super) async fn restart(&mut self, order: &[usize]) -> Result<()> {
        for n in order.iter().copied() {
            self.stop(n).await?;
            self.check_appends("ready-too-early").await?;
            self.start(n)?;
            self.until_ready(n).await?;
        }
        Ok(())
    }

    async fn restart_behind(&mut self, [n, next, _]: [usize; MACHINES]) -> Result<()> {
        self.stop(n).await?;
        self.check_appends("ready-too-early").await?;
        self.append_bulk(40).await?;
        // Until the others have purged their logs.
        tokio::time::sleep(Duration::from_secs(3)).await;
        let filler = self.dir(n).join("filler");
        let mut file = fs::File::create(&filler)?;
        while file.write_all(&vec![1; MIB]).is_ok() {}
        // More than its reserve and a file of the Raft log, and less than the snapshot needs.
        file.set_len(file.metadata()?.len().saturating_sub(40 * MIB as u64))?;
        drop(file);
        self.start(n)?;
        if self.becomes_ready(n, WRONGLY_READY).await? {
            self.restart(&[next]).await?;
        }
        fs::remove_file(filler)?;
        self.until_ready(n).await?;
        self.restart(&[next]).await?;
        self.delete_bulk().await
    }

    async fn fill_and_delete(&mut self, n: usize) -> Result<()> {
        let why = loop {
            if let Err(why) = self.append_bulk(4).await {
                break why;
            }
        };
        ensure!(format!("{why:#}").contains("nearly full"), "{why:#}");
        self.delete_bulk().await?;
        if self.seed.one_in(2) {
            self.stop(n).await?;
            self.start(n)?;
        }
        // The other actions need space on all disks.
        let has_space = || async {
            self.try_append().await?;
            for mut replica in self.replicas().await? {
                let free = replica.status().await?.disk.unwrap_or_default().free_bytes;
                ensure!(free > 56 * MIB as u64, "node {} has {free} bytes free", replica.node());
            }
            Ok(())
        };
        let freed = until("appends are taken again", EVENTUALLY, has_space).await;
        Ok(freed.map_err(|why| Finding { name: "stays-full", what: format!("{why:#}") })?)
    }

    async fn append_bulk(&self, mib: usize) -> Result<String> {
        let line = "x".repeat(MIB / 16 - 1) + "\n";
        fs::write(self.own("bulk"), line.repeat(16 * mib))?;
        let mut append = self.cli(&[
            "append",
            "bulk",
            "--create",
            "--batch-bytes",
            "256KiB",
            "--timeout",
            "10s",
        ])?;
        append.arg(self.own("bulk"));
        commands::run(append).await
    }

    async fn delete_bulk(&self) -> Result<()> {
        commands::run(self.cli(&["log", "delete", "bulk", "--yes"])?).await.map(drop)
    }
}

/// Deletes what is in `dir` and has a name that begins like this.
fn remove_all(dir: &Path, prefix: &str) -> Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        match (entry.file_name().to_string_lossy().starts_with(prefix), entry.file_type()?.is_dir())
        {
            (true, true) => fs::remove_dir_all(entry.path())?,
            (true, false) => fs::remove_file(entry.path())?,
            (false, _) => {}
        }
    }
    Ok(())
}
