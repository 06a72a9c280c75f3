//! Kills one, two or all three nodes at random moments under load, for several rounds. Afterwards every
//! acknowledged record is stored exactly once, in order and equal on all replicas, and no refused record
//! is.
//!
//! `QUORATE_CRASH_ROUNDS=n` sets the number of rounds, and `QUORATE_SEED=n` repeats the same rounds.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use quorate_jepsen::{run::Run, workload::Mix, world::cluster::Settings};
use quorate_jepsen_core::plan::kill_rounds;

const ROUNDS: usize = 9;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kill_9_at_random_moments() -> Result<()> {
    let rounds = match std::env::var("QUORATE_CRASH_ROUNDS") {
        Ok(text) => text.parse().context("QUORATE_CRASH_ROUNDS")?,
        Err(_) => ROUNDS,
    };
    let mut run = Run::start("crash", Settings::default(), &Mix::default()).await?;
    run.progress(50).await?;
    run.wait_segments().await?;
    let plan = kill_rounds(&run.seed, &run.cluster.nodes(), rounds);
    println!("{:>5}  {:<10} {:>12} {:>14}", "round", "killed", "acknowledged", "back after");
    for round in plan {
        // The plan sets the times of kills. The test itself waits for progress.
        tokio::time::sleep(Duration::from_millis(round.after_ms)).await;
        run.kill(&round.victims).await?;
        tokio::time::sleep(Duration::from_millis(round.down_ms)).await;
        let before = run.recorder.acknowledged();
        run.start_all()?;
        let start = Instant::now();
        run.progress(20).await.with_context(|| round.to_string())?;
        // All nodes must be up before the next round, which may kill two of them.
        run.cluster.wait_converged().await.with_context(|| round.to_string())?;
        let victims: Vec<_> = round.victims.iter().map(|node| format!("n{node}")).collect();
        println!(
            "{:>5}  {:<10} {before:>12} {:>11} ms",
            round.number,
            victims.join("+"),
            start.elapsed().as_millis()
        );
    }
    run.wait_segments().await?;
    run.verify(|report, _| {
        ensure!(report.counts.acknowledged > 500, "too few appends were acknowledged");
        ensure!(report.counts.unknown > 0, "no answer was ever lost");
        Ok(())
    })
    .await?;
    Ok(())
}
