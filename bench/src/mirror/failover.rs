//! Changes of the writing site, while a writer appends to all logs in turn.

use std::{
    cell::Cell,
    time::{Duration, Instant},
};

use quorate_client::{AppendOptions, Client, ErrorKind};
use quorate_kit::exit::Failure;
use serde::Serialize;

use super::pair::{FAR, NEAR, Pair, log};
use crate::{args::MirrorArgs, local_cluster::REQUEST_TIMEOUT};

/// A promotion waits until the source has been silent for this long, which an operator would too.
const OUTAGE: Duration = Duration::from_secs(3);

/// Between two attempts of the writer.
const PAUSE: Duration = Duration::from_millis(2);

/// The result, with the field names of `--output json`.
#[derive(Clone, Debug, Serialize)]
pub struct Failover {
    pub logs: u32,
    /// The longest time between two acknowledged appends: in a switch to the near site, and back.
    pub pause_s: [f64; 2],
    /// `quorate mirror promote --force` at the near site, from its start until it exits.
    pub promote_s: f64,
}

pub async fn measure(args: &MirrorArgs) -> Result<Failover, Failure> {
    let pair = Pair::start(args, args.logs, args.round_trip).await?;
    let (mut runner, mut pause_s) = (pair.run().await?, [0.0; 2]);
    for (pause_s, site) in pause_s.iter_mut().zip([NEAR, FAR]) {
        let leaders = [pair.leader(1 - site).await?, pair.leader(site).await?];
        let has_ended = Cell::new(false);
        let switch = async {
            pair.command(site, "mirror switch", &[])?.finish().await?;
            has_ended.set(true);
            Ok(())
        };
        *pause_s = tokio::try_join!(write(&leaders, args.logs, &has_ended), switch)?.0;
        pair.until_current(1 - site, &mut runner).await?;
    }
    drop(runner);
    tokio::time::sleep(OUTAGE).await;
    let promote_s = pair.command(NEAR, "mirror promote", &["--force"])?.finish().await?;
    pair.leader(NEAR).await?.append_with(&log(0), ["promoted"], &AppendOptions::default()).await?;
    Ok(Failover { logs: args.logs, pause_s, promote_s })
}

/// Appends at the old site until it refuses, and then at the new one. Returns the longest pause in seconds.
async fn write(
    [old, new]: &[Client; 2],
    logs: u32,
    has_ended: &Cell<bool>,
) -> Result<f64, Failure> {
    let (mut site, mut last, mut longest) = (old, Instant::now(), Duration::ZERO);
    for n in (0..logs).cycle() {
        match site.append_with(&log(n), ["next"], &AppendOptions::default()).await {
            Ok(_) => {
                (longest, last) = (longest.max(last.elapsed()), Instant::now());
                if std::ptr::eq(site, new) && has_ended.get() {
                    break;
                }
            }
            Err(why) if why.kind() == ErrorKind::ReadOnly && last.elapsed() < REQUEST_TIMEOUT => {
                site = new
            }
            Err(why) => return Err(why.into()),
        }
        tokio::time::sleep(PAUSE).await;
    }
    Ok(longest.as_secs_f64())
}
