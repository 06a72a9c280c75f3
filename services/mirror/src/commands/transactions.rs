//! The Kafka transactions that a promotion may have torn. Nothing here can fail a command.

use std::{path::Path, time::Duration};

use futures::future::join_all;
use quorate_client::{Client, copy::LogProbe};
use quorate_kit::{
    options::Global,
    output::{Output, units},
    profile, sdk,
    transactions::{Coverage, Doubtful, Search, tables},
};
use tokio::time::timeout;

use crate::{Link, Loss, Preview, Result, site::Site};

/// The old source is presumed lost, so it gets this long to answer, and then again for each table.
const OLD_SOURCE_TIMEOUT: Duration = Duration::from_secs(1);
/// For all rows of its tables.
const TABLES_TIMEOUT: Duration = Duration::from_secs(3);

/// From the cursors in a preview that was requested at `asked_ms`, and from the old source if it is one of the other
/// sites, and answers. `None`: nothing shows that transactions are used.
pub async fn of_promotion(preview: &Preview, asked_ms: u64, global: &Global) -> Option<Doubtful> {
    let mut search = Search::default();
    for commit in &preview.commits {
        search.add_cursor(&commit.log, &commit.cursor);
    }
    let mut coverage = Coverage::Cursors;
    let sites =
        global.other_sites.profiles.iter().map(|file| old_source(file, &preview.link, global));
    if let Some(source) = join_all(sites).await.into_iter().flatten().next() {
        let since_ms = preview.link.age_ms.map_or(0, |age_ms| asked_ms.saturating_sub(age_ms));
        if timeout(TABLES_TIMEOUT, search.add_tables(&source, &tables(""), since_ms)).await.is_ok()
        {
            coverage = Coverage::All;
        }
    }
    search.shows_use().then(|| search.report(coverage))
}

/// `None`: the site is another one, or doesn't answer. The report then says that it lacks the tables.
async fn old_source(file: &Path, link: &Link, global: &Global) -> Option<Client> {
    let identify = async {
        let site = profile::other_site(file, &global.allowing_previous_release()).await.ok()?;
        let client = sdk::builder(&site).request_timeout(OLD_SOURCE_TIMEOUT).build().ok()?;
        let who = client.who_am_i().await.ok()?;
        (who.cluster_id == link.peer_cluster_id).then_some(client)
    };
    timeout(OLD_SOURCE_TIMEOUT, identify).await.ok()?
}

/// The old source of a promotion, before it rejoins.
pub struct OldSource {
    client: Client,
    /// No lost record is older. 0: unknown.
    lost_since_ms: u64,
}

impl OldSource {
    /// It must still have the lost records.
    pub async fn examine(client: &Client, name: &str, loss: &Loss, output: Output) -> Self {
        // A site that is not sealed yet can lose more.
        let latest_ms = if loss.sealed { u64::MAX } else { units::now_ms() };
        let first_ms = first_lost_ms(client, name, loss).await.unwrap_or_else(|error| {
            output.note(&format!(
                "can't date the lost records, so all Kafka transactions count: {error}"
            ));
            0
        });
        Self { client: client.clone(), lost_since_ms: first_ms.min(latest_ms) }
    }

    /// A commit's row is written after its records, so that of a lost record is unfinished, or is at least as new.
    pub async fn doubtful(&self, output: Output) -> Option<Doubtful> {
        let mut search = Search::default();
        search.add_tables(&self.client, &tables(""), self.lost_since_ms).await;
        search.finish(Coverage::LostRecords, false, output)
    }
}

/// The date of the oldest lost record. 0 if one has been trimmed.
async fn first_lost_ms(client: &Client, name: &str, loss: &Loss) -> Result<u64> {
    let lost = loss.logs.iter().filter(|log| !log.offsets.is_empty());
    let probe = |log: &crate::LostLog| LogProbe {
        name: log.name.clone(),
        offset: Some(log.offsets.start),
        ..LogProbe::default()
    };
    let probes: Vec<LogProbe> = lost.map(probe).collect();
    let site = Site::read(client, name, true).await?.complete()?;
    let answers = site.probe(&site.rows[0].patterns, probes).await?;
    let dates = answers.iter().map(|log| log.batch.as_ref().map_or(0, |batch| batch.timestamp_ms));
    Ok(dates.min().unwrap_or(u64::MAX))
}
