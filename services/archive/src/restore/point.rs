//! Finding a round of an archive by time, and explaining why there is none.

use std::ops::RangeInclusive;

use quorate_archive::{Archive, Chain, Damage, Error, Point, Salvaged, format::Header};
use quorate_kit::{exit::Failure, output::units::timestamp, shell};
use quorate_proto::{
    patterns::{self, Incomplete},
    topics,
};

use super::{args::RoundNumber, names};
use crate::{
    groups,
    store_args::{failure, printable},
};

/// A pause of this length between two chains is no more than a pause between two rounds.
const SEAMLESS_MS: u64 = 60_000;

/// The times that can be restored, in order.
fn restorable(chains: &[Chain]) -> Vec<RangeInclusive<u64>> {
    let complete = chains.iter().filter(|chain| chain.first_ms > 0);
    let mut all: Vec<_> =
        complete.map(|chain| chain.first_ms..=chain.last_ms.max(chain.current_ms)).collect();
    all.sort_by_key(|range| *range.start());
    let mut joined: Vec<RangeInclusive<u64>> = Vec::new();
    for range in all {
        match joined.last_mut() {
            Some(last) if *range.start() <= last.end().saturating_add(SEAMLESS_MS) => {
                *last = *last.start()..=*last.end().max(range.end());
            }
            _ => joined.push(range),
        }
    }
    joined
}

/// If no chain covers `at_ms` but one begins later: the first such chain.
fn next_after_pause(chains: &[Chain], at_ms: u64) -> Option<&Chain> {
    let covered = restorable(chains).iter().any(|range| range.contains(&at_ms));
    chains.iter().filter(|chain| !covered && chain.first_ms > at_ms).min_by_key(|c| c.first_ms)
}

/// The last round that was completed by `at_ms`, or the newest one.
pub(super) async fn at(
    archive: &Archive,
    chains: &[Chain],
    at_ms: Option<u64>,
) -> Result<Salvaged, Failure> {
    let at_ms = at_ms.unwrap_or(u64::MAX);
    let found = explained(archive, archive.salvage_at(at_ms).await).await?;
    let Some(found) = found else { return Err(uncovered(chains, at_ms)) };
    let point = &found.point;
    if let Some(chain) = next_after_pause(chains, at_ms)
        && chain.number > point.header().chain
    {
        // Idle rounds are not stored, so a chain seems to end with the last change.
        let next = explained(archive, archive.point(chain.number, 1).await).await?;
        if !point.logs().map(|log| log.fingerprint).eq(next.logs().map(|log| log.fingerprint)) {
            return Err(uncovered(chains, at_ms));
        }
    }
    Ok(found)
}

/// The last round before a group was emptied. A running archiver has followed it since.
pub(super) async fn before_restore(
    archive: &Archive,
    group: u32,
    term: u64,
) -> Result<Salvaged, Failure> {
    let found = explained(archive, archive.round_before_restore(group, term).await).await?;
    let header = found.ok_or_else(|| {
        Failure::refused(format!(
            "the archive has no round of group {group} from before its restore"
        ))
        .advise("name an archive that was written before the outage")
    })?;
    explained(archive, archive.salvage(header.chain, header.round).await).await
}

/// The round with this number.
pub(super) async fn numbered(
    archive: &Archive,
    chains: &[Chain],
    RoundNumber { chain, round }: RoundNumber,
) -> Result<Salvaged, Failure> {
    let complete: Vec<&Chain> = chains.iter().filter(|chain| chain.last_round > 0).collect();
    let Some(newest) = complete.last() else { return Err(uncovered(chains, u64::MAX)) };
    let chain = chain.unwrap_or(newest.number);
    if !complete.iter().any(|it| it.number == chain && round <= it.last_round) {
        let ranges =
            complete.iter().map(|it| format!("from {0}:1 to {0}:{1}", it.number, it.last_round));
        return Err(Failure::refused(format!("the archive has no round {round} in chain {chain}"))
            .advise(format!("--round can be {}", ranges.collect::<Vec<_>>().join(", or "))));
    }
    explained(archive, archive.salvage(chain, round).await).await
}

/// The option that restores this round, and nothing after it.
fn option_for(header: &Header) -> String {
    format!("--round {}:{}", header.chain, header.round)
}

/// The value of `--round` for the last round that was completed by `at_ms`.
pub(crate) async fn round_option(archive: &Archive, at_ms: u64) -> Result<String, Failure> {
    let chains = archive.chains().await.map_err(failure)?;
    let point = at(archive, &chains, Some(at_ms)).await?.point;
    Ok(format!("{}:{}", point.header().chain, point.header().round))
}

