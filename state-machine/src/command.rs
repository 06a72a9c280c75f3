//! The commands in Raft entries. An entry carries many commands, because the proposer merges
//! waiting requests, and one leader timestamp for all of them.
//!
//! A command lives in the `commands.rs` of its feature: a struct, its `answer!` and its implementation of
//! `Replicated`. This module only lists the commands and dispatches to them. A new command also needs a variant
//! of [`Accepted`] for its answer, and a new [format level](crate::level).

use bytes::Bytes;

use crate::{
    access::{self, Permission, PrincipalName},
    append,
    apply::{Applied, Context, Done, Session},
    batch::Body,
    codec::{Input, Length, Malformed, Output, put_text},
    cursor::Ack,
    level::FormatLevel,
    outcome::Accepted,
    view::{View, ViewError},
};
pub use crate::{
    access::{commands::*, storage::SetStoredElsewhere},
    append::commands::*,
    archive::{commands::*, standing::HoldNewLogs},
    attributes::commands::*,
    copy::commands::*,
    cursor::{
        change::ChangeHold,
        commands::*,
        commit::{CommitCursor, Decided, GroupOwner},
    },
    group::{commands::*, fork::ForkGroup},
    logs::{
        commands::*,
        inherited::{Inherited, InheritedCursor},
    },
    lost::commands::GiveUpRecords,
    mirror::{change::*, commands::*},
    placement::SetPlacement,
    producers::commands::*,
    retention::{change::*, commands::*},
    split::{
        commands::{Split, SplitStep},
        ties::commands::MirrorTies,
    },
    table::{change::ChangeTableLimits, commands::*, compaction::commands::*},
};

/// A command with the type of its answer.
pub trait Request: Into<Command> {
    /// What an accepted command returns.
    type Answer;

    /// Wraps the answer for an [`Outcome`](crate::outcome::Outcome).
    fn accepted(answer: Self::Answer) -> Accepted;

    /// The inverse of [`Self::accepted`]; `None` for the outcome of another type of command.
    fn answer(accepted: Accepted) -> Option<Self::Answer>;
}

/// Implements [`Request`]: the answer consists of the fields of a variant of [`Accepted`].
macro_rules! answer {
    ($command:ty => $variant:ident($field:ident: $type:ty)) => {
        $crate::command::answer!($command, $type, $field, $field, $variant($field));
    };
    ($command:ty => $variant:ident($($field:ident: $type:ty),+)) => {
        $crate::command::answer!(
            $command, ($($type),+), ($($field),+), ($($field),+), $variant($($field),+)
        );
    };
    ($command:ty, $answer:ty, $pattern:pat, $value:expr, $($variant:tt)+) => {
        impl $crate::command::Request for $command {
            type Answer = $answer;

            fn accepted($pattern: $answer) -> $crate::outcome::Accepted {
                $crate::outcome::Accepted::$($variant)+
            }

            fn answer(accepted: $crate::outcome::Accepted) -> Option<$answer> {
                match accepted {
                    $crate::outcome::Accepted::$($variant)+ => Some($value),
                    _ => None,
                }
            }
        }
    };
}
pub(crate) use answer;

/// The first bytes that a command's encodings have, each with the format level that introduced it. Kinds are
/// numbered in order across all commands, and never reused.
pub(crate) type Kinds = &'static [(u8, FormatLevel)];

/// Everything that the state machine knows about a command. Commands that append are the exception: they are
/// decoded into views of the entry, so that no batch is copied.
pub(crate) trait Replicated: Request {
    const KINDS: Kinds;

    /// Writes the kind and the content.
    fn encode(&self, out: &mut impl Output);

