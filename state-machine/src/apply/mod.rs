//! How entries change the state: a pure function from a view and entries to writes and outcomes.
//!
//! Entries are applied in batches for speed. The result must not depend on where one batch ends and
//! the next begins: each entry sees the changes of the earlier ones through [`session::Session`],
//! which lays them over the view, and digests are computed per entry.
//!
//! A refusal is an outcome. An error ([`ViewError`]) is a local failure to read: it says nothing
//! about the replicated state, and nothing is written.

mod batches;
mod scans;
mod session;

use bytes::Bytes;

pub(crate) use self::{
    batches::{Trim, WALKED_BYTES},
    session::Session,
};
use crate::{
    access,
    command::{self, CommandView, RAISE, Request},
    digest,
    entry::EntryView,
    level::{self, Form, FormatLevel, Found, Newer},
    outcome::{Accepted, Outcome, Refused},
    split,
    types::{Incarnation, LogPoint, Offset, TimestampMs, WriterEpoch},
    values::LogMeta,
    view::{View, ViewError, Writes},
};

/// A committed entry. A blank one has neither `payload` nor `membership`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ApplyItem {
    /// Its term and index in the Raft log.
    pub at: LogPoint,
    /// A packed entry ([`crate::entry`]).
    pub payload: Option<Bytes>,
    /// The Raft membership from this entry on. Opaque here, and part of no digest.
    pub membership: Option<Bytes>,
}

/// Applies entries to the state in `view`. The caller stores the writes atomically. There is
/// one list of outcomes per entry, with one outcome per command.
///
/// # Errors
/// [`ViewError`] if the state can't be read, is damaged, or is already past these entries.
pub fn commit<V: View>(
    view: &V,
    items: &[ApplyItem],
) -> Result<(Writes, Vec<Vec<Outcome>>), ViewError> {
    commit_until(view, items, usize::MAX)
}

/// The same, but it ends early after an entry with which the copies of stored rows have reached
/// `max_copied_bytes`. The number of lists of outcomes tells how many entries were applied.
pub(crate) fn commit_until<V: View>(
    view: &V,
    items: &[ApplyItem],
    max_copied_bytes: usize,
) -> Result<(Writes, Vec<Vec<Outcome>>), ViewError> {
    let mut session = Session::open(view)?;
    let mut outcomes = Vec::with_capacity(items.len());
    for item in items {
        outcomes.push(entry(&mut session, item)?);
        if session.copied_bytes >= max_copied_bytes {
            break;
        }
    }
    session.settle()?;
    Ok((session.finish(), outcomes))
}

/// Stands for an accepted command in digests, where a refused one has [`Refused::code`].
const ACCEPTED: u8 = 0;

fn entry<V: View>(
    session: &mut Session<'_, V>,
    item: &ApplyItem,
) -> Result<Vec<Outcome>, ViewError> {
    session.begin(item.at)?;
    if let Some(blob) = &item.membership {
        session.membership(blob.clone());
    }
    let mut outcomes = Vec::new();
    if let Some(payload) = &item.payload {
        match parse(session, payload)? {
            Ok(entry) => {
                outcomes.reserve_exact(entry.len());
                session.advance_clocks(item.at.term, entry.stamp());
                session.fold(&entry.timestamp().0.to_le_bytes());
                for (position, content) in entry.contents().enumerate() {
                    let held = may_hold(session, Form::Command, content)?;
                    let held = match held {
                        Ok(()) => may_hold(session, Form::Command, command::inner(content))?,
                        Err(why) => Err(why),
                    };
                    let command = match held {
                        Ok(()) => entry.decode(content).map_err(|why| why.to_string()),
                        Err(why) => Err(why),
                    };
                    let command = match &command {
                        Ok(decoded) => may_hold_parts(session, decoded)?.and(command),
                        Err(_) => command,
                    };
                    fold_command(session, content, command.as_ref().ok());
                    let context = Context {
                        at: item.at,
                        principal: command.as_ref().ok().and_then(CommandView::principal),
                        position: u16::try_from(position).expect("an entry counts in 16 bits"),
                        timestamp: match session.has(FormatLevel::V0_7) {
                            true => session.now(),
                            false => entry.timestamp(),
                        },
                    };
                    let done = match command {
                        Ok(command) => run(session, context, &command)?,
                        Err(why) => Done::refused(None, Refused::Undecodable(why)),
                    };
                    outcomes.push(done.outcome(session, item.at));
                }
                assert_eq!(outcomes.len(), entry.len(), "each command has one outcome");
            }
            // This depends on the entry's bytes alone, so every replica refuses it.
            Err(why) => {
                fold_command(session, payload, None);
                let done = Done::refused(None, Refused::Undecodable(why));
                outcomes.push(done.outcome(session, item.at));
            }
        }
    }
    session.end(item.at);
    Ok(outcomes)
}

