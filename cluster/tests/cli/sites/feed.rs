//! Example: a feed that is read from the nearest replica, within a bound on its age.
//!
//! A bound refers to the site that writes the log. A mirror that can't prove the bound refuses the read, however healthy
//! its own cluster is. The application then goes to the origin, or shows an error. It never shows an older feed.

use std::time::{Duration, Instant};

use quorate_client::{Client, Consistency, ErrorKind, OnUnmet, Result};

use super::{Site, block_on};
use crate::cluster::TIMEOUT;

const LOG: &str = "feed";
const BOUND: Duration = Duration::from_millis(750);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Served {
    ByMirror,
    ByOrigin,
}

/// The number of posts in the feed, and where they were read.
async fn feed(mirror: &Client, origin: &Client) -> Result<(usize, Served)> {
    let recent = Consistency::bounded(BOUND).on_unmet(OnUnmet::Fail);
    let (reader, from) = match mirror.read(LOG).consistency(recent).open().await {
        Ok(reader) => (reader, Served::ByMirror),
        Err(error) if error.kind() == ErrorKind::TooStale => {
            (origin.read(LOG).open().await?, Served::ByOrigin)
        }
        Err(error) => return Err(error),
    };
    Ok((reader.collect().await?.len(), from))
}

#[test]
fn a_feed_is_never_older_than_its_bound() -> Result<()> {
    let (eu, us) = Site::pair();
    eu.ok(&["log", "create", LOG]);
    let link = us.mirror("feed", &eu, LOG);
    block_on(async {
        let (origin, mirror) = (eu.client(), us.client());
        let mut acknowledged = Vec::new();
        let mut post_until = async |wanted: Served| -> Result<()> {
            let deadline = Instant::now() + TIMEOUT;
            loop {
                origin.append(LOG, ["a post"]).await?;
                acknowledged.push(Instant::now());
                let due = acknowledged.partition_point(|at| at.elapsed() > BOUND);
                let (posts, from) = feed(&mirror, &origin).await?;
                assert!(posts >= due, "{posts} of {due} due posts were served {from:?}");
                if from == wanted {
                    return Ok(());
                }
                assert!(Instant::now() < deadline, "no read was served {wanted:?}");
            }
        };
        post_until(Served::ByMirror).await?;
        link.cut();
        post_until(Served::ByOrigin).await?;
        link.heal();
        post_until(Served::ByMirror).await
    })
}
