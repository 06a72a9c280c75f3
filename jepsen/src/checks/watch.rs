//! Watches the nodes during a run: samples them for the timeline, and does the checks of every run.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use anyhow::{Context as _, Result};
use futures::future::join_all;
use quorate_proto::v1::Role;
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep_until},
};

use super::{
    alarms::Silence,
    bystander::{self, Bystander, Control, stuck_groups},
    leaders::Leaders,
    memory::Memory,
    readable::Readable,
    usage,
};
use crate::{
    verdict::timeline::{Mark, NodeSample, Timeline},
    workload::loads::Hazards,
    world::{World, cluster::View},
};

/// Between two samples of a plain cluster. Larger ones reuse the statuses that were checked.
const SAMPLE_EVERY: Duration = Duration::from_millis(200);

const CHECK_EVERY: Duration = Duration::from_secs(1);

/// The tasks that watch. Their findings go to the recorder.
#[derive(Debug)]
pub struct Watch(JoinSet<Result<()>>);

impl Watch {
    pub async fn start(world: &Arc<World>, timeline: &Timeline, hazards: Hazards) -> Result<Self> {
        bystander::add_principals(world).await?;
        let mut tasks = JoinSet::new();
        let views = watch::Sender::new(None);
        tasks.spawn(sample(world.clone(), timeline.clone(), views.subscribe()));
        let control = Control::default();
        tasks.spawn(control.clone().run(world.dir.clone()));
        tasks.spawn(check(world.clone(), views, control, hazards));
        if world.topology.soak.is_some() {
            tasks.spawn(usage::sample(world.clone(), timeline.clone()));
        }
        Ok(Self(tasks))
    }

    pub async fn stop(mut self) -> Result<()> {
        self.0.abort_all();
        while let Some(ended) = self.0.join_next().await {
            match ended {
                Err(why) if why.is_cancelled() => {}
                ended => ended.context("watching the nodes")??,
            }
        }
        Ok(())
    }
}

/// Samples group 0 of the first site.
async fn sample(
    world: Arc<World>,
    timeline: Timeline,
    mut checked: watch::Receiver<Option<View>>,
) -> Result<()> {
    let every = if world.topology.is_plain() { SAMPLE_EVERY } else { CHECK_EVERY };
    loop {
        let next = Instant::now() + every;
        let at = world.recorder.moment();
        let is_shared = !world.topology.is_plain() && checked.has_changed().unwrap_or_default();
        let shared = checked.borrow_and_update().clone().filter(|_| is_shared);
        let view = match shared {
            Some(view) => view,
            None => world.site(0).view_within(every).await,
        };
        let mut nodes = Vec::new();
        for (node, replica) in view.replicas(0) {
            nodes.push(NodeSample {
                node,
                leads: replica.role() == Role::Leader,
                term: replica.term,
                committed: replica.commit_index,
                applied: replica.applied_index,
                age_ms: replica.age_ms,
            });
        }
        timeline.add(&Mark::Sample { at, nodes })?;
        sleep_until(next).await;
    }
}

struct Site {
    bystander: Bystander,
    leaders: Leaders,
    silence: Silence,
}

async fn check(
    world: Arc<World>,
    first_site: watch::Sender<Option<View>>,
    control: Control,
    hazards: Hazards,
) -> Result<()> {
    let recorder = &world.recorder;
    let mut watched: BTreeMap<usize, Site> = BTreeMap::new();
    let mut readable = Readable::new(world.seed.fork("readable"));
    let mut memory = Memory::default();
    let mut acknowledged = 0;
    loop {
        let next = Instant::now() + CHECK_EVERY;
        let probes = world.sites().into_iter().map(|(number, site)| async move {
            let view = site.view_within(CHECK_EVERY).await;
            let stuck = stuck_groups(&site, &view).await;
            (number, site, view, stuck)
        });
        let probed = join_all(probes).await;
        let tick = control.take();
        watched.retain(|number, _| !world.site(*number).is_retired());
        for (number, site, view, stuck) in probed {
            if number == 0 {
                first_site.send_replace(Some(view.clone()));
            }
            let own = watched.entry(number).or_insert_with(|| Site {
                bystander: Bystander::new(&world, number, hazards.no_large_batches),
                leaders: Leaders::default(),
                silence: Silence::default(),
            });
            let mut findings = own.leaders.observe(&site, &view);
            findings.extend(own.bystander.observe(&view, &stuck, tick).await?);
            let mut refuses = false;
            if number == world.source() {
                let before = std::mem::replace(&mut acknowledged, recorder.acknowledged());
                refuses = acknowledged == before && recorder.was_refused_within(3 * CHECK_EVERY);
                findings.extend(readable.observe(&site, &view, recorder).await);
            }
            findings.extend(own.silence.observe(&view, &stuck, refuses));
            for mut finding in findings {
                finding.what = format!("site {number}: {}", finding.what);
                recorder.found(&finding);
            }
        }
        let is_waiting = watched.values().any(|site| site.bystander.is_waiting());
        recorder.change_scene(|scene| scene.is_bystander_waiting = is_waiting);
        memory.observe(&world);
        sleep_until(next).await;
    }
}
