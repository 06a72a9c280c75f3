//! The signals that ask `quorate dev` to stop.

use std::{fs, io};

use futures::future::OptionFuture;
use quorate_kit::exit::Failure;
use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind};

/// Catches SIGINT, SIGTERM and SIGHUP from its creation on, so that none is lost between two waits.
pub struct Signals {
    interrupt: unix::Signal,
    terminate: unix::Signal,
    /// `None` under `nohup`, which a handler would defeat.
    hangup: Option<unix::Signal>,
}

impl Signals {
    pub fn catch() -> Result<Self, Failure> {
        Self::register().map_err(|why| Failure::refused(format!("can't catch signals: {why}")))
    }

    fn register() -> io::Result<Self> {
        let hangup = match is_ignored(Signal::HUP)? {
            true => None,
            false => Some(unix::signal(SignalKind::hangup())?),
        };
        Ok(Self {
            interrupt: unix::signal(SignalKind::interrupt())?,
            terminate: unix::signal(SignalKind::terminate())?,
            hangup,
        })
    }

    pub async fn next(&mut self) -> Signal {
        let hangup = OptionFuture::from(self.hangup.as_mut().map(|hangup| hangup.recv()));
        tokio::select! {
            _ = self.interrupt.recv() => Signal::INT,
            _ = self.terminate.recv() => Signal::TERM,
            Some(_) = hangup => Signal::HUP,
        }
    }
}

/// Some sandboxes don't report the ignored signals. There, none counts as ignored.
pub fn is_ignored(signal: Signal) -> io::Result<bool> {
    let status = fs::read_to_string("/proc/self/status")?;
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:")).unwrap_or("0");
    let mask = u128::from_str_radix(mask.trim(), 16).map_err(io::Error::other)?;
    Ok(mask & (1 << (signal.as_raw() - 1)) != 0)
}
