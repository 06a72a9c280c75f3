//! The checks before the archiver writes anything, to the store or to the cluster.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    time::{Duration, Instant},
};

use quorate_archive::{Archive, Chain, Error, Point, Store};
use quorate_client::{Client, ErrorKind};
use quorate_kit::{options::Global, output::Output, sdk, service::Service};
use quorate_proto::{copy::v1::Open, patterns::topics_in};
use tokio::sync::{Notify, watch};

use super::{
    archiver::Archiver,
    cautions,
    clock::Clock,
    creation::Earlier,
    exports::{Changes, Exports, other_history},
    holds::{Holds, Watcher},
    left_out::lacking_groups,
    principals,
    problem::{Problem, warn},
    report::Exposure,
    shortfalls,
    timing::{Timing, ms},
    topics::{self, Selection},
};
use crate::{args::RunArgs, chains, gaps};

/// What an archive had before the start.
#[derive(Default)]
struct Past {
    chains: Vec<Chain>,
    gaps: BTreeMap<u64, Vec<u64>>,
    /// A sound chain could not be read back.
    unverified: bool,
    /// The newest readable round of the archive's present cluster.
    point: Option<Point>,
}

pub async fn start(
    args: &RunArgs,
    timing: Timing,
    store: &Store,
    global: &Global,
    output: Output,
    service: &Service,
) -> Result<(Archiver, Watcher), Problem> {
    let existing = match Archive::open(store.clone()).await {
        Ok(archive) => Some(archive),
        // Creating the archive fails if the place has something else.
        Err(Error::NotAnArchive { .. }) => None,
        Err(error) => return Err(error.into()),
    };
    let past = match &existing {
        Some(archive) => past(archive).await?,
        None => Past::default(),
    };

    let client = sdk::listening_client(global, |_| {})?;
    let asked = Instant::now();
    let selected =
        Selection::make(&client, &args.logs, existing.as_ref(), past.point.as_ref(), output).await;
    let selection = match selected {
        Err(Problem::Cluster(error))
            if error.kind() == ErrorKind::NotAllowed
                && existing.is_none()
                && args.logs == ["*"] =>
        {
            return Err(shortfalls::refusal_of_all_logs(&client, error).await);
        }
        selected => selected?,
    };
    let mut partial_topics = selection.divided();
    let Selection { patterns, exports, present } = selection;
    partial_topics.extend(past.point.iter().flat_map(|point| topics::partial(&patterns, point)));
    let exclude = cautions::exclusions(&args.exclude, existing.as_ref(), &present.logs)?;
    let args = &RunArgs { logs: patterns, exclude, ..args.clone() };
    if let Some(archive) = &existing {
        exports.check(archive)?;
        past.point
            .iter()
            .try_for_each(|point| check_history(archive, point, &exports, &present))?;
    }
    check_exports(&client, args, existing.as_ref(), past.point.as_ref(), &exports, &present)
        .await?;
    if args.tokens {
        principals::with_tokens(&client).await?;
    } else if past.point.as_ref().is_some_and(|point| point.header().has_tokens) {
        warn(
            output,
            "earlier rounds have the principals' tokens; without --tokens, new ones won't",
        );
    }
    let clock = Clock::default();
    clock.check(&client, &args.logs, output).await;
    let others = match &existing {
        Some(_) => None,
        None => {
            cautions::refuse_unmatched(args, &present)?;
            Some(Earlier::check(&client, args, store).await?)
        }
    };
    let cluster = exports.cluster();
    let initial_groups = cluster.groups.saturating_sub(cluster.splits);
    let archive =
        Archive::open_or_create(store.clone(), &cluster.cluster_id, initial_groups, &args.logs)
            .await?;
    let archive = archive.exclude(args.exclude.clone()).await?;
    cautions::warn_of_unmatched(args, &present, output);
    if let Some(others) = others {
        others.warn_of_holds(output);
    }
    let fingerprint = store.fingerprint().await?;

    let earlier = existing.map(|archive| topics_in(&archive.manifest().patterns));
    for topic in &topics_in(&args.logs) - &earlier.unwrap_or_default() {
        output.note(&format!("The archive covers all partitions of topic {topic} from now on."));
    }
    for chain in past.chains.iter().rev().take_while(|chain| !chains::is_sound(chain)) {
        if let Some(damage) = &chain.damaged {
            warn(output, &format!("chain {} is damaged: {damage}", chain.number));
        }
    }
    let now_ms = clock.now().latest_ms;
    let since = |time_ms: u64| Duration::from_millis(now_ms.saturating_sub(time_ms));
    let complete_until_ms =
        chains::complete_until_ms(&past.chains).filter(|ms| *ms <= now_ms + chains::MAX_SKEW_MS);
    let asked_ms = now_ms.saturating_sub(ms(asked.elapsed()));
    // Without a copy, every record is exposed. None is older than its log.
    let oldest_ms = present.logs.iter().map(|log| log.created_ms).fold(asked_ms, u64::min);
    let exposure = since(complete_until_ms.unwrap_or(oldest_ms));
    let outgrown = past.point.as_ref().filter(|point| has_earlier_records(&present, point));
    let archiver = Archiver {
        args: args.clone(),
        timing,
        global: global.clone(),
        output,
        service: service.clone(),
        name: archive.manifest().name(),
        archive,
        fingerprint,
        client,
        clock,
        outgrown_chain: Cell::new(outgrown.map_or(0, |point| point.header().chain)),
        unverified: Cell::new(past.unverified && !args.no_verify),
        marked: RefCell::default(),
        bytes_at_start: present.logs.iter().map(|log| log.stored_bytes).sum(),
        downtime: complete_until_ms.map(since).unwrap_or_default(),
        exposure: Cell::new(Exposure::at_start(exposure, past.chains.is_empty())),
        chains: watch::Sender::new(past.chains),
        gaps: RefCell::new(past.gaps),
        holds: RefCell::new(Holds::after(
            past.point.iter().flat_map(Point::logs).map(|l| &l.info).chain(&present.logs),
        )),
        unreadable_logs: RefCell::default(),
        missing_groups: RefCell::new(present.missing.selected_by(&args.logs)),
        lacking_groups: RefCell::new(past.point.as_ref().map(lacking_groups).unwrap_or_default()),
        principals: RefCell::default(),
        holds_changed: Notify::new(),
        damage_found: Notify::new(),
        partial_topics: RefCell::new(partial_topics),
        outdated: Notify::new(),
    };
    let watcher = Watcher::new(&archiver, exports, &present);
    Ok((archiver, watcher))
}

