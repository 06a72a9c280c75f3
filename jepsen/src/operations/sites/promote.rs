//! The forced promotion. Both sites accept appends until the runner reaches the old one.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context as _, Result, bail, ensure};
use quorate_client::{Bookmark, Consistency, ErrorKind, copy::LinkKey};
use quorate_jepsen_core::{
    handover::Fork,
    ids::{Incarnation, Moment, Offset},
};
use serde_json::Value;
use tokio::time::timeout;

use super::{outages::until_stale, rejoin::OldSite, switch::any_group};
use crate::{
    checks::sites::until_copied,
    finding::Finding,
    operations::Context,
    wait::{TIMEOUT, until_slowly},
    workload::{loads::Handover, sites::SHARED},
    world::{
        cluster::Cluster,
        commands,
        mirror::{self, GRAIN_MS, LINK, Route},
        network::Gate,
    },
};

/// The command waits until the source has been silent for this long.
const SILENCE: Duration = Duration::from_secs(3);

const CUT: Route = Route::Cut(Gate::Reset);

/// On a busy machine, the bound on loss can pass between the cut and the next append. The source then
/// refuses that append, so the cut is repeated, up to this many times.
const MAX_CUTS: usize = 5;

/// A source that the runners can't reach.
struct CutOff {
    /// The mirror has everything that was acknowledged before this moment.
    copied_until: Moment,
    /// An append after the cut, if the run has clients for that.
    doomed: Option<Bookmark>,
}

/// The fault strikes during the promotion, or else during the rejoin.
pub(super) async fn promote(context: &Context<'_>, max_loss_ms: Option<u64>) -> Result<()> {
    let world = context.world;
    let from = world.source();
    let to = 1 - from;
    let disturbs_rejoin = context.seed().one_in(3);
    if let Some(ms) = max_loss_ms {
        let set = ["set", LINK, "--max-loss", &format!("{ms}ms")];
        commands::run(mirror::command(world, to, Some(from), &set)?).await?;
        context.loads.until_served(world).await?;
    }
    let CutOff { copied_until, doomed } = cut_off(context, max_loss_ms.is_some()).await?;
    if max_loss_ms.is_some()
        && let Some(mut load) = context.loads.sites().await
    {
        load.until_seen(&[format!("{:?}", ErrorKind::MirrorBehind)]).await?;
    }
    // Otherwise a short fault would be over before the command changes anything.
    until_stale(context, SILENCE).await?;
    context.loads.before_promotion(world).await?;

    if !disturbs_rejoin {
        context.begin(any_group(context, to)).await;
    }
    let proven_until = force(context).await?;
    if !disturbs_rejoin {
        context.healed().await;
    }
    let forks = context.step("listing the forks", async || forks(&world.site(to)).await).await?;
    world.set_source(to);
    let may_lose_since = proven_until.max(Some(copied_until));
    context.loads.hand_over(world, Handover { from, to, may_lose_since }, forks.clone()).await?;
    if let Some((doomed, mut load)) = doomed.zip(context.loads.sites().await) {
        load.until_appended().await?;
        check_refused(context, doomed).await?;
    }

    mirror::route(world, &mirror::runners(world), from, Route::Open)?;
    let old = OldSite::read(context, from, &forks).await?;
    // A fault of the runner's network ends the cut early.
    ensure!(
        old.lost_records() > 0 || doomed.is_none() || context.is_disturbed(),
        "nothing was lost"
    );
    if let Some(ms) = max_loss_ms {
        old.check_bound(ms)?;
    }
    if disturbs_rejoin {
        context.begin(any_group(context, context.seed().below(2) as usize)).await;
    }
    old.rejoin(context).await?;
    context.healed().await;
    if let Some(ms) = max_loss_ms {
        until_bounded(context, to, ms).await?;
        // Other faults expect appends to go on while the mirror is down.
        let lift = ["set", LINK, "--max-loss", "0"];
        commands::run(mirror::command(world, to, Some(from), &lift)?).await?;
    }
    Ok(())
}

