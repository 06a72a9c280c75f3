//! How entries change the state: a pure function from a view and entries to writes and outcomes.
//!
//! Entries are applied in batches for speed. The result must not depend on where one batch ends and
//! the next begins: each entry sees the changes of the earlier ones through [`session::Session`],
//! which lays them over the view, and digests are computed per entry.
//!
//! A refusal is an outcome. An error ([`ViewError`]) is a local failure to read: it says nothing
//! about the replicated state, and nothing is written.

mod access;
mod append;
mod batches;
mod cursors;
mod logs;
mod producers;
mod retention;
mod session;

use bytes::Bytes;

pub(crate) use self::retention::preview;
use self::session::Session;
use crate::{
    clock::GroupClock,
    digest,
    entry::{self, CommandView, EntryView},
    level::{self, Form, Found, Level, Newer},
    outcome::{Accepted, Outcome, Refused},
    planted,
    types::{LogPoint, Offset, TimestampMs},
    view::{View, ViewError, Writes},
};

/// A committed entry. A blank one has neither `payload` nor `membership`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ApplyItem {
    /// Its place in the Raft log.
    pub at: LogPoint,
    /// A packed entry ([`crate::entry`]).
    pub payload: Option<Bytes>,
    /// The Raft membership from this entry on. Opaque here, and part of no digest.
    pub membership: Option<Bytes>,
}

/// Applies entries to the state in `view`. The caller carries out the writes atomically. There is
/// one list of outcomes per entry, with one outcome per command.
///
/// # Errors
/// [`ViewError`] if the state can't be read, is damaged, or is already past these entries.
pub fn commit<V: View>(
    view: &V,
    items: &[ApplyItem],
) -> Result<(Writes, Vec<Vec<Outcome>>), ViewError> {
    let mut session = Session::open(view)?;
    let outcomes =
        items.iter().map(|item| entry(&mut session, item)).collect::<Result<_, ViewError>>()?;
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
                session.advance_clocks(item.at.term, entry.timestamp(), entry.tenure());
                session.fold(&entry.timestamp().0.to_le_bytes());
                for (position, content) in entry.contents().enumerate() {
                    let held = may_hold(session, Form::Command, content)?;
                    let held = match held {
                        Ok(()) => may_hold(session, Form::Command, entry::inner(content))?,
                        Err(why) => Err(why),
                    };
                    let command = match held {
                        Ok(()) => entry.decode(content).map_err(|why| why.to_string()),
                        Err(why) => Err(why),
                    };
                    fold_command(session, content, command.as_ref().ok());
                    let context = Context {
                        at: item.at,
                        position: u16::try_from(position).expect("an entry counts in 16 bits"),
                        timestamp: match session.has(Level::RETENTION) {
                            true => session.now(),
                            false => entry.timestamp(),
                        },
                    };
                    let done = match command {
                        Ok(CommandView::As { principal, command }) => {
                            run(session, context, Some(principal), &command)?
                        }
                        Ok(command) => run(session, context, None, &command)?,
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
        Found::Later | Found::Since(Level(2..)) if planted::first_release() => {
            Ok(Err("this build does not know it".to_owned()))
        }
        Found::Later => Err(Newer::unnamed(match form {
            Form::Entry => format!("an entry of version {number}"),
            _ => format!("a command of kind {number}"),
        })
        .into()),
        Found::Since(level)
            if !session.has(level) && (form, number) != (Form::Command, entry::RAISE) =>
        {
            Ok(Err(format!("it is of format level {level}, which the group has not reached")))
        }
        Found::Since(_) | Found::Never => Ok(Ok(())),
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
            fold_command(session, entry::inner(content), Some(command));
        }
        Some(CommandView::Step { .. }) => session.fold(&digest::of_bytes(content).0),
        Some(_) => session.fold(content),
        None => session.fold(&digest::of_bytes(content).0),
    }
}

/// The entry that a command belongs to, and its place there.
#[derive(Clone, Copy, Debug)]
struct Context {
    at: LogPoint,
    position: u16,
    /// For new batches.
    timestamp: TimestampMs,
}

