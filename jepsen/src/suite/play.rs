//! Plays the schedule of a run: its faults, its operations, and the faults during them.

use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};

use crate::{
    checks,
    finding::{Finding, as_result},
    nemesis::{
        fault::Fault,
        strike::{JUDGED, Phase, Strike, Trace},
    },
    operations::{Context, Course, Place},
    plan::{
        Plan,
        schedule::{Step, Turn, Window},
    },
    scene::Scene,
    verdict::timeline::{FaultMark, Mark, Timeline},
    workload::loads::Loads,
    world::World,
};

/// A run whose clients have started.
pub(super) struct Player<'a> {
    pub(super) world: &'a World,
    pub(super) loads: &'a Loads,
    pub(super) timeline: &'a Timeline,
}

impl Player<'_> {
    /// Plays the schedule, which starts now, and waits until the time limit.
    pub(super) async fn play(&self, plan: &Plan) -> Result<()> {
        let start = Instant::now();
        checks::after_healing(self.world, self.loads).await.context("before the first fault")?;
        for (number, turn) in plan.schedule.turns().into_iter().enumerate() {
            sleep_until(start + Duration::from_millis(turn.at_ms())).await;
            self.timeline.add(&Mark::Turn { at: self.world.recorder.moment(), number })?;
            self.world.recorder.change_scene(|scene| *scene = Scene::of(turn));
            match turn {
                Turn::Fault(window) => self.strike_alone(window, number).await?,
                Turn::Operation(step) => {
                    self.operate(step, number).await?;
                    if step.operation.course == Course::Final {
                        return Ok(());
                    }
                }
            }
            // All must be well before the next turn, or more would be broken than intended.
            let healthy = checks::after_healing(self.world, self.loads).await;
            healthy.with_context(|| format!("after {turn}"))?;
            self.world.recorder.change_scene(|scene| *scene = Scene::default());
        }
        let number = plan.schedule.turns().len();
        self.timeline.add(&Mark::Turn { at: self.world.recorder.moment(), number })?;
        sleep_until(start + Duration::from_secs(plan.time_limit)).await;
        self.loads.until_served(self.world).await
    }

    async fn strike_alone(&self, window: &Window, turn: usize) -> Result<()> {
        let sites = usize::from(self.world.topology.sites);
        let site = (self.world.source() + window.aim.site) % sites;
        let group = window.aim.group % self.world.site(site).view().await.groups();
        self.strike(&window.fault, window.for_ms, Place { site, group }, None, turn).await
    }

    async fn operate(&self, step: &Step, turn: usize) -> Result<()> {
        let name = step.operation.name;
        let recorder = &self.world.recorder;
        let cue = step.meanwhile.as_ref().map(|meanwhile| meanwhile.cue);
        let seed = self.world.seed.fork(&format!("operation {turn}"));
        let context = Context::new(self.world, self.loads, cue, seed);
        let has_ended = watch::Sender::new(false);
        let operation = async {
            let from = recorder.moment();
            recorder.fault(format!("operation {name}"));
            let result = (step.operation.run)(&context).await.map_err(|why| failed(name, why));
            has_ended.send_replace(true);
            self.timeline.add(&Mark::Operation {
                name: name.into(),
                from,
                to: recorder.moment(),
            })?;
            result
        };
        let fault = async {
            let Some(meanwhile) = &step.meanwhile else { return Ok(()) };
            let mut has_ended = has_ended.subscribe();
            let place = tokio::select! {
                place = context.cued() => place,
                _ = has_ended.wait_for(|has| *has) => {
                    recorder.not_covered(format!("{name} ended before its fault could strike"));
                    return Ok(());
                }
            };
            self.strike(&meanwhile.fault, meanwhile.for_ms, place, Some(&context), turn).await
        };
        // A failed fault ends the operation. After a failed operation, the fault is still healed.
        let (operated, ()) = tokio::try_join!(async { Ok(operation.await) }, fault)?;
        operated?;
        recorder.fault(format!("{name} is done"));
        recorder.summarize(format!("done: {}", Turn::Operation(step)));
        Ok(())
    }

    async fn strike(
        &self,
        fault: &Fault,
        for_ms: u64,
        place: Place,
        during: Option<&Context<'_>>,
        turn: usize,
    ) -> Result<()> {
        let own_phase = watch::Sender::new(Phase::Waiting);
        let phase = during.map_or(&own_phase, |context| &context.phase);
        let recorder = &self.world.recorder;
        let shortest = if fault.kind().tests_service() { JUDGED } else { Duration::ZERO };
        let mut strike = Strike {
            world: self.world,
            site: self.world.site(place.site),
            group: place.group,
            seed: self.world.seed.fork(&format!("fault {turn}")),
            what: fault.to_string(),
            length: Duration::from_millis(for_ms).max(shortest),
            is_during_operation: during.is_some(),
            phase,
            trace: Trace::default(),
        };
        let is_source = place.site == self.world.source();
        self.timeline.add(&Mark::Aim { turn, site: place.site, is_source })?;
        phase.send_replace(Phase::Injecting);
        let effect = fault.inject(&mut strike).await.with_context(|| format!("during {fault}"))?;
        self.world.machines().iter().for_each(|machine| machine.set_impaired(false));
        recorder.change_scene(|scene| scene.is_on = false);
        recorder.fault(format!("healed {} ({})", fault.kind(), effect.what));
        let to = recorder.moment();
        // Samples, and the checks that rest on them, are of the first group of the first site.
        let is_only_group = strike.is_only_group();
        let trace = strike.trace;
        self.timeline.add(&Mark::Fault(FaultMark {
            kind: fault.kind(),
            what: strike.what,
            from: trace.from.context("the fault never began")?,
            to,
            hit: trace.hit,
            hit_leader: trace.hit_leader,
            healing: trace.healing,
            apart: if is_only_group { trace.apart } else { Vec::new() },
            group: (!is_only_group).then_some(strike.group),
            count: effect.count,
            effect: effect.what,
        }))?;
        phase.send_replace(Phase::Healed);
        Ok(())
    }
}

/// An operation that follows the manual has to succeed, so each of its errors is a result.
fn failed(operation: &'static str, why: anyhow::Error) -> anyhow::Error {
    match as_result(&why) {
        Some(_) => why.context(operation),
        None => Finding { name: "operation-failed", what: format!("{operation}: {why:#}") }.into(),
    }
}
