//! `quorate archive status`: what the store alone proves about an archive.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use quorate_archive::{Archive, Chain, Error, Point, format::MissingGroup};
use quorate_kit::{
    exit::{Exit, Failure},
    options::Global,
    output::{Align, Output, Table, units},
};
use quorate_proto::patterns;
use serde::Serialize;

use crate::{
    args::StatusArgs,
    chains::{self, MAX_SKEW_MS},
    coverage,
    gaps::{self, Gap},
    groups,
    store_args::{at_its_cluster, failure, printable},
};

/// An archiver verifies a chain at least once a week, unless it has `--no-verify`.
const MAX_UNVERIFIED_MS: u64 = 14 * 86_400_000;

#[derive(Serialize)]
struct Document {
    location: String,
    name: String,
    cluster_id: String,
    patterns: Vec<String>,
    excluded: Vec<String>,
    /// The newest copy has no known damage, nothing shows that it can't be read, and it or the copy
    /// before it was read back.
    restorable: bool,
    /// Only the last of these conditions is unmet.
    #[serde(skip)]
    awaits_verification: bool,
    /// Of the chain with that copy.
    verified: Option<Verified>,
    /// The number of archived principals.
    principals: usize,
    /// The archiver may not read them.
    lacks_principals: bool,
    has_tokens: bool,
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
    /// Why it can't be read back.
    #[serde(skip_serializing_if = "Option::is_none")]
    unreadable: Option<String>,
}

/// A complete verification.
#[derive(Serialize)]
struct Verified {
    completed_ms: u64,
    through_round: u64,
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
            unreadable: None,
        }
    }
}

pub async fn run(args: &StatusArgs, global: &Global, output: Output) -> Result<Exit, Failure> {
    let archive = args.location.open(global).await?;
    let mut chains = archive.chains().await.map_err(failure)?;
    let (mut logs, mut bytes, mut gaps) = (0, 0, Vec::new());
    let mut missing: Vec<MissingGroup> = Vec::new();
    let mut partial_topics = BTreeSet::new();
    let mut newest = Point::default();
    let mut verified = None;
    let mut unreadable = BTreeMap::new();
    for chain in &mut chains {
        let point = gaps::last_point(&archive, chain).await.map_err(failure)?;
        let found = point.iter().flat_map(Point::gaps);
        gaps.extend(found.map(|gap| Gap::new(gap, chain.accepted_through)));
        if let Some(point) = point {
            missing = point.header().lacking().cloned().collect();
            logs = point.logs().len();
            let infos = point.logs().map(|log| &log.info);
            partial_topics = patterns::all_divided(&archive.manifest().patterns, infos);
            bytes = point.logs().map(|log| log.info.total_bytes()).sum();
            let last = archive.verification(chain.number).await.map_err(failure)?;
            verified = (last.completed_ms > 0)
                .then_some(Verified { completed_ms: last.completed_ms, through_round: last.round });
            if chain.damaged.is_none()
                && let Some(why) = obstacle(&archive, &point, last.failure).await
            {
                unreadable.insert(chain.number, why);
            }
            newest = point;
        }
    }
    let manifest = archive.manifest();
    let complete_until_ms = chains::complete_until_ms(&chains);
    let damage =
        |chain: &Chain| Some(format!("chain {}: {}", chain.number, chain.damaged.as_ref()?));
    let seems_intact = complete_until_ms.is_some()
        && !chains::has_open_damage(&chains)
        && !unreadable.contains_key(&newest.header().chain);
    let awaits_verification =
        seems_intact && !was_read_back(&archive, &chains).await.map_err(failure)?;
    let mut document = Document {
        location: archive.location().to_owned(),
        name: manifest.name(),
        cluster_id: manifest.cluster_id.clone(),
        patterns: manifest.patterns.clone(),
        excluded: manifest.excluded.clone(),
        restorable: seems_intact && !awaits_verification,
        awaits_verification,
        verified,
        principals: newest.principals().len(),
        lacks_principals: newest.header().lacks_principals,
        has_tokens: newest.header().has_tokens,
        complete_until_ms,
        exposure_ms: complete_until_ms.map(|until| units::now_ms().saturating_sub(until)),
        max_exposure_ms: u64::try_from(args.alarm_after.as_millis()).unwrap_or(u64::MAX),
        logs,
        bytes,
        missing_groups: missing.iter().map(|missing| missing.group).collect(),
        partial_topics,
        chains: chains
            .iter()
            .map(|chain| ChainView {
                unreadable: unreadable.remove(&chain.number),
                ..ChainView::from(chain)
            })
            .collect(),
        gaps,
        damage: chains.iter().filter_map(damage).collect(),
        attention: Vec::new(),
    };
    document.attention = attention(&document, &chains, args, &archive);
    document.attention.extend(missing.iter().map(|missing| {
        let status = at_its_cluster(&archive, "status");
        format!("In the last round, {}. See {status}.", groups::describe(missing))
    }));
    let names: Vec<&str> = newest.logs().map(|log| log.info.name.as_str()).collect();
    if newest.header().round > 0
        && missing.is_empty()
        && let Some(unmatched) = coverage::unmatched(&manifest.patterns, &names)
    {
        document.attention.push(format!(
            "No log in the last round matches {unmatched}. If --logs was mistyped, begin a new \
             archive with the right patterns."
        ));
    }
    output.answer(&document, || text(&document, output.color))?;
    Ok(if document.attention.is_empty() { Exit::Ok } else { Exit::Refused })
}

