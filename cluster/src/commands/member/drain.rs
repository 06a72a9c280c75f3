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
    let answers = nodes::ask_all(&client).await;
    let found = answers
        .iter()
        .find(|answer| answer.status.as_ref().is_ok_and(|status| status.node_id == args.id));
    let Some(node) = found else {
        if answered(&answers).next().is_none() {
            return Err(nodes::no_answer(&answers));
        }
        return Err(Failure::refused(format!("no node with the id {} answers", args.id))
            .advise("quorate member list shows the nodes"));
    };
    let time = if args.end { Duration::ZERO } else { args.time };
    client.admin(&node.endpoint).drain(time, args.force).await?;
    output.answer(&Document { node: args.id, drained: !args.end }, || match args.end {
        true => format!("node {} is back in service\n", args.id),
        false => format!(
            "node {} leads nothing and has no appends in flight: it can be stopped\n",
            args.id
        ),
    })?;
    Ok(())
}
