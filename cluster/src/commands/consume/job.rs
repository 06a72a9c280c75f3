//! One run of the command. It has its own process group, so that its children can be stopped with it, and so that
//! Ctrl-C reaches only the worker.

use std::{io::ErrorKind, process::Stdio, sync::Arc, time::Duration};

use quorate_kit::{exit::Failure, output::units};
use rustix::process::Pid;
use tokio::{
    io::AsyncWriteExt,
    process::{Child, Command},
    sync::watch,
    time,
};

use super::{
    VALUE,
    variables::{self, Input},
    watchdog::Watchdog,
};
use crate::commands::processes::Processes;

/// Between SIGTERM and SIGKILL.
pub(super) const KILL_AFTER: Duration = Duration::from_secs(3);

/// How a job has ended.
pub(super) type Outcome = Result<(), Failed>;

/// A job that has not succeeded.
pub(super) struct Failed {
    pub why: String,
    /// If the command has exited.
    pub code: Option<i32>,
}

/// Runs the command for a record, until it exits, `timeout` is over, or `stop` becomes true. After a failure, no
/// process of its group is left to work next to the record's next attempt.
///
/// # Errors
/// The command can't be started, whatever the record.
pub(super) async fn run(
    command: Vec<String>,
    input: Input,
    timeout: Option<Duration>,
    mut stop: watch::Receiver<bool>,
    watchdog: Option<Arc<Watchdog>>,
) -> Result<Outcome, Failure> {
    let program = &command[0];
    let mut child = match spawn(&command, &input)? {
        Ok(child) => child,
        Err(why) => return Ok(Err(Failed { why: format!("{program} {why}"), code: None })),
    };
    let group = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));
    let group = group.expect("a child that was not waited for has an id");
    let watch = |is_running| watchdog.iter().for_each(|watchdog| watchdog.set(group, is_running));
    watch(true);
    let stdin = child.stdin.take();
    let feed = async {
        if let Some(mut stdin) = stdin {
            // A command that does not read its input may still succeed.
            let _ = stdin.write_all(&input.record.record.value).await;
        }
        std::future::pending::<std::convert::Infallible>().await
    };
    let timeout = timeout.unwrap_or(Duration::MAX);
    let mut code = None;
    let why = tokio::select! {
        never = feed => match never {},
        status = child.wait() => match status.map_err(|error| cannot_run(program, &error))? {
            status if status.success() => {
                watch(false);
                return Ok(Ok(()));
            }
            status => {
                code = status.code();
                format!("ended with {status}")
            }
        },
        () = time::sleep(timeout) => {
            format!("timed out after {} (--command-timeout)", units::duration(timeout))
        }
        _ = stop.wait_for(|stop| *stop) => "was stopped".to_owned(),
    };
    let stopped = terminate(&mut child, group).await;
    stopped.map_err(|error| Failure::refused(format!("can't stop {program}: {error}")))?;
    watch(false);
    Ok(Err(Failed { why: format!("{program} {why}"), code }))
}

fn cannot_run(program: &str, error: &std::io::Error) -> Failure {
    Failure::refused(format!("can't run {program}: {error}"))
}

/// The inner error: why this record can't be passed to the command.
fn spawn(command: &[String], input: &Input) -> Result<Result<Child, String>, Failure> {
    let (program, arguments) = command.split_first().expect("there is a command");
    let value = &input.record.record.value;
    let takes_value = arguments.iter().any(|argument| argument.contains(VALUE));
    let mut process = Command::new(program);
    if takes_value {
        let Ok(text) = std::str::from_utf8(value) else {
            return Ok(Err("can't get a value that is not text as an argument".to_owned()));
        };
        if text.contains('\0') {
            return Ok(Err("can't get a value with a zero byte as an argument".to_owned()));
        }
        process.args(arguments.iter().map(|argument| argument.replace(VALUE, text)));
        process.stdin(Stdio::null());
    } else {
        process.args(arguments).stdin(Stdio::piped());
    }
    variables::set(&mut process, input);
    match process.process_group(0).kill_on_drop(true).spawn() {
        Err(error) if error.kind() == ErrorKind::ArgumentListTooLong => {
            Ok(Err(match takes_value {
                true => format!(
                    "can't get {} as an argument (without {VALUE}, the value is its standard input)",
                    units::bytes(value.len() as u64)
                ),
                false => "can't get a key of this size in its environment".to_owned(),
            }))
        }
        child => child.map(Ok).map_err(|error| cannot_run(program, &error)),
    }
}

/// Ends all processes of the group.
async fn terminate(child: &mut Child, group: Pid) -> std::io::Result<()> {
    let processes = Processes::InGroups(vec![group]);
    // The command counts as a member of its group until it is waited for.
    let exit = time::timeout(2 * KILL_AFTER, child.wait());
    tokio::join!(processes.stop(KILL_AFTER), exit).0
}
