//! `quorate-bench upkeep`: what logs with retention limits cost the appends to others. Three
//! clusters with the same logs, in turns: without limits, with limits that remove a record for each
//! new one, and with cursors on the log that is measured.

use std::{cell::Cell, time::Duration};

use futures::{StreamExt, TryStreamExt, stream};
use quorate_client::{
    AppendOptions, AppendPart, Batch, ClaimOptions, Client, Consistency, CursorMode, CursorPlace,
    LogOptions, Retention,
};
use quorate_kit::{exit::Failure, output::Output};
use quorate_local::until;

use super::{
    local_cluster::{Cluster, REQUEST_TIMEOUT},
    pace::Pace,
    profiles::Profiles,
    turns::{Rounds, Side, paused_in_turns},
};
use crate::args::UpkeepArgs;

const LOG: &str = "upkeep";
/// Requests at a time while a cluster is prepared.
const AT_A_TIME: usize = 64;
/// Logs that one of them appends to.
const PARTS: u32 = 64;
/// Of each record of the many logs.
static VALUE: [u8; 128] = [b'v'; 128];

/// Runs the measurement.
///
/// # Errors
/// The nodes can't be started, or an append fails.
pub async fn run(args: &UpkeepArgs, output: Output) -> Result<(), Failure> {
    let limits = Retention { max_records: Some(args.keep.into()), ..Retention::default() };
    let mut rounds = Rounds::new();
    for _ in 0..args.starts {
        let mut sides =
            vec![side(args, "plain", None).await?, side(args, "limits", Some(limits)).await?];
        if !args.no_cursors {
            sides.push(side(args, "cursors", None).await?);
            make_cursors(&sides[2].cluster.client()?, args.many).await?;
        }
        let writers = sides.iter().map(|side| Ok((side.cluster.client()?, Cell::new(0))));
        let writers: Vec<(Client, Cell<u32>)> = writers.collect::<Result<_, Failure>>()?;
        let background = |side: usize| append_to_all(&writers[side].0, &writers[side].1, args);
        rounds.measure(&args.turns, &sides, output, background).await?;
    }
    let report = rounds.compare(&args.turns);
    Profiles::of(&args.cluster).answer(output, &report, || report.text())
}

fn name(number: u32) -> String {
    format!("log-{number}")
}

async fn side(
    args: &UpkeepArgs,
    what: &'static str,
    retention: Option<Retention>,
) -> Result<Side, Failure> {
    let clusters = if args.no_cursors { 2 } else { 3 };
    let cluster = Cluster::start(&paused_in_turns(&args.cluster, clusters), what).await?;
    let client = cluster.client()?;
    client.create_log(LOG, false).await?;
    let options = LogOptions { retention, ..LogOptions::default() };
    stream::iter(0..args.many)
        .map(|number| {
            let (client, options) = (&client, &options);
            async move { client.create_log_from(&name(number), options).await }
        })
        .buffer_unordered(AT_A_TIME)
        .try_for_each(|_| async { Ok(()) })
        .await?;
    fill(&client, args).await?;
    if retention.is_some() {
        // Retention takes the logs in the order in which they were created.
        let trimmed = async || {
            let (last, _) = client
                .describe_log(&name(args.many - 1), &Consistency::linearizable())
                .await
                .map_err(|error| error.to_string())?;
            (last.start_offset > 0).then_some(()).ok_or_else(|| "nothing has gone".to_owned())
        };
        let waited = until(REQUEST_TIMEOUT, trimmed).await;
        waited.map_err(|why| Failure::refused(format!("retention does not work: {why}")))?;
    }
    let builder = Client::builder().endpoints(cluster.endpoints().iter().cloned());
    Ok(Side::new(what, cluster, builder, LOG))
}

/// Gives each log one record more than the limit, each in a batch of its own: the measurement is of logs that have
/// been at their limit for a while.
async fn fill(client: &Client, args: &UpkeepArgs) -> Result<(), Failure> {
    let batch = Batch::of([&VALUE[..]])?;
    let part = |number| AppendPart {
        log: name(number),
        batch: batch.clone(),
        options: AppendOptions::default(),
    };
    let calls = stream::iter((0..=args.keep).flat_map(|_| (0..args.many).step_by(PARTS as usize)));
    let calls = calls.map(|first| {
        client.append_multi((first..args.many.min(first + PARTS)).map(part).collect())
    });
    Ok(calls.buffer_unordered(AT_A_TIME).try_for_each(|_| async { Ok(()) }).await?)
}

async fn make_cursors(client: &Client, many: u32) -> Result<(), Failure> {
    stream::iter(0..many)
        .map(|number| async move {
            let options = ClaimOptions {
                create: Some((CursorMode::Shared, CursorPlace::Oldest)),
                lease: Duration::from_millis(1),
                ..ClaimOptions::default()
            };
            client.claim(LOG, &format!("cursor-{number}"), &options).await
        })
        .buffer_unordered(AT_A_TIME)
        .try_for_each(|_| async { Ok(()) })
        .await?;
    Ok(())
}

/// A call of its own: a producer for each log would cost more than the limits, and hide them.
async fn append(client: &Client, number: u32) -> Result<(), quorate_client::Error> {
    client.append_with(&name(number), [&VALUE[..]], &AppendOptions::default()).await.map(drop)
}

/// Appends to one log after the other, from `next` on. Returns only if something fails.
async fn append_to_all(client: &Client, next: &Cell<u32>, args: &UpkeepArgs) -> Failure {
    let pace = Pace::new(args.background_rate.into());
    let ticks = stream::unfold(pace, async |mut pace| Some((pace.next().await, pace)));
    // A slow answer must not hold up the next append: each cluster has to get the same number.
    let appends = ticks.map(|_| append(client, next.replace((next.get() + 1) % args.many)));
    let ended = appends.buffer_unordered(AT_A_TIME).try_collect::<()>().await;
    ended.expect_err("the ticks don't end").into()
}
