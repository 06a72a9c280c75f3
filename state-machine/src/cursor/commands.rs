//! The commands about cursors.

use bytes::Bytes;

use super::{
    Ack, Ask, Claimed, Cursor, CursorName, Hold, KAFKA_PREFIX, Mode, Start,
    apply::{
        acknowledge, beyond, count, count_new, load, offset_of, scene, settle, store,
        store_acknowledged, summary, would_trim_unread, wrong_mode,
    },
    codec::{ack, id, mode, put_ack, put_id, put_start, start},
    lock, mirror, owner, retries,
};
use crate::{
    access::{
        Action, Permission,
        decided::{self, Limits},
    },
    apply::{Applied, Context, Done, Session, or_refuse},
    attributes,
    codec::{Input, Malformed, Output, put_option, put_text},
    command::{Kinds, Replicated, answer},
    keys::{self, HOLD},
    level::FormatLevel,
    limits::{MAX_RETRY_PAGES, MAX_WORKER_BYTES},
    outcome::Refused,
    retention,
    types::{Incarnation, LogName, Offset},
    values::LogMeta,
    view::{View, ViewError},
};

const CLAIM: u8 = 16;
const ACK: u8 = 17;
const SET_CURSOR: u8 = 18;
const DELETE_CURSOR: u8 = 19;
/// [`CLAIM`], followed by a limit on deliveries.
const CLAIM_LIMITED: u8 = 21;
const RELEASE: u8 = 22;
/// [`ACK`], followed by the dead-letter log to which the worker has appended the records.
const ACK_DEAD_LETTERS: u8 = 61;
/// [`ACK`], whose records in `back` were not tried.
const ACK_UNTRIED: u8 = 75;
/// [`CLAIM_LIMITED`] of a worker that reads compacted records. The limit 0 stands for none.
const CLAIM_COMPACTED: u8 = 78;

/// Identifies a cursor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CursorId {
    pub log: LogName,
    /// Refuse if the log's name belongs to another incarnation.
    pub incarnation: Option<Incarnation>,
    pub name: CursorName,
}

/// Claims records for a worker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimRecords {
    pub id: CursorId,
    pub ask: Ask,
}

answer!(ClaimRecords => Claimed(incarnation: Incarnation, claimed: Box<Claimed>));

impl Replicated for ClaimRecords {
    const KINDS: Kinds = &[
        (CLAIM, FormatLevel::V0_7),
        (CLAIM_LIMITED, FormatLevel::V0_7),
        (CLAIM_COMPACTED, FormatLevel::V0_10),
    ];

    fn encode(&self, out: &mut impl Output) {
        let Self { id, ask } = self;
        let kind = match ask.max_deliveries {
            _ if ask.compacted => CLAIM_COMPACTED,
            Some(_) => CLAIM_LIMITED,
            None => CLAIM,
        };
        out.push(kind);
        put_id(out, id);
        out.extend_from_slice(&ask.attempt);
        put_text(out, &ask.worker);
        out.extend_from_slice(&ask.lease_ms.to_le_bytes());
        out.extend_from_slice(&ask.max_records.to_le_bytes());
        out.push(u8::from(ask.create.is_some()));
        if let Some((mode, start)) = ask.create {
            out.push(u8::from(mode == Mode::Shared));
            put_start(out, start);
        }
        if kind != CLAIM {
            out.extend_from_slice(&ask.max_deliveries.unwrap_or(0).to_le_bytes());
        }
    }

    fn decode(kind: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        let id = id(input)?;
        let (attempt, worker) = (input.array()?, input.text()?);
        if worker.len() > MAX_WORKER_BYTES {
            return Err(Malformed("a worker's name that is too long"));
        }
        let ask = Ask {
            attempt,
            worker: worker.into(),
            lease_ms: input.u64()?,
            max_records: input.u32()?,
            create: if input.flag()? { Some((mode(input)?, start(input)?)) } else { None },
            max_deliveries: match kind {
                CLAIM_LIMITED => Some(input.u32()?),
                CLAIM_COMPACTED => Some(input.u32()?).filter(|most| *most > 0),
                _ => None,
            },
            compacted: kind == CLAIM_COMPACTED,
        };
        Ok(Self { id, ask })
    }

