//! The steps of a split, and the check that a command names only logs of its group.

use super::{Phase, Share, joint, read_place, small};
use crate::{
    access::{Action, Permission},
    apply::{Applied, Context, Done, Session},
    codec::{Input, Malformed, Output, owned, put_text, put_varint},
    command::{CommandView, Kinds, Replicated, answer},
    cursor, keys,
    level::FormatLevel,
    limits::{MAX_GROUPS, MAX_RELEASED_LOGS},
    logs,
    mirror::Link,
    outcome::Refused,
    planted,
    types::{GroupId, LogIndex, LogName},
    values::GroupMeta,
    view::{View, ViewError},
};

const ANNOUNCE: u8 = 44;
const WITHDRAW: u8 = 45;
pub(crate) const DIVIDE: u8 = 46;
const ADOPT: u8 = 47;
const RELEASE: u8 = 48;

/// One step of a split. It is refused unless the group has this number and this modulus, so a late or repeated step
/// can't affect another split.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Split {
    pub group: GroupId,
    pub modulus: u32,
    pub step: SplitStep,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SplitStep {
    /// Tells the replicas which logs will move. `force` accepts that logs of one atomic step may be separated.
    /// `heir` is the heir of group 0, or 0. For group 0, that is the child of this split.
    Announce { force: bool, heir: u32 },
    /// Takes back the announcement in this entry.
    Withdraw(LogIndex),
    /// Gives half of the logs away, as announced in this entry. Each replica then copies its state for the child.
    Divide(LogIndex),
    /// Turns such a copy into the child. It is applied to the copy, and never proposed.
    Adopt,
    /// Deletes logs that belong to the other group.
    Release { logs: Vec<LogName>, is_last: bool },
}

answer!(Split => Split(share: Box<Share>));

impl Replicated for Split {
    const KINDS: Kinds = &[
        (ANNOUNCE, FormatLevel::V0_8),
        (WITHDRAW, FormatLevel::V0_8),
        (DIVIDE, FormatLevel::V0_8),
        (ADOPT, FormatLevel::V0_8),
        (RELEASE, FormatLevel::V0_8),
    ];

    fn encode(&self, out: &mut impl Output) {
        out.push(match self.step {
            SplitStep::Announce { .. } => ANNOUNCE,
            SplitStep::Withdraw(_) => WITHDRAW,
            SplitStep::Divide(_) => DIVIDE,
            SplitStep::Adopt => ADOPT,
            SplitStep::Release { .. } => RELEASE,
        });
        put_varint(out, self.group.0.into());
        put_varint(out, self.modulus.into());
        match &self.step {
            SplitStep::Announce { force, heir } => {
                out.push(u8::from(*force));
                put_varint(out, (*heir).into());
            }
            SplitStep::Withdraw(index) | SplitStep::Divide(index) => put_varint(out, index.0),
            SplitStep::Adopt => {}
            SplitStep::Release { logs, is_last } => {
                out.push(u8::from(*is_last));
                put_varint(out, logs.len() as u64);
                logs.iter().for_each(|log| put_text(out, log.as_str()));
            }
        }
    }

    fn decode(kind: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        let (group, modulus) = read_place(input)?;
        let step = match kind {
            ANNOUNCE => SplitStep::Announce { force: input.flag()?, heir: small(input)? },
            WITHDRAW => SplitStep::Withdraw(LogIndex(input.varint()?)),
            DIVIDE => SplitStep::Divide(LogIndex(input.varint()?)),
            ADOPT => SplitStep::Adopt,
            _ => {
                let (is_last, count) = (input.flag()?, input.varint()?);
                if count > MAX_RELEASED_LOGS as u64 {
                    return Err(Malformed("too many logs to release in one step"));
                }
                let logs = (0..count).map(|_| input.log_name()).collect::<Result<_, _>>()?;
                SplitStep::Release { logs, is_last }
            }
        };
        Ok(Self { group, modulus, step })
    }

