//! `quorate archive status`: what the store alone proves about an archive.

use std::{collections::BTreeSet, time::Duration};

use quorate_archive::{Archive, Chain, Point, format::MissingGroup};
use quorate_kit::{
    exit::{Exit, Failure},
    options::Global,
    output::{Align, Output, Table, units},
};
use quorate_proto::patterns;
use serde::Serialize;

use crate::{
    args::StatusArgs,
    chains,
    gaps::{self, Gap},
    groups,
    store_args::{at_its_cluster, failure, printable},
};

/// If the archiver's clock is further ahead of this machine's, the exposure can't be trusted.
const MAX_SKEW_MS: u64 = 5000;

#[derive(Serialize)]
struct Document {
    location: String,
    name: String,
    cluster_id: String,
    patterns: Vec<String>,
    complete_until_ms: Option<u64>,
    exposure_ms: Option<u64>,
    max_exposure_ms: u64,
    /// The logs of the newest readable round, and their size in the cluster.
    logs: usize,
    bytes: u64,
    /// The groups that this round lacks.
    missing_groups: Vec<u32>,
    /// The topics of which it covers only some partitions.
    partial_topics: BTreeSet<String>,
    chains: Vec<ChainView>,
    gaps: Vec<Gap>,
    damage: Vec<String>,
    attention: Vec<String>,
}

#[derive(Serialize)]
struct ChainView {
    chain: u64,
    rounds: u64,
    from_ms: Option<u64>,
    until_ms: Option<u64>,
    damaged: bool,
}

impl From<&Chain> for ChainView {
    fn from(chain: &Chain) -> Self {
        let time = |ms: u64| Some(ms).filter(|ms| *ms > 0);
        Self {
            chain: chain.number,
            rounds: chain.last_round,
            from_ms: time(chain.first_ms),
            until_ms: time(chain.last_ms.max(chain.current_ms)),
            damaged: chain.damaged.is_some(),
        }
    }
}

pub async fn run(args: &StatusArgs, global: &Global, output: Output) -> Result<Exit, Failure> {
    let archive = args.location.open(global).await?;
    let mut chains = archive.chains().await.map_err(failure)?;
    let (mut logs, mut bytes, mut gaps) = (0, 0, Vec::new());
    let mut missing: Vec<MissingGroup> = Vec::new();
    let mut partial_topics = BTreeSet::new();
    for chain in &mut chains {
        let point = gaps::last_point(&archive, chain).await.map_err(failure)?;
        let found = point.iter().flat_map(Point::gaps);
        gaps.extend(found.map(|gap| Gap::new(gap, chain.accepted_through)));
        if let Some(point) = point {
            missing = point.header().lacking().copied().collect();
            logs = point.logs().len();
            let infos = point.logs().map(|log| &log.info);
            partial_topics = patterns::all_divided(&archive.manifest().patterns, infos);
            bytes = point.logs().map(|log| log.info.total_bytes()).sum();
        }
    }
    let manifest = archive.manifest();
    let complete_until_ms = chains::complete_until_ms(&chains);
    let damage =
        |chain: &Chain| Some(format!("chain {}: {}", chain.number, chain.damaged.as_ref()?));
    let mut document = Document {
        location: archive.location().to_owned(),
        name: manifest.name(),
        cluster_id: manifest.cluster_id.clone(),
        patterns: manifest.patterns.clone(),
        complete_until_ms,
        exposure_ms: complete_until_ms.map(|until| units::now_ms().saturating_sub(until)),
        max_exposure_ms: u64::try_from(args.alarm_after.as_millis()).unwrap_or(u64::MAX),
        logs,
        bytes,
        missing_groups: missing.iter().map(|missing| missing.group).collect(),
        partial_topics,
        chains: chains.iter().map(ChainView::from).collect(),
        gaps,
        damage: chains.iter().filter_map(damage).collect(),
        attention: Vec::new(),
    };
    document.attention = attention(&document, &chains, args, &archive);
    document.attention.extend(missing.iter().map(|missing| {
        let status = at_its_cluster(&archive, "status");
        format!("In the last round, {}. See {status}.", groups::describe(missing))
    }));
    output.answer(&document, || text(&document, output.color))?;
    Ok(if document.attention.is_empty() { Exit::Ok } else { Exit::Refused })
}

