//! The configuration file, and which command wrote it.

use std::path::PathBuf;

/// A configuration file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigFile {
    /// Where it is.
    pub path: PathBuf,
    /// Which command wrote it, according to its comments.
    pub author: Author,
}

/// Which command wrote a configuration file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Author {
    /// `quorate-node init` or `join`.
    SetUp,
    /// The same commands of 0.7.0.
    OldSetUp,
    Other,
}

impl Author {
    /// The first line of the files of [`Self::SetUp`].
    pub const LINE: &str = "# Written by quorate-node init or join.";

    pub(super) fn of(text: &str) -> Self {
        const OLD: &str = "# All settings, with their defaults: quorate-node --config FILE";
        match (text.contains(Self::LINE), text.contains(OLD)) {
            (true, _) => Self::SetUp,
            (false, true) => Self::OldSetUp,
            (false, false) => Self::Other,
        }
    }
}