/// The decision on a command.
struct Done {
    next_offset: Offset,
    writer_epoch: Option<crate::types::WriterEpoch>,
    result: Result<Accepted, Refused>,
}

impl Done {
    fn accepted(log: Option<&crate::values::LogMeta>, accepted: Accepted) -> Self {
        Self::new(log, Ok(accepted))
    }

    fn refused(log: Option<&crate::values::LogMeta>, refused: Refused) -> Self {
        Self::new(log, Err(refused))
    }

    fn new(log: Option<&crate::values::LogMeta>, result: Result<Accepted, Refused>) -> Self {
        Self {
            next_offset: log.map_or(Offset(0), |l| l.next_offset),
            writer_epoch: log.and_then(|l| l.writer_epoch),
            result,
        }
    }

    /// Makes it an outcome, and adds to the digest what must be the same on every replica.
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
            result: self.result,
        }
    }
}

fn run<V: View>(
    session: &mut Session<'_, V>,
    context: Context,
    principal: Option<&str>,
    command: &CommandView<'_>,
) -> Result<Done, ViewError> {
    if let Some(refused) = access::judge(session, principal, command)? {
        return Ok(Done::refused(None, refused));
    }
    match *command {
        CommandView::Append(ref parts) => append::append(session, context, parts),
        CommandView::CreateLog { name, if_absent, read_level, retention } => {
            logs::create(session, context, name, if_absent, (read_level, retention), principal)
        }
        CommandView::DeleteLog { name, incarnation } => logs::delete(session, name, incarnation),
        CommandView::TrimLog { name, before, incarnation } => {
            match access::trim(session, name, before)? {
                Some(refused) => Ok(Done::refused(None, refused)),
                None => logs::trim(session, name, before, incarnation),
            }
        }
        CommandView::Fence { name, min_epoch, incarnation } => {
            logs::fence(session, name, min_epoch, incarnation)
        }
        CommandView::SetReadLevel { name, read_level, incarnation } => {
            logs::set_read_level(session, name, read_level, incarnation)
        }
        CommandView::MarkDigest => {
            session.mark(context.at.index)?;
            Ok(Done::accepted(None, Accepted::Marked(context.at.index)))
        }
        CommandView::Seal(_) => Ok(Done::accepted(None, Accepted::Sealed)),
        CommandView::RaiseLevel { level, version } => raise(session, context.at, level, version),
        CommandView::EndProducer { name, producer, incarnation } => {
            producers::end(session, name, producer, incarnation)
        }
        CommandView::SetRetention { name, retention, incarnation } => {
            retention::set(session, name, retention, incarnation)
        }
        CommandView::Retain { name, incarnation } => retention::enforce(session, name, incarnation),
        CommandView::Cursor(ref cursor) => cursors::run(session, &cursor.0, &cursor.1),
        CommandView::Step { ref parts, ref acks } => append::step(session, context, parts, acks),
        CommandView::SetAccess(ref change) => access::set(session, context, principal, change),
        CommandView::As { .. } => unreachable!("the caller takes the principal out"),
    }
}

/// Raises the group's level. It never falls.
fn raise<V>(
    session: &mut Session<'_, V>,
    at: LogPoint,
    level: Level,
    version: &str,
) -> Result<Done, ViewError> {
    if level > Level::HIGHEST {
        let (what, install) = (format!("format level {level}"), version.to_owned());
        return Err(Newer { what, install }.into());
    }
    let group = &mut session.group;
    if group.level < Level::PRODUCERS && level >= Level::PRODUCERS {
        group.clock = GroupClock::starting(group.log_time, at.term);
    }
    if level > group.level {
        (group.level, group.version) = (level, version.to_owned());
    }
    Ok(Done::accepted(None, Accepted::Raised(group.level)))
}

/// The name in a decoded command, whose decoder has checked it.
fn owned(name: &str) -> crate::types::LogName {
    crate::types::LogName::new(name).expect("decoding checks names")
}