    fn permission(&self) -> Permission<'_> {
        Permission::all([]).and_cursors([&self.id]).or_a_publisher(decided::is_progress(&self.id))
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, context: Context<'_>) -> Applied<Self> {
        let Self { id, ask } = self;
        let limits = Limits::of(session, context.principal, decided::is_progress(id))?;
        let log = or_refuse!(mirror::find(session, id)?);
        let (of, name) = (log.incarnation, id.name.as_str());
        let found = load(session, of, name)?;
        let exists = found.is_some();
        let refuse = |refused| Ok(Done::refused(Some(&log), refused));
        let mut cursor = match (found.clone(), ask.create) {
            (Some(cursor), _) => cursor,
            (None, Some((mode, start))) => {
                let position = offset_of(&log, start, ask.takes_compacted(mode));
                Cursor::new(mode, position, summary(session, of)?.first_claim)
            }
            (None, None) => {
                let (log, cursor) = (id.log.clone(), id.name.clone());
                return refuse(Refused::CursorNotFound { log, cursor });
            }
        };
        if let Some(refused) = owner::check(session, id, &cursor, context.principal)? {
            return refuse(refused);
        }
        owner::take(session, id, &mut cursor, context.principal)?;
        if let Some((mode, _)) = ask.create
            && mode != cursor.mode
        {
            return refuse(wrong_mode(id, cursor.mode));
        }
        if cursor.position > log.next_offset {
            return refuse(beyond(id, cursor.position, &log));
        }
        // Creating a cursor by a claim needs only the permission to read.
        if !exists
            && !super::holds::is_progress(session, name)
            && would_trim_unread(session, &log, cursor.position)?
        {
            let why = "as the only cursor of a log that trims acknowledged records, it must start at the oldest \
                           record, or the earlier ones would be trimmed unread";
            return refuse(Refused::CursorUse { cursor: id.name.clone(), why: why.to_owned() });
        }
        if !exists && let Err(refused) = count_new(session, &log, &id.log, limits)? {
            return refuse(refused);
        }
        if !exists {
            // An interrupted copy may have left pages without their cursor.
            retries::remove(session, of, name)?;
        }
        if lock::is_lock(session, id, &cursor) {
            lock::before_claim(session, of, &mut cursor)?;
        }
        let mut claimed = hand_out(session, &log, id, &mut cursor, ask)?;
        claimed.partitions = attributes::partitions(session, id.log.as_str(), &log)?;
        claimed.skips_compacted = ask.skips_compacted(&log, &claimed, !exists);
        retries::page_out(session, of, name, &mut cursor)?;
        let waiting = retries::load(session, of, name, &cursor)?;
        if let Some(retries) = waiting.filter(|_| claimed.claim.is_none()) {
            let due_in_ms = retries.totals.due_ms.saturating_sub(session.lease_time());
            claimed.retry_ms = Some(claimed.retry_ms.map_or(due_in_ms, |ms| ms.min(due_in_ms)));
        }
        // A claim that changes nothing needs no entry (`Reader::without_effect`).
        if !session.has(FormatLevel::V0_10) || found.as_ref() != Some(&cursor) {
            mirror::mark(session, &log, name, true);
            store(session, of, name, Some(&cursor));
            retention::apply::cursor_changed(session, id.log.as_str(), Some(cursor.position))?;
        }
        Ok(Done::accepted(Some(&log), (of, Box::new(claimed))))
    }
}

/// Claims records of a cursor, including due retries from its pages.
fn hand_out<V: View>(
    session: &mut Session<'_, V>,
    log: &LogMeta,
    id: &CursorId,
    cursor: &mut Cursor,
    ask: &Ask,
) -> Result<Claimed, ViewError> {
    let (of, name, mut scene) = (log.incarnation, id.name.as_str(), scene(session, log));
    let pages = retries::before_claim(session, of, name, cursor, ask.max_records, scene)?;
    if pages >= MAX_RETRY_PAGES {
        scene.end = cursor.next().max(scene.start);
    }
    let abandoned_at = cursor.abandoned_at(scene.now).filter(|_| session.has(FormatLevel::V0_10));
    let mut claimed = cursor.claim(ask, scene);
    assert!(
        claimed.claim.is_some() || claimed.handed.is_empty(),
        "records are handed out only under a claim"
    );
    // No worker has tried a record that doesn't exist yet, or that arrived after the last lease had expired.
    let mut is_untried = cursor.position == log.next_offset;
    if let Some(at) = abandoned_at.filter(|_| !is_untried && cursor.position >= log.start_offset) {
        let appended = session.batch(id.log.as_str(), log, cursor.position)?.timestamp;
        is_untried = session.now().0.saturating_sub(appended.0) < scene.now - at;
    }
    if is_untried {
        cursor.discount_idle_claims(&mut claimed);
    }
    Ok(claimed)
}

/// Acknowledges claimed records, returns them, or renews the lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acknowledge {
    pub id: CursorId,
    pub ack: Ack,
}

answer!(Acknowledge => Acknowledged(incarnation: Incarnation, position: Offset));

