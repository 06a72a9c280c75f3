//! The command that changes a link.

use super::{Link, LinkKey, LinkLimits, Moment, Notice, Role, audit, contact, notes};
use crate::{
    access::{Action, Permission},
    apply::{Applied, Context, Session},
    codec::{Input, Malformed, Output, put_option, put_varint},
    command::{Kinds, Replicated, answer},
    level::FormatLevel,
    limits::MAX_COPIED_NUMBER,
    outcome::Appended,
    types::{Incarnation, LogIndex, Offset, TimestampMs, WriterEpoch},
    view::View,
};

const CHANGE_LINK: u8 = 30;
/// [`CHANGE_LINK`], with topics' patterns and the changes from [`LinkChange::Extend`] on.
const CHANGE_LINK_TOPICS: u8 = 64;
/// [`CHANGE_LINK_TOPICS`], with [`LinkChange::Suspend`].
const SUSPEND_BOUND: u8 = 79;
/// [`CHANGE_LINK_TOPICS`], with [`LinkChange::ChangeLimits`].
const CHANGE_LIMITS: u8 = 89;

/// Changes the group's part of a link. Each change may be repeated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeLink {
    pub key: LinkKey,
    pub change: LinkChange,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkChange {
    Create {
        peer: [u8; 16],
        role: Role,
        limits: LinkLimits,
    },
    /// Earlier runners can write nothing more.
    StartRun,
    /// Makes this site a copy.
    Seal {
        term: u64,
    },
    /// Makes a complete copy the source.
    Open {
        term: u64,
        epoch_floor: WriterEpoch,
    },
    /// Makes a copy the source, whatever it lacks.
    Promote {
        term: u64,
    },
    /// The peer has saved what it lost.
    Rejoined {
        term: u64,
    },
    SetLimits(LinkLimits),
    /// Sets the limits that are given, and keeps the other. 0 removes a limit, and also a suspended bound on loss.
    ChangeLimits {
        max_loss_ms: Option<u64>,
        max_age_ms: Option<u64>,
    },
    /// The mirror has everything up to this entry, which was made at this moment.
    Confirm {
        index: LogIndex,
        at: Moment,
    },
    Delete,
    /// Gives the link the patterns of the command's key, which add to its own.
    Extend,
    /// Tells a copy about the other site.
    Notify(Notice),
    /// The runner with this number has found that the source went back in time.
    Diverge {
        run: u64,
    },
    /// Keeps the role, with this peer and in a higher term.
    Follow {
        peer: [u8; 16],
        term: u64,
    },
    /// The promoted log that is stored under this number agrees with the old site only below `end`.
    LowerFork {
        log: Incarnation,
        end: Offset,
    },
    /// Deletes a link whose old site has not rejoined, and remembers it.
    Retire,
    /// Brings back the retired link to this peer.
    Revive {
        peer: [u8; 16],
    },
    /// This bound on loss applies once the mirror has caught up, unless one is in force. 0: none does.
    Suspend {
        max_loss_ms: u64,
    },
}

impl LinkChange {
    /// Whether it only begins or ends a run, so that [`super::runner`] decides who may make it.
    pub(super) fn is_of_runner(self) -> bool {
        matches!(self, Self::StartRun | Self::Diverge { .. })
    }
}

impl ChangeLink {
    /// Whether it needs [`FormatLevel::V0_9`].
    #[must_use]
    fn concerns_topics(&self) -> bool {
        matches!(
            self.change,
            LinkChange::Extend
                | LinkChange::Notify(_)
                | LinkChange::Diverge { .. }
                | LinkChange::Follow { .. }
                | LinkChange::LowerFork { .. }
                | LinkChange::Retire
                | LinkChange::Revive { .. }
        ) || self.key.topics().next().is_some()
    }
}

answer!(ChangeLink => LinkChanged(link: Option<Box<Link>>, renamed: Vec<Incarnation>, audited: Vec<Appended>));

/// An epoch, a claim number or a term from another site. The rest of the range is left for this site to count on.
pub(super) fn copied_number(number: u64) -> Result<u64, Malformed> {
    (number <= MAX_COPIED_NUMBER).then_some(number).ok_or(Malformed("a number above 2^63"))
}

impl Replicated for ChangeLink {
    const KINDS: Kinds = &[
        (CHANGE_LINK, FormatLevel::V0_8),
        (CHANGE_LINK_TOPICS, FormatLevel::V0_9),
        (SUSPEND_BOUND, FormatLevel::V0_10),
        (CHANGE_LIMITS, FormatLevel::V0_11),
    ];

