//! The first command of a group that is restored in place (docs/adr/0041).

use crate::{
    access::{Action, Permission},
    apply::{Applied, Context, Done, Session},
    codec::{Input, Malformed, Output, put_varint},
    command::{Kinds, Replicated, answer},
    copy::{self, LEAP},
    cursor, keys,
    level::FormatLevel,
    mirror,
    split::Share,
    types::{LogIndex, TimestampMs, WriterEpoch},
    view::{View, ViewError},
};

const FORK: u8 = 70;

/// Forks every log, so that nothing that the lost replicas have granted is valid any more. It is
/// applied to a copy of a state, and never proposed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForkGroup {
    pub time: TimestampMs,
    /// Set if no replica has survived. The state is then that of group 0, which has the principals
    /// and the links, and it becomes the group with this share.
    pub share: Option<Box<Share>>,
}

answer!(ForkGroup => Forked(index: LogIndex));

impl Replicated for ForkGroup {
    const KINDS: Kinds = &[(FORK, FormatLevel::V0_10)];

    fn encode(&self, out: &mut impl Output) {
        out.push(FORK);
        put_varint(out, self.time.0);
        out.push(u8::from(self.share.is_some()));
        if let Some(share) = &self.share {
            share.encode_to(out);
        }
    }

    fn decode(_: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        let time = TimestampMs(input.varint()?);
        let share = input.flag()?.then(|| Share::read(input)).transpose()?;
        Ok(Self { time, share: share.map(Box::new) })
    }

    fn permission(&self) -> Permission<'_> {
        Permission::on_cluster(Action::Admin).or_a_node()
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, context: Context<'_>) -> Applied<Self> {
        if let Some(share) = &self.share {
            session.group.share = Some(share.clone());
            session.set_row(keys::placement(), None);
            forget_history(session)?;
        }
        self.fork_logs(session, context)?;
        mirror::restart_copies(session, context)?;
        Ok(Done::accepted(None, context.at.index))
    }
}

impl ForkGroup {
    fn fork_logs<V: View>(
        &self,
        session: &mut Session<'_, V>,
        context: Context<'_>,
    ) -> Result<(), ViewError> {
        let mut logs = Vec::new();
        for name in session.names_around(std::iter::once(""))? {
            let log = session.log(name.as_str())?.cloned();
            logs.extend(log.map(|log| (name, log)));
        }
        let epochs = logs.iter().filter_map(|(_, log)| log.writer_epoch.map(|epoch| epoch.0));
        let floor = epochs.fold(session.group.epoch_floor, u64::max).saturating_add(LEAP);
        session.group.epoch_floor = floor;
        for (name, mut log) in logs {
            cursor::mirror::leap_claims(session, log.incarnation)?;
            // A mirror's copy and an unfinished restore get the same records again.
            if log.mirroring.copy.is_some() || log.copying.is_some() {
                continue;
            }
            let seed = [context.at.term.0, self.time.0, log.incarnation.0].map(u64::to_le_bytes);
            log.lineage = log.lineage.forked(log.shown(), log.next_offset).dated(self.time);
            log.mirroring.shown = Some(copy::incarnation_from(&seed.concat()));
            log.writer_epoch = log.writer_epoch.map(|_| WriterEpoch(floor.saturating_add(1)));
            session.set_log(name.as_str(), Some(log));
        }
        Ok(())
    }
}

/// The group may descend from group 0. A mirror that found its last point among these terms would
/// conclude that the logs were deleted, and delete its copies.
fn forget_history<V: View>(session: &mut Session<'_, V>) -> Result<(), ViewError> {
    let last = session.group.applied.unwrap_or_default().index;
    for key in session.scan(&keys::term(LogIndex(0)), &keys::term(last))?.into_keys() {
        session.set_row(key, None);
    }
    Ok(())
}
