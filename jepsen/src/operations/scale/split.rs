//! Splits of groups.

use anyhow::{Context as _, Result, bail, ensure};
use quorate_proto::admin::v1::StatusResponse;

use super::{
    admin::{ATTEMPTS, Admin, Ending},
    crash::{self, Crash},
};
use crate::{finding::Finding, operations::Place, world::cluster::View};

pub(super) async fn once(admin: &Admin<'_>) -> Result<()> {
    let context = admin.context;
    let split = Split::next(admin, 1).await?;
    let line = split.command();
    context.begin(Place { site: 0, group: split.parent() }).await;
    match admin.draw_ending() {
        Ending::Success => {
            context.step("splitting", async || admin.run(&line).await).await?;
            context.healed().await;
            // The command is not repeated, because a split that was reported has to be durable.
            return split.check(admin).await;
        }
        Ending::Killed => admin.excuse(split.interrupt(admin).await)?,
        Ending::Crash => {
            let point = crash::points(admin, "split.").await?.swap_remove(0);
            split.crash_at(admin, point).before_fault(admin, &line).await?;
        }
    }
    context.healed().await;
    split.finish(admin).await
}

pub(super) async fn killed(admin: &Admin<'_>) -> Result<()> {
    for _ in 0..ATTEMPTS {
        let split = Split::next(admin, 2).await?;
        let is_killed = split.interrupt(admin).await?;
        split.finish(admin).await?;
        if is_killed {
            return Ok(());
        }
    }
    bail!("the command always ended before it could be killed")
}

pub(super) async fn crashes(admin: &Admin<'_>) -> Result<()> {
    let each = async {
        for point in crash::points(admin, "split.").await? {
            let split = Split::next(admin, 1).await?;
            let crash = split.crash_at(admin, point);
            crash.alone(admin, &split.command()).await?;
            split.finish(admin).await.context(crash.point)?;
        }
        Ok(())
    };
    admin.while_paused(each).await
}

/// One command that adds groups.
struct Split {
    before: View,
    added: u32,
}

impl Split {
    async fn next(admin: &Admin<'_>, added: u32) -> Result<Self> {
        Ok(Self { before: admin.site.wait_converged().await?, added })
    }

    fn parent(&self) -> u32 {
        self.before.layout().next_to_split()
    }

    fn command(&self) -> String {
        format!("group split --until {}", self.before.layout().log_groups() + self.added)
    }

    /// Kills the command when the first child exists. Returns false if it had succeeded by then.
    async fn interrupt(&self, admin: &Admin<'_>) -> Result<bool> {
        let child = self.before.groups();
        let has_child = |status: StatusResponse| status.groups.iter().any(|own| own.group >= child);
        admin.interrupt(&self.command(), self.before.leader(self.parent())?.node, has_child).await
    }

    fn crash_at(&self, admin: &Admin<'_>, mut point: String) -> Crash {
        let mut seed = admin.context.seed();
        let victim = *seed.pick(&self.before.voters(self.parent()));
        if point == "split.started" {
            // A starting node passes it for each earlier child whose parent it also has.
            let layout = self.before.layout();
            let has = |group| self.before.replica(victim, group).is_some();
            let earlier = (layout.initial()..layout.groups())
                .filter(|child| has(*child) && has(layout.with_groups(*child).next_to_split()));
            point = format!("{point}:{}", 1 + earlier.count());
        }
        Crash { victim, leads: seed.one_in(2).then_some(self.parent()), point }
    }

    /// Repeats an interrupted command, as the manual says.
    async fn finish(&self, admin: &Admin<'_>) -> Result<()> {
        admin.insist(&self.command()).await.map_err(|why| self.broken(&why))?;
        self.check(admin).await
    }

    /// Checks that exactly the requested groups exist, and that all have leaders.
    async fn check(&self, admin: &Admin<'_>) -> Result<()> {
        let wanted = self.before.groups() + self.added;
        let all_lead = |view: &View| {
            (0..wanted).try_for_each(|group| view.leader(group).map(drop))?;
            ensure!(view.groups() == wanted, "there are {} groups", view.groups());
            Ok(())
        };
        Ok(admin.site.wait_for(all_lead).await.map_err(|why| self.broken(&why))?)
    }

    fn broken(&self, why: &anyhow::Error) -> Finding {
        Finding { name: "split-broken", what: format!("group {}: {why:#}", self.parent()) }
    }
}
