//! A move never replaces a good replica with a copy of a damaged one.

use anyhow::{Result, ensure};
use quorate_jepsen_core::{ids::Offset, payload};

use super::{admin::Admin, moves::Move};
use crate::{
    finding::{Finding, UNREADABLE},
    nemesis::strike::OWN_LOGS,
    wait::TIMEOUT,
    world::disk,
};

/// A record of this size stays in its segment, which a move copies as a file.
const RECORD_BYTES: usize = 64 << 10;

/// The first record is damaged. The others push it out of small caches.
const RECORDS: usize = 48;

/// Nothing reads the record until the moves have ended, because a read would start its repair.
pub(super) async fn move_good_copies(admin: &Admin<'_>) -> Result<()> {
    let site = &admin.site;
    let recorder = &admin.context.world.recorder;
    let log = format!("{OWN_LOGS}unread-{}", recorder.process());
    let client = site.client()?.with_timeout(TIMEOUT);
    client.create_log(&log, true).await?;
    let records = recorder.fresh_records(RECORDS);
    for id in &records {
        client.append(&log, [payload::encode(*id, RECORD_BYTES)]).await?;
    }
    let view = site.wait_converged().await?;
    let group = view.layout().group_of(&log);
    let mut good = view.voters(group);
    good.sort_by_key(|node| site.neighbours(*node).len());
    let sender = good.remove(0);
    good.retain(|node| !site.neighbours(*node).is_empty());

    let work = async {
        let value = payload::encode(records[0], RECORD_BYTES);
        let copies = disk::find_copies(&site.data_dir(sender).join("groups"), &value)?;
        ensure!(!copies.is_empty(), "the record is not on the disk of n{sender}");
        copies.iter().try_for_each(disk::Stored::damage)?;
        admin.context.note(format!("a record of {log} is damaged at n{sender}"));
        for node in good {
            admin.let_lead(sender, group).await?;
            // A move that finds damage may be cancelled until the sender has repaired itself.
            admin.insist(&Move::of(admin, group, node).await?.command()).await?;
        }
        for node in site.wait_converged().await?.voters(group) {
            let read = async || Ok(site.api(node)?.read_one(&log, Offset(0)).await?);
            let read = admin.context.until(&format!("{log} at n{node}"), read).await;
            read.map_err(|why| Finding { name: UNREADABLE, what: format!("{why:#}") })?;
        }
        Ok(())
    };
    admin.while_paused(work).await
}
