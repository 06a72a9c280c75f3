//! Compares restored logs with the original ones. This covers what the history doesn't have: appends
//! without an answer, keys and headers, and the logs of gateways.

use anyhow::{Result, bail};
use futures::future::try_join_all;
use quorate_client::{Client, Consistency, ErrorKind};

use super::{is_foreign, ledger::Ledger, restored::Shown};
use crate::{
    finding::Finding,
    wait::{TIMEOUT, until_slowly},
    world::archive::records::{is_refused_as, read},
};

pub async fn compare(original: &Client, ledger: &Ledger, logs: &[Shown]) -> Result<()> {
    let comparisons = logs.iter().map(async |log| {
        // A read fails if a client trims or deletes the log meanwhile.
        let attempt = async || match compare_log(original, ledger, log).await {
            Err(why) if !why.is::<Finding>() => Err(why),
            verdict => Ok(verdict),
        };
        until_slowly("reading an original log", TIMEOUT, attempt).await?
    });
    try_join_all(comparisons).await.map(drop)
}

async fn compare_log(original: &Client, ledger: &Ledger, log: &Shown) -> Result<()> {
    let name = &log.original;
    let Some(restored) = &log.records else { return Ok(()) };
    let is_recreated = ledger.knows(name) && ledger.only_life(name).is_none();
    let records = match read(original.read(name)).await {
        Err(why) if is_refused_as(&why, ErrorKind::LogNotFound) => {
            if ledger.knows(name) || is_foreign(name) {
                return Ok(());
            }
            bail!(Finding { name: "phantom-record", what: format!("nobody has created {name}") });
        }
        records => records?,
    };
    let (info, _) = original.describe_log(name, &Consistency::linearizable()).await?;
    // Another incarnation may have the name by now.
    if info.created_ms != log.created_ms || (is_recreated && records.get(&0) != restored.get(&0)) {
        return Ok(());
    }
    for (offset, record) in restored.range(info.start_offset..) {
        let was = records.get(offset);
        if was != Some(record) {
            let what = format!("offset {offset} of {name} is {record:?}, but was {was:?}");
            bail!(Finding { name: "restore-differs", what });
        }
    }
    Ok(())
}