    fn encode(&self, out: &mut impl Output) {
        out.push(match self.change {
            LinkChange::Suspend { .. } => SUSPEND_BOUND,
            LinkChange::ChangeLimits { .. } => CHANGE_LIMITS,
            _ if self.concerns_topics() => CHANGE_LINK_TOPICS,
            _ => CHANGE_LINK,
        });
        self.key.encode(out);
        let (kind, numbers): (u8, &[u64]) = match self.change {
            LinkChange::Create { .. } => (0, &[]),
            LinkChange::StartRun => (1, &[]),
            LinkChange::Seal { term } => (2, &[term]),
            LinkChange::Open { term, epoch_floor } => (3, &[term, epoch_floor.0]),
            LinkChange::Promote { term } => (4, &[term]),
            LinkChange::Rejoined { term } => (5, &[term]),
            LinkChange::SetLimits(limits) => (6, &[limits.max_loss_ms, limits.max_age_ms]),
            LinkChange::Confirm { index, at } => (7, &[index.0, at.clock.0, at.led_ms]),
            LinkChange::Delete => (8, &[]),
            LinkChange::Extend => (9, &[]),
            LinkChange::Diverge { run } => (20, &[run]),
            LinkChange::Follow { term, .. } => (21, &[term]),
            LinkChange::LowerFork { log, end } => (22, &[log.0, end.0]),
            LinkChange::Retire => (23, &[]),
            LinkChange::Revive { .. } => (24, &[]),
            LinkChange::Notify(notice) => (30, &[notice as u64]),
            LinkChange::Suspend { max_loss_ms } => (40, &[max_loss_ms]),
            LinkChange::ChangeLimits { .. } => (41, &[]),
        };
        out.push(kind);
        numbers.iter().for_each(|number| put_varint(out, *number));
        if let LinkChange::Follow { peer, .. } | LinkChange::Revive { peer } = self.change {
            out.extend_from_slice(&peer);
        }
        if let LinkChange::ChangeLimits { max_loss_ms, max_age_ms } = self.change {
            put_option(out, max_loss_ms);
            put_option(out, max_age_ms);
        }
        if let LinkChange::Create { peer, role, limits } = self.change {
            out.extend_from_slice(&peer);
            role.encode(out);
            limits.encode(out);
        }
    }

    fn decode(kind: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        let key = LinkKey::read(input, kind != CHANGE_LINK)?;
        let number = |input: &mut Input<'_>| copied_number(input.varint()?);
        let change = match input.u8()? {
            0 => LinkChange::Create {
                peer: input.array()?,
                role: Role::read(input)?,
                limits: LinkLimits::read(input)?,
            },
            1 => LinkChange::StartRun,
            2 => LinkChange::Seal { term: number(input)? },
            3 => {
                LinkChange::Open { term: number(input)?, epoch_floor: WriterEpoch(number(input)?) }
            }
            4 => LinkChange::Promote { term: number(input)? },
            5 => LinkChange::Rejoined { term: number(input)? },
            6 => LinkChange::SetLimits(LinkLimits::read(input)?),
            7 => LinkChange::Confirm {
                index: LogIndex(input.varint()?),
                at: Moment { clock: TimestampMs(input.varint()?), led_ms: input.varint()? },
            },
            8 => LinkChange::Delete,
            9 if kind == CHANGE_LINK_TOPICS => LinkChange::Extend,
            20 if kind == CHANGE_LINK_TOPICS => LinkChange::Diverge { run: input.varint()? },
            21 if kind == CHANGE_LINK_TOPICS => {
                LinkChange::Follow { term: number(input)?, peer: input.array()? }
            }
            22 if kind == CHANGE_LINK_TOPICS => LinkChange::LowerFork {
                log: Incarnation(input.varint()?),
                end: Offset(input.varint()?),
            },
            23 if kind == CHANGE_LINK_TOPICS => LinkChange::Retire,
            24 if kind == CHANGE_LINK_TOPICS => LinkChange::Revive { peer: input.array()? },
            30 if kind == CHANGE_LINK_TOPICS => {
                LinkChange::Notify(Notice::with_number(input.varint()?)?)
            }
            40 if kind == SUSPEND_BOUND => LinkChange::Suspend { max_loss_ms: input.varint()? },
            41 if kind == CHANGE_LIMITS => LinkChange::ChangeLimits {
                max_loss_ms: input.option()?,
                max_age_ms: input.option()?,
            },
            _ => return Err(Malformed("a change of a link that this build does not know")),
        };
        Ok(Self { key, change })
    }

    fn permission(&self) -> Permission<'_> {
        let logs = self.key.patterns.iter().map(|pattern| (Action::Replicate, Some(&**pattern)));
        if self.change.is_of_runner() {
            return Permission::all(logs).or_any_since(FormatLevel::V0_10);
        }
        // A group has few links, so they are the operator's to hand out.
        let counted = matches!(
            self.change,
            LinkChange::Create { .. }
                | LinkChange::Delete
                | LinkChange::Follow { .. }
                | LinkChange::Retire
        );
        Permission::all(logs.chain(counted.then_some((Action::Operate, None))))
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, context: Context<'_>) -> Applied<Self> {
        let before = session.links()?.iter().find(|link| link.key.name == self.key.name).cloned();
        let done = super::roles::apply(session, context, self)?;
        let mut audited = Vec::new();
        if let Ok((after, _)) = &done.result
            && session.has(FormatLevel::V0_9)
        {
            if let Some(link) = after {
                contact::follow(session, context, self.change, before.as_ref(), link)?;
                super::conflicts::follow(session, link)?;
                notes::follow(session, self.change, before.as_ref(), link);
                super::recovery::follow(session, context, self.change, before.as_ref(), link)?;
            }
            super::ended::follow(session, before.as_ref(), after.as_deref())?;
            audited = audit::record(session, context, before.as_ref(), after.as_deref())?;
        }
        Ok(done.map(|(link, renamed)| (link, renamed, audited)))
    }
}