impl Replicated for Acknowledge {
    const KINDS: Kinds = &[
        (ACK, FormatLevel::V0_7),
        (ACK_DEAD_LETTERS, FormatLevel::V0_9),
        (ACK_UNTRIED, FormatLevel::V0_10),
    ];

    fn encode(&self, out: &mut impl Output) {
        out.push(match (&self.ack.dead_letter_log, self.ack.untried) {
            (None, false) => ACK,
            (Some(_), false) => ACK_DEAD_LETTERS,
            (None, true) => ACK_UNTRIED,
            (Some(_), true) => {
                unreachable!("the edge refuses untried records next to dead letters")
            }
        });
        put_id(out, &self.id);
        put_ack(out, &self.ack);
        if let Some(log) = &self.ack.dead_letter_log {
            put_text(out, log.as_str());
        }
    }

    fn decode(kind: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        let id = id(input)?;
        let mut ack = ack(input)?;
        ack.dead_letter_log = (kind == ACK_DEAD_LETTERS).then(|| input.log_name()).transpose()?;
        ack.untried = kind == ACK_UNTRIED;
        Ok(Self { id, ack })
    }

    fn permission(&self) -> Permission<'_> {
        Permission::all([]).and_cursors([&self.id])
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, context: Context<'_>) -> Applied<Self> {
        let Self { id, ack } = self;
        let acknowledged = or_refuse!(acknowledge(session, context.principal, id, ack, false)?);
        store_acknowledged(session, acknowledged)
    }
}

/// Returns what is left of a claim, and ends it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Release {
    pub id: CursorId,
    pub claim: u64,
    /// The claim does not count as a delivery of the records from this offset on.
    pub untried_from: Offset,
}

answer!(Release => Acknowledged(incarnation: Incarnation, position: Offset));

impl Replicated for Release {
    const KINDS: Kinds = &[(RELEASE, FormatLevel::V0_7)];

    fn encode(&self, out: &mut impl Output) {
        out.push(RELEASE);
        put_id(out, &self.id);
        out.extend_from_slice(&self.claim.to_le_bytes());
        out.extend_from_slice(&self.untried_from.0.to_le_bytes());
    }

    fn decode(_: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self { id: id(input)?, claim: input.u64()?, untried_from: Offset(input.u64()?) })
    }

    fn permission(&self) -> Permission<'_> {
        Permission::all([]).and_cursors([&self.id])
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, context: Context<'_>) -> Applied<Self> {
        let release = |cursor: &mut Cursor, scene| {
            cursor.release_untried(self.claim, self.untried_from, scene)
        };
        let settled = settle(session, context.principal, &self.id, self.claim, &[], release)?;
        let acknowledged = or_refuse!(settled);
        store_acknowledged(session, acknowledged)
    }
}

/// Creates a cursor, moves it, or changes its hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetCursor {
    pub id: CursorId,
    /// The mode of a new cursor. An existing one must have the same.
    pub mode: Mode,
    /// `None`: an existing cursor stays where it is, and a new one starts at the oldest record.
    pub to: Option<Start>,
    /// `None` leaves the hold unchanged.
    pub hold: Option<Hold>,
}

answer!(SetCursor => CursorSet(incarnation: Incarnation, cursor: Box<Cursor>));

impl Replicated for SetCursor {
    const KINDS: Kinds = &[(SET_CURSOR, FormatLevel::V0_7)];

    fn encode(&self, out: &mut impl Output) {
        let Self { id, mode, to, hold } = self;
        out.push(SET_CURSOR);
        put_id(out, id);
        out.push(u8::from(*mode == Mode::Shared));
        out.push(u8::from(to.is_some()));
        if let Some(to) = to {
            put_start(out, *to);
        }
        out.push(u8::from(hold.is_some()));
        if let Some(hold) = hold {
            put_option(out, hold.bytes);
            put_option(out, hold.age_ms);
        }
    }

