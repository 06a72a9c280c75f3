//! Damages one batch in every state and Raft log, and then gives it up as an operator would.

use anyhow::{Result, ensure};
use quorate_client::{Client, ErrorKind};
use quorate_jepsen_core::payload;
use quorate_proto::admin::v1::GiveUpRecordsRequest;

use super::{
    processes::{release, stop},
    rotten_byte::{self, Place, read},
    strike::{Effect, Strike},
    target::Target,
};
use crate::{
    finding::{Finding, UNREADABLE},
    wait::{TIMEOUT, until_slowly},
    world::disk,
};

const RECORDS: usize = 8;
const RECORD_BYTES: usize = 40 << 10;

/// The offset of the lost record.
const LOST: usize = 3;

pub(super) async fn lose(strike: &mut Strike<'_>) -> Result<Effect> {
    // An operation may have stopped a member, and nothing is given up without its answer.
    if strike.is_during_operation {
        return rotten_byte::rot(strike, Target::Leader, Place::Segment).await;
    }
    strike.prefer_logs().await;
    let site = strike.site.clone();
    let client = site.client()?.with_timeout(TIMEOUT);
    let log = strike.create_log().await?;
    let ids = strike.world.recorder.fresh_records(RECORDS);
    let mut values: Vec<_> = ids.iter().map(|id| payload::encode(*id, RECORD_BYTES)).collect();
    for value in &values {
        client.append(&log, [value.clone()]).await?;
    }
    let voters = site.view().await.voters(strike.group);
    let mut replicas = Vec::new();
    for node in &voters {
        let replica = client.pinned_to(&client.node_at(&site.url(*node))?);
        until_slowly("reading", TIMEOUT, async || read(&replica, &log).await).await?;
        // Without this, a start would need the damaged entry.
        site.api(*node)?.trigger_snapshot(strike.group).await?;
        replicas.push(replica);
    }
    // A running node has the batch in its memory too.
    let machines = strike.aim(Target::All).await?;
    strike.begin();
    for machine in &machines {
        stop(machine).await?;
        let copies = disk::find_copies(&site.data_dir(machine.number), &values[LOST])?;
        copies.iter().try_for_each(disk::Stored::damage)?;
    }
    release(&machines)?;
    strike.last().await;

    let given_up =
        until_slowly("giving up", TIMEOUT, async || give_up(strike, &client, &log).await);
    let is_given_up = given_up
        .await
        .map_err(|why| Finding { name: "unrepaired", what: format!("{log}: {why:#}") })?;
    if is_given_up {
        values[LOST].clear();
    }
    for (node, replica) in voters.iter().zip(&replicas) {
        let shown = until_slowly("reading", TIMEOUT, async || read(replica, &log).await).await;
        let at = format!("{log} at n{node}");
        let shown =
            shown.map_err(|why| Finding { name: UNREADABLE, what: format!("{at}: {why:#}") })?;
        ensure!(shown == values, Finding { name: "damaged-record", what: format!("{at} differs") });
    }
    // A mirror that has copied the record in time rightly differs from its source.
    let trim = async || Ok(client.trim_log(&log, RECORDS as u64, None).await?);
    until_slowly("trimming", TIMEOUT, trim).await?;
    Ok(Effect::new(is_given_up.into(), "batches given up"))
}

/// Returns `false` if the cluster has found a copy, for example in its archive.
async fn give_up(strike: &Strike<'_>, client: &Client, log: &str) -> Result<bool> {
    let leader = client.node_at(&strike.site.url(strike.leader().await?))?;
    let request = GiveUpRecordsRequest {
        log: log.to_owned(),
        from_offset: LOST as u64,
        to_offset: LOST as u64 + 1,
        ..GiveUpRecordsRequest::default()
    };
    match client.admin(&leader).give_up_records(request).await {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == ErrorKind::Conflict => Ok(false),
        Err(error) => Err(error.into()),
    }
}