/// Whether a log begins before the records that the round's chain has of it.
fn has_earlier_records(present: &Changes, point: &Point) -> bool {
    present.logs.iter().any(|log| {
        point.log(&log.name).is_some_and(|archived| {
            archived.info.incarnation == log.incarnation
                && log.start_offset < archived.contiguous_from
        })
    })
}

async fn past(archive: &Archive) -> Result<Past, Error> {
    let mut past = Past { chains: archive.chains().await?, ..Past::default() };
    for chain in &mut past.chains {
        if let Some(point) = gaps::last_point(archive, chain).await? {
            let gaps = point.gaps().iter().filter(|gap| !gap.is_intended());
            past.gaps.insert(chain.number, gaps.map(|gap| gap.round).collect());
            past.unverified |= chains::is_sound(chain)
                && !archive.verification(chain.number).await?.failure.is_empty();
            if archive.manifest().cluster_of(chain.number) == archive.manifest().cluster_id {
                past.point = Some(point);
            }
        }
    }
    Ok(past)
}

/// Checks that the cluster's present can follow from the archive's last round.
fn check_history(
    archive: &Archive,
    point: &Point,
    exports: &Exports,
    present: &Changes,
) -> Result<(), Problem> {
    for (group, end) in &present.ends {
        let archived = point.header().positions.get(*group as usize);
        if archived.is_some_and(|archived| end.log_index < archived.log_index) {
            return Err(other_history(archive, &format!("group {group} is behind the archive")));
        }
    }
    for log in present.logs.iter().filter(|log| !exports.is_restored(log.group)) {
        if let Some(archived) = point.log(&log.name).map(|archived| &archived.info)
            && archived.incarnation == log.incarnation
            && (archived.created_ms != log.created_ms || archived.next_offset > log.next_offset)
        {
            return Err(other_history(archive, &format!("the log {} differs", log.name)));
        }
    }
    Ok(())
}

/// Has the nodes check the exclusions, and that their groups went through the `last` round. A new
/// chain's own exports know no earlier round.
async fn check_exports(
    client: &Client,
    args: &RunArgs,
    archive: Option<&Archive>,
    last: Option<&Point>,
    exports: &Exports,
    present: &Changes,
) -> Result<(), Problem> {
    let open =
        Open { patterns: args.logs.clone(), excluded: args.exclude.clone(), ..Open::default() };
    let history = last.map_or(&[][..], |point| &point.header().history[..]);
    let available = present.ends.iter().map(|&(group, _)| {
        let history = history.iter().find(|point| point.group == group).copied();
        // An unfinished restore of one group must not keep the archiver from starting.
        let history = history.filter(|_| !exports.is_restored(group));
        client.export(Open { group, history, ..open.clone() }, Vec::new())
    });
    match (futures::future::try_join_all(available).await, archive) {
        (Err(error), Some(archive)) if error.kind() == ErrorKind::BadPosition => {
            Err(other_history(archive, error.message()))
        }
        (opened, _) => Ok(opened.map(drop)?),
    }
}
