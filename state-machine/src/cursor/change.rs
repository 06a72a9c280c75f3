//! Changes the named limits of a cursor's hold, and keeps the other.

use super::{
    Cursor, Hold, Mode, Start,
    apply::load,
    codec::{id, mode, put_id, put_start, start},
    commands::{CursorId, SetCursor},
    mirror,
};
use crate::{
    access::{Action, Permission},
    apply::{Applied, Context, Done, Session, or_refuse},
    codec::{Input, Malformed, Output},
    command::{Kinds, Replicated, answer},
    edit::Edit,
    level::FormatLevel,
    outcome::Refused,
    types::Incarnation,
    view::View,
};

const CHANGE_HOLD: u8 = 83;

/// A [`SetCursor`] that changes only the named limits of the hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeHold {
    pub id: CursorId,
    /// As in [`SetCursor`].
    pub mode: Mode,
    /// As in [`SetCursor`].
    pub to: Option<Start>,
    pub bytes: Edit,
    pub age_ms: Edit,
    /// The caller has sent a whole hold. The change is refused if it leaves out a limit of the cursor's.
    pub is_whole: bool,
}

answer!(ChangeHold => CursorSet(incarnation: Incarnation, cursor: Box<Cursor>));

impl Replicated for ChangeHold {
    const KINDS: Kinds = &[(CHANGE_HOLD, FormatLevel::V0_11)];

    fn encode(&self, out: &mut impl Output) {
        out.push(CHANGE_HOLD);
        put_id(out, &self.id);
        out.push(u8::from(self.mode == Mode::Shared));
        out.push(u8::from(self.to.is_some()));
        if let Some(to) = self.to {
            put_start(out, to);
        }
        self.bytes.encode(out);
        self.age_ms.encode(out);
        out.push(u8::from(self.is_whole));
    }

    fn decode(_: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            id: id(input)?,
            mode: mode(input)?,
            to: if input.flag()? { Some(start(input)?) } else { None },
            bytes: Edit::read(input)?,
            age_ms: Edit::read(input)?,
            is_whole: input.flag()?,
        })
    }

    fn permission(&self) -> Permission<'_> {
        Permission::on_log(Action::Configure, &self.id.log).on_audit_log_since(FormatLevel::V0_8)
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, context: Context<'_>) -> Applied<Self> {
        let log = or_refuse!(mirror::find(session, &self.id)?);
        let cursor = load(session, log.incarnation, self.id.name.as_str())?;
        let old = cursor.map(|cursor| cursor.hold).unwrap_or_default();
        if self.is_whole && (self.bytes.leaves_out(old.bytes) || self.age_ms.leaves_out(old.age_ms))
        {
            return Ok(Done::refused(Some(&log), Refused::LimitLeftOut(self.id.log.clone())));
        }
        let hold = Hold {
            bytes: self.bytes.applied_to(old.bytes),
            age_ms: self.age_ms.applied_to(old.age_ms),
        };
        let set = SetCursor { id: self.id.clone(), mode: self.mode, to: self.to, hold: Some(hold) };
        set.apply(session, context)
    }
}
