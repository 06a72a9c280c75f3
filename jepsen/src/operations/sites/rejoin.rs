//! The old site after a promotion. Its rejoin must report and save exactly what only it has.

use std::{collections::BTreeMap, fs, path::Path, slice};

use anyhow::{Context as _, Result, ensure};
use quorate_client::{LogInfo, copy::LinkRole};
use quorate_jepsen_core::{
    handover::{Abandoned, Fork},
    history::Event,
    ids::{Offset, RecordId},
    op::ReplicaLog,
    payload,
};
use serde_json::Value;

use crate::{
    checks::sites::equal_replicas,
    finding::Finding,
    operations::Context,
    world::{
        commands,
        mirror::{self, LINK},
    },
};

const MISREPORTED: &str = "loss-misreported";

/// The logs of the old site, which is sealed.
pub(super) struct OldSite(Vec<OldLog>);

struct OldLog {
    info: LogInfo,
    replica: ReplicaLog,
    /// The first offset that the promoted site lacks.
    lost_from: Offset,
}

impl OldSite {
    /// Waits until the runner has sealed the site, and adds its logs to the history.
    pub(super) async fn read(
        context: &Context<'_>,
        site: usize,
        forks: &BTreeMap<String, Fork>,
    ) -> Result<Self> {
        let site = context.world.site(site);
        let is_sealed = async || {
            for link in site.client()?.list_links(true).await?.links {
                let is_writable = link.name == LINK && link.role() != LinkRole::Copy;
                ensure!(!is_writable, "group {} is writable", link.group);
            }
            mirror::logs(&site).await
        };
        let infos = context.until("the old site is sealed", is_sealed).await?;
        if let Some(mut load) = context.loads.sites().await {
            load.end_stragglers().await?;
        }
        site.wait_converged().await?;
        let judged = &context.loads.logs;
        let mut names: Vec<_> = infos.iter().map(|log| log.name.clone()).collect();
        let absent = judged.iter().filter(|name| infos.iter().all(|log| log.name != **name));
        names.extend(absent.cloned());
        let read = async || equal_replicas(slice::from_ref(&site), &names).await;
        let replicas = context.until("reading the old site", read).await?;
        let logs = replicas.iter().filter(|it| judged.contains(&it.log)).cloned().collect();
        let recorder = &context.world.recorder;
        recorder.add(Event::Abandoned(Abandoned { at: recorder.moment(), logs }));
        let logs = infos.into_iter().zip(replicas).map(|(info, replica)| {
            let fork = forks.get(&info.name).filter(|it| it.incarnation.0 == info.incarnation);
            // The rows of a table outlive its trimmed records.
            let first = if info.table.is_some() { Offset(0) } else { replica.start_offset };
            OldLog { lost_from: fork.map_or(first, |fork| fork.next_offset), info, replica }
        });
        Ok(Self(logs.collect()))
    }

    pub(super) fn lost_records(&self) -> u64 {
        self.0.iter().map(|log| log.replica.next_offset.0.saturating_sub(log.lost_from.0)).sum()
    }

    /// No log may have lost the appends of a longer time than `--max-loss`.
    pub(super) fn check_bound(&self, max_loss_ms: u64) -> Result<()> {
        for log in &self.0 {
            let lost = log.replica.batches.iter().filter(|it| it.first_offset >= log.lost_from);
            let times: Vec<_> = lost.map(|batch| batch.timestamp_ms).collect();
            let span_ms = times.last().zip(times.first()).map_or(0, |(last, first)| last - first);
            let what = format!("{} has lost the appends of {span_ms} ms", log.info.name);
            ensure!(span_ms <= max_loss_ms, Finding { name: "loss-beyond-bound", what });
        }
        Ok(())
    }

