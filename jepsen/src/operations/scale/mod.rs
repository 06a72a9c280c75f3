//! Operations on the groups and the placement of the first site.
//!
//! - `admin`: the steps and checks that all of them share.
//! - `split`, `moves`: changes of groups, with killed commands and with nodes that `crash`.
//! - `damage`: moves whose sender has a rotten byte.
//! - `nodes`: nodes that join, fail, restart and leave.
//! - `restore`: a group is restored in place, and its old majority returns.
//! - `revocation`: a principal loses its permissions.

mod admin;
mod crash;
mod damage;
mod moves;
mod nodes;
mod restore;
mod revocation;
mod split;

use anyhow::Result;

use self::admin::Admin;
use super::{Context, Course, Operation};
use crate::world::needs::Need::{Files, Placement, QuickRepairs, Secured, Spares};

pub(super) const ALL: &[Operation] = &[
    Operation {
        name: "split",
        what: "Splits the next group.",
        needs: &[],
        workload: None,
        course: Course::Open,
        run: |context| Box::pin(async { split::once(&Admin::new(context)).await }),
    },
    Operation {
        name: "move",
        what: "Moves a replica to another node of its zone.",
        needs: &[Placement],
        workload: None,
        course: Course::Open,
        run: |context| Box::pin(async { moves::once(&Admin::new(context)).await }),
    },
    Operation {
        name: "grow",
        what: "Splits, enables placement, splits again, and adds the spare machines.",
        needs: &[Spares],
        workload: None,
        course: Course::Scripted,
        run: |context| Box::pin(scripted(context, nodes::grow)),
    },
    Operation {
        name: "split-killed",
        what: "Splits two groups, with a command that is killed and repeated.",
        needs: &[],
        workload: None,
        course: Course::Scripted,
        run: |context| Box::pin(scripted(context, split::killed)),
    },
    Operation {
        name: "move-killed",
        what: "Moves a leader's replica, with a command that is killed.",
        needs: &[Placement],
        workload: None,
        course: Course::Scripted,
        run: |context| Box::pin(scripted(context, moves::killed)),
    },
    Operation {
        name: "split-crashes",
        what: "Crashes a node at each crash point of a split.",
        needs: &[],
        workload: None,
        course: Course::Scripted,
        run: |context| Box::pin(scripted(context, split::crashes)),
    },
    Operation {
        name: "move-crashes",
        what: "Crashes a node at each crash point of a move.",
        needs: &[Placement],
        workload: None,
        course: Course::Scripted,
        run: |context| Box::pin(scripted(context, moves::crashes)),
    },
    Operation {
        name: "move-damaged",
        what: "Damages a record at a leader, and moves the replicas that have good copies.",
        needs: &[Placement, Files],
        workload: None,
        course: Course::Scripted,
        run: |context| Box::pin(scripted(context, damage::move_good_copies)),
    },
    Operation {
        name: "zone-loss",
        what: "Keeps the zone of the leader of group 0 down until its nodes count as lost.",
        needs: &[Placement, QuickRepairs],
        workload: None,
        course: Course::Scripted,
        run: |context| Box::pin(scripted(context, nodes::lose_zone)),
    },
    Operation {
        name: "stay-down",
        what: "Keeps a node down until its replicas are rebuilt elsewhere, then starts it.",
        needs: &[Placement, QuickRepairs],
        workload: None,
        course: Course::Scripted,
        run: |context| Box::pin(scripted(context, nodes::stay_down)),
    },
    Operation {
        name: "rolling-drain",
        what: "Drains and restarts all nodes, each as soon as the one before it is ready.",
        needs: &[],
        workload: None,
        course: Course::Scripted,
        run: |context| Box::pin(scripted(context, nodes::drain_each)),
    },
    Operation {
        name: "revoke",
        what: "Revokes a principal that appends, reads and tails at every node.",
        needs: &[Secured],
        workload: None,
        course: Course::Scripted,
        run: |context| Box::pin(scripted(context, revocation::revoke)),
    },
    Operation {
        name: "remove",
        what: "Removes a member, with a command that is killed.",
        needs: &[Placement],
        workload: None,
        course: Course::Scripted,
        run: |context| Box::pin(scripted(context, nodes::remove)),
    },
    Operation {
        name: "restore-group",
        what: "Pauses a group's majority, restores the group from its survivor, and resumes them.",
        needs: &[Placement],
        workload: None,
        course: Course::Final,
        run: |context| Box::pin(async { restore::in_place(&Admin::new(context)).await }),
    },
];

/// Runs a case with faults of its own. Afterwards, the cluster has to balance itself without help.
async fn scripted<'a>(
    context: &'a Context<'a>,
    operation: impl AsyncFnOnce(&Admin<'a>) -> Result<()>,
) -> Result<()> {
    let admin = Admin::new(context);
    admin.create_probes().await?;
    operation(&admin).await?;
    for node in admin.site.nodes() {
        admin.site.until_ready(node).await?;
    }
    if admin.site.is_placed() {
        admin.run("placement --wait 3m").await?;
        let groups = admin.placement().await?.groups;
        let voters: Vec<_> = groups.iter().map(|group| &group.voters).collect();
        context.note(format!("the groups' voters are {voters:?}"));
    }
    Ok(())
}