    /// Reads the content that follows `kind`, which is one of [`Self::KINDS`].
    fn decode(kind: u8, input: &mut Input<'_>) -> Result<Self, Malformed>;

    /// The same for a command that keeps slices of `entry`, of which `input` is a part.
    fn decode_in(_entry: &Bytes, kind: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        Self::decode(kind, input)
    }

    fn permission(&self) -> Permission<'_>;

    /// Runs an authorized command. A refusal must leave the session unchanged.
    fn apply<V: View>(&self, session: &mut Session<'_, V>, context: Context<'_>) -> Applied<Self>;
}

/// The kind of [`Command::As`].
pub(crate) const AS: u8 = 10;

macro_rules! commands {
    ($($name:ident,)+) => {
        /// One client request.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Command {
            /// An [`Append`] without acknowledgements.
            Append(Vec<AppendPart>),
            /// An [`Append`] with acknowledgements.
            Step { parts: Vec<AppendPart>, acks: Vec<(CursorId, Ack)> },
            SetAccess(AccessChange),
            /// Another command, never an `As`, on behalf of a principal. It is refused unless the
            /// principal has the permission for it.
            As { principal: PrincipalName, command: Box<Command> },
            $($name($name),)+
        }

        /// A decoded command. Those that append borrow from their entry.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum CommandView<'a> {
            Append(Vec<PartView<'a>>),
            Step { parts: Vec<PartView<'a>>, acks: Vec<(CursorId, Ack)> },
            SetAccess(Box<AccessView<'a>>),
            As { principal: &'a str, command: Box<CommandView<'a>> },
            $($name($name),)+
        }

        $(impl From<$name> for Command {
            fn from(command: $name) -> Self {
                Self::$name(command)
            }
        })+

        /// The kinds of all commands.
        pub(crate) const KINDS: &[Kinds] =
            &[Append::KINDS, &[(AS, FormatLevel::V0_7)], AccessChange::KINDS, $($name::KINDS,)+];

        impl Command {
            /// Writes the kind and the content.
            pub(crate) fn encode(&self, out: &mut impl Output) {
                match self {
                    Self::Append(parts) => Append::encode(parts, None, out),
                    Self::Step { parts, acks } => Append::encode(parts, Some(acks), out),
                    Self::SetAccess(change) => change.encode(out),
                    Self::As { principal, command } => {
                        assert!(!matches!(**command, Self::As { .. }), "a command has one principal");
                        out.push(AS);
                        put_text(out, principal.as_str());
                        command.encode(out);
                    }
                    $(Self::$name(command) => command.encode(out),)+
                }
            }
        }

        impl<'a> CommandView<'a> {
            /// Decodes `content`, a slice of `entry`.
            pub(crate) fn decode(entry: &Bytes, content: &'a [u8]) -> Result<Self, Malformed> {
                let mut input = Input(content);
                let kind = input.u8()?;
                let is_in = |kinds: Kinds| kinds.iter().any(|(known, _)| *known == kind);
                let command = match kind {
                    AS => {
                        let principal = access::read_sender(&mut input)?;
                        if input.0.first() == Some(&AS) {
                            return Err(Malformed("a command of two principals"));
                        }
                        let command = Box::new(Self::decode(entry, input.0)?);
                        return Ok(Self::As { principal, command });
                    }
                    _ if is_in(Append::KINDS) => Append::decode(kind, entry, &mut input)?,
                    _ if is_in(AccessChange::KINDS) => {
                        Self::SetAccess(Box::new(AccessView::decode(kind, entry, &mut input)?))
                    }
                    $(_ if is_in($name::KINDS) => Self::$name($name::decode_in(entry, kind, &mut input)?),)+
                    _ => return Err(Malformed("a kind of command this build does not know")),
                };
                input.end()?;
                Ok(command)
            }

            /// The owned command. Batches are still slices of the entry.
            #[must_use]
            pub fn to_command(&self) -> Command {
                let owned = |parts: &[PartView<'_>]| parts.iter().map(PartView::to_part).collect();
                match self {
                    Self::Append(parts) => Command::Append(owned(parts)),
                    Self::Step { parts, acks } => {
                        Command::Step { parts: owned(parts), acks: acks.clone() }
                    }
                    Self::SetAccess(view) => Command::SetAccess(view.to_change()),
                    Self::As { principal, command } => Command::As {
                        principal: PrincipalName::of_sender(principal),
                        command: Box::new(command.to_command()),
                    },
                    $(Self::$name(command) => command.clone().into(),)+
                }
            }

            pub(crate) fn permission(&self) -> Permission<'_> {
                match self {
                    Self::Append(parts) => Append::permission(parts, &[]),
                    Self::Step { parts, acks } => Append::permission(parts, acks),
                    Self::SetAccess(_) => AccessChange::permission(),
                    Self::As { command, .. } => command.permission(),
                    $(Self::$name(command) => command.permission(),)+
                }
            }

            /// The principal on whose behalf it runs.
            pub(crate) fn principal(&self) -> Option<&'a str> {
                match self {
                    Self::As { principal, .. } if *principal != access::NODE => Some(principal),
                    _ => None,
                }
            }

            /// Whether it is a step of a change that a node has authorized as a whole.
            pub(crate) fn is_by_node(&self) -> bool {
                matches!(self, Self::As { principal, .. } if *principal == access::NODE)
            }

            /// Runs an authorized command.
            pub(crate) fn apply<V: View>(
                &self,
                session: &mut Session<'_, V>,
                context: Context<'_>,
            ) -> Result<Done<Accepted>, ViewError> {
                Ok(match self {
                    Self::Append(parts) => {
                        append::apply(session, context, parts, &[])?.map(Append::accepted)
                    }
                    Self::Step { parts, acks } => {
                        append::apply(session, context, parts, acks)?.map(Append::accepted)
                    }
                    Self::SetAccess(view) => view.apply(session, context)?.map(AccessChange::accepted),
                    Self::As { command, .. } => command.apply(session, context)?,
                    $(Self::$name(command) => command.apply(session, context)?.map($name::accepted),)+
                })
            }
        }
    };
}

commands! {
    CreateLog, DeleteLog, TrimLog, Fence, SetReadLevel, GiveUpRecords,
    EndProducer, ExpireProducers,
    SetRetention, Retain,
    ChangeRetention, ChangeTableLimits, ChangeHold,
    SetCleanup, Compact,
    SetTableLimits, SetExpiry, ExpireRows, DeleteRows, SetAttributes,
    ClaimRecords, Acknowledge, Release, SetCursor, CommitCursor, DeleteCursor,
    CopyLogs, ReportArchive, HoldNewLogs, SetArchiveReads,
    ChangeLink, MirrorLogs,
    MarkDigest, Seal, RaiseLevel, AcceptTime, Split, ForkGroup,
    SetPlacement, MirrorTies, SetStoredElsewhere,
}

impl Command {
    /// Bytes that the command takes in an entry, including its length prefix.
    #[must_use]
    pub fn encoded_len(&self) -> usize {
        let mut length = Length(size_of::<u32>());
        self.encode(&mut length);
        length.0
    }