fn uncovered(chains: &[Chain], at_ms: u64) -> Failure {
    let text = |range: &RangeInclusive<u64>| {
        format!("from {} to {}", timestamp(*range.start()), timestamp(*range.end()))
    };
    let ranges: Vec<String> = restorable(chains).iter().map(text).collect();
    if ranges.is_empty() {
        return Failure::refused("the archive has no complete round yet")
            .advise("quorate archive status URL shows how to make the first copy");
    }
    Failure::refused(format!("the archive doesn't cover {}", timestamp(at_ms.max(1))))
        .advise(format!("--at can be {}", ranges.join(", or ")))
}

/// `result`, with the logs that damage affects and the last good round in its failure.
pub(super) async fn explained<T>(
    archive: &Archive,
    result: Result<T, Error>,
) -> Result<T, Failure> {
    match result {
        Ok(value) => Ok(value),
        Err(Error::Damaged(damage)) => Err(Box::pin(damaged(archive, &damage)).await),
        Err(error) => Err(failure(error)),
    }
}

/// The failure for a damaged object.
pub(super) async fn damaged(archive: &Archive, damage: &Damage) -> Failure {
    let mut what = format!("the archive's object {} is damaged: {}", damage.object, damage.problem);
    let spans = damage.affected.iter().map(|span| {
        let last = span.to_offset.saturating_sub(1);
        format!("{} (offsets {} to {last})", span.log, span.from_offset)
    });
    let spans: Vec<String> = spans.collect();
    if !spans.is_empty() {
        what += &format!("; it affects {}", names::some_of(&spans));
    }
    let good = match damage.round {
        Some(round) if round > 1 => archive.point(damage.chain, round - 1).await.ok(),
        _ => None,
    };
    let mut advice = "quorate archive verify lists all damage".to_owned();
    if !spans.is_empty() {
        advice += "; --logs can leave out the affected logs";
    }
    if let Some(header) = good.as_ref().map(Point::header) {
        let option = option_for(header);
        advice += &format!("; the last good round is {}, which {option} restores", header.round);
    }
    Failure::refused(printable(&what)).advise(advice)
}

/// The failure for a pattern that matches no log of `point`.
pub(super) async fn missing(
    archive: &Archive,
    chains: &[Chain],
    point: &Point,
    pattern: &str,
) -> Failure {
    let time = timestamp(point.header().completed_ms);
    let none = match pattern {
        "*" => format!("there were no logs at {time}"),
        _ if pattern.ends_with('*') => format!("no log matched {pattern} at {time}"),
        _ => format!("there was no log {pattern} at {time}"),
    };
    let manifest = archive.manifest();
    if manifest.excludes(pattern) {
        return Failure::refused(format!("{none}: the archiver runs with --exclude for it"))
            .advise("--at or --round can choose a round from before the exclusion");
    }
    if !pattern.ends_with('*') && !manifest.covers(pattern) {
        let patterns = printable(&manifest.patterns.join(", "));
        return Failure::refused(format!("the archive has only {patterns}, and not {pattern}"));
    }
    let lacking: Vec<String> = point.header().lacking().map(groups::describe).collect();
    let none = match lacking.is_empty() {
        true => none,
        false => format!("the round of {time} has no log {pattern} ({})", lacking.join("; ")),
    };
    let fate = if lacking.is_empty() { "it was deleted, and" } else { "it was" };
    let search = async {
        if let Some(header) = last_seen(archive, chains, point, pattern).await? {
            let time = timestamp(header.completed_ms);
            let word = shell::word(pattern);
            let option = option_for(&header);
            return Ok(Failure::refused(format!("{none}: {fate} last seen at {time}"))
                .advise(format!("restore it with --logs {word} {option}")));
        }
        let later = match archive.point_at(u64::MAX).await? {
            Some(newest) if newest.header() != point.header() => {
                last_seen(archive, chains, &newest, pattern).await?
            }
            _ => None,
        };
        let advice = match later {
            Some(header) => format!(
                "it was archived later, and {} restores it as it was last seen",
                option_for(&header)
            ),
            None => "check the name; --dry-run without --logs shows the archive's logs".to_owned(),
        };
        Ok::<_, Error>(Failure::refused(none.as_str()).advise(advice))
    };
    search.await.unwrap_or_else(|error| {
        Failure::refused(none.as_str())
            .advise(format!("other rounds can't be searched for it: {}", failure(error)))
    })
}

/// The last round before `point` that has a log which matches `pattern`. For a
/// topic, it is the last round with all partitions, if there is one: they are deleted one by one.
async fn last_seen(
    archive: &Archive,
    chains: &[Chain],
    point: &Point,
    pattern: &str,
) -> Result<Option<Header>, Error> {
    let Some(header) = last_round(archive, chains, point, pattern).await? else { return Ok(None) };
    let last = archive.point(header.chain, header.round).await?;
    Ok(Some(last_whole(archive, chains, last, pattern).await?.unwrap_or(header)))
}

