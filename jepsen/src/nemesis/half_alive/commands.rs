//! An operator's command is killed, or another one runs in the middle of it.
//!
//! On a small cluster, commands take milliseconds. So the first one is paused (SIGSTOP), which stands
//! for a step that takes minutes on a large one. Either command may be refused, but one that succeeds
//! must have done its work, and the others must succeed when they are repeated.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use quorate_jepsen_core::{ids::Node, seed::Seed};
use quorate_local::Process;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::tasks::{Job, Task};
use crate::{
    finding::Finding,
    nemesis::{
        fault::Fault,
        processes::stop,
        strike::{Effect, Strike},
        target::Target,
    },
    wait::{TIMEOUT, until},
    world::{background, cluster::View, machine::was_killed},
};

/// The second command may wait for the first, which therefore continues after this time.
const LONGEST_PAUSE: Duration = Duration::from_secs(10);

/// Time for the background tasks of a restarted node to act on a change that is half done.
const AFTER_RESTART: Duration = Duration::from_secs(3);

/// Where a command is interrupted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Point {
    /// After this percentage of the writes that `member list` makes. Each command begins with similar
    /// requests, whose number depends on the nodes, the groups and TLS.
    Reading(u64),
    /// As soon as the groups, their members, their leaders or their placement have changed.
    FirstChange,
}

fn draw_point(task: Task, seed: &mut Seed) -> Point {
    // The first change of a split is also its last, so the command would have exited.
    if task == Task::Split || seed.one_in(4) {
        Point::Reading(60 + seed.below(30))
    } else {
        Point::FirstChange
    }
}

pub fn draw_killed(turn: usize, seed: &mut Seed) -> Fault {
    let command = [Task::Remove, Task::Split, Task::Remove, Task::Lead][turn % 4];
    let point = draw_point(command, seed);
    Fault::KilledCommand { command, point }
}

/// Most overlaps interrupt a removal, which has the most steps.
pub fn draw_overlap(turn: usize, seed: &mut Seed) -> Fault {
    let (first, point, second) = match turn % 4 {
        // By then, a removal has listed the groups, but changed none.
        0 | 2 => (Task::Remove, Point::Reading(100), Task::Split),
        1 => (Task::Remove, Point::FirstChange, Task::Lead),
        _ => {
            let first = *seed.pick(&[Task::Remove, Task::Split, Task::Lead]);
            let mut others = vec![Task::Remove, Task::Split, Task::Drain];
            others.retain(|other| *other != first);
            let point = draw_point(first, seed);
            (first, point, *seed.pick(&others))
        }
    };
    Fault::OverlappingCommands { first, point, second, restarts: second == Task::Lead }
}

pub async fn kill(strike: &mut Strike<'_>, task: Task, point: Point) -> Result<Effect> {
    let (job, _) = prepare(strike, task).await?;
    let status = run_until(strike, &job, point).await?.kill()?;
    strike.last().await;
    job.complete(strike, status.success()).await?;
    Ok(Effect::new(was_killed(status).into(), "commands killed"))
}

pub async fn overlap(
    strike: &mut Strike<'_>,
    tasks: [Task; 2],
    point: Point,
    restarts: bool,
) -> Result<Effect> {
    ensure!(tasks != [Task::Remove; 2], "a site has a spare machine for only one removal");
    let (first, follower) = prepare(strike, tasks[0]).await?;
    // An operation takes the place of the second command.
    let second = match strike.is_during_operation {
        true => None,
        false => Some(tasks[1].prepare(strike, follower).await?),
    };
    let paused = run_until(strike, &first, point).await?;
    let is_overlap = paused.is_running();
    let mut running = Vec::new();
    if let Some(job) = second {
        let process = run_meanwhile(strike, &job, restarts.then_some(follower)).await?;
        running.push((job, process));
    } else {
        strike.last().await;
    }
    if is_overlap {
        paused.resume()?;
    }
    running.push((first, paused));

    let mut ended = Vec::new();
    for (job, process) in running {
        let has_succeeded = wait(strike, &job, &process).await?;
        ended.push((job, has_succeeded));
    }
    ended.sort_by_key(|(job, _)| job.rank());
    for (job, has_succeeded) in ended {
        job.complete(strike, has_succeeded).await?;
    }
    strike.last().await;
    Ok(Effect::new(is_overlap.into(), "commands overlapped"))
}

/// Prepares the command that is interrupted, and chooses the follower that may be told to lead.
async fn prepare(strike: &mut Strike<'_>, mut task: Task) -> Result<(Job, Node)> {
    let target = Target::Follower(strike.seed.below(16) as usize);
    let follower = strike.choose(target).await?.pop().context("the group has no follower")?;
    if strike.is_during_operation {
        // Operations count the groups and choose leaders themselves.
        task = Task::Remove;
        // The join may have to wait for the operation, which continues only once the fault is on.
        strike.begin();
    }
    Ok((task.prepare(strike, follower).await?, follower))
}

/// Begins the fault with a command. Returns the command when it is paused or has exited.
async fn run_until(strike: &mut Strike<'_>, job: &Job, point: Point) -> Result<Process> {
    let site = strike.site.clone();
    let writes = match point {
        Point::Reading(percent) => {
            let listing = background::start(&site, "member list", "commands.log")?;
            Some(background::count_writes(listing).await? * percent / 100)
        }
        Point::FirstChange => None,
    };
    let before = site.view().await;
    strike.begin();
    // With the default timeout, the pause alone would make it fail.
    let line = format!("{} --timeout 30s", job.line);
    let mut process = background::start(&site, &line, "first-command.log")?;
    if let Some(writes) = writes {
        return background::advance(process, writes).await;
    }
    loop {
        process = background::advance(process, 1).await?;
        if !process.is_running() || has_changed(&before, &site.view().await) {
            return Ok(process);
        }
    }
}

fn has_changed(before: &View, now: &View) -> bool {
    let group_differs = |group| {
        before.members(group) != now.members(group)
            || before.leader(group).ok() != now.leader(group).ok()
    };
    let map_differs = before.statuses.iter().any(|(node, old)| {
        now.statuses.get(node).is_some_and(|new| new.placement != old.placement)
    });
    map_differs || (0..now.groups()).any(group_differs)
}

/// Starts the second command, after restarting a node if one is given, and gives it time to finish.
async fn run_meanwhile(
    strike: &mut Strike<'_>,
    job: &Job,
    restarted: Option<Node>,
) -> Result<Process> {
    if let Some(node) = restarted {
        let machine = strike.site.machine(node);
        machine.set_impaired(true);
        strike.trace.hit.push(node);
        stop(&machine).await?;
        machine.release()?;
        strike.site.wait_caught_up(&[node]).await?;
    }
    let process = background::start(&strike.site, &job.line, "second-command.log")?;
    if until(&job.line, LONGEST_PAUSE, async || process.exited().context("it runs")).await.is_err()
    {
        strike.world.recorder.fault(format!("`{}` still runs", job.line));
    }
    if restarted.is_some() {
        sleep(AFTER_RESTART).await;
    }
    Ok(process)
}

/// Waits for a command to exit, and returns whether it has succeeded.
async fn wait(strike: &Strike<'_>, job: &Job, process: &Process) -> Result<bool> {
    let exit = until(&job.line, 3 * TIMEOUT, async || process.exited().context("it still runs"));
    let status =
        exit.await.map_err(|why| Finding { name: "command-stuck", what: format!("{why:#}") })?;
    let output = process.last_lines(2).replace('\n', " ");
    strike.world.recorder.fault(format!("`{}`: {status}: {output}", job.line));
    Ok(status.success())
}
