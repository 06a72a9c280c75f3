//! `quorate-bench mirror`: how old a mirror is, how fast it catches up, and what a change of the writing site costs.
//!
//! - [`pair`]: two clusters with a delay between them, and the real commands as child processes.
//! - [`copying`]: the age under a steady load, catching up, and idle logs.
//! - [`failover`]: planned switches and a forced promotion.

mod copying;
mod failover;
mod pair;

use std::time::Duration;

use quorate_kit::{
    exit::Failure,
    output::{Output, units},
};
use serde::Serialize;

use self::{
    copying::{Age, CatchUp, Idle},
    failover::Failover,
};
use super::{local_cluster::load_average, profiles::Profiles};
use crate::args::MirrorArgs;

/// Size of each record's value.
const RECORD_BYTES: u64 = 1024;

/// The result, with the field names of `--output json`.
#[derive(Clone, Debug, Serialize)]
struct Mirrored {
    /// Size of each record's value.
    size_bytes: u64,
    /// The machine's load average before the measurement.
    load_average: f64,
    round_trip_ms: u128,
    age: Age,
    /// Without a delay, and with `--round-trip`.
    catch_up: [CatchUp; 2],
    failover: Failover,
    idle: Idle,
}

/// Runs the measurement.
///
/// # Errors
/// The nodes can't be started, a command fails, or records are missing.
pub async fn run(args: &MirrorArgs, output: Output) -> Result<(), Failure> {
    let load_average = load_average();
    output.note(&format!(
        "mirroring {} records/s for {}",
        args.rate,
        units::duration(args.duration)
    ));
    let age = copying::age(args).await?;
    output.note(&format!("catching up on {}, twice", units::bytes(args.size)));
    let near = copying::catch_up(args, Duration::ZERO).await?;
    let catch_up = [near, copying::catch_up(args, args.round_trip).await?];
    output.note(&format!("switching and promoting {} logs", args.logs));
    let failover = failover::measure(args).await?;
    output.note(&format!("mirroring {} idle logs", args.idle_logs));
    let idle = copying::idle(args).await?;
    let (size_bytes, round_trip_ms) = (RECORD_BYTES, args.round_trip.as_millis());
    let report =
        Mirrored { size_bytes, load_average, round_trip_ms, age, catch_up, failover, idle };
    Profiles::of(&args.cluster).answer(output, &report, || report.text())
}

impl Mirrored {
    fn text(&self) -> String {
        let Self { size_bytes, load_average, round_trip_ms, age, catch_up, failover, idle } = self;
        let Age { records_per_s, samples, unknown, p50_ms, p99_ms, max_ms, .. } = age;
        let Failover { logs, pause_s: [there, back], promote_s } = failover;
        let Idle { logs: idle_logs, elapsed_s, source_entries, target_entries } = idle;
        let catch_up = catch_up.each_ref().map(|round| {
            let CatchUp { round_trip_ms, mb_per_s, append_mb_per_s, ratio } = round;
            format!(
                "{mb_per_s:>8.0} MB/s with a round trip of {round_trip_ms} ms: {ratio:.2} of the \
                 target's {append_mb_per_s:.0} MB/s\n"
            )
        });
        format!(
            "records of {}; round trip {round_trip_ms} ms; load average {load_average:.1}\n\n\
             proven age at {records_per_s:.0} records/s, from {samples} reads ({unknown} without an age):\n\
             {p50_ms:>8} ms   p50\n{p99_ms:>8} ms   p99\n{max_ms:>8} ms   max\n\n\
             catching up, against appends at the target:\n{}\n\
             with {logs} logs:\n\
             {there:>8.2} s    the writers' pause in a switch\n\
             {back:>8.2} s    in the switch back\n\
             {promote_s:>8.2} s    a forced promotion\n\n\
             Raft entries in {elapsed_s:.0} s, with {idle_logs} idle logs:\n\
             {source_entries:>8}      at the source\n{target_entries:>8}      at the target\n",
            units::bytes(*size_bytes),
            catch_up.concat(),
        )
    }
}
