//! `quorate restore`: copies logs from an archive, or from the survivors of a lost cluster, into a
//! running cluster.
//!
//! | module | holds |
//! |---|---|
//! | `args` | the command line |
//! | `plan` | what will be written; whatever can be refused is refused here |
//! | `point`, `archived` | which round of the archive to restore, and its logs |
//! | `survivors`, `choice` | what salvaged nodes have, and the source of each group |
//! | `target`, `names` | the cluster that is written to, and the logs' names in it |
//! | `topics` | the partitions that are taken, and those that will be missing |
//! | `label` | what an unfinished log remembers, so that a restore needs no local state |
//! | `write`, `packer` | the order of the writes, and their requests |
//! | `show`, `json`, `commands` | the plan and the result, for people and programs |

mod archived;
mod args;
mod choice;
mod commands;
mod json;
mod label;
mod names;
mod packer;
mod plan;
mod point;
mod show;
mod survivors;
mod target;
mod topics;
mod write;

use std::sync::atomic::{AtomicBool, Ordering};

use futures::future::LocalBoxFuture;
use quorate_kit::{
    exit::{Exit, Failure, interrupt},
    options::Global,
    output::Output,
};

pub use self::args::RestoreArgs;
use self::{plan::Plan, target::Target};

const UNFINISHED: &str = "the restore is unfinished, and its logs are read-only";
const CONTINUE: &str = "run the same command again to continue";

/// Runs `quorate restore`. It handles Ctrl-C itself.
/// The future is boxed so that its code is compiled in this crate, not in the caller's.
///
/// # Errors
/// The restore was refused, and nothing was written; or it is unfinished, and the failure says how to
/// continue.
pub fn run(
    global: &Global,
    output: Output,
    args: RestoreArgs,
) -> LocalBoxFuture<'_, Result<Exit, Failure>> {
    Box::pin(async move {
        let writing = AtomicBool::new(false);
        tokio::select! {
            biased;
            ended = restore(global, output, &args, &writing) => ended.map(|()| Exit::Ok),
            interrupted = interrupt() => Err(match writing.load(Ordering::Relaxed) {
                true => Failure { what: UNFINISHED.into(), ..interrupted }.advise(CONTINUE),
                false => interrupted,
            }),
        }
    })
}

async fn restore(
    global: &Global,
    output: Output,
    args: &RestoreArgs,
    writing: &AtomicBool,
) -> Result<(), Failure> {
    let target = Target::inspect(global, args).await?;
    let plan = Plan::make(global, args, &target).await?;
    if !output.is_json() {
        output.print(&show::plan(&plan, output.color))?;
    }
    if args.dry_run {
        return output.answer(&json::document(&plan, None), String::new);
    }
    if !args.yes {
        confirm(show::question(&plan)).await?;
    }
    writing.store(true, Ordering::Relaxed);
    let copied = write::run(&plan, &target, output).await?;
    let done = show::Done::new(&plan, copied);
    output.answer(&json::document(&plan, Some(&done)), || done.text())
}

/// Asks on a thread of its own, so that Ctrl-C is noticed meanwhile.
async fn confirm(question: String) -> Result<(), Failure> {
    let ask = move || quorate_kit::confirm::ask(&question, "not restored");
    let answer = tokio::task::spawn_blocking(ask).await;
    answer.map_err(|error| Failure::refused(format!("can't ask for confirmation: {error}")))?
}
