//! `quorate bench delay`: makes a cluster on this machine seem far away.

use std::time::Duration;

use quorate_kit::{exit::Failure, output::Output};
use quorate_local::relay::{Relay, Route};
use tokio::io::{AsyncBufReadExt as _, BufReader};

use crate::args::DelayArgs;

/// Runs the relay until the process is ended.
///
/// # Errors
/// A port is in use.
pub async fn run(args: &DelayArgs, output: Output) -> Result<(), Failure> {
    let relay = Relay::start(args.base_port, args.nodes).await.map_err(|e| {
        Failure::refused(format!("can't listen on the ports from {}: {e}", args.base_port))
            .advise("start the nodes with listen.client 50 ports higher")
    })?;
    if !args.scripted {
        relay.set(Route::Open(args.round_trip));
    }
    output.answer(&serde_json::json!({ "listening": args.base_port }), || "listening\n".into())?;
    if args.scripted { obey(&relay, output).await } else { std::future::pending().await }
}

/// Carries out the lines `cut PORT PID` and `heal`, and confirms each. It returns when stdin ends, so
/// that the relay never outlives its script.
async fn obey(relay: &Relay, output: Output) -> Result<(), Failure> {
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    let unreadable = |error| Failure::refused(format!("can't read stdin: {error}"));
    while let Some(line) = lines.next_line().await.map_err(unreadable)? {
        let invalid = || Failure::usage(format!("{line:?} is neither `cut PORT PID` nor `heal`"));
        relay.set(match line.split(' ').collect::<Vec<_>>()[..] {
            ["heal"] => Route::Open(Duration::ZERO),
            ["cut", port, pid] => Route::Without {
                port: port.parse().map_err(|_| invalid())?,
                pid: pid.parse().map_err(|_| invalid())?,
            },
            _ => return Err(invalid()),
        });
        output.print("done\n")?;
    }
    Ok(())
}
