//! The network of the quickstart: a relay that delays traffic, or cuts a node off.
//!
//! It is this program under another `argv[0]`, so that the quickstart needs no further program, and
//! the help shows no further command. Its arguments are not stable.

use std::{ffi::OsString, time::Duration};

use clap::{Parser, value_parser};
use quorate_kit::{
    exit::Failure,
    output::{Color, Format, Output, units},
    startup,
};
use quorate_local::relay::{Relay, Route};
use tokio::io::{AsyncBufReadExt as _, BufReader};

/// Its `argv[0]`.
pub const NAME: &str = "quorate-relay";

#[derive(Parser)]
#[command(name = NAME)]
struct RelayArgs {
    /// The port that the first node advertises
    #[arg(value_parser = value_parser!(u16).range(1..=65_000))]
    first_port: u16,
    /// The number of nodes, which have consecutive ports
    #[arg(value_parser = value_parser!(u16).range(1..=50))]
    nodes: u16,
    /// Delay all traffic by this round trip, instead of obeying stdin
    #[arg(value_parser = units::parse_duration)]
    round_trip: Option<Duration>,
}

/// Runs the relay. `args` begins with its name.
///
/// # Errors
/// An argument or a line is invalid, or a port is in use.
pub fn run(args: &[OsString]) -> Result<(), Failure> {
    let RelayArgs { first_port, nodes, round_trip } =
        RelayArgs::try_parse_from(args).map_err(|error| Failure::usage(error.to_string()))?;
    let output = Output::new(Format::Table, Color::Never);
    startup::block_on(async {
        let relay = Relay::start(first_port, nodes).await.map_err(|error| {
            Failure::refused(format!("can't listen on the ports from {first_port}: {error}"))
        })?;
        relay.set(Route::Open(round_trip.unwrap_or_default()));
        output.print("listening\n")?;
        match round_trip {
            Some(_) => std::future::pending().await,
            None => obey(&relay, output).await,
        }
    })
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
