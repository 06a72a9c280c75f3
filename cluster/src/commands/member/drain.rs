//! `quorate node drain`.

use std::time::Duration;

use quorate_kit::{exit::Failure, options::Global, output::Output, sdk};
use serde::Serialize;

use super::nodes::{self, answered};
use crate::args::DrainArgs;

#[derive(Serialize)]
struct Document {
    node: u64,
    drained: bool,
}

/// Runs the command.
///
/// # Errors
/// There is no such node, or it refuses.
pub(super) async fn run(args: &DrainArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let client = sdk::client(global)?;
    let answers = nodes::ask_all_briefly(&client).await;
    let up = nodes::answering(&client, &answers);
    let Some(any) = up.first() else { return Err(nodes::no_answer(&answers)) };
    let time = if args.end { Duration::ZERO } else { args.time };
    if let Some(node) = up.iter().find(|node| node.id == args.id) {
        node.admin.drain(time, args.force).await?;
    } else {
        let mut groups = answered(&answers).flat_map(|status| &status.groups);
        if !groups.any(|group| group.voters.contains(&args.id) || group.learners.contains(&args.id))
        {
            return Err(Failure::refused(format!("no node with the id {} answers", args.id))
                .advise("quorate member list shows the nodes"));
        }
        // Its peers may still reach it.
        any.admin.drain_member(args.id, time, args.force).await?;
    }
    output.answer(&Document { node: args.id, drained: !args.end }, || match args.end {
        true => format!("node {} is back in service\n", args.id),
        false => format!(
            "node {} leads nothing and has no appends in flight: it can be stopped\n",
            args.id
        ),
    })?;
    Ok(())
}
