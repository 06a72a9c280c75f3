//! Waiting for servers that were started.

use std::{fmt, io, time::Duration};

use crate::{Deadline, process::Process};

/// The polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Of each server's log, in an error.
const LAST_LINES: usize = 5;

/// Calls `ask` until it gives an answer, for at most `timeout`.
///
/// # Errors
/// Time is up; the message has the last refusal.
pub async fn until<T, E: fmt::Display>(
    timeout: Duration,
    mut ask: impl AsyncFnMut() -> Result<T, E>,
) -> io::Result<T> {
    let mut deadline = Deadline::after(timeout);
    loop {
        let refusal = match tokio::time::timeout(timeout / 4, ask()).await {
            Ok(Ok(answer)) => return Ok(answer),
            // An error of `anyhow` shows its causes like this.
            Ok(Err(refusal)) => format!("{refusal:#}"),
            Err(_) => "no answer".to_owned(),
        };
        if deadline.has_passed() {
            let message = format!("not within {timeout:?}: {refusal}");
            return Err(io::Error::new(io::ErrorKind::TimedOut, message));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The same for servers that were just started.
///
/// # Errors
/// Time is up, or one of the servers has ended. The message has the last lines of their logs.
pub async fn ready<T, E: fmt::Display>(
    servers: &[Process],
    timeout: Duration,
    ask: impl AsyncFnMut() -> Result<T, E>,
) -> io::Result<T> {
    tokio::select! {
        biased;
        error = until_ended(servers) => Err(error),
        answer = until(timeout, ask) => answer.map_err(|error| {
            io::Error::new(error.kind(), format!("{error}\n{}", last_lines(servers)))
        }),
    }
}

async fn until_ended(servers: &[Process]) -> io::Error {
    loop {
        if let Some(error) = ended(servers) {
            return error;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The error, if one of the servers has ended unasked.
#[must_use]
pub fn ended(servers: &[Process]) -> Option<io::Error> {
    (1..).zip(servers).find_map(|(number, server)| {
        let (status, log) = (server.exited()?, server.last_lines(LAST_LINES));
        Some(io::Error::other(format!("node {number} has ended with {status}: {log}")))
    })
}

/// The last lines of each server's log.
#[must_use]
pub fn last_lines(servers: &[Process]) -> String {
    let one = |(number, server): (usize, &Process)| {
        let state = if server.is_running() { "" } else { " does not run" };
        format!("node {number}{state}:\n{}\n", server.last_lines(LAST_LINES))
    };
    (1..).zip(servers).map(one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::program::command;

    #[tokio::test]
    async fn the_error_has_what_the_servers_logged() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut servers = [Process::new(dir.path().join("log"))];
        let start = |server: &mut Process, script| {
            let mut command = command("sh");
            command.args(["-c", script]);
            server.start(command).expect("a shell runs");
        };
        start(&mut servers[0], "echo port in use; exit 3");
        let minute = Duration::from_secs(60);
        let never = || async { Err::<(), _>("asleep") };
        let error = ready(&servers, minute, never).await.expect_err("it has ended").to_string();
        assert_eq!(error, "node 1 has ended with exit status: 3: port in use");
        start(&mut servers[0], "exec sleep 1000");
        let error =
            ready(&servers, Duration::ZERO, never).await.expect_err("time is up").to_string();
        assert!(error.starts_with("not within 0ns: asleep\nnode 1:"), "{error}");
        let mut asked = 0;
        let at_last = || {
            asked += 1;
            std::future::ready(if asked == 3 { Ok(asked) } else { Err("not yet") })
        };
        assert_eq!(ready(&servers, minute, at_last).await.expect("an answer"), 3);
    }
}
