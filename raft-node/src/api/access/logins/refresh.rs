//! Keeps each issuer's keys current, and stores them, so that a node can restart while its provider is down.
//!
//! Only a real node runs this. Readiness never depends on it.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{fetch, issuer::Issuer, keys::KeySet};
use crate::{api::context::Context, config::IssuerSettings, durable, runtime};

/// A key that the provider has withdrawn is accepted for up to this long.
const REFRESH_EVERY: Duration = Duration::from_secs(300);

/// The time between fetches that have failed, or that unverified JWTs have caused. Anybody can cause those.
const PAUSE: Duration = Duration::from_secs(10);

/// The file with an issuer's keys.
#[derive(Serialize, Deserialize)]
struct Stored {
    /// The settings by which they were fetched. With others, the file is ignored.
    url: String,
    source: Option<String>,
    fetched_ms: u64,
    keys: Value,
}

/// Starts a task for each issuer, which ends when the node stops.
pub fn keep_keys_current(context: &Arc<Context>, data_dir: &Path) {
    for issuer in &context.access.logins.issuers {
        let file = data_dir.join(format!("issuer-{}.json", issuer.settings.name));
        let work = refresh(context.clone(), issuer.clone(), file);
        let stop = context.stop.clone();
        runtime::spawn(async move { stop.run_until_cancelled(work).await });
    }
}

async fn refresh(context: Arc<Context>, issuer: Arc<Issuer>, file: PathBuf) {
    let name = &issuer.settings.name;
    let settings = issuer.settings.clone();
    let path = file.clone();
    match runtime::blocking(move || load(&path, &settings)).await {
        Ok(Some((keys, fetched_ms))) => issuer.restore(keys, fetched_ms),
        Ok(None) => {}
        Err(error) => tracing::warn!(file = %file.display(), %error, "stored keys are ignored"),
    }
    let mut next_on_demand = runtime::now();
    let mut reported: Vec<String> = Vec::new();
    loop {
        issuer.begin_fetch();
        let fetched = fetch::keys(&issuer.settings).await;
        if let Ok(keys) = &fetched {
            for sentence in keys.dropped.iter().filter(|it| !reported.contains(*it)) {
                tracing::warn!(issuer = %name, "{sentence}");
            }
            reported.clone_from(&keys.dropped);
        }
        let now_ms = context.access.wall_ms();
        let document = fetched.as_ref().map(|keys| keys.document.clone()).map_err(String::clone);
        let is_as_before = issuer.end_fetch(fetched, now_ms);
        let period = if document.is_ok() { REFRESH_EVERY } else { PAUSE };
        match document {
            Ok(keys) => {
                if !is_as_before {
                    tracing::info!(issuer = %name, "its keys can be fetched again");
                }
                store(&file, &issuer.settings, keys, now_ms).await;
            }
            Err(_) if is_as_before => {}
            Err(why) => tracing::warn!(issuer = %name, "its keys can't be fetched: {why}"),
        }
        let pause = next_on_demand.saturating_duration_since(runtime::now());
        let demanded = async {
            runtime::sleep(pause).await;
            issuer.wanted.notified().await;
        };
        if runtime::timeout(period, demanded).await.is_ok() {
            next_on_demand = runtime::now() + PAUSE;
        }
    }
}

/// The stored keys, and when they were fetched.
fn load(file: &Path, settings: &IssuerSettings) -> io::Result<Option<(KeySet, u64)>> {
    let Some(bytes) = durable::read(file)? else { return Ok(None) };
    let stored: Stored = serde_json::from_slice(&bytes)?;
    if stored.url != settings.url || stored.source != settings.keys {
        return Ok(None);
    }
    Ok(Some((KeySet::parse(stored.keys).map_err(io::Error::other)?, stored.fetched_ms)))
}

async fn store(file: &Path, settings: &IssuerSettings, keys: Value, fetched_ms: u64) {
    let stored =
        Stored { url: settings.url.clone(), source: settings.keys.clone(), fetched_ms, keys };
    let path = file.to_owned();
    let write = move || durable::replace(&path, &serde_json::to_vec(&stored)?);
    // The keys in memory still serve, and the next fetch tries again.
    if let Err(error) = runtime::blocking(write).await {
        tracing::warn!(file = %file.display(), %error, "an issuer's keys can't be stored");
    }
}
