//! Cursors that hold the committed offsets of Kafka's consumer groups. The group's coordinator assigns the partitions,
//! so there are no claims: a commit moves the cursor, and its epoch shuts out earlier coordinators.

use bytes::Bytes;

use super::{
    Cursor, KAFKA_PREFIX, Mode,
    apply::{count_new, load, store, summary, would_trim_unread, wrong_mode},
    codec::{id, put_id},
    mirror, owner,
};
use crate::{
    access::{Action, Permission, PrincipalName, decided::Limits},
    apply::{Applied, Context, Done, Session, or_refuse},
    codec::{Input, Malformed, Output, put_option, put_sized, put_text, put_varint, sized},
    command::{CursorId, Kinds, Replicated, answer},
    level::FormatLevel,
    limits::MAX_CURSOR_STATE_BYTES,
    outcome::Refused,
    retention,
    types::{Incarnation, Offset},
    view::View,
};

const COMMIT: u8 = 40;
/// [`COMMIT`], followed by [`Decided`].
const COMMIT_DECIDED: u8 = 72;
/// [`COMMIT`], followed by an optional [`Decided`] and the group's owner. The empty name stands for none.
const COMMIT_OF_GROUP: u8 = 85;

/// What a cursor keeps of its last commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Commit {
    pub epoch: u64,
    /// The committed offset if it was past the log's end, where no position can be. A move or a claim clears it.
    pub past_end: Option<Offset>,
}

impl Cursor {
    /// The committed offset and its epoch; `None` if there was no commit.
    #[must_use]
    pub fn committed(&self) -> Option<(Offset, u64)> {
        self.commit.map(|commit| (commit.past_end.unwrap_or(self.position), commit.epoch))
    }

    /// From here on, the committed offset is the position.
    pub(super) fn forget_past_end(&mut self) {
        self.commit.iter_mut().for_each(|commit| commit.past_end = None);
    }
}

/// Creates an ordered cursor or moves it, in either direction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommitCursor {
    /// Its name begins with [`KAFKA_PREFIX`].
    pub id: CursorId,
    /// May be outside the log.
    pub offset: Offset,
    /// Refuse if the last commit had a higher one.
    pub epoch: u64,
    pub state: Bytes,
    /// `Some`: the offset belongs to a transaction whose commit is decided.
    pub decided: Option<Decided>,
    pub owner: GroupOwner,
}

/// Who owns a cursor after a commit. A group's cursors must have one owner, whichever member commits them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum GroupOwner {
    /// The commit comes from no coordinator. The caller takes a cursor that has no owner.
    #[default]
    Unknown,
    /// A tool sets the offsets of a group that has no owner. The cursor keeps the one that it has, if any.
    Nobody,
    Named(PrincipalName),
}

/// A publisher's commit ([`crate::access::decided`]) is refused only in favour of a later one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Decided {
    /// A higher epoch that no coordinator has given, and that this commit replaces.
    pub replaces_epoch: Option<u64>,
}

answer!(CommitCursor => CursorCommitted(incarnation: Incarnation));

impl Replicated for CommitCursor {
    const KINDS: Kinds = &[
        (COMMIT, FormatLevel::V0_8),
        (COMMIT_DECIDED, FormatLevel::V0_10),
        (COMMIT_OF_GROUP, FormatLevel::V0_11),
    ];

    fn encode(&self, out: &mut impl Output) {
        let owner = match &self.owner {
            GroupOwner::Unknown => None,
            GroupOwner::Nobody => Some(""),
            GroupOwner::Named(name) => Some(name.as_str()),
        };
        out.push(match (owner, self.decided) {
            (Some(_), _) => COMMIT_OF_GROUP,
            (None, Some(_)) => COMMIT_DECIDED,
            (None, None) => COMMIT,
        });
        put_id(out, &self.id);
        put_varint(out, self.offset.0);
        put_varint(out, self.epoch);
        put_sized(out, &self.state);
        if owner.is_some() {
            out.push(u8::from(self.decided.is_some()));
        }
        if let Some(decided) = self.decided {
            put_option(out, decided.replaces_epoch);
        }
        if let Some(owner) = owner {
            put_text(out, owner);
        }
    }

