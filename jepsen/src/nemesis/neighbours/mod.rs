//! Neighbours: another tenant that keeps to the protocol, but takes all that it can get.
//!
//! A neighbour impairs no machine, so everybody else must be served as usual. The checks of every
//! run judge that. Each fault gets a new [`tenant`], and counts its effects in a [`tally`].

pub(super) mod decided;
pub(super) mod large;
pub(super) mod quotas;
pub(super) mod readers;
mod tally;
mod tenant;
pub(super) mod transactions;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use quorate_jepsen_core::seed::Seed;

use self::tenant::{Tenant, Terms};
use super::strike::{Effect, Strike};
use crate::finding::Unhealthy;

/// Adds a tenant, lets it `act` for the time of the fault, and removes it with its data.
async fn host(
    strike: &mut Strike<'_>,
    terms: Terms,
    act: impl AsyncFnOnce(&mut Strike<'_>, &Tenant) -> Result<()>,
) -> Result<Effect> {
    strike.prefer_logs().await;
    let tenant = Tenant::new(strike, terms).await?;
    let acted = match tenant.add().await {
        Ok(()) => act(strike, &tenant).await,
        Err(why) => Err(why),
    };
    if strike.trace.from.is_none() {
        // An operation may be waiting for the fault.
        strike.last().await;
    }
    let removed = tenant.remove().await.context("removing the neighbour");
    let mut effect = tenant.tally.effect();
    for why in [acted, removed].into_iter().filter_map(Result::err) {
        // An operation may keep the site down until the fault is healed.
        if !strike.is_during_operation {
            return Err(Unhealthy(format!("{why:#}")).into());
        }
        effect.what = format!("{}; interrupted: {why:#}", effect.what);
    }
    Ok(effect)
}

/// Bytes that no compression shrinks, so that they count fully against every limit.
fn noise(seed: &mut Seed, length: usize) -> Bytes {
    std::iter::repeat_with(|| seed.next_u64().to_le_bytes()).flatten().take(length).collect()
}
