//! What can go wrong, and what to do about it.

use std::{fmt, ops::Range};

use serde::Serialize;

/// The result of this crate's functions.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// A failure, with advice. It never contains a secret.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants and their fields")]
pub enum Error {
    #[error("invalid location of the archive: {problem}. Use a folder, or s3://bucket/prefix")]
    BadLocation { problem: String },
    #[error("{problem}")]
    BadOption { problem: String },
    #[error(
        "no credentials for S3: {problem}. Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, name \
         a credentials file, or turn on instance credentials"
    )]
    NoCredentials { problem: String },
    #[error("access to {location} is denied ({detail}). Check the credentials and permissions")]
    Denied { location: String, detail: String },
    #[error("can't use {location} ({detail}). {advice}")]
    Unusable { location: String, detail: String, advice: &'static str },
    #[error(
        "the bucket of {location} doesn't exist. Create it, or check its name and the endpoint"
    )]
    NoBucket { location: String },
    #[error("{location} is unreachable ({detail}). Check the endpoint and the network")]
    Unreachable { location: String, detail: String },
    #[error("{location} is out of space ({detail}). Add capacity, or keep the archive less long")]
    Full { location: String, detail: String },
    #[error("a request to {location} failed ({detail}). Check the store, and try again")]
    Failed { location: String, detail: String },
    #[error("{location} is not an archive: {problem}")]
    NotAnArchive { location: String, problem: String },
    #[error(
        "the archive has disappeared from {location}, so its disk is probably not mounted. Nothing \
         is written there. Mount the disk"
    )]
    Unmounted { location: String },
    #[error(
        "{location} is the archive of cluster {archive}, but this is cluster {cluster}. Choose \
         an empty folder or prefix. If this cluster has replaced that one permanently, see `quorate \
         archive adopt --help`"
    )]
    OtherCluster { location: String, archive: String, cluster: String },
    #[error(
        "{location} is an archive of the logs {patterns:?}. Use the same patterns, or choose an \
         empty folder or prefix"
    )]
    OtherPatterns { location: String, patterns: Vec<String> },
    #[error(
        "the archive has format {format}, and this program knows only format {}: install a newer \
         version",
        crate::FORMAT
    )]
    NewerFormat { format: u32 },
    #[error(
        "{location} can't create an object only if it is absent ({detail}), so two archivers \
         could overwrite each other. Use another store, or --single-writer if only one ever runs"
    )]
    NotAtomic { location: String, detail: String },
    #[error("the archive is damaged: {0}")]
    Damaged(Box<Damage>),
    #[error(
        "the archive has no round {round} in chain {chain}. `quorate archive status` lists the \
         chains"
    )]
    NoSuchRound { chain: u64, round: u64 },
    #[error(
        "the cluster is behind its archive: {problem}. If it was started from old copies of its \
         disks, keep this archive, and archive to an empty folder or prefix"
    )]
    Rewound { problem: String },
    #[error("a node sent an invalid cut, which was not archived: {problem}")]
    BadCut { problem: String },
}

impl Error {
    /// Whether the same call may succeed later without a change of settings.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        matches!(
            self,
            Self::Unreachable { .. }
                | Self::Full { .. }
                | Self::Failed { .. }
                | Self::BadCut { .. }
        )
    }

    /// Whether the store refuses the access key itself, and not just this request.
    #[must_use]
    pub fn is_bad_key(&self) -> bool {
        let codes = ["InvalidAccessKeyId", "SignatureDoesNotMatch", "ExpiredToken", "InvalidToken"];
        matches!(self, Self::Denied { detail, .. } if codes.iter().any(|code| detail.ends_with(code)))
    }

    /// The damaged object, if that is the cause.
    #[must_use]
    pub fn damage(&self) -> Option<&Damage> {
        match self {
            Self::Damaged(damage) => Some(damage),
            _ => None,
        }
    }
}

/// Separates damage, which callers can often work around, from failures of the store.
pub(crate) fn split_damage<T>(result: Result<T>) -> Result<Result<T, Damage>> {
    match result {
        Ok(value) => Ok(Ok(value)),
        Err(Error::Damaged(damage)) => Ok(Err(*damage)),
        Err(error) => Err(error),
    }
}

/// An object that is missing, or isn't what was written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Damage {
    /// Its path within the archive.
    pub object: String,
    /// What is wrong with it.
    pub problem: String,
    /// Its chain, or 0.
    pub chain: u64,
    /// The first round that needs the object; the one before is unaffected. `None` for indexes and
    /// other objects that don't belong to a round.
    pub round: Option<u64>,
    /// The records concerned, as far as they are known.
    pub affected: Vec<Span>,
}

impl Damage {
    pub(crate) const MISSING: &str = "it is missing";

    pub(crate) fn new(object: String, problem: &str, chain: u64, round: Option<u64>) -> Self {
        Self { object, problem: problem.to_owned(), chain, round, affected: Vec::new() }
    }
}

impl From<Damage> for Error {
    fn from(damage: Damage) -> Self {
        Self::Damaged(Box::new(damage))
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const SHOWN: usize = 5;
        write!(f, "{}: {}", self.object, self.problem)?;
        for (i, span) in self.affected.iter().take(SHOWN).enumerate() {
            let lead = if i == 0 { "; this affects" } else { "," };
            let (log, last) = (span.log.escape_debug(), span.to_offset.saturating_sub(1));
            write!(f, "{lead} {log} (offsets {} to {last})", span.from_offset)?;
        }
        if self.affected.len() > SHOWN {
            write!(f, " and {} more", self.affected.len() - SHOWN)?;
        }
        match self.round {
            Some(round) => write!(f, "; chain {} needs it from round {round} on", self.chain),
            None => Ok(()),
        }
    }
}

/// Consecutive records of a log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Span {
    /// The log's name.
    pub log: String,
    /// The log's incarnation.
    pub incarnation: u64,
    /// The first offset.
    pub from_offset: u64,
    /// One more than the last offset.
    pub to_offset: u64,
}

impl Span {
    /// Its offsets.
    #[must_use]
    pub fn offsets(&self) -> Range<u64> {
        self.from_offset..self.to_offset
    }

    /// Its part within these offsets, which may be empty.
    #[must_use]
    pub fn within(&self, offsets: &Range<u64>) -> Self {
        let from_offset = self.from_offset.max(offsets.start);
        let to_offset = self.to_offset.min(offsets.end).max(from_offset);
        Self { from_offset, to_offset, ..self.clone() }
    }
}
