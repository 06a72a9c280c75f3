//! The commands in hints that delete or replace data.
//!
//! Such a command gets its cluster when its hint is written: from `advice::command` in a node, and
//! from `target::command` in the CLI and the services. Other commands get theirs from a search of
//! the finished text, which a stray quote can mislead.

/// A subcommand of `quorate` that does harm if it is pasted for the wrong cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Destructive {
    /// Lets records expire that the archive lacks.
    ArchiveForget,
    /// Deletes a consumer's progress.
    CursorDelete,
    /// Deletes a log.
    LogDelete,
    /// Replaces records by placeholders.
    LogGiveUp,
    /// Drops a node's replicas.
    MemberRemove,
    /// Drops a node's replicas in favour of a new node.
    MemberReplace,
    /// Ends a link, and may delete its copies.
    MirrorDelete,
    /// Replaces the copies' history.
    MirrorFollow,
    /// Gives up the records that the mirror lacks.
    MirrorPromote,
    /// Replaces the old site's history.
    MirrorRejoin,
}

impl Destructive {
    /// Its words on the command line.
    #[must_use]
    pub fn words(self) -> &'static str {
        match self {
            Self::ArchiveForget => "archive forget",
            Self::CursorDelete => "cursor delete",
            Self::LogDelete => "log delete",
            Self::LogGiveUp => "log give-up",
            Self::MemberRemove => "member remove",
            Self::MemberReplace => "member replace",
            Self::MirrorDelete => "mirror delete",
            Self::MirrorFollow => "mirror follow",
            Self::MirrorPromote => "mirror promote",
            Self::MirrorRejoin => "mirror rejoin",
        }
    }
}
