//! The guard is the command's parent. It knows when the lease ends, and stops the command before
//! that, even if `quorate lock` was killed or suspended. If the guard dies, `quorate lock` does it.
//!
//! The guard is a [`helper`]. The two exchange lines of JSON over a socket. This file is the side of
//! `quorate lock`, and `process` is the guard's.

mod process;

use std::{
    ffi::OsString,
    io,
    os::{fd::AsRawFd as _, unix::net},
};

use quorate_kit::output::json_text;
use rustix::io::{FdFlags, fcntl_setfd};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines},
    net::UnixStream,
    process::{Child, Command},
};

pub use self::process::run;
use super::{claim, lease::Lease};
use crate::commands::processes::{Processes, SEARCH_INTERVAL, helper};

/// The `argv[0]` that makes this program the guard.
pub const NAME: &str = "quorate-lock-guard";

#[derive(Deserialize, Serialize)]
pub(super) enum Order {
    Extend(Lease),
    /// Pass this signal on to the command.
    Signal(i32),
    /// The lock is lost.
    Stop,
}

/// The guard's only message. It follows the exit of the command's last process.
#[derive(Deserialize, Serialize)]
pub(super) enum Ending {
    /// The exit code, as a shell would report it.
    Exited(i32),
    NotStarted {
        code: i32,
        why: String,
    },
    /// The guard has stopped the command, because the lock was lost or about to be.
    Stopped,
}

/// One end of the socket.
struct Channel(Lines<BufReader<UnixStream>>);

impl Channel {
    fn new(socket: net::UnixStream) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        Ok(Self(BufReader::new(UnixStream::from_std(socket)?).lines()))
    }

    async fn send(&mut self, message: &impl Serialize) {
        let line = json_text(message, false) + "\n";
        // This fails only if the other process has exited, which each side finds out by waiting.
        let _ = self.0.get_mut().write_all(line.as_bytes()).await;
    }

    /// Returns `None` if the other process has exited. Cancel safe.
    async fn receive<T: DeserializeOwned>(&mut self) -> Option<T> {
        serde_json::from_str(&self.0.next_line().await.ok()??).ok()
    }
}

/// The running guard.
pub(super) struct Guard {
    process: Child,
    channel: Channel,
    /// The guard, and the command's processes.
    below: Processes,
}

impl Guard {
    /// Starts the guard, which starts the command.
    pub fn start(lock: &str, token: u64, lease: Lease, words: &[OsString]) -> io::Result<Self> {
        let below = Processes::future_descendants()?;
        let (ours, theirs) = net::UnixStream::pair()?;
        let channel = Channel::new(ours)?;
        // The standard streams belong to the command, so the guard inherits another descriptor.
        fcntl_setfd(&theirs, FdFlags::empty())?;
        let mut command = Command::from(helper::command(NAME));
        command.arg(theirs.as_raw_fd().to_string()).arg(json_text(&lease, false));
        command.env("QUORATE_LOCK_NAME", lock).env("QUORATE_LOCK_TOKEN", token.to_string());
        command.env(claim::HELD_LOCKS, claim::held_locks(lock, token));
        Ok(Self { process: command.args(words).spawn()?, channel, below })
    }

    pub async fn send(&mut self, order: &Order) {
        self.channel.send(order).await;
    }

    /// Waits until no process of the command is left. Cancel safe.
    pub async fn ended(&mut self) -> io::Result<Ending> {
        let status = self.process.wait().await?;
        if let Some(ending) = self.channel.receive().await {
            return Ok(ending);
        }
        while self.below.kill()? {
            tokio::time::sleep(SEARCH_INTERVAL).await;
        }
        Err(io::Error::other(format!("{NAME} ended with {status}, so the command was killed")))
    }
}
