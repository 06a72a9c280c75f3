//! Operations on disks that run out of space.

use std::{fs, io::Write as _, time::Duration};

use anyhow::{Context as _, Result, ensure};

use super::{Operator, operator::WRONGLY_READY};
use crate::{finding::Finding, world::commands};

const MIB: usize = 1 << 20;

/// The stem of the log that fills the disks, and the operator's file with its records.
const BULK: &str = "bulk";

/// The bulk is appended in pieces of this size.
const PIECE_MIB: usize = 4;

/// So many pieces make the nodes purge their Raft logs.
const BULK_PIECES: usize = 10;

/// The time that the nodes get to purge their Raft logs.
const PURGE: Duration = Duration::from_secs(3);

/// This is more than a node's reserve and a file of its Raft log, and less than the snapshot needs.
const TOO_LITTLE_BYTES: u64 = 40 << 20;

/// The other operations need this much free space on every disk.
const ENOUGH_BYTES: u64 = 56 << 20;

pub(super) async fn restart_behind(operator: &Operator<'_>) -> Result<()> {
    let node = operator.order[0];
    let next = operator.order[1];
    let machine = operator.site.machine(node);
    machine.set_reserved(true);
    operator.stop(node).await?;
    operator.check_appends("ready-too-early").await?;
    // An earlier operation's deletion may still be freeing its space, which is done in steps.
    for _ in 0..BULK_PIECES {
        operator
            .context
            .until("the bulk is appended", async || append_piece(operator).await)
            .await?;
    }
    tokio::time::sleep(PURGE).await;
    let filler = machine.dir().join("filler");
    let mut file = fs::File::create(&filler)?;
    while file.write_all(&vec![1; MIB]).is_ok() {}
    file.set_len(file.metadata()?.len().saturating_sub(TOO_LITTLE_BYTES))?;
    drop(file);
    operator.start(node)?;
    let mut advice = Ok(());
    if operator.site.becomes_ready(node, WRONGLY_READY).await? {
        advice = operator.restart(next).await;
    }
    // The replicas are read back after a finding, too.
    fs::remove_file(filler)?;
    advice?;
    operator.until_ready(node).await?;
    machine.set_reserved(false);
    operator.restart(next).await?;
    delete_bulk(operator).await
}

pub(super) async fn fill_and_delete(operator: &Operator<'_>) -> Result<()> {
    let why = loop {
        if let Err(why) = append_piece(operator).await {
            break why;
        }
    };
    ensure!(format!("{why:#}").contains("nearly full"), "{why:#}");
    delete_bulk(operator).await?;
    if operator.context.seed().one_in(2) {
        operator.stop(operator.order[0]).await?;
        operator.start(operator.order[0])?;
    }
    let has_space = async || {
        operator.try_appends().await?;
        for node in &operator.order {
            let status = operator.site.api(*node)?.status().await?;
            let free = status.disk.unwrap_or_default().free_bytes;
            ensure!(free > ENOUGH_BYTES, "n{node} has {free} bytes free");
        }
        Ok(())
    };
    let freed = operator.context.until("appends are taken again", has_space).await;
    Ok(freed.map_err(|why| Finding { name: "stays-full", what: format!("{why:#}") })?)
}

fn bulk_log(operator: &Operator<'_>) -> Result<String> {
    operator.log_in(operator.place.group, BULK).context("the group has no logs")
}

async fn append_piece(operator: &Operator<'_>) -> Result<()> {
    let file = operator.site.own(BULK);
    let line = quorate_local::noise(0, MIB / 16 - 1) + "\n";
    fs::write(&file, line.repeat(16 * PIECE_MIB))?;
    let mut append = operator.cli(&["append", &bulk_log(operator)?, "--create"])?;
    append.args(["--batch-bytes", "256KiB", "--timeout", "10s"]).arg(&file);
    let appended = commands::run(append).await;
    fs::remove_file(file)?;
    appended.map(drop)
}

async fn delete_bulk(operator: &Operator<'_>) -> Result<()> {
    // An archiver may not have copied all of it.
    operator.context.world.expect_alarm("archive_gap");
    commands::run(operator.cli(&["log", "delete", &bulk_log(operator)?, "--yes"])?).await.map(drop)
}
