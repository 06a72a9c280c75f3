//! The commands about a group as a whole.

use crate::{
    access::{Action, Permission},
    apply::{Applied, Context, Done, Session},
    clock::{GroupClock, UNSETTLED},
    codec::{Input, Malformed, Output, put_text},
    command::{Kinds, Replicated, Request, answer},
    level::{FormatLevel, Newer, UNRELEASED},
    limits::MAX_VERSION_BYTES,
    outcome::Accepted,
    split::ties,
    types::{LogIndex, TimestampMs},
    view::{View, ViewError},
};

const MARK: u8 = 6;
/// Groups of the first level apply it too: it is how they leave that level.
pub(crate) const RAISE: u8 = 8;
const SEAL: u8 = 23;
const ACCEPT_TIME: u8 = 66;

/// Records the digests at this log index, for comparison between replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MarkDigest;

answer!(MarkDigest => Marked(index: LogIndex));

impl Replicated for MarkDigest {
    const KINDS: Kinds = &[(MARK, FormatLevel::FIRST)];

    fn encode(&self, out: &mut impl Output) {
        out.push(MARK);
    }

    fn decode(_: u8, _: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self)
    }

    fn permission(&self) -> Permission<'_> {
        Permission::on_cluster(Action::Operate).or_a_node()
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, context: Context<'_>) -> Applied<Self> {
        session.mark(context.at.index)?;
        Ok(Done::accepted(None, context.at.index))
    }
}

/// Changes nothing. It states that the entries up to an index are committed, so a replica that has it on disk
/// applies them at its next start without a leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seal {
    pub upto: LogIndex,
}

impl Request for Seal {
    type Answer = ();

    fn accepted((): ()) -> Accepted {
        Accepted::Sealed
    }

    fn answer(accepted: Accepted) -> Option<()> {
        (accepted == Accepted::Sealed).then_some(())
    }
}

impl Replicated for Seal {
    const KINDS: Kinds = &[(SEAL, FormatLevel::V0_8)];

    fn encode(&self, out: &mut impl Output) {
        out.push(SEAL);
        out.extend_from_slice(&self.upto.0.to_le_bytes());
    }

    fn decode(_: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self { upto: LogIndex(input.u64()?) })
    }

    fn permission(&self) -> Permission<'_> {
        Permission::on_cluster(Action::Operate).or_a_node()
    }

    fn apply<V: View>(&self, _: &mut Session<'_, V>, _: Context<'_>) -> Applied<Self> {
        Ok(Done::accepted(None, ()))
    }
}

/// Raises the group's format level ([`crate::level`]), which never falls. Every member must be able to apply the
/// new level: one that can't stops at this command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaiseLevel {
    pub level: FormatLevel,
    /// The first version that can apply it; at most [`MAX_VERSION_BYTES`].
    pub version: String,
}

answer!(RaiseLevel => Raised(level: FormatLevel));

impl Replicated for RaiseLevel {
    const KINDS: Kinds = &[(RAISE, FormatLevel::V0_7)];

    fn encode(&self, out: &mut impl Output) {
        assert!(self.version.len() <= MAX_VERSION_BYTES, "a version is a few bytes");
        out.push(RAISE);
        out.extend_from_slice(&self.level.0.to_le_bytes());
        put_text(out, &self.version);
    }

    fn decode(_: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        let (level, version) = (FormatLevel(input.u32()?), input.text()?);
        if version.len() > MAX_VERSION_BYTES {
            return Err(Malformed("a version that is too long"));
        }
        Ok(Self { level, version: version.to_owned() })
    }

    fn permission(&self) -> Permission<'_> {
        Permission::on_cluster(Action::Operate).or_a_node()
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, context: Context<'_>) -> Applied<Self> {
        let (level, version) = (self.level, &self.version);
        if level > FormatLevel::HIGHEST {
            let (what, install) = (format!("format level {level}"), version.to_owned());
            return Err(Newer { what, install }.into());
        }
        if level > session.group.level && level.version().is_none() {
            return Err(ViewError::corrupt(format!("the raise to level {level}"), UNRELEASED.0));
        }
        let group = &mut session.group;
        let earlier_level = group.level;
        if group.level < FormatLevel::V0_7 && level >= FormatLevel::V0_7 {
            // Neither this entry nor those in flight have a tenure. Release 0.7.0 took this entry's term, and
            // its entries must lead to the same state.
            let term = if level >= FormatLevel::V0_8 { UNSETTLED } else { context.at.term };
            // A new group has dated nothing, so an earlier leader's wrong clock can be forgotten.
            let is_new = level >= FormatLevel::V0_10 && group.logs == 0;
            let start = if is_new { session.wall } else { group.log_time };
            group.clock = GroupClock::starting(start, term);
        }
        if level > group.level {
            (group.level, group.version) = (level, version.to_owned());
        }
        session.recount_stored(earlier_level)?;
        ties::record::begin(session, earlier_level)?;
        crate::mirror::site_local::release_copies(session, earlier_level)?;
        crate::table::compaction::moves::begin_all(session, earlier_level)?;
        crate::retention::lock::adopt_all(session, earlier_level)?;
        Ok(Done::accepted(None, session.group.level))
    }
}

/// Moves the group's clock forward by more than [`MAX_JUMP_MS`](crate::clock::MAX_JUMP_MS). The jump counts in no age.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AcceptTime {
    /// A time on which the nodes have agreed, and which an operator has confirmed.
    pub time: TimestampMs,
}

answer!(AcceptTime => TimeAccepted(now: TimestampMs));

impl Replicated for AcceptTime {
    const KINDS: Kinds = &[(ACCEPT_TIME, FormatLevel::V0_10)];

    fn encode(&self, out: &mut impl Output) {
        out.push(ACCEPT_TIME);
        out.extend_from_slice(&self.time.0.to_le_bytes());
    }

    fn decode(_: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self { time: TimestampMs(input.u64()?) })
    }

    fn permission(&self) -> Permission<'_> {
        Permission::on_cluster(Action::Operate)
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, _: Context<'_>) -> Applied<Self> {
        let skipped_ms = session.group.clock.accept(self.time);
        session.clock_moved(skipped_ms);
        Ok(Done::accepted(None, session.now()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        apply::ApplyItem,
        entry::EntryBuilder,
        memory::Memory,
        types::{LogPoint, Term},
    };

    #[test]
    fn a_raise_to_a_level_between_the_released_ones_stops_apply() {
        let mut entry = EntryBuilder::new();
        entry.push(&RaiseLevel { level: FormatLevel(5), version: "0.5.0".to_owned() }.into());
        let item = ApplyItem {
            at: LogPoint { term: Term(1), index: LogIndex(1) },
            payload: Some(entry.finish(TimestampMs(1000))),
            membership: None,
        };
        let error = Memory::new().apply(&[item]).expect_err("this build lacks its rules");
        assert_eq!(error, ViewError::corrupt("the raise to level 5", UNRELEASED.0));
    }
}
