//! Standing holds: a log that gets its first retention gets its archivers' cursors in the same
//! step, so that nothing expires before they have noticed it.

use super::scope::{self, Patterns};
use crate::{
    access::Permission,
    apply::{Applied, Context, Done, Session},
    attributes,
    codec::{Input, Malformed, Output, put_text, put_varint},
    command::{Kinds, Replicated, answer},
    cursor::{self, CursorName},
    keys,
    level::FormatLevel,
    retention::lock::has_chosen_retention,
    types::{LogName, Offset, TimestampMs},
    values::LogMeta,
    view::{View, ViewError},
};

const HOLD_NEW_LOGS: u8 = 65;
const FORM: u8 = 1;

/// Sets an archive's standing hold in one group. A split passes it on to the new group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HoldNewLogs {
    /// The name of the archive, and of its cursors.
    pub name: CursorName,
    pub scope: Patterns,
    pub excluded: Patterns,
    /// How much each cursor holds. 0 removes the standing hold, but no cursor.
    pub max_bytes: u64,
    /// The archive has the records that were appended before this time, so they need no hold.
    pub archived_until: TimestampMs,
}

answer!(HoldNewLogs => Noted(count: usize));

impl HoldNewLogs {
    fn put(&self, out: &mut impl Output) {
        put_text(out, self.name.as_str());
        self.scope.encode(out);
        self.excluded.encode(out);
        put_varint(out, self.max_bytes);
        put_varint(out, self.archived_until.0);
    }

    fn read(input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            name: super::name(input)?,
            scope: Patterns::read(input)?,
            excluded: Patterns::read(input)?,
            max_bytes: input.varint()?,
            archived_until: TimestampMs(input.varint()?),
        })
    }

    fn covers(&self, log: &str, is_partition: bool) -> bool {
        let is_selected = self.scope.is_empty() || self.scope.select(log, is_partition);
        is_selected && !self.excluded.contain(log)
    }
}

impl Replicated for HoldNewLogs {
    const KINDS: Kinds = &[(HOLD_NEW_LOGS, FormatLevel::V0_9)];

    fn encode(&self, out: &mut impl Output) {
        out.push(HOLD_NEW_LOGS);
        self.put(out);
    }

    fn decode(_: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        Self::read(input)
    }

    fn permission(&self) -> Permission<'_> {
        self.scope.permission()
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, context: Context<'_>) -> Applied<Self> {
        let mut all = load(session)?;
        let stored = all.iter().position(|hold| hold.name == self.name).map(|at| all.remove(at));
        let stored = stored.as_ref().map(|hold| &hold.scope);
        let count = if self.max_bytes > 0 { all.len() + 1 } else { 0 };
        if let Some(refused) = scope::refusal(session, context.principal, stored, count)? {
            return Ok(Done::refused(None, refused));
        }
        if self.max_bytes > 0 {
            all.push(self.clone());
        }
        let mut row = vec![FORM];
        all.iter().for_each(|hold| hold.put(&mut row));
        session.set_row(keys::standing_holds(), (!all.is_empty()).then(|| row.into()));
        Ok(Done::accepted(None, all.len()))
    }
}

fn load<V: View>(session: &Session<'_, V>) -> Result<Vec<HoldNewLogs>, ViewError> {
    let Some(row) = session.row(&keys::standing_holds())? else { return Ok(Vec::new()) };
    decode_row(&row).map_err(ViewError::damaged("the row of standing holds"))
}

fn decode_row(row: &[u8]) -> Result<Vec<HoldNewLogs>, Malformed> {
    let mut input = Input(row);
    input.version_up_to(FORM)?;
    let mut all = Vec::new();
    while !input.0.is_empty() {
        all.push(HoldNewLogs::read(&mut input)?);
    }
    Ok(all)
}

/// Gives a log that has just been created the cursors of the archives that cover it.
pub(crate) fn hold_new_log<V: View>(
    session: &mut Session<'_, V>,
    name: &LogName,
    log: &LogMeta,
) -> Result<(), ViewError> {
    for hold in covering(session, name, log)? {
        create_cursor(session, name, log, &hold, log.start_offset)?;
    }
    Ok(())
}

/// The same for an existing log that had no retention. Each cursor begins at the first record that
/// its archive may lack, because a scheduled archiver may not move it for a long time.
pub(crate) fn hold_existing_log<V: View>(
    session: &mut Session<'_, V>,
    name: &LogName,
    log: &LogMeta,
) -> Result<(), ViewError> {
    for hold in covering(session, name, log)? {
        let position = first_appended_since(session, name, log, hold.archived_until)?;
        create_cursor(session, name, log, &hold, position)?;
    }
    Ok(())
}

fn create_cursor<V: View>(
    session: &mut Session<'_, V>,
    name: &LogName,
    log: &LogMeta,
    standing: &HoldNewLogs,
    position: Offset,
) -> Result<(), ViewError> {
    let hold = cursor::Hold { bytes: Some(standing.max_bytes), age_ms: None };
    let place = (cursor::Mode::Ordered, position);
    cursor::apply::create_held(session, name, log, &standing.name, place, hold)
}

/// The standing holds that apply to a log. The archive that has run last goes first, in case the log
/// can't have all of the cursors.
fn covering<V: View>(
    session: &Session<'_, V>,
    name: &LogName,
    log: &LogMeta,
) -> Result<Vec<HoldNewLogs>, ViewError> {
    if !has_chosen_retention(session, name.as_str(), log) || !session.has(FormatLevel::V0_9) {
        return Ok(Vec::new());
    }
    let is_partition = attributes::is_partition(session, log)?;
    let newest_first = load(session)?.into_iter().rev();
    Ok(newest_first.filter(|hold| hold.covers(name.as_str(), is_partition)).collect())
}

/// The first offset that was appended at `time` or later, or else the end of the log.
fn first_appended_since<V: View>(
    session: &Session<'_, V>,
    name: &LogName,
    log: &LogMeta,
    time: TimestampMs,
) -> Result<Offset, ViewError> {
    let mut low = log.start_offset.0;
    let mut high = log.next_offset.0;
    while low < high {
        let middle = low + (high - low) / 2;
        let batch = session.batch(name.as_str(), log, Offset(middle))?;
        if batch.timestamp < time {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    Ok(Offset(low))
}