    fn decode(kind: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        let (id, offset, epoch) = (id(input)?, Offset(input.varint()?), input.varint()?);
        let state = sized(input)?;
        // Otherwise `read` would be enough to move any cursor back.
        if !id.name.as_str().starts_with(KAFKA_PREFIX) {
            return Err(Malformed("a commit of a cursor that is not a Kafka group's"));
        }
        if state.len() > MAX_CURSOR_STATE_BYTES {
            return Err(Malformed("a state that is too long"));
        }
        let is_decided = kind == COMMIT_DECIDED || kind == COMMIT_OF_GROUP && input.flag()?;
        let decided = match is_decided {
            true => Some(Decided { replaces_epoch: input.option()? }),
            false => None,
        };
        let owner = match (kind == COMMIT_OF_GROUP).then(|| input.text()).transpose()? {
            None => GroupOwner::Unknown,
            Some("") => GroupOwner::Nobody,
            Some(name) => GroupOwner::Named(
                PrincipalName::new(name).map_err(|_| Malformed("no valid name of a principal"))?,
            ),
        };
        Ok(Self { id, offset, epoch, state: Bytes::copy_from_slice(state), decided, owner })
    }

    fn permission(&self) -> Permission<'_> {
        Permission::on_log(Action::Read, &self.id.log).or_a_publisher(self.decided.is_some())
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, context: Context<'_>) -> Applied<Self> {
        let Self { id, offset, epoch, state, decided, .. } = self;
        let limits = Limits::of(session, context.principal, decided.is_some())?;
        let waived = decided.filter(|_| limits == Limits::Waived);
        let log = or_refuse!(mirror::find(session, id)?);
        let (of, name) = (log.incarnation, id.name.as_str());
        let refuse = |refused| Ok(Done::refused(Some(&log), refused));
        let position = log.next_offset.min(*offset);
        // A publisher commits for a producer whom the coordinator has admitted.
        let principal = context.principal.filter(|_| waived.is_none());
        let found = load(session, of, name)?;
        if let Some(cursor) = &found
            && let Some(refused) = owner::check(session, id, cursor, principal)?
        {
            return refuse(refused);
        }
        let mut cursor = match found {
            Some(cursor) if cursor.mode != Mode::Ordered => {
                if waived.is_none() {
                    return refuse(wrong_mode(id, cursor.mode));
                }
                // The name is reserved for the group, so workers have no right to this cursor.
                Cursor {
                    hold: cursor.hold,
                    owner: cursor.owner,
                    ..Cursor::new(Mode::Ordered, position, cursor.next_claim)
                }
            }
            Some(Cursor { commit: Some(Commit { epoch: current, .. }), .. })
                if current > *epoch && waived.and_then(|it| it.replaces_epoch) != Some(current) =>
            {
                let (cursor, epoch) = (id.name.clone(), *epoch);
                return refuse(Refused::CommitFenced { cursor, epoch, current });
            }
            Some(cursor) => cursor,
            None if waived.is_none() && would_trim_unread(session, &log, position)? => {
                let why = "as the only cursor of a log that trims acknowledged records, its first commit could \
                           trim records unread. Create it first, with `quorate cursor move`";
                return refuse(Refused::CursorUse { cursor: id.name.clone(), why: why.to_owned() });
            }
            None => {
                if let Err(refused) = count_new(session, &log, &id.log, limits)? {
                    return refuse(refused);
                }
                Cursor::new(Mode::Ordered, position, summary(session, of)?.first_claim)
            }
        };
        match &self.owner {
            GroupOwner::Unknown => owner::take(session, id, &mut cursor, principal)?,
            GroupOwner::Nobody => {}
            GroupOwner::Named(name) => cursor.owner = Some(name.clone()),
        }
        cursor.move_to(position);
        cursor.state = state.clone();
        let past_end = (*offset > position).then_some(*offset);
        cursor.commit = Some(Commit { epoch: *epoch, past_end });
        mirror::mark(session, &log, name, true);
        store(session, of, name, Some(&cursor));
        retention::apply::cursor_changed(session, id.log.as_str(), Some(position))?;
        Ok(Done::accepted(Some(&log), of))
    }
}
