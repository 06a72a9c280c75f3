//! Which logs a group owns, and how it hands half of them to a new group (docs/adr/0026).
//!
//! A group owns the logs whose routing key has `crc32c(key) % modulus == group`. A split doubles the modulus: the
//! *parent* keeps its number, and the *child* gets that number plus the old modulus. The child begins as a copy of the
//! parent's whole state, and then each of them releases the logs of the other.
//!
//! For placement, group 0 is split in another way: its child, the *heir*, gets all logs but the audit log. That takes the
//! place of its next ordinary split, so the heir's number is the modulus. Later groups have numbers that are one higher.

pub(crate) mod commands;
pub(crate) mod joint;
pub mod ties;

use crate::{
    access::AUDIT_LOG,
    codec::{Input, Malformed, Output, put_varint},
    limits::MAX_GROUPS,
    types::{GroupId, LogIndex},
};

/// The hash that selects a log's group. It is that of `quorate_proto::route`, and must never change.
#[must_use]
pub fn routing_hash(name: &str) -> u32 {
    if name == AUDIT_LOG {
        return 0;
    }
    let tag = name.split_once('{').and_then(|(_, rest)| rest.split_once('}'));
    let key = tag.map(|(tag, _)| tag).filter(|tag| !tag.is_empty()).unwrap_or(name);
    crc32c::crc32c(key.as_bytes())
}

/// How far a group's latest split is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// It stores only its own logs, and may be split.
    Whole,
    /// A split was announced in this entry. All logs are still its own.
    Announced(LogIndex),
    /// It was divided, and the child may not have a quorum yet.
    Divided,
    /// It still stores logs of the other group.
    Releasing,
}

/// A group's part of the routing keys. A group has none until its first split is announced, and owns every log that
/// it is asked about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Share {
    pub group: GroupId,
    pub modulus: u32,
    /// The heir of group 0, if it was announced before or with this group's latest split; otherwise 0.
    pub heir: u32,
    pub phase: Phase,
    /// The entry that last divided this group or its parent; 0 if none has.
    pub divided_at: LogIndex,
    /// The groups that it descends from, oldest first, each with the last entry that they have in common.
    pub ancestors: Vec<(GroupId, LogIndex)>,
}

impl Share {
    /// What the hashes of its logs leave when divided by the modulus.
    #[must_use]
    pub fn residue(&self) -> u32 {
        match self.group.0 {
            group if group == self.heir => 0,
            group => group - u32::from(self.heir > 0 && group > self.heir),
        }
    }

    /// The number of the group that a split adds for this residue.
    pub(crate) fn child_with(&self, residue: u32) -> GroupId {
        GroupId(residue + u32::from(self.heir > 0 && residue >= self.heir))
    }

    /// Whether this is group 0, and its heir was announced.
    pub(crate) fn has_heir(&self) -> bool {
        self.group.0 == 0 && self.heir > 0
    }

    /// Whether this is group 0, and its heir has the logs.
    #[must_use]
    pub fn is_emptied(&self) -> bool {
        self.has_heir() && !matches!(self.phase, Phase::Announced(_))
    }

    #[must_use]
    pub fn owns(&self, log: &str) -> bool {
        match log {
            AUDIT_LOG => self.group.0 == 0,
            _ => !self.is_emptied() && routing_hash(log) % self.modulus == self.residue(),
        }
    }

    /// Whether an announced split would move this log.
    #[must_use]
    pub fn is_about_to_move(&self, log: &str) -> bool {
        matches!(self.phase, Phase::Announced(_))
            && (self.has_heir() || routing_hash(log) % (2 * self.modulus) != self.residue())
    }

    /// The child of the latest split that it took part in, which may be this group itself.
    #[must_use]
    pub fn latest_child(&self) -> Option<GroupId> {
        if self.is_emptied() || (self.group.0, self.modulus) == (self.heir, self.heir) {
            return Some(GroupId(self.heir));
        }
        let half = self.modulus / 2;
        let within = self.residue().checked_rem(half).filter(|_| self.divided_at > LogIndex(0))?;
        Some(self.child_with(within + half))
    }

    /// Whether it has applied the division that added `child`, which is one of its children.
    #[must_use]
    pub fn has_added(&self, child: GroupId) -> bool {
        self.latest_child() >= Some(child)
    }

    /// The last entry that it has in common with `other`, if that is one of its ancestors.
    #[must_use]
    pub fn last_common_entry(&self, other: GroupId) -> Option<LogIndex> {
        self.ancestors.iter().find(|(group, _)| *group == other).map(|(_, index)| *index)
    }

    /// The first entry of its own, if it is a child. Each replica makes that entry itself, and no Raft log has it.
    #[must_use]
    pub fn first_entry(&self) -> Option<LogIndex> {
        self.ancestors.last().map(|(_, common)| LogIndex(common.0 + 1))
    }

    pub(crate) fn encode_to(&self, out: &mut impl Output) {
        let (phase, announced) = match self.phase {
            Phase::Whole => (0, 0),
            Phase::Announced(index) => (1, index.0),
            Phase::Divided => (2, 0),
            Phase::Releasing => (3, 0),
        };
        let (group, modulus) = (self.group.0.into(), self.modulus.into());
        let ancestors = self.ancestors.len() as u64;
        for number in
            [group, modulus, self.heir.into(), phase, announced, self.divided_at.0, ancestors]
        {
            put_varint(out, number);
        }
        for (group, index) in &self.ancestors {
            put_varint(out, group.0.into());
            put_varint(out, index.0);
        }
    }

    pub(crate) fn read(input: &mut Input<'_>) -> Result<Self, Malformed> {
        let (group, modulus) = read_place(input)?;
        let heir = small(input)?;
        let phase = match (input.varint()?, input.varint()?) {
            (0, 0) => Phase::Whole,
            (1, index) => Phase::Announced(LogIndex(index)),
            (2, 0) => Phase::Divided,
            (3, 0) => Phase::Releasing,
            _ => return Err(Malformed("no phase of a split")),
        };
        let (divided_at, mut ancestors) = (LogIndex(input.varint()?), Vec::new());

        for _ in 0..input.varint()? {
            ancestors.push((GroupId(small(input)?), LogIndex(input.varint()?)));
        }
        Ok(Self { group, modulus, heir, phase, divided_at, ancestors })
    }
}

/// A group's number or a modulus.
fn small(input: &mut Input<'_>) -> Result<u32, Malformed> {
    let number = u32::try_from(input.varint()?).ok().filter(|number| *number < 2 * MAX_GROUPS);
    number.ok_or(Malformed("more groups than a cluster can have"))
}

fn read_place(input: &mut Input<'_>) -> Result<(GroupId, u32), Malformed> {
    match (small(input)?, small(input)?) {
        (group, modulus) if group <= modulus && modulus > 0 => Ok((GroupId(group), modulus)),
        _ => Err(Malformed("a group that is above its modulus")),
    }
}