    fn decode(_: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            id: id(input)?,
            mode: mode(input)?,
            to: if input.flag()? { Some(start(input)?) } else { None },
            hold: match input.flag()? {
                true => Some(Hold { bytes: input.option()?, age_ms: input.option()? }),
                false => None,
            },
        })
    }

    fn permission(&self) -> Permission<'_> {
        Permission::on_log(Action::Configure, &self.id.log).on_audit_log_since(FormatLevel::V0_8)
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, _: Context<'_>) -> Applied<Self> {
        let Self { id, mode, to, hold } = self;
        let log = or_refuse!(mirror::find(session, id)?);
        let (of, name) = (log.incarnation, id.name.as_str());
        let found = load(session, of, name)?;
        let exists = found.is_some();
        let refuse = |refused| Ok(Done::refused(Some(&log), refused));
        let held = found.as_ref().is_some_and(|cursor| cursor.hold.is_some());
        let mut cursor = match found {
            Some(cursor) => cursor,
            None => Cursor::new(*mode, log.start_offset, summary(session, of)?.first_claim),
        };
        if cursor.mode != *mode {
            return refuse(wrong_mode(id, cursor.mode));
        }
        let compacted = cursor.covers_compacted(name, log.is_compacted(), session.group.level);
        if !exists {
            cursor.position = offset_of(&log, Start::Oldest, compacted);
        }
        if let Some(to) = to {
            let is_of_group = name.starts_with(KAFKA_PREFIX) && *mode == Mode::Ordered;
            // Such a log refuses the first commit until the group has a cursor.
            let is_queue = log.retained.is_some_and(|it| it.retention.trim_acknowledged);
            let only_creates = is_queue && !exists && *to == Start::Oldest;
            // Only the coordinator knows whether the group has members, whose next commit would undo the move.
            if is_of_group && !only_creates && session.has(FormatLevel::V0_11) {
                let why = "it is the offset of a Kafka group, whose members would overwrite a move. Stop them, \
                           and use `kafka-consumer-groups.sh --reset-offsets` or a Kafka admin client";
                return refuse(Refused::CursorUse { cursor: id.name.clone(), why: why.to_owned() });
            }
            let to = offset_of(&log, *to, compacted);
            if to > log.next_offset {
                return refuse(beyond(id, to, &log));
            }
            let held_until_ms = cursor.held_until_ms();
            cursor.move_to(to);
            if lock::is_lock(session, id, &cursor) {
                cursor.rest_until(held_until_ms);
            }
        }
        cursor.hold = hold.unwrap_or(cursor.hold);
        let holds = i64::from(cursor.hold.is_some()) - i64::from(held);
        if let Err(refused) = count(session, &log, &id.log, (i64::from(!exists), holds), None)? {
            return refuse(refused);
        }
        if to.is_some() || !exists {
            retries::remove(session, of, name)?;
        }
        if to.is_some() {
            crate::mirror::conflicts::resolve(session, &id.log, &log, cursor.position)?;
        }
        let kept = cursor.hold.is_some().then(Bytes::new);
        session.set_row(keys::cursor(HOLD, of, name), kept);
        mirror::mark(session, &log, name, true);
        store(session, of, name, Some(&cursor));
        retention::apply::cursor_changed(session, id.log.as_str(), Some(cursor.position))?;
        Ok(Done::accepted(Some(&log), (of, Box::new(cursor))))
    }
}

/// Deletes a cursor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteCursor {
    pub id: CursorId,
}

answer!(DeleteCursor => CursorDeleted(incarnation: Incarnation, existed: bool));

impl Replicated for DeleteCursor {
    const KINDS: Kinds = &[(DELETE_CURSOR, FormatLevel::V0_7)];

    fn encode(&self, out: &mut impl Output) {
        out.push(DELETE_CURSOR);
        put_id(out, &self.id);
    }

    fn decode(_: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self { id: id(input)? })
    }

    fn permission(&self) -> Permission<'_> {
        let permission = Permission::on_log(Action::Configure, &self.id.log)
            .on_audit_log_since(FormatLevel::V0_8);
        let name = self.id.name.as_str();
        if name.starts_with(KAFKA_PREFIX) {
            permission.or_since(Action::Read, FormatLevel::V0_8)
        } else if decided::is_progress(&self.id) {
            permission.or_since(Action::Append, FormatLevel::V0_9).or_a_publisher(true)
        } else {
            permission
        }
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, context: Context<'_>) -> Applied<Self> {
        let id = &self.id;
        let log = or_refuse!(mirror::find(session, id)?);
        let (of, name) = (log.incarnation, id.name.as_str());
        let found = load(session, of, name)?;
        let exists = found.is_some();
        let refuse = |refused| Ok(Done::refused(Some(&log), refused));
        if let Some(cursor) = &found {
            if let Some(refused) = owner::check(session, id, cursor, context.principal)? {
                return refuse(refused);
            }
            let holds = i64::from(cursor.hold.is_some());
            if let Err(refused) = count(session, &log, &id.log, (-1, -holds), Some(cursor))? {
                return refuse(refused);
            }
            if lock::is_lock(session, id, cursor) {
                lock::keep_lease(session, of, cursor.clone())?;
            }
            retries::remove(session, of, name)?;
            session.set_row(keys::cursor(HOLD, of, name), None);
            mirror::mark(session, &log, name, false);
            store(session, of, name, None);
            retention::apply::cursor_changed(session, id.log.as_str(), None)?;
        }
        Ok(Done::accepted(Some(&log), (of, exists)))
    }
}
