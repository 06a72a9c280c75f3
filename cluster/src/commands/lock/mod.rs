//! `quorate lock`: runs a command while holding a lock.
//!
//! | module | holds |
//! |---|---|
//! | `claim` | the lock in the cluster, and its fencing token |
//! | `lease` | when to renew it, and when to stop the command |
//! | [`guard`] | the process that stops the command in time, whatever happens to this one |
//! | `descendants` | all processes that the command has started |
//! | `signals` | the signals that are passed on |

mod claim;
mod descendants;
pub mod guard;
mod lease;
mod signals;

use std::{io, pin::pin, time::Duration};

use quorate_kit::{exit::Failure, options::Global, output::Output, sdk};
use tokio::sync::watch;

use self::{
    claim::{Held, Lock},
    guard::{Ending, Guard, Order},
    signals::Signals,
};
use crate::args::LockArgs;

/// After a failure, the cluster may be unreachable, and the lease frees the lock anyway.
const BRIEF_RELEASE: Duration = Duration::from_secs(2);

/// Runs the command. If its exit code is not 0, this process exits with it.
///
/// # Errors
/// The lock can't be taken, or it was lost.
pub async fn run(args: &LockArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let mut signals =
        Signals::catch().map_err(|why| Failure::refused(format!("can't catch signals: {why}")))?;
    // The variable doesn't name the cluster, so the outer lock may be another one.
    if std::env::var("QUORATE_LOCK_NAME").is_ok_and(|outer| outer == args.name) {
        output.remark(&format!(
            "warning: this command already runs under a lock named {:?}. Locks are not reentrant, \
             so in the same cluster it waits for itself",
            args.name
        ));
    }
    let mut lock = Lock::new(sdk::client(global)?, args);
    let held = tokio::select! {
        biased;
        () = signals.stop_request() => Err(Failure::interrupted()),
        held = lock.acquire(output) => held,
    };
    let ended = match held {
        Ok(held) => supervise(args, &held, &mut signals, output).await,
        Err(failure) => Err(failure),
    };
    let timeout = if ended.is_ok() { global.timeout() } else { BRIEF_RELEASE };
    let released = lock.release(timeout).await;
    let exit_code = ended?;
    if let Err(error) = released {
        let why = Failure::from(error);
        output.note(&format!("warning: the lock may stay taken until its lease expires: {why}"));
    }
    if exit_code != 0 {
        // The command's codes are not among those of `Exit`.
        std::process::exit(exit_code);
    }
    Ok(())
}

/// Renews the lease until all processes of the command have exited. Returns its exit code.
async fn supervise(
    args: &LockArgs,
    held: &Held,
    signals: &mut Signals,
    output: Output,
) -> Result<i32, Failure> {
    let mut guard = Guard::start(&args.name, held.token, held.lease, &args.command)
        .map_err(|why| Failure::refused(format!("can't start {}: {why}", guard::NAME)))?;
    let (renewed, mut renewals) = watch::channel(held.lease);
    let mut renewing = pin!(held.renew_until_lost(&renewed));
    let mut loss = None;
    let ending = loop {
        let order = tokio::select! {
            biased;
            ending = guard.ended() => break ending,
            Ok(()) = renewals.changed() => Order::Extend(*renewals.borrow()),
            error = &mut renewing, if loss.is_none() => {
                loss = Some(Failure::from(error).what);
                Order::Stop
            }
            signal = signals.next_for_command() => Order::Signal(signal.as_raw()),
        };
        guard.send(&order).await;
    };
    let unsupervised = |why: io::Error| {
        Failure::unknown(format!("can't supervise the command: {why}"))
            .advise("check how far it got before you run it again")
    };
    match ending.map_err(unsupervised)? {
        Ending::Exited(code) => Ok(code),
        Ending::NotStarted { code, why } => {
            let program = args.command[0].display();
            output.fail(&Failure::refused(format!("can't run {program}: {why}")));
            Ok(code)
        }
        Ending::Stopped => {
            let why = loss.unwrap_or_else(|| "its lease could not be renewed in time".to_owned());
            let what = format!("lost the lock {:?}, and stopped the command: {why}", args.name);
            Err(Failure::lock_lost(what).advise("check how far it got before you run it again"))
        }
    }
}
