//! `quorate lock`.

use std::{ffi::OsString, time::Duration};

use clap::{Args, builder::NonEmptyStringValueParser};
use quorate_kit::output::units;

const HELP: &str = "\
Examples:
  quorate lock migration -- ./migrate.sh
  quorate lock nightly-report --wait 0 -- ./report.sh
  quorate lock scheduler --lease 10s -- ./scheduler
  quorate cursor show _locks/scheduler lock

The command's environment has QUORATE_LOCK_NAME and QUORATE_LOCK_TOKEN. The token is a number that \
is higher for each new holder, so other systems can refuse late writes of earlier holders.

SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGUSR1 and SIGUSR2 are passed on to the command. When it exits, \
the processes that it has left behind are stopped, and the lock is released.

If the lease can't be renewed, all its processes get SIGTERM after 70% of the lease, and SIGKILL \
after 90%. They are also stopped if this program is killed or suspended.

The lock is the log _locks/NAME, which is deleted when it has been unused for 25 minutes. It needs \
the permissions read and fence.

Exit codes: the command's own, 128 plus the signal that ended it, or
  1         the cluster refused or didn't answer; the command has not run
  75        the lock was not free within --wait; the command has not run
  76        the lock was lost, and the command was stopped
  126, 127  the command can't be run, or was not found";

/// A shorter lease leaves no time for a renewal and for stopping the command.
const MIN_LEASE: Duration = Duration::from_secs(1);
/// Nodes refuse a longer one.
const MAX_LEASE: Duration = Duration::from_secs(24 * 60 * 60);

/// Run a command while holding a lock.
#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub struct LockArgs {
    /// The lock; it is created if it does not exist
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub name: String,
    /// Give up if the lock is not free within this time; 0 tries once [default: no limit]
    #[arg(long, value_name = "TIME", value_parser = units::parse_duration_or_zero)]
    pub wait: Option<Duration>,
    /// Others may take the lock when this holder has been silent for this long
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = parse_lease)]
    pub lease: Duration,
    /// The name under which others see this holder [default: host name and process id]
    #[arg(long, value_name = "NAME")]
    pub worker: Option<String>,
    /// The command to run, after --
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
}

fn parse_lease(text: &str) -> Result<Duration, String> {
    let lease = units::parse_duration(text)?;
    match (MIN_LEASE..=MAX_LEASE).contains(&lease) {
        true => Ok(lease),
        false => Err("the lease of a lock must be from 1s to 1d".to_owned()),
    }
}
