//! The certificates of the nodes of a secured cluster.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail, ensure};
use quorate_jepsen_core::ids::Node;
use quorate_tls::{
    UnixTime,
    certificate::Certificate,
    material::{Files, Material},
};

use super::Cluster;
use crate::wait::{TIMEOUT, until_slowly};

impl Cluster {
    /// The file with a node's certificate. Its key is next to it.
    #[must_use]
    pub fn certificate_path(&self, node: Node) -> PathBuf {
        self.machine(node).dir().join("node.pem")
    }

    /// The certificate in that file, which has to be valid.
    pub fn certificate(&self, node: Node) -> Result<Certificate> {
        let file = self.certificate_path(node);
        let own = Some((file.clone(), file.with_extension("key")));
        let files = Files { own, authorities: file.with_file_name("ca.pem"), ..Files::default() };
        let material = Material::load(&files, UnixTime::now())?;
        Ok(material.own.context("the node has no certificate")?.certificate)
    }

    /// Runs `quorate cert renew` on a machine.
    pub async fn renew_certificate(
        &self,
        node: Node,
        file: &Path,
        authority_key: &Path,
    ) -> Result<()> {
        let renew = || {
            // An interrupted run can leave the administrator without a certificate to ask the cluster with.
            let mut command = self.cli(&["cert", "renew", "--force", "--authority-key"])?;
            command.arg(authority_key).arg(file);
            Ok(command)
        };
        self.run_twice(node, renew).await.map(drop)
    }

    /// Has a node read its certificates (SIGHUP). Fails if it refuses them, or exits meanwhile.
    pub async fn reload_certificates(&self, node: Node) -> Result<()> {
        let machine = self.machine(node);
        let pid = machine.pid()?;
        ensure!(handles_hang_up(pid)?, "n{node} is still starting");
        let known = machine.output()?.len();
        let answer = async || {
            if machine.pid().ok() != Some(pid) {
                return Ok(None);
            }
            let output = machine.output()?;
            let mut new = output.get(known..).unwrap_or_default().lines();
            let Some(line) = new.find(|line| line.contains(" in force")) else {
                // A node that starts ignores the signal until it has first read its files.
                machine.signal(libc::SIGHUP)?;
                bail!("no answer in the log");
            };
            Ok(Some(line.to_owned()))
        };
        let answer = until_slowly("a node reads its certificates", TIMEOUT, answer).await?;
        let answer = answer.with_context(|| format!("n{node} has exited"))?;
        ensure!(!answer.contains("are not used"), "n{node}: {answer}");
        Ok(())
    }
}

/// Whether a process has a handler for SIGHUP. Until it has, the signal would end it.
fn handles_hang_up(pid: u32) -> Result<bool> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let mask = status.lines().find_map(|line| line.strip_prefix("SigCgt:"));
    let mask = u64::from_str_radix(mask.context("the status lists no signals")?.trim(), 16)?;
    Ok(mask & (1 << (libc::SIGHUP - 1)) != 0)
}
