//! The stored form of cursors.

use bytes::Bytes;

use super::{Claim, Commit, Cursor, Hold, Missed, Mode, Offset, Piece, Span, pieces::Status};
use crate::{
    access::PrincipalName,
    codec::{Input, Malformed, put_option, put_text, put_varint},
    types::LogName,
};

/// Number of the forms ([`crate::level`]).
const FORM: u8 = 1;

/// A cursor that remembers states.
const FORM_STATES: u8 = 2;

/// The same, perhaps with no states, and dead letters after them.
const FORM_DEAD_LETTERS: u8 = 3;

/// The same, perhaps with no dead letters, and a commit after them.
const FORM_COMMIT: u8 = 4;

/// Precedes another form if the cursor's last worker reads compacted records.
const FORM_COMPACTED: u8 = 5;

/// Precedes the name of the cursor's owner, and then any of the other forms.
const FORM_OWNED: u8 = 6;

/// A [`Summary`] with the end of a deleted lock's lease.
const SUMMARY_FORM_LOCK: u8 = 2;

/// The row about all cursors of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Summary {
    pub cursors: u64,
    /// Those that keep records.
    pub holding: u64,
    /// New cursors number their claims from here on: a worker of a deleted cursor may still acknowledge.
    pub first_claim: u64,
    /// Until when the holder of the log's lock may work, if the lock's cursor was deleted. Otherwise 0.
    pub lock_held_until_ms: u64,
}

impl Summary {
    pub(crate) fn encode(self) -> Vec<u8> {
        let form = if self.lock_held_until_ms > 0 { SUMMARY_FORM_LOCK } else { FORM };
        let mut out = vec![form];
        put_varint(&mut out, self.cursors);
        put_varint(&mut out, self.holding);
        put_varint(&mut out, self.first_claim);
        if form == SUMMARY_FORM_LOCK {
            put_varint(&mut out, self.lock_held_until_ms);
        }
        out
    }

    pub(crate) fn decode(row: &[u8]) -> Result<Self, Malformed> {
        let mut input = Input(row);
        let form = row.first().map_or(FORM, |form| (*form).clamp(FORM, SUMMARY_FORM_LOCK));
        input.version(form)?;
        let this = Self {
            cursors: input.varint()?,
            holding: input.varint()?,
            first_claim: input.varint()?,
            lock_held_until_ms: if form == SUMMARY_FORM_LOCK { input.varint()? } else { 0 },
        };
        input.end()?;
        Ok(this)
    }
}

fn put_status(out: &mut Vec<u8>, status: Status) {
    let (kind, number) = match status {
        Status::Done => (0, 0),
        Status::Held(claim) => (1, claim),
        Status::Back(at) => (2, at),
    };
    out.push(kind);
    put_varint(out, number);
}

fn status(input: &mut Input<'_>) -> Result<Status, Malformed> {
    let (kind, number) = (input.u8()?, input.varint()?);
    match kind {
        0 => Ok(Status::Done),
        1 => Ok(Status::Held(number)),
        2 => Ok(Status::Back(number)),
        _ => Err(Malformed("a record status that this build does not know")),
    }
}

