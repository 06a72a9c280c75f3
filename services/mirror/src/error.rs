//! Why an operation failed.

use std::collections::BTreeSet;

use quorate_client::ErrorKind;

/// A result with an [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why an operation failed. It may have changed some groups; repeating it finishes the work.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A call to one of the sites failed.
    #[error(transparent)]
    Client(#[from] quorate_client::Error),
    /// A site has no link of this name.
    #[error("{0}")]
    NoLink(String),
    /// The link doesn't join these two clusters, or another link has its name.
    #[error("{0}")]
    Mismatch(String),
    /// The operation doesn't fit the link's state.
    #[error("{0}")]
    State(String),
    /// A link was not deleted, because of its copies. Keeping them would succeed.
    #[error("{0}; nothing was changed")]
    Copies(String),
    /// Another runner or command has taken over the link.
    #[error("another runner or command has taken over the link; check its status and try again")]
    Superseded,
    /// A site has more groups than when the operation began.
    #[error("a group of one of the sites has just been split; try again")]
    Split,
    /// A run has left out a group that it could write to again.
    #[error("a group of the copy is available again")]
    GroupReturned,
    /// A run may copy other logs than when it began.
    #[error("the permissions for the link's logs have changed")]
    PermissionChanged,
    /// A run has left out logs whose lost records were repaired or given up since.
    #[error("the source can read all of the link's logs again")]
    DamageEnded,
    /// A run has met topics with new partitions that the link doesn't cover.
    #[error("the link has to be extended to {}", crate::topics::name_topics(.0))]
    TopicsGrew(BTreeSet<String>),
    /// The groups have different patterns.
    #[error(
        "an extension of the link is unfinished; finish it with `quorate mirror extend LINK --from PROFILE`"
    )]
    HalfExtended,
    /// A forced promotion has left out these groups.
    #[error(
        "this site has no majority in {}, whose logs are still copies. All other logs were promoted, \
         and accept writes",
        quorate_proto::groups::name_groups(.0)
    )]
    PartlyPromoted(Vec<u32>),
    /// A switch can't copy a group of the source.
    #[error("the source can't be copied: {0}")]
    Stuck(String),
    /// A switch has given up because of Kafka's transactions. The other site is the source.
    #[error("{0}")]
    Transactions(String),
    /// The source of this link has gone back in time.
    #[error(
        "link {0:?} has stopped, because its source has gone back in time. The copies are unchanged; \
         `quorate mirror status` at their site shows how to continue"
    )]
    Diverged(String),
    /// A log of the source continues from an earlier point, and its copy has unsaved records after that.
    #[error(
        "the source's log {log:?} was restored without the records from offset {offset} on, which \
         the copy has"
    )]
    Restored { log: String, offset: u64 },
    /// The sink of a rejoin failed.
    #[error("the lost records could not be saved, so the old site keeps them: {0}")]
    Save(std::io::Error),
}

impl Error {
    /// The kind of a failed call.
    pub(crate) fn kind(&self) -> Option<ErrorKind> {
        match self {
            Self::Client(error) => Some(error.kind()),
            _ => None,
        }
    }

    /// Whether a site, or one of its groups, did not answer.
    pub(crate) fn is_outage(&self) -> bool {
        matches!(
            self.kind(),
            Some(ErrorKind::Unavailable | ErrorKind::Deadline | ErrorKind::NotLeader)
        )
    }

    /// Whether a stream has only outlived its token. The file has a newer one, which the next stream presents.
    pub(crate) fn is_replaced_token(&self) -> bool {
        let Self::Client(error) = self else { return false };
        error.kind() == ErrorKind::NotAuthenticated && error.is_retryable()
    }

    /// Whether the source lacks records that were copied from it.
    pub(crate) fn shows_divergence(&self) -> bool {
        matches!(self, Self::Restored { .. }) || self.kind() == Some(ErrorKind::BadPosition)
    }

    /// Whether the link is no longer as the caller found it.
    pub(crate) fn is_outdated(&self) -> bool {
        matches!(self, Self::Superseded | Self::Split)
            || matches!(self.kind(), Some(ErrorKind::Conflict | ErrorKind::CrossGroup))
    }
}