    fn permission(&self) -> Permission<'_> {
        Permission::on_cluster(Action::Operate).or_a_node()
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, context: Context<'_>) -> Applied<Self> {
        let Self { group, modulus, step } = self;
        let first = Share {
            group: *group,
            modulus: *modulus,
            heir: 0,
            phase: Phase::Whole,
            divided_at: LogIndex(0),
            ancestors: Vec::new(),
        };
        let mut share = session.group.share.clone().unwrap_or_else(|| Box::new(first));
        let refused = |why| Ok(Done::refused(None, why));
        if (share.group, share.modulus) != (*group, *modulus) {
            return refused(Refused::SplitOutOfTurn);
        }
        match (step, share.phase) {
            (SplitStep::Announce { force, heir }, Phase::Whole | Phase::Announced(_))
                if !share.is_emptied() =>
            {
                let is_possible = match group.0 {
                    0 => [0, *modulus].contains(heir),
                    _ => [0, *heir].contains(&share.heir),
                };
                share.heir = *heir;
                if !is_possible || share.child_with(share.residue() + modulus).0 >= MAX_GROUPS {
                    return refused(Refused::SplitOutOfTurn);
                }
                let joint_step = session.row(&keys::joint_step())?.filter(|_| !force);
                if let Some(why) = joint::refusal(joint_step.as_deref(), &session.group)? {
                    return refused(why);
                }
                share.phase = Phase::Announced(context.at.index);
            }
            (SplitStep::Withdraw(index), Phase::Announced(announced)) if *index == announced => {
                if share.has_heir() {
                    share.heir = 0;
                }
                share.phase = Phase::Whole;
            }
            (SplitStep::Divide(index), Phase::Announced(announced)) if *index == announced => {
                // A runner's sequences and proofs are those of the undivided group.
                change_links(session, |link| link.run = 0)?;
                share.modulus *= if share.has_heir() { 1 } else { 2 };
                share.phase = Phase::Divided;
                share.divided_at = context.at.index;
            }
            (SplitStep::Adopt, Phase::Divided) => {
                // The parent keeps the count.
                change_links(session, |link| link.skipped_records = 0)?;
                share.ancestors.push((*group, LogIndex(context.at.index.0 - 1)));
                let child = share.latest_child().expect("a divided group has a child");
                (share.group, share.phase) = (child, Phase::Releasing);
            }
            (SplitStep::Release { logs, is_last }, Phase::Divided | Phase::Releasing) => {
                for log in logs.iter().filter(|log| !share.owns(log.as_str())) {
                    release(session, log)?;
                }
                share.phase = if *is_last { Phase::Whole } else { Phase::Releasing };
            }
            _ => return refused(Refused::SplitOutOfTurn),
        }
        session.group.share = Some(share.clone());
        Ok(Done::accepted(None, share))
    }
}

fn change_links<V: View>(
    session: &mut Session<'_, V>,
    change: fn(&mut Link),
) -> Result<(), ViewError> {
    let mut links = session.links()?.to_vec();
    links.iter_mut().for_each(change);
    session.set_links(links)
}

/// Deletes a log that lives on in another group.
fn release<V: View>(session: &mut Session<'_, V>, name: &LogName) -> Result<(), ViewError> {
    let Some(log) = session.log(name.as_str())?.cloned() else { return Ok(()) };
    let (epoch_floor, name_row) = (session.group.epoch_floor, keys::name(log.incarnation));
    let name_of_incarnation = session.row(&name_row)?;
    if log.mirroring.copy.is_some() {
        cursor::mirror::forget_local_marks(session, log.incarnation)?;
    }
    logs::remove(session, name.as_str(), &log)?;
    session.group.epoch_floor = epoch_floor;
    // Without it, reads would refuse the log's positions as those of a deleted log.
    session.set_row(name_row, name_of_incarnation);
    Ok(())
}

/// The refusal of a command that names a log of another group.
pub(crate) fn check_owner(group: &GroupMeta, command: &CommandView<'_>) -> Option<Refused> {
    let share = group.share.as_ref()?;
    match command {
        _ if planted::is("parent_accepts_moved_log") => None,
        CommandView::As { command, .. } => check_owner(group, command),
        // They name patterns, which may match logs of any group.
        CommandView::ChangeLink(_)
        | CommandView::HoldNewLogs(_)
        | CommandView::ReportArchive(_) => None,
        _ => {
            command.permission().logs().find(|log| !share.owns(log)).map(owned).map(Refused::Moved)
        }
    }
}