/// Reads an entry's frame. The inner error is why every replica refuses it.
fn parse<V>(
    session: &Session<'_, V>,
    payload: &Bytes,
) -> Result<Result<EntryView, String>, ViewError> {
    Ok(match may_hold(session, Form::Entry, payload)? {
        Ok(()) => EntryView::parse(payload).map_err(|why| why.to_string()),
        Err(why) => Err(why),
    })
}

/// Checks that the group's level allows the form with which `bytes` begin. The inner error is why
/// every replica refuses it, also one whose build knows only the group's level.
///
/// # Errors
/// [`Newer`] if only a later build knows the form.
fn may_hold<V>(
    session: &Session<'_, V>,
    form: Form,
    bytes: &[u8],
) -> Result<Result<(), String>, ViewError> {
    // Decoding refuses what is empty or damaged.
    let Some(&number) = bytes.first() else { return Ok(Ok(())) };
    match level::find(form, number) {
        Found::Later => Err(Newer::unnamed(match form {
            Form::Entry => format!("an entry of version {number}"),
            _ => format!("a command of kind {number}"),
        })
        .into()),
        Found::Since(level) if !session.has(level) && (form, number) != (Form::Command, RAISE) => {
            Ok(Err(format!("it is of format level {level}, which the group has not reached")))
        }
        Found::Since(_) | Found::Never => Ok(Ok(())),
    }
}

/// [`may_hold`] for the parts of an append.
fn may_hold_parts<V>(
    session: &Session<'_, V>,
    command: &CommandView<'_>,
) -> Result<Result<(), String>, ViewError> {
    match command {
        CommandView::Append(parts) | CommandView::Step { parts, .. } => {
            let beyond = parts.iter().find(|part| !session.has(part.header.level()));
            beyond.map_or(Ok(Ok(())), |part| may_hold(session, Form::Part, &part.stored))
        }
        CommandView::As { command, .. } => may_hold_parts(session, command),
        _ => Ok(Ok(())),
    }
}

/// Adds the command to the digest, so that replicas that applied different commands differ even if
/// both were refused. A batch counts by its checksum; the bytes of an accepted one are in its log's
/// digest.
fn fold_command<V>(
    session: &mut Session<'_, V>,
    content: &[u8],
    command: Option<&CommandView<'_>>,
) {
    match command {
        Some(CommandView::Append(parts)) => {
            for part in parts {
                session.fold_name(part.log);
                session.fold(part.header_bytes());
            }
        }
        Some(CommandView::As { principal, command }) => {
            session.fold_name(principal);
            fold_command(session, command::inner(content), Some(command));
        }
        Some(
            CommandView::Step { .. }
            | CommandView::CopyLogs(_)
            | CommandView::MirrorLogs(_)
            | CommandView::Compact(_),
        ) => {
            session.fold(&digest::of_bytes(content).0);
        }
        Some(_) => session.fold(content),
        None => session.fold(&digest::of_bytes(content).0),
    }
}