/// Waits until the bound that the promotion has suspended applies at the new source.
async fn until_bounded(context: &Context<'_>, source: usize, max_loss_ms: u64) -> Result<()> {
    let is_bounded = async || {
        let view = context.world.site(source).view().await;
        let rows = view.statuses.values().flat_map(|status| &status.links);
        let mut bounds = rows.filter(|row| row.name == LINK).map(|row| row.max_loss_ms);
        ensure!(bounds.all(|ms| ms == max_loss_ms), "--max-loss doesn't apply");
        Ok(())
    };
    let bounded = until_slowly("after the rejoin", TIMEOUT, is_bounded).await;
    Ok(bounded.map_err(|why| Finding { name: "unprotected", what: format!("{why:#}") })?)
}

/// Cuts the runners off from the source, and then appends records that the promotion will lose.
async fn cut_off(context: &Context<'_>, bounds_loss: bool) -> Result<CutOff> {
    let world = context.world;
    for _ in 0..MAX_CUTS {
        let copied_until = world.recorder.moment();
        until_copied(world).await?;
        mirror::route(world, &mirror::runners(world), world.source(), CUT)?;
        let Some(mut load) = context.loads.sites().await else {
            return Ok(CutOff { copied_until, doomed: None });
        };
        let append = load.caller.append_once();
        let in_time = if bounds_loss { timeout(SILENCE, append).await } else { Ok(append.await) };
        if let Ok(answer) = in_time {
            let (_, appended) = answer?;
            return Ok(CutOff { copied_until, doomed: Some(appended.bookmark()) });
        }
        context.note("no append was accepted within the bound on loss; the cut is repeated");
        mirror::route(world, &mirror::runners(world), world.source(), Route::Open)?;
        load.until_appended().await?;
    }
    bail!("the source accepted no append after any of {MAX_CUTS} cuts")
}

/// Runs the command. Returns the moment up to which it has reported the copy as complete.
async fn force(context: &Context<'_>) -> Result<Option<Moment>> {
    let world = context.world;
    let mut attempts = 0;
    let attempt = async || {
        attempts += 1;
        if attempts > 1 {
            // The healing of a fault may have opened the path.
            mirror::route(world, &mirror::runners(world), world.source(), CUT)?;
        }
        let began = world.recorder.moment();
        let command =
            mirror::command(world, 1 - world.source(), None, &["promote", LINK, "--force"]);
        let report: Value = serde_json::from_str(&commands::run(command?).await?)?;
        // An interrupted command may have promoted some groups, whose copies have no age then.
        let age_ms = report["age_ms"].as_u64().filter(|_| attempts == 1);
        Ok(age_ms.map(|ms| Moment(began.0.saturating_sub((ms + GRAIN_MS) * 1_000_000))))
    };
    context.step("promoting", attempt).await
}

/// Where the logs of a promoted site leave those of the old one. The checkers hold it to that.
async fn forks(site: &Cluster) -> Result<BTreeMap<String, Fork>> {
    let client = site.client()?;
    let layout = site.view().await.layout();
    let link = client.list_links(true).await?.links.into_iter().find(|link| link.name == LINK);
    let link = link.context("the site has no link")?;
    let key =
        LinkKey { name: link.name, id: link.id, patterns: link.patterns, splits: layout.splits() };
    let mut recorded = Vec::new();
    for group in 0..layout.groups() {
        recorded.extend(client.list_forks(group, &key).await?);
    }
    let mut forks = BTreeMap::new();
    for log in mirror::logs(site).await? {
        let fork = recorded.iter().find(|fork| fork.log == log.name);
        let fork = fork.with_context(|| format!("the promotion has left no fork for {log:?}"))?;
        let fork = Fork {
            incarnation: Incarnation(fork.incarnation),
            promoted: Incarnation(fork.promoted_incarnation),
            start_offset: Offset(log.start_offset),
            next_offset: Offset(fork.next_offset),
        };
        forks.insert(log.name, fork);
    }
    Ok(forks)
}

/// The promoted site must refuse the bookmark of a lost append, although its log grows past it.
async fn check_refused(context: &Context<'_>, lost: Bookmark) -> Result<()> {
    let client = context.world.site(context.world.source()).client()?;
    let wanted = Consistency::eventual().bookmark(lost);
    let is_served = async || match client.describe_log(SHARED[0], &wanted).await {
        Err(why) if why.kind() == ErrorKind::LogRecreated => Ok(false),
        answer => Ok(answer.map(|_| true)?),
    };
    let is_served = context.until("reading with a lost bookmark", is_served).await?;
    let what = format!("the promoted site serves {lost}, the bookmark of a lost append");
    ensure!(!is_served, Finding { name: "incarnations-mixed", what });
    Ok(())
}