impl Cursor {
    /// The stored form.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let form = match (&self.dead_letters, self.stored_alone.is_empty()) {
            _ if self.commit.is_some() => FORM_COMMIT,
            (Some(_), _) => FORM_DEAD_LETTERS,
            (None, false) => FORM_STATES,
            (None, true) => FORM,
        };
        let mut out = Vec::new();
        if let Some(owner) = &self.owner {
            out.push(FORM_OWNED);
            put_text(&mut out, owner.as_str());
        }
        out.extend(self.takes_compacted.then_some(FORM_COMPACTED));
        out.extend([form, u8::from(self.mode == Mode::Shared)]);
        let numbers = [
            self.position.0,
            self.next_claim,
            u64::from(self.deliveries),
            self.rests_until_ms,
            self.missed_records,
        ];
        numbers.iter().for_each(|number| put_varint(&mut out, *number));
        put_option(&mut out, self.hold.bytes);
        put_option(&mut out, self.hold.age_ms);
        out.push(u8::from(self.missed.is_some()));
        if let Some(Missed { span, records, since }) = self.missed {
            for number in [span.from.0, span.to.0, records, since] {
                put_varint(&mut out, number);
            }
        }
        put_varint(&mut out, self.claims.len() as u64);
        for claim in &self.claims {
            put_varint(&mut out, claim.number);
            put_varint(&mut out, claim.expires_ms);
            out.extend_from_slice(&claim.attempt);
            put_text(&mut out, &claim.worker);
        }
        put_varint(&mut out, self.pieces.len() as u64);
        for piece in &self.pieces {
            put_varint(&mut out, piece.span.records());
            put_varint(&mut out, u64::from(piece.deliveries));
            put_status(&mut out, piece.status);
        }
        put_varint(&mut out, self.lost.len() as u64);
        self.lost.iter().for_each(|number| put_varint(&mut out, *number));
        put_varint(&mut out, self.state.len() as u64);
        out.extend_from_slice(&self.state);
        if form != FORM {
            put_varint(&mut out, self.stored_alone.len() as u64);
            out.extend(self.stored_alone.iter().flat_map(|digest| digest.to_le_bytes()));
        }
        if form == FORM_COMMIT {
            out.push(u8::from(self.dead_letters.is_some()));
        }
        if let Some((count, log)) = &self.dead_letters {
            put_varint(&mut out, *count);
            put_text(&mut out, log.as_str());
        }
        if let Some(Commit { epoch, past_end }) = self.commit {
            put_varint(&mut out, epoch);
            put_option(&mut out, past_end.map(|offset| offset.0));
        }
        out
    }

    /// Reads the stored form.
    ///
    /// # Errors
    /// [`Malformed`] if it is damaged, or of a form that this build does not know.
    pub fn decode(row: &[u8]) -> Result<Self, Malformed> {
        let [FORM_OWNED, rest @ ..] = row else { return Self::decode_without_owner(row) };
        let mut input = Input(rest);
        let owner = PrincipalName::new(input.text()?);
        let owner = owner.map_err(|_| Malformed("no valid name of a principal"))?;
        Ok(Self { owner: Some(owner), ..Self::decode_without_owner(input.0)? })
    }

    fn decode_without_owner(row: &[u8]) -> Result<Self, Malformed> {
        const RANGE: Malformed = Malformed("a number of a cursor beyond its range");
        let takes_compacted = row.first() == Some(&FORM_COMPACTED);
        let row = &row[usize::from(takes_compacted)..];
        let mut input = Input(row);
        let form = row.first().map_or(FORM, |form| (*form).clamp(FORM, FORM_COMMIT));
        input.version(form)?;
        let mode = match input.u8()? {
            0 => Mode::Ordered,
            1 => Mode::Shared,
            _ => return Err(Malformed("a kind of cursor that this build does not know")),
        };
        let short = |number: u64| u32::try_from(number).map_err(|_| RANGE);
        let mut this = Self::new(mode, Offset(input.varint()?), 0);
        this.takes_compacted = takes_compacted;
        this.next_claim = input.varint()?;
        this.deliveries = short(input.varint()?)?;
        this.rests_until_ms = input.varint()?;
        this.missed_records = input.varint()?;
        this.hold = Hold { bytes: input.option()?, age_ms: input.option()? };
        if input.u8()? != 0 {
            let span = Span { from: Offset(input.varint()?), to: Offset(input.varint()?) };
            if span.from > span.to {
                return Err(RANGE);
            }
            this.missed = Some(Missed { span, records: input.varint()?, since: input.varint()? });
        }
        for _ in 0..input.varint()? {
            let (number, expires_ms, attempt) = (input.varint()?, input.varint()?, input.array()?);
            this.claims.push(Claim { number, expires_ms, attempt, worker: input.text()?.into() });
        }
        for _ in 0..input.varint()? {
            let from = this.next();
            let to = from.0.checked_add(input.varint()?).ok_or(RANGE)?;
            let (deliveries, status) = (short(input.varint()?)?, status(&mut input)?);
            this.pieces.push(Piece { span: Span { from, to: Offset(to) }, status, deliveries });
        }
        for _ in 0..input.varint()? {
            this.lost.push(input.varint()?);
        }
        let state = usize::try_from(input.varint()?).map_err(|_| RANGE)?;
        this.state = Bytes::copy_from_slice(input.bytes(state)?);
        if form != FORM {
            let count = input.varint()?;
            if count > super::state::REMEMBERED as u64 || count == 0 && form == FORM_STATES {
                return Err(RANGE);
            }
            this.stored_alone = (0..count).map(|_| input.u64()).collect::<Result<_, _>>()?;
        }
        if form == FORM_DEAD_LETTERS || form == FORM_COMMIT && input.flag()? {
            let (count, log) = (input.varint()?, LogName::new(input.text()?));
            this.dead_letters =
                Some((count, log.map_err(|_| Malformed("no valid name of a log"))?));
        }
        if form == FORM_COMMIT {
            let (epoch, past_end) = (input.varint()?, input.option()?.map(Offset));
            if mode != Mode::Ordered || past_end.is_some_and(|offset| offset <= this.position) {
                return Err(RANGE);
            }
            this.commit = Some(Commit { epoch, past_end });
        }
        input.end()?;
        Ok(this)
    }
}