/// Whether the newest full copy was ever verified. While the archiver verifies a new chain, the one
/// before it stands in, because a restore takes damaged records from there.
async fn was_read_back(archive: &Archive, chains: &[Chain]) -> Result<bool, Error> {
    let newest_two = chains.iter().rev().filter(|chain| chain.last_round > 0).take(2);
    for chain in newest_two.filter(|chain| chains::is_sound(chain)) {
        // An archive of release 0.8.0 has only the mark.
        if archive.verification(chain.number).await?.completed_ms > 0
            || archive.verified(chain.number).await? > 0
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Why a point's chain can't be read, now or according to the `recorded` failure of a verification.
async fn obstacle(archive: &Archive, point: &Point, recorded: String) -> Option<String> {
    match archive.probe(point).await {
        Ok(()) => Some(recorded).filter(|why| !why.is_empty()),
        // An archiver has deleted the chain meanwhile.
        Err(Error::NoSuchRound { .. }) => None,
        Err(error) => Some(error.to_string()),
    }
}

fn attention(
    document: &Document,
    chains: &[Chain],
    args: &StatusArgs,
    archive: &Archive,
) -> Vec<String> {
    let command = |subcommand| args.location.store.command(subcommand, archive);
    let run = args.location.store.run_command(archive, document.has_tokens);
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
        args.location.store.partial_failure(archive, &document.partial_topics, document.has_tokens)
    {
        found.push(format!("Topics are incomplete: {what}; {}.", advice.unwrap_or_default()));
    }
    for view in &document.chains {
        if let Some(why) = &view.unreadable {
            found.push(format!(
                "Chain {} can't be read back: {why}. Once that is fixed, run {}",
                view.chain,
                command("verify")
            ));
        }
    }
    let verified_ms = document.verified.as_ref().map_or(0, |verified| verified.completed_ms);
    let is_overdue = |chain: &Chain| {
        chain.last_ms.max(chain.current_ms).saturating_sub(verified_ms.max(chain.first_ms))
            > MAX_UNVERIFIED_MS
    };
    if chains.iter().rfind(|chain| chains::is_sound(chain)).is_some_and(is_overdue) {
        found
            .push(format!("No verification was completed in two weeks. Run {}", command("verify")));
    }
    // An archive of a few logs isn't meant to bring a cluster back.
    if document.lacks_principals && document.patterns.iter().any(|pattern| pattern == "*") {
        found.push(
            "The principals are not archived. The archiver needs read on _quorate/audit; with \
             --tokens, it needs access. Group 0 must be available."
                .into(),
        );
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
    let mut patterns = document.patterns.join(" ");
    if !document.excluded.is_empty() {
        patterns += &format!(", except {}", document.excluded.join(" "));
    }
    let principals = match document.principals {
        0 if document.lacks_principals => "none: the archiver may not read them".to_owned(),
        0 => "none".to_owned(),
        count if document.lacks_principals => {
            format!("{count}, but the archiver may not update them")
        }
        count if document.has_tokens => format!("{count}, with their tokens"),
        count => format!("{count}, without their tokens"),
    };
    let verified = match &document.verified {
        Some(last) => {
            format!("{}, through round {}", units::timestamp(last.completed_ms), last.through_round)
        }
        None => "never completely".to_owned(),
    };
    let restorable = match (document.restorable, document.awaits_verification) {
        (true, _) => "yes",
        (false, true) => "unknown until it is verified, by the archiver or with `archive verify`",
        (false, false) => "not in full",
    };
    let facts = [
        ("archive", document.location.clone()),
        ("name", document.name.clone()),
        ("cluster", document.cluster_id.clone()),
        ("patterns", patterns),
        ("logs", format!("{logs}, with {bytes}")),
        ("principals", principals),
        ("restorable", restorable.to_owned()),
        ("verified", verified),
        ("exposure", exposure),
    ];
    let mut text = facts.map(|(name, value)| format!("{name:12}{}\n", printable(&value))).concat();
    if !document.chains.is_empty() {
        text += &format!("\n{}", table(&document.chains).render(color));
    }
    let intended: u64 = document.gaps.iter().filter_map(Gap::intended_records).sum();
    if intended > 0 {
        text += &format!(
            "\nRecords that were acknowledged in a queue or trimmed on request before they were \
             archived: {}. --output json lists them.\n",
            units::grouped(intended)
        );
    }
    let mut gaps: Vec<&Gap> =
        document.gaps.iter().filter(|gap| gap.intended_records().is_none()).collect();
    if !gaps.is_empty() {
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
            ChainView { unreadable: Some(_), .. } => "unreadable",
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