/// The circumstances of a command.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Context<'a> {
    pub at: LogPoint,
    /// The command's position in its entry.
    pub position: u16,
    /// For new batches.
    pub timestamp: TimestampMs,
    /// `None` for a node, and where access is not enforced.
    pub principal: Option<&'a str>,
}

impl Context<'_> {
    /// A number that no other command of the group has, and that is above those of all earlier ones.
    pub(crate) fn number(&self) -> u64 {
        self.at.index.0 << u16::BITS | u64::from(self.position)
    }
}

/// The result of applying a command of type `C`. An error is a local failure.
pub(crate) type Applied<C> = Result<Done<<C as Request>::Answer>, ViewError>;

/// Like `?`, for a refusal: returns it as the command's outcome.
macro_rules! or_refuse {
    ($checked:expr) => {
        match $checked {
            Ok(value) => value,
            Err(refused) => return Ok(refused),
        }
    };
}
pub(crate) use or_refuse;

/// The decision on a command, and the state of its log afterwards.
pub(crate) struct Done<T> {
    next_offset: Offset,
    writer_epoch: Option<WriterEpoch>,
    shown: Option<Incarnation>,
    pub result: Result<T, Refused>,
}

impl<T> Done<T> {
    pub(crate) fn accepted(log: Option<&LogMeta>, answer: T) -> Self {
        Self::new(log, Ok(answer))
    }

    pub(crate) fn refused(log: Option<&LogMeta>, refused: Refused) -> Self {
        Self::new(log, Err(refused))
    }

    pub(crate) fn map<U>(self, wrap: impl FnOnce(T) -> U) -> Done<U> {
        let Self { next_offset, writer_epoch, shown, result } = self;
        Done { next_offset, writer_epoch, shown, result: result.map(wrap) }
    }

    fn new(log: Option<&LogMeta>, result: Result<T, Refused>) -> Self {
        Self {
            next_offset: log.map_or(Offset(0), |l| l.next_offset),
            writer_epoch: log.and_then(|l| l.writer_epoch),
            shown: log.and_then(|l| l.mirroring.shown),
            result,
        }
    }
}

impl Done<Accepted> {
    /// Turns it into an outcome, and adds to the digest what must be the same on every replica.
    fn outcome<V>(self, session: &mut Session<'_, V>, at: LogPoint) -> Outcome {
        let code = match &self.result {
            Ok(_) => ACCEPTED,
            Err(refused) => refused.code(),
        };
        session.fold(&[code]);
        session.fold(&self.next_offset.0.to_le_bytes());
        session.fold(&self.writer_epoch.map_or(0, |e| e.0).to_le_bytes());
        if let Ok(Accepted::Appended(parts)) = &self.result {
            // This matters for repetitions. What is appended here is in its log's row anyway.
            for part in parts {
                session.fold(&[u8::from(part.deduplicated)]);
                session.fold(&part.first_offset.0.to_le_bytes());
                session.fold(&part.timestamp.0.to_le_bytes());
            }
        }
        Outcome {
            at,
            next_offset: self.next_offset,
            writer_epoch: self.writer_epoch,
            shown: self.shown,
            result: self.result,
        }
    }
}

fn run<V: View>(
    session: &mut Session<'_, V>,
    context: Context<'_>,
    command: &CommandView<'_>,
) -> Result<Done<Accepted>, ViewError> {
    let refused = access::authorize(session, command)?;
    if let Some(refused) = refused.or_else(|| split::commands::check_owner(&session.group, command))
    {
        return Ok(Done::refused(None, refused));
    }
    let before = session.changes();
    let done = command.apply(session, context)?;
    assert!(
        done.result.is_ok() || session.changes() == before,
        "a refused command changes nothing"
    );
    if session.has(FormatLevel::V0_9) {
        split::ties::record::note(session, command, &done.result)?;
    } else if done.result.is_ok() {
        split::joint::note(session, command);
    }
    Ok(done)
}
