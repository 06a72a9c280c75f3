//! Takes the lock through the SDK, and explains why that has failed.

use std::time::Duration;

use quorate_client::{Error, ErrorReason, Lock, LockAttempt, LockHolder, LockRequest};
use quorate_kit::{
    detail::Detail,
    exit::{Exit, Failure},
    output::Output,
    sdk,
};
use quorate_proto::route::LOCK_PREFIX;

use crate::args::LockArgs;

/// Lists the locks that a command runs under, as `NAME=TOKEN` with spaces in between. A name alone
/// could be that of a lock in another cluster.
pub(super) const HELD_LOCKS: &str = "QUORATE_LOCKS_HELD";

/// The value of [`HELD_LOCKS`] for the command of this holder.
pub(super) fn held_locks(name: &str, token: u64) -> String {
    let outer = std::env::var(HELD_LOCKS).unwrap_or_default();
    format!("{outer} {name}={token}").trim_start().to_owned()
}

fn runs_under(name: &str, holder: &LockHolder) -> bool {
    let Some(token) = holder.token else { return false };
    let outer = std::env::var(HELD_LOCKS).unwrap_or_default();
    outer.split(' ').any(|held| held == format!("{name}={token}"))
}

/// Waits for the lock. Once the cluster has answered, it also waits out outages.
pub(super) async fn acquire(
    request: &mut LockRequest,
    args: &LockArgs,
    output: Output,
) -> Result<Box<Lock>, Failure> {
    let failed = |error| not_acquired(&args.name, error);
    let mut holder = match request.acquire_within(Duration::ZERO).await.map_err(failed)? {
        LockAttempt::Held(lock) => return Ok(lock),
        LockAttempt::Taken(holder) => holder,
    };
    if runs_under(&args.name, &holder) {
        let what = format!(
            "this command already runs under the lock {:?}, and locks are not reentrant, so the \
             inner command has not run",
            args.name
        );
        return Err(Failure::lock_busy(what).advise("run the inner command without a lock"));
    }
    let wait = args.wait.unwrap_or(Duration::MAX);
    if !wait.is_zero() {
        output.note(&format!("{}; waiting", is_held(&args.name, &holder)));
        holder = match request.acquire_within(wait).await.map_err(failed)? {
            LockAttempt::Held(lock) => return Ok(lock),
            LockAttempt::Taken(holder) => holder,
        };
    }
    let failure = Failure::lock_busy(is_held(&args.name, &holder) + ", so the command has not run");
    Err(failure.advise("try again later, or allow a longer --wait"))
}

fn is_held(name: &str, holder: &LockHolder) -> String {
    let by = holder.name.as_ref().map(|holder| format!(" by {holder:?}")).unwrap_or_default();
    format!("the lock {name:?} is held{by}")
}

/// Whatever the failed request has done, the command has not run.
fn not_acquired(name: &str, error: Error) -> Failure {
    let detail = Detail::from(&error).without_effect();
    let failure = lacks_permission(name, &error).unwrap_or_else(|| Failure::from(error));
    let failure = failure.at(format!("can't take the lock {name:?}"));
    let advice = failure.advice.filter(|_| failure.exit == Exit::Refused);
    Failure { what: failure.what, advice, exit: Exit::Refused, detail }
}

/// A node names only the permission for the one call that it has refused.
fn lacks_permission(name: &str, error: &Error) -> Option<Failure> {
    let ErrorReason::MissingRule { principal, .. } = error.reason()? else { return None };
    let log = format!("{LOCK_PREFIX}{name}");
    let what = format!("{principal:?} lacks a permission that a lock needs on log {log:?}");
    let advice = sdk::advice_to_allow(principal, &format!("create,read,fence:{log}"));
    Some(Failure::refused(what).advise(advice))
}
