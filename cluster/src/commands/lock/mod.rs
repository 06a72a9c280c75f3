//! `quorate lock`: runs a command while holding a lock.
//!
//! | module | holds |
//! |---|---|
//! | `claim` | taking the SDK's lock |
//! | `lease` | when to stop the command |
//! | [`guard`] | the process that stops the command in time, whatever happens to this one |
//! | `signals` | the signals that are passed on |

mod claim;
pub mod guard;
mod lease;
mod signals;

use std::{io, time::Duration};

use quorate_client::Lock;
use quorate_kit::{exit::Failure, options::Global, output::Output, sdk};
use tokio::time;

use self::{
    guard::{Ending, Guard, Order},
    lease::Lease,
    signals::Signals,
};
use crate::{args::LockArgs, commands::consume::worker_name};

/// After a failure, the cluster may be unreachable, and the lease frees the lock anyway.
const BRIEF_RELEASE: Duration = Duration::from_secs(2);

/// Runs the command. If its exit code is not 0, this process exits with it.
///
/// # Errors
/// The lock can't be taken, or it was lost.
pub async fn run(args: &LockArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let mut signals =
        Signals::catch().map_err(|why| Failure::refused(format!("can't catch signals: {why}")))?;
    let holder = args.worker.clone().unwrap_or_else(worker_name);
    let mut request = sdk::client(global)?.lock(&args.name).lease(args.lease).holder(&holder);
    let acquired = tokio::select! {
        biased;
        () = signals.stop_request() => Err(Failure::interrupted()),
        acquired = claim::acquire(&mut request, args, output) => acquired,
    };
    let mut lock = match acquired {
        Ok(lock) => lock,
        Err(failure) => {
            // The first failure is the one to report.
            let _cancelled = time::timeout(BRIEF_RELEASE, request.cancel()).await;
            return Err(failure);
        }
    };
    let exit_code = match supervise(args, &mut lock, &mut signals, output).await {
        Ok(exit_code) => exit_code,
        Err(failure) => {
            let _released = time::timeout(BRIEF_RELEASE, lock.release()).await;
            return Err(failure);
        }
    };
    if let Err(error) = lock.release().await {
        let why = Failure::from(error);
        output.note(&format!("warning: the lock may stay taken until its lease expires: {why}"));
    }
    if exit_code != 0 {
        // The command's codes are not among those of `Exit`.
        std::process::exit(exit_code);
    }
    Ok(())
}

/// Passes each new lease to the guard until all processes of the command have exited. Returns its exit code.
async fn supervise(
    args: &LockArgs,
    lock: &mut Lock,
    signals: &mut Signals,
    output: Output,
) -> Result<i32, Failure> {
    let lease = |lock: &Lock| Lease::new(args.lease, || lock.lease_age());
    let mut guard = Guard::start(&args.name, lock.token(), lease(lock), &args.command)
        .map_err(|why| Failure::refused(format!("can't start {}: {why}", guard::NAME)))?;
    let mut loss = None;
    let ending = loop {
        let order = tokio::select! {
            biased;
            ending = guard.ended() => break ending,
            renewed = lock.renewed(), if loss.is_none() => match renewed {
                Ok(()) => Order::Extend(lease(lock)),
                Err(error) => {
                    loss = Some(Failure::from(error).what);
                    Order::Stop
                }
            },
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