/// The last round up to `point` in which `topic` lacks no partition.
async fn last_whole(
    archive: &Archive,
    chains: &[Chain],
    mut point: Point,
    topic: &str,
) -> Result<Option<Header>, Error> {
    let pattern = patterns::of_topic(topic);
    loop {
        let logs = point.logs().map(|log| &log.info).filter(|log| patterns::selects(&pattern, log));
        let logs: Vec<_> = logs.collect();
        let is_present = !logs.is_empty();
        let Some(incomplete) = Incomplete::among(logs).pop() else {
            return Ok(is_present.then(|| point.header().clone()));
        };
        let name = topics::log_name(topic, incomplete.missing[0]);
        // The search goes by names, so it would find another log of this name again and again.
        if point.log(&name).is_some() {
            return Ok(None);
        }
        let Some(header) = last_round(archive, chains, &point, &name).await? else {
            return Ok(None);
        };
        point = archive.point(header.chain, header.round).await?;
    }
}

/// Where the `missing` partitions of a topic may be, as a part of a sentence.
pub(super) async fn whereabouts(
    archive: &Archive,
    chains: &[Chain],
    point: &Point,
    topic: &str,
    missing: &[u32],
) -> String {
    let manifest = archive.manifest();
    if missing.iter().any(|index| !manifest.covers(&topics::log_name(topic, *index))) {
        return format!("the archive has only {}", printable(&manifest.patterns.join(", ")));
    }
    let logs = format!("--logs {}", shell::word(topic));
    match last_whole(archive, chains, point.clone(), topic).await {
        Ok(Some(header)) => {
            format!("to restore what it lacks, use {logs} {}", option_for(&header))
        }
        Ok(None) => "no round up to this one has all of them".to_owned(),
        Err(error) => format!("other rounds can't be searched: {}", failure(error)),
    }
}

/// The last round up to `point` that has a log which matches `pattern`.
async fn last_round(
    archive: &Archive,
    chains: &[Chain],
    point: &Point,
    pattern: &str,
) -> Result<Option<Header>, Error> {
    let wanted = |log: &str| names::matches(pattern, log);
    let mut seen = archive.last_seen(point, wanted).await?;
    let older = |chain: &&Chain| chain.number < point.header().chain && chain.last_round > 0;
    for chain in chains.iter().rev().filter(older) {
        if seen.is_some() {
            break;
        }
        let last = archive.point(chain.number, chain.last_round).await?;
        seen = archive.last_seen(&last, wanted).await?;
    }
    Ok(seen)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: u64 = 60_000;

    /// Each with the minutes of its first round, its last round and its heartbeat.
    fn chains(times: &[(u64, u64, u64)]) -> Vec<Chain> {
        let chain = |(number, &(first, last, current)): (u64, &(u64, u64, u64))| Chain {
            number,
            last_round: u64::from(first > 0),
            first_ms: first * MINUTE,
            last_ms: last * MINUTE,
            current_ms: current * MINUTE,
            accepted_through: 0,
            damaged: None,
        };
        (1..).zip(times).map(chain).collect()
    }

    #[test]
    fn chains_that_overlap_or_follow_closely_are_one_range() {
        let table: [(&[(u64, u64, u64)], &[(u64, u64)]); 5] = [
            (&[(0, 0, 0)], &[]),
            (&[(1, 5, 9), (0, 0, 0)], &[(1, 9)]),
            (&[(1, 8, 8), (6, 20, 19)], &[(1, 20)]),
            (&[(1, 8, 8), (9, 20, 20)], &[(1, 20)]),
            (&[(1, 8, 8), (10, 20, 20)], &[(1, 8), (10, 20)]),
        ];
        for (times, want) in table {
            let want: Vec<_> = want.iter().map(|(from, to)| from * MINUTE..=to * MINUTE).collect();
            assert_eq!(restorable(&chains(times)), want, "{times:?}");
        }
    }

    #[test]
    fn a_time_between_two_chains_is_refused_with_the_ranges() {
        let chains = chains(&[(1, 8, 8), (15, 20, 20)]);
        let next = |minute| next_after_pause(&chains, minute * MINUTE).map(|chain| chain.number);
        assert_eq!([8, 9, 14, 15, 99].map(next), [None, Some(2), Some(2), None, None]);
        assert_eq!(
            uncovered(&chains, 9 * MINUTE).advice.unwrap(),
            "--at can be from 1970-01-01T00:01:00.000Z to 1970-01-01T00:08:00.000Z, or from \
             1970-01-01T00:15:00.000Z to 1970-01-01T00:20:00.000Z"
        );
    }
}