    /// The format level that introduced the command's kind. It encodes the command, so it is slow.
    #[must_use]
    pub fn level(&self) -> FormatLevel {
        if matches!(self, Self::As { principal, .. } if principal.as_str() == access::NODE) {
            return FormatLevel::V0_11;
        }
        let mut content = Vec::new();
        self.encode(&mut content);
        let kind = inner(&content)[0];
        let known = KINDS.iter().copied().flatten().find(|(known, _)| *known == kind);
        known.expect("invariant: every command lists its kinds").1
    }

    /// [`Self::encoded_len`], with the plain size for each packed batch.
    #[must_use]
    pub fn plain_len(&self) -> usize {
        let mut length = self.encoded_len();
        self.visit_bodies(&mut |body| length = length + body.plain_len() - body.stored_len());
        length
    }

    /// Visits the batches that may be packed.
    fn visit_bodies(&self, visit: &mut dyn FnMut(&Body)) {
        match self {
            Self::Append(parts) | Self::Step { parts, .. } => {
                parts.iter().for_each(|part| visit(&part.batch.body));
            }
            Self::CopyLogs(copy) => {
                let batches = copy.logs.iter().flat_map(|log| &log.batches);
                batches.for_each(|batch| visit(&batch.body()));
            }
            Self::MirrorLogs(mirror) => {
                for log in &mirror.logs {
                    let batches = log.batches.iter().chain(&log.reshape.earlier);
                    batches.for_each(|batch| visit(&batch.body()));
                }
            }
            Self::As { command, .. } => command.visit_bodies(visit),
            _ => {}
        }
    }
}

/// The bytes of the command itself, without its principal.
pub(crate) fn inner(content: &[u8]) -> &[u8] {
    match content {
        [AS, length, rest @ ..] => rest.get(usize::from(*length)..).unwrap_or_default(),
        _ => content,
    }
}
