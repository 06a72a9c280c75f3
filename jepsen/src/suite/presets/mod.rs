//! Commands that stand for plans. Each also lists the planted faults that such plans must find.

pub mod archive;
pub mod ci;
pub mod installed;
pub mod scale;
pub mod sites;

use std::{path::Path, process::Command, time::Instant};

use anyhow::Result;
use futures::{StreamExt as _, stream};
use quorate_jepsen_core::check::Verdict;

use crate::{
    plan::Plan,
    say::say,
    suite::{
        drive,
        options::{Backend, Options},
    },
};

/// Whether this machine can build the suite's Kafka client. If not, that is reported as skipped.
fn can_run_kafka() -> bool {
    let has_go = Command::new("go").arg("version").output().is_ok();
    if !has_go {
        say("SKIPPED kafka-faults: Kafka's clients need Go\n");
    }
    has_go
}

/// Runs plans on loopback, `parallel` at a time, and stores them under `name`. Returns the exit
/// code: 0 if all are valid, and otherwise 1.
pub async fn run(name: &str, store: &Path, plans: Vec<Plan>, parallel: usize) -> Result<u8> {
    plans.iter().try_for_each(Plan::check)?;
    let options = &Options {
        name: Some(name.to_owned()),
        store: store.to_owned(),
        backend: Some(Backend::Process),
        ..Options::default()
    };
    let rounds = plans.iter().map(|plan| async move {
        let began = Instant::now();
        let ended = drive::run_plan(options, plan).await;
        let text = match &ended {
            Ok(run) => format!("\n{}{}", run.results, run.dir.display()),
            Err(why) => format!(" FAILED: {why:#}"),
        };
        say(&format!("seed {}, {} s:{text}\n", plan.seed, began.elapsed().as_secs()));
        ended.is_ok_and(|run| run.results.verdict() == Verdict::Valid)
    });
    let verdicts: Vec<bool> = stream::iter(rounds).buffer_unordered(parallel).collect().await;
    let valid = verdicts.into_iter().filter(|is_valid| *is_valid).count();
    say(&format!("{valid} of {} rounds are valid\n", plans.len()));
    Ok(u8::from(valid < plans.len()))
}