fn attention(
    document: &Document,
    chains: &[Chain],
    args: &StatusArgs,
    archive: &Archive,
) -> Vec<String> {
    let command = |subcommand| args.location.store.command(subcommand, archive);
    let run = args.location.store.run_command(archive);
    let mut found = Vec::new();
    // A missing group explains the exposure, and has a line of its own.
    let has_all_groups = document.missing_groups.is_empty();
    if chains::has_open_damage(chains) {
        found.push(format!(
            "The newest data is damaged. {run} makes a new full copy; {} names the \
             affected records.",
            command("verify")
        ));
    } else if has_all_groups && document.exposure_ms.is_none() {
        found.push(format!("Nothing can be restored until {run} completes a copy."));
    }
    if has_all_groups
        && document.exposure_ms.is_some_and(|exposure| exposure > document.max_exposure_ms)
    {
        found.push(format!(
            "The archive is more than {} behind. Check that {run} is running; if it \
             runs on a schedule, allow more with --alarm-after.",
            units::duration(args.alarm_after)
        ));
    }
    if document.complete_until_ms.is_some_and(|until| until > units::now_ms() + MAX_SKEW_MS) {
        found.push("The last round is in the future. Check this and the archiver's clock.".into());
    }
    if document.gaps.iter().any(|gap| !gap.accepted) {
        found.push(format!(
            "Records were trimmed before they were archived. To accept the loss, run {}",
            command("accept-gap")
        ));
    }
    if let Some(Failure { what, advice, .. }) =
        args.location.store.partial_failure(archive, &document.partial_topics)
    {
        found.push(format!("Topics are incomplete: {what}; {}.", advice.unwrap_or_default()));
    }
    found
}

fn text(document: &Document, color: bool) -> String {
    let exposure = match document.exposure_ms.zip(document.complete_until_ms) {
        Some((exposure, until)) => format!(
            "{}: records acknowledged since {} would be lost with the cluster",
            units::duration(Duration::from_millis(exposure)),
            units::timestamp(until)
        ),
        None if !document.missing_groups.is_empty() => "all logs of the missing groups".to_owned(),
        None => "everything: there is no complete, undamaged copy".to_owned(),
    };
    let (logs, bytes) = (units::grouped(document.logs as u64), units::bytes(document.bytes));
    let facts = [
        ("archive", document.location.clone()),
        ("name", document.name.clone()),
        ("cluster", document.cluster_id.clone()),
        ("patterns", document.patterns.join(" ")),
        ("logs", format!("{logs}, with {bytes}")),
        ("exposure", exposure),
    ];
    let mut text = facts.map(|(name, value)| format!("{name:10}{}\n", printable(&value))).concat();
    if !document.chains.is_empty() {
        text += &format!("\n{}", table(&document.chains).render(color));
    }
    if !document.gaps.is_empty() {
        let mut gaps: Vec<&Gap> = document.gaps.iter().collect();
        gaps.sort_by_key(|gap| gap.accepted);
        let line = |gap: &Gap| format!("{gap}{}", if gap.accepted { " (accepted)" } else { "" });
        text += &format!("\nGaps:\n{}", gaps::lines(gaps.into_iter().map(line)));
    }
    for (title, lines) in [("Damage", &document.damage), ("Needs attention", &document.attention)] {
        if !lines.is_empty() {
            text += &format!("\n{title}:\n{}", gaps::lines(lines.iter().map(|l| printable(l))));
        }
    }
    text
}

fn table(chains: &[ChainView]) -> Table {
    let mut table = Table::new(&[
        ("CHAIN", Align::Right),
        ("RESTORABLE FROM", Align::Left),
        ("UNTIL", Align::Left),
        ("ROUNDS", Align::Right),
        ("STATE", Align::Left),
    ]);
    for chain in chains {
        let state = match chain {
            ChainView { damaged: true, .. } => "damaged",
            ChainView { rounds: 0, .. } => "incomplete",
            _ => "ok",
        };
        table.row(vec![
            chain.chain.into(),
            units::timestamp(chain.from_ms.unwrap_or(0)).into(),
            units::timestamp(chain.until_ms.unwrap_or(0)).into(),
            units::grouped(chain.rounds).into(),
            state.into(),
        ]);
    }
    table
}
