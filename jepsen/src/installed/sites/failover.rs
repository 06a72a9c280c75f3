//! Changes of the writing site.

use std::{collections::BTreeSet, fs, path::Path};

use anyhow::{Context as _, Result, ensure};
use quorate_client::{Bookmark, Consistency, ErrorKind, ProducerId};
use quorate_jepsen_core::{ids::RecordId, op::ReplicaLog, payload};
use quorate_local::{Process, relay::Route};
use serde_json::Value;

use super::{
    load::{LOGS, Load, SHARED},
    stage::{FAR, LINK, NEAR, Stage},
};
use crate::{
    installed::{
        Finding, commands,
        site::{EVENTUALLY, MACHINES},
    },
    wait::until,
};

impl Stage {
    /// Afterwards, a new producer repeats its first request, as if the answer had been lost.
    pub(super) async fn switch(&mut self, is_killed: bool) -> Result<()> {
        let (old, new) = (self.source, 1 - self.source);
        let append = self.load.caller.append(SHARED[0], (ProducerId::random(), 0));
        let (request, first) = tokio::time::timeout(EVENTUALLY, append).await??;
        // The delay lets the writers and the kill come between two steps.
        self.route(old, FAR);
        if is_killed {
            let mut switch = Process::new(self.dir.join("switch.log"));
            switch.start(self.mirror(new, Some(old), &["switch", LINK])?)?;
            self.until_sealed(old, &SHARED[..1]).await?;
            ensure!(!switch.kill()?.success(), "the switch had ended before it was killed");
            self.load.until_seen(&[format!("{:?}", ErrorKind::ReadOnly)]).await?;
        }
        commands::run(self.mirror(new, Some(old), &["switch", LINK])?).await?;
        self.source = new;
        self.route(old, NEAR);
        self.load.caller.turn_to(new * MACHINES);
        let again = tokio::time::timeout(EVENTUALLY, self.load.caller.send(&request)).await??;
        ensure!(again.bookmark() == first.bookmark(), "{first:?} was repeated as {again:?}");
        Ok(())
    }

    /// Both sites accept appends until the runner reaches the old one.
    pub(super) async fn promote(&mut self, max_loss_ms: Option<u64>) -> Result<()> {
        let (old, new) = (self.source, 1 - self.source);
        if let Some(ms) = max_loss_ms {
            let set = ["set", LINK, "--max-loss", &format!("{ms}ms")];
            commands::run(self.mirror(new, Some(old), &set)?).await?;
            self.until_healthy().await?;
        }
        self.route(old, Route::Cut);
        let append = self.load.caller.append(SHARED[0], (ProducerId::random(), 0));
        let (_, doomed) = tokio::time::timeout(EVENTUALLY, append).await??;
        if max_loss_ms.is_some() {
            self.load.until_seen(&[format!("{:?}", ErrorKind::MirrorBehind)]).await?;
        }
        commands::run(self.mirror(new, None, &["promote", LINK, "--force"])?).await?;
        self.source = new;
        let client = self.sites[new].client()?;
        let load = Load::start(&client, &self.nodes, new * MACHINES, &self.recorder, &self.seed);
        let mut old_load = std::mem::replace(&mut self.load, load.await?);
        self.load.until_seen(&Load::appends()).await?;
        self.check_refused(doomed.bookmark()).await?;

        self.route(old, NEAR);
        self.until_sealed(old, &LOGS).await?;
        old_load.stop().await?;
        let replicas = self.replicas(&[old]).await?;
        self.check(&old_load, &replicas, false)?;
        self.rejoin(&replicas[..LOGS.len()], max_loss_ms).await
    }

    async fn until_sealed(&self, site: usize, logs: &[&str]) -> Result<()> {
        let is_sealed = async || {
            for log in logs {
                let node = &self.nodes_of(site)[0];
                let (info, _) = node.describe_log(log, &Consistency::eventual()).await?;
                ensure!(info.mirror == LINK, "{log} is writable");
            }
            Ok(())
        };
        until("the old site is sealed", EVENTUALLY, is_sealed).await
    }

    /// The promoted site must refuse the bookmark of a lost append, although its log grows past that offset.
    async fn check_refused(&self, lost: Bookmark) -> Result<()> {
        let (node, wanted) =
            (&self.nodes_of(self.source)[0], Consistency::eventual().bookmark(lost));
        let is_served = async || match node.describe_log(SHARED[0], &wanted).await {
            Err(why) if why.kind() == ErrorKind::LogRecreated => Ok(false),
            answer => Ok(answer.map(|_| true)?),
        };
        let is_served = until("reading with a lost bookmark", EVENTUALLY, is_served).await?;
        let what = format!("the promoted site serves {lost}, the bookmark of a lost append");
        ensure!(!is_served, Finding { name: "incarnations-mixed", what });
        Ok(())
    }

    /// The report and the saved files must have exactly the records that only the old site has.
    async fn rejoin(&mut self, old: &[ReplicaLog], max_loss_ms: Option<u64>) -> Result<()> {
        let mut missing = BTreeSet::new();
        let mut promoted = self.sites[self.source].replica(0).await?;
        for log in old {
            let kept = promoted.read_all(&log.log).await?.batches.into_iter();
            let kept: BTreeSet<_> = kept.flat_map(|batch| batch.records).collect();
            let lost = log.batches.iter().filter(|batch| !kept.contains(&batch.records[0]));
            let times: Vec<_> = lost.clone().map(|batch| batch.timestamp_ms).collect();
            let span_ms = times.last().zip(times.first()).map_or(0, |(last, first)| last - first);
            let what = format!("{} has lost the appends of {span_ms} ms", log.log);
            let is_within = max_loss_ms.is_none_or(|ms| span_ms <= ms);
            ensure!(is_within, Finding { name: "loss-beyond-bound", what });
            missing.extend(lost.flat_map(|batch| batch.records.iter().flatten().copied()));
        }
        ensure!(!missing.is_empty(), "nothing was lost");
        let (site, dir) =
            (self.seed.below(2) as usize, self.dir.join(format!("lost{}", self.lost.len())));
        let mut rejoin = self.mirror(site, Some(1 - site), &["rejoin", LINK])?;
        rejoin.arg("--save-lost").arg(&dir);
        let report: Value = serde_json::from_str(&commands::run(rejoin).await?)?;
        let mut saved = saved_in(&dir)?;
        saved.sort_unstable();
        let is_exact = saved.iter().eq(&missing) && report["lost_records"] == missing.len();
        let what = format!("{missing:?} are missing, but {saved:?} were saved, with {report}");
        ensure!(is_exact, Finding { name: "loss-misreported", what });
        self.recorder.fault(format!("{} records were lost, as reported", saved.len()));
        self.lost.extend(saved);
        Ok(())
    }
}

fn saved_in(dir: &Path) -> Result<Vec<RecordId>> {
    let mut saved = Vec::new();
    for file in fs::read_dir(dir)? {
        for line in fs::read_to_string(file?.path())?.lines() {
            let record: Value = serde_json::from_str(line)?;
            let id = record["value"].as_str().and_then(|value| payload::decode(value.as_bytes()));
            saved.push(id.with_context(|| format!("a saved record is damaged: {line}"))?);
        }
    }
    Ok(saved)
}
