//! Exit codes, and failures with a message for people.

use std::fmt;

use futures::future::BoxFuture;

use crate::detail::Detail;

/// The exit codes. They are part of the interface (`quorate --help`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    Ok = 0,
    /// Refused or failed; the step that failed changed nothing.
    Refused = 1,
    /// Invalid command line.
    Usage = 2,
    /// The outcome is unknown: it may have taken effect, or may still.
    Unknown = 3,
    /// Replicas or sites differ, an archive is damaged, or a drill failed.
    Differs = 4,
    /// `quorate append --outbox` has staged records, but not delivered all of them.
    Staged = 5,
    /// `quorate get` has its answer, in which a key has no row. Scripts must not take a failure for that.
    KeyNotFound = 6,
    /// `quorate lock` has given up waiting. The code is high, because low ones are its command's.
    LockBusy = 75,
    /// `quorate lock` has lost its lock, and stopped its command.
    LockLost = 76,
    /// Ctrl-C or SIGTERM (128 + SIGINT, as in shells).
    Interrupted = 130,
}

impl From<Exit> for std::process::ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit as u8)
    }
}

/// Why a command failed, and what the user can do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// What went wrong, one line.
    pub what: String,
    /// What the user can do, one line.
    pub advice: Option<String>,
    /// The exit code.
    pub exit: Exit,
    /// Details for programs.
    pub detail: Detail,
}

impl Failure {
    fn new(what: impl Into<String>, exit: Exit) -> Self {
        Self { what: what.into(), advice: None, exit, detail: Detail::of(exit) }
    }

    /// For a command whose answer on stdout reports a problem: programs expect an error as well.
    #[must_use]
    pub fn answered(exit: Exit) -> Self {
        Self::new("the answer on stdout says what is wrong", exit)
    }

    /// A failure that changed nothing (effect NONE).
    pub fn refused(what: impl Into<String>) -> Self {
        Self::new(what, Exit::Refused)
    }

    /// An invalid command line.
    pub fn usage(what: impl Into<String>) -> Self {
        Self::new(what, Exit::Usage)
    }

    /// A failure whose effect is unknown.
    pub fn unknown(what: impl Into<String>) -> Self {
        Self::new(what, Exit::Unknown)
    }

    /// A table has no row for a key.
    pub fn key_not_found(what: impl Into<String>) -> Self {
        Self::new(what, Exit::KeyNotFound)
    }

    /// Another process holds a lock.
    pub fn lock_busy(what: impl Into<String>) -> Self {
        Self::new(what, Exit::LockBusy)
    }

    /// A command was stopped, because its lock was lost.
    pub fn lock_lost(what: impl Into<String>) -> Self {
        Self::new(what, Exit::LockLost)
    }

    /// Ctrl-C or SIGTERM. There is no message: the user knows.
    #[must_use]
    pub fn interrupted() -> Self {
        Self::new("", Exit::Interrupted)
    }

    /// The reader of the output has gone (`quorate read ... | head`): end without a message.
    #[must_use]
    pub fn quiet() -> Self {
        Self::new("", Exit::Ok)
    }

    /// Whether there is no message.
    #[must_use]
    pub fn is_quiet(&self) -> bool {
        self.what.is_empty()
    }

    /// Adds what the user can do.
    #[must_use]
    pub fn advise(mut self, advice: impl Into<String>) -> Self {
        self.advice = Some(advice.into());
        self
    }

    /// Adds the details of its cause, for programs. The effect stays NONE: only requests that change
    /// nothing are reported like this.
    #[must_use]
    pub fn because(mut self, cause: Option<&quorate_client::Error>) -> Self {
        if let Some(cause) = cause {
            self.detail = Detail::from(cause).without_effect();
        }
        self
    }

    /// Puts `context` before the message.
    #[must_use]
    pub fn at(mut self, context: impl fmt::Display) -> Self {
        self.what = format!("{context}: {}", self.what);
        self
    }
}

/// Returns after Ctrl-C or SIGTERM.
pub fn interrupt() -> BoxFuture<'static, Failure> {
    Box::pin(async move {
        use tokio::signal::unix::{SignalKind, signal};
        let mut signals = match (signal(SignalKind::interrupt()), signal(SignalKind::terminate())) {
            (Ok(int), Ok(term)) => (int, term),
            // The default handlers then end the program.
            (Err(_), _) | (_, Err(_)) => return std::future::pending().await,
        };
        tokio::select! {
            _ = signals.0.recv() => {}
            _ = signals.1.recv() => {}
        }
        Failure::interrupted()
    })
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.what)
    }
}
