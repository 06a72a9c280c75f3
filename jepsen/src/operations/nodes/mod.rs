//! Operations on the nodes of the site that accepts appends.
//!
//! A node that the product has let be stopped must not be needed, and a node without data must not
//! begin a cluster. Each operation begins and ends with all nodes ready.
//!
//! - `operator`: the steps and checks that all of them share.
//! - `rebuild`, `restart`, `space`, `certificates`: the operations.
//! - `large`: large batches, which are checked after each of them.

mod certificates;
mod large;
mod operator;
mod rebuild;
mod restart;
mod space;

use anyhow::{Context as _, Result};

pub(super) use self::operator::Operator;
use super::{Context, Course, Operation};
use crate::world::needs::Need::{Files, KilledCommands, Secured, SmallDisks};

pub const ALL: &[Operation] = &[
    Operation {
        name: "empty-disk",
        what: "Starts a node with an empty disk, then rebuilds it.",
        needs: &[Files, KilledCommands],
        workload: None,
        course: Course::Scripted,
        run: |context| Box::pin(operate(context, rebuild::lose_any)),
    },
    Operation {
        name: "lose-first",
        what: "Starts the node that began the cluster with an empty disk, then rebuilds it.",
        needs: &[Files, KilledCommands],
        workload: None,
        course: Course::Scripted,
        run: |context| Box::pin(operate(context, rebuild::lose_first)),
    },
    Operation {
        name: "rebuild",
        what: "Rebuilds a node that has its data.",
        needs: &[Files, KilledCommands],
        workload: None,
        course: Course::Open,
        run: |context| Box::pin(operate(context, rebuild::with_data)),
    },
    Operation {
        name: "reinstall",
        what: "Deletes everything on a machine, and joins again.",
        needs: &[Secured, KilledCommands],
        workload: None,
        course: Course::Scripted,
        run: |context| Box::pin(operate(context, rebuild::reinstall)),
    },
    Operation {
        name: "drain",
        what: "Drains two nodes at once, and stops those that may be stopped.",
        needs: &[Files, KilledCommands],
        workload: None,
        course: Course::Scripted,
        run: |context| Box::pin(operate(context, restart::drain)),
    },
    Operation {
        name: "rolling-restart",
        what: "Restarts all nodes, each as soon as the one before it is ready.",
        needs: &[Files, KilledCommands],
        workload: None,
        course: Course::Scripted,
        run: |context| Box::pin(operate(context, restart::all)),
    },
    Operation {
        name: "restart-behind",
        what: "Restarts two nodes, while the first has no space for the snapshot that it needs.",
        needs: &[SmallDisks, KilledCommands],
        workload: None,
        course: Course::Scripted,
        run: |context| Box::pin(operate(context, space::restart_behind)),
    },
    Operation {
        name: "fill-and-delete",
        what: "Appends until the disks are full, and deletes that log.",
        needs: &[SmallDisks, KilledCommands],
        workload: None,
        course: Course::Scripted,
        run: |context| Box::pin(operate(context, space::fill_and_delete)),
    },
    Operation {
        name: "renew",
        what: "Renews the certificates of all nodes, and the administrator's.",
        needs: &[Secured, KilledCommands],
        workload: None,
        course: Course::Open,
        run: |context| Box::pin(operate(context, certificates::renew)),
    },
    Operation {
        name: "replace-authority",
        what: "Replaces the certificate authority.",
        needs: &[Secured, KilledCommands],
        workload: None,
        course: Course::Scripted,
        run: |context| Box::pin(operate(context, certificates::replace_authority)),
    },
];

async fn operate<'a>(
    context: &'a Context<'a>,
    operation: impl AsyncFnOnce(&Operator<'a>) -> Result<()>,
) -> Result<()> {
    let operator = Operator::new(context).await?;
    large::append(&operator).await.context("appending large batches")?;
    operation(&operator).await?;
    context.healed().await;
    operator.until_settled().await?;
    large::check(&operator).await
}
