//! `quorate archive adopt`: a cluster takes over the archive of the one that it has replaced.

use std::{collections::BTreeMap, time::Duration};

use quorate_archive::{Archive, Point};
use quorate_kit::{
    exit::{Exit, Failure},
    options::Global,
    output::{Output, units},
    sdk, target,
};
use quorate_proto::v1::LogInfo;
use serde::Serialize;

use super::{clock::Clock, exports::Exports, timing::ms};
use crate::{
    args::AdoptArgs,
    gaps,
    store_args::{failure, has_tokens, printable},
};

/// A running archiver with the default settings writes at least once a minute.
const SILENCE: Duration = Duration::from_secs(180);

#[derive(Serialize)]
struct Document<'a> {
    location: &'a str,
    cluster_id: &'a str,
    former_cluster_id: Option<&'a str>,
}

pub async fn run(args: &AdoptArgs, global: &Global, output: Output) -> Result<Exit, Failure> {
    let mut archive = args.location.open(global).await?;
    let tokens = has_tokens(&archive).await?;
    let client = sdk::client(global)?;
    let patterns = archive.manifest().patterns.clone();
    let mut exports = Exports::without_past(&client, &patterns).await?;
    let present = exports.changes().await?;
    let cluster = exports.cluster();
    if !archive.manifest().is_of(&cluster.cluster_id) {
        let clock = Clock::default();
        clock.check(&client, &patterns, output).await;
        if !args.force
            && let Some(why) = objection(&archive, &present.logs, clock.now().earliest_ms).await?
        {
            return Err(Failure::refused(format!("{why}. Nothing was changed")).advise(format!(
                "for a rehearsal, archive to an empty folder or prefix. If cluster {} is gone \
                 permanently, add --force",
                printable(&archive.manifest().cluster_id)
            )));
        }
        let groups = cluster.groups.saturating_sub(cluster.splits);
        archive = archive.adopt(&cluster.cluster_id, groups).await.map_err(failure)?;
    }
    let manifest = archive.manifest();
    let document = Document {
        location: archive.location(),
        cluster_id: &manifest.cluster_id,
        former_cluster_id: manifest.former.last().map(|former| former.cluster_id.as_str()),
    };
    let arguments = args.location.store.run_arguments(&archive, &manifest.patterns, tokens);
    let run = target::qualify(&format!("quorate {arguments}"));
    output.answer(&document, || {
        format!(
            "{} belongs to this cluster, and keeps its earlier chains. Continue it with `{}`.\n",
            printable(archive.location()),
            printable(&run)
        )
    })?;
    Ok(Exit::Ok)
}

/// A sign that the archive's cluster is still in use, or that `logs` don't replace it.
async fn objection(
    archive: &Archive,
    logs: &[LogInfo],
    now_ms: u64,
) -> Result<Option<String>, Failure> {
    let mut chains = archive.chains().await.map_err(failure)?;
    for chain in chains.iter_mut().rev() {
        let Some(point) = gaps::last_point(archive, chain).await.map_err(failure)? else {
            continue;
        };
        let written_ms = chain.last_ms.max(chain.current_ms);
        let is_recent = now_ms.saturating_sub(written_ms) < ms(SILENCE);
        let time = units::timestamp(written_ms);
        let recent =
            is_recent.then(|| format!("the archive's cluster still wrote to it at {time}"));
        return Ok(difference(&point, logs).or(recent));
    }
    Ok(Some("the archive has no readable round".to_owned()))
}

/// The first archived log that `logs` don't continue from its end.
fn difference(point: &Point, logs: &[LogInfo]) -> Option<String> {
    let logs: BTreeMap<&str, &LogInfo> = logs.iter().map(|log| (log.name.as_str(), log)).collect();
    // Each cluster has internal logs of its own.
    let mut archived = point.logs().map(|log| &log.info).filter(|log| !log.name.starts_with('_'));
    archived.find_map(|archived| {
        let name = printable(&archived.name);
        let own =
            logs.get(archived.name.as_str()).filter(|own| own.created_ms == archived.created_ms);
        match own
            .and_then(|own| Some(own.line().agrees_until(archived.line())?.min(own.next_offset)))
        {
            None => Some(format!("this cluster doesn't continue the archive's log {name}")),
            Some(end) => (end < archived.next_offset)
                .then(|| format!("the archive has records of {name} that this cluster lacks")),
        }
    })
}
