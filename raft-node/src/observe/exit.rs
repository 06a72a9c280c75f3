//! Exit codes of a node, numbered as in sysexits.h. A supervisor decides by them whether to restart
//! it.

/// Why the process exits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExitCode {
    /// Stopped by a signal.
    Ok,
    /// An internal error (a core or a listener stopped), or a second signal ended the shutdown
    /// early. A restart may help, and loses nothing that was acknowledged.
    Software,
    /// The storage failed: an fsync, a write or a checksum. A restart recovers what is on the disk;
    /// if it exits with this code too, the disk needs to be checked.
    Io,
    /// Something that the node needs to start is not available yet, or still belongs to another
    /// process: its address, host name, port or data directory. A later start may succeed.
    NotYet,
    /// The configuration or the identity on disk is wrong. A restart would fail the same way.
    Config,
}

impl ExitCode {
    /// All codes, for the documentation.
    pub const ALL: [Self; 5] = [Self::Ok, Self::Software, Self::Io, Self::NotYet, Self::Config];

    /// The number given to the operating system.
    #[must_use]
    pub fn code(self) -> u8 {
        match self {
            Self::Ok => 0,
            Self::Software => 70,
            Self::Io => 74,
            Self::NotYet => 75,
            Self::Config => 78,
        }
    }

    /// Whether a supervisor should restart the node automatically.
    #[must_use]
    pub fn start_again(self) -> bool {
        match self {
            Self::Software | Self::NotYet => true,
            // Stopped on purpose, or an operator has to check first.
            Self::Ok | Self::Io | Self::Config => false,
        }
    }

    /// One line for the operator.
    #[must_use]
    pub fn reason(self) -> &'static str {
        match self {
            Self::Ok => "stopped by a signal",
            Self::Software => "internal error, or stopped at once by a second signal",
            Self::Io => "the storage failed; check the disk before the next start",
            Self::NotYet => "an address, a port or the data directory is not available yet",
            Self::Config => "the configuration or the identity on disk is wrong; correct it first",
        }
    }
}

impl From<ExitCode> for std::process::ExitCode {
    fn from(code: ExitCode) -> Self {
        code.code().into()
    }
}

/// Why a node exits. The message is its last log line.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Fatal {
    /// Exit code of the process.
    pub code: ExitCode,
    /// What has happened, and what to do.
    pub message: String,
    /// This node's data is provably wrong: it differs from a majority's, or fails a checksum.
    pub(crate) proven: bool,
    /// The process must restart at once, with the same arguments.
    pub start_again: bool,
}

impl Fatal {
    pub(crate) fn new(code: ExitCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), proven: false, start_again: false }
    }

    /// The same, if the data of this node is certainly wrong.
    pub(crate) fn proven_if(self, proven: bool) -> Self {
        Self { proven, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_numbers_are_a_promise_to_supervisors() {
        assert_eq!(ExitCode::ALL.map(ExitCode::code), [0, 70, 74, 75, 78]);
    }
}