    /// Makes it a copy again, with a command at either site.
    pub(super) async fn rejoin(&self, context: &Context<'_>) -> Result<()> {
        let world = context.world;
        let site = context.seed().below(2) as usize;
        let dir = world.dir.join(format!("lost-{}", world.recorder.moment()));
        fs::create_dir(&dir)?;
        let mut attempts = 0;
        let attempt = async || {
            attempts += 1;
            let mut rejoin = mirror::command(world, site, Some(1 - site), &["rejoin", LINK])?;
            rejoin.arg("--save-lost").arg(&dir);
            Ok(serde_json::from_str::<Value>(&commands::run(rejoin).await?)?)
        };
        let report = context.step("rejoining", attempt).await?;
        context.critical().await;
        let lost = self.lost_records();
        // If an interrupted command has saved the records, its repetition has none to report.
        let is_exact =
            report["lost_records"] == lost || (attempts > 1 && report["lost_records"] == 0);
        let what = format!("{lost} records are lost, but the report is {report}");
        ensure!(is_exact, Finding { name: MISREPORTED, what });
        let mut files = saved_in(&dir)?;
        for log in &self.0 {
            log.check_saved(files.remove(&log.info.name).unwrap_or_default())?;
        }
        let what = format!("records of unknown logs were saved: {files:?}");
        ensure!(files.is_empty(), Finding { name: MISREPORTED, what });
        context.world.recorder.summarize(format!("{lost} records were lost, as reported"));
        Ok(fs::remove_dir_all(dir)?)
    }
}

impl OldLog {
    fn check_saved(&self, mut saved: Vec<Saved>) -> Result<()> {
        if self.info.table.is_some() {
            // Rows are saved even if their records are trimmed, and the replica can't show those.
            saved.retain(|it| !(self.lost_from..self.replica.start_offset).contains(&it.offset));
        }
        let batches = self.replica.batches.iter();
        let records = batches.flat_map(|batch| (batch.first_offset.0..).zip(&batch.records));
        let missing: Vec<_> = records.filter(|(offset, _)| *offset >= self.lost_from.0).collect();
        let is_exact = saved.len() == missing.len()
            && saved.iter().zip(&missing).all(|(saved, (offset, id))| {
                saved.offset.0 == *offset && (saved.is_deletion || saved.id == **id)
            });
        let what = format!("{} lacks {missing:?}, but {saved:?} were saved", self.info.name);
        ensure!(is_exact, Finding { name: MISREPORTED, what });
        Ok(())
    }
}

/// A line of a file with lost records.
#[derive(Debug)]
struct Saved {
    offset: Offset,
    /// The id in its value, if that is a payload of the suite.
    id: Option<RecordId>,
    is_deletion: bool,
}

/// The saved records, by their logs.
fn saved_in(dir: &Path) -> Result<BTreeMap<String, Vec<Saved>>> {
    let mut files = BTreeMap::<_, Vec<_>>::new();
    for file in fs::read_dir(dir)? {
        let path = file?.path();
        let log = log_of(&path).with_context(|| format!("{} is left", path.display()))?;
        for line in fs::read_to_string(&path)?.lines() {
            let record: Value = serde_json::from_str(line)?;
            files.entry(log.clone()).or_default().push(Saved {
                offset: Offset(record["offset"].as_u64().context("a saved record has no offset")?),
                id: record["value"].as_str().and_then(|value| payload::decode(value.as_bytes())),
                is_deletion: record["deleted"] == true,
            });
        }
    }
    Ok(files)
}

/// The log of a file `LOG.INCARNATION.OFFSETS.jsonl`, whose name is percent-encoded.
fn log_of(file: &Path) -> Option<String> {
    let mut parts = file.file_name()?.to_str()?.rsplitn(4, '.').nth(3)?.split('%');
    let mut log = parts.next()?.to_owned();
    for part in parts {
        let (code, rest) = part.split_at_checked(2)?;
        log.push(u8::from_str_radix(code, 16).ok()?.into());
        log.push_str(rest);
    }
    Some(log)
}
