//! A log of batches that are large enough to stay in the segments of the Raft log (docs/adr/0023).
//! It grows before each operation, and every replica has to serve all of it afterwards.

use std::{fs, io::Write as _};

use anyhow::{Result, ensure};
use quorate_jepsen_core::payload;

use super::Operator;
use crate::{
    finding::Finding,
    nemesis::strike::OWN_LOGS,
    world::{commands, disk::group_segments},
};

/// The operator's file with all lines of the log.
const FILE: &str = "large";

/// Each line is a batch of its own.
const LINE_BYTES: usize = 40 << 10;

/// Together they exceed the 64th of a segment, below which a state copies its batches.
const LINES: usize = 8;

/// The log of this site. A restored site also has the log of the original one.
pub(super) fn log(site: usize) -> String {
    format!("{OWN_LOGS}large-{site}")
}

pub(super) async fn append(operator: &Operator<'_>) -> Result<()> {
    let site = &operator.site;
    let records = operator.context.world.recorder.fresh_records(LINES);
    let line = |record| [payload::encode(record, LINE_BYTES), vec![b'\n']].concat();
    let lines: Vec<u8> = records.into_iter().flat_map(line).collect();
    fs::write(site.own("more"), &lines)?;
    let mut append = operator.cli(&["append", &log(operator.place.site), "--create"])?;
    append.args(["--ack", "all-applied"]).arg(site.own("more"));
    commands::run(append).await?;
    fs::File::options().create(true).append(true).open(site.own(FILE))?.write_all(&lines)?;
    let group = operator.place.group;
    let mut segments = 0;
    for node in site.view().await.voters(group) {
        segments += group_segments(&site.data_dir(node), group)?.len();
    }
    ensure!(segments > 0, "no node keeps the large batches in a segment");
    Ok(())
}

pub(super) async fn check(operator: &Operator<'_>) -> Result<()> {
    let site = &operator.site;
    let appended = fs::read_to_string(site.own(FILE))?;
    let view = site.wait_converged().await?;
    let nodes = if site.is_placed() { view.voters(operator.place.group) } else { site.nodes() };
    for node in nodes {
        let mut read = operator.cli(&["read", &log(operator.place.site)])?;
        read.args(["--node", &site.url(node), "--consistency", "linearizable", "--timeout", "60s"]);
        let what = match commands::run(read).await {
            Ok(served) if served == appended => continue,
            Ok(served) => format!(
                "n{node} serves {} bytes that differ from the {} appended",
                served.len(),
                appended.len()
            ),
            Err(why) => format!("n{node}: {why:#}"),
        };
        return Err(Finding { name: "large-batches-lost", what }.into());
    }
    Ok(())
}
