//! A group's part of a link between two clusters, and the rows that belong to it.

use crate::{
    access::{AUDIT_LOG, Logs},
    codec::{Input, Malformed, Output, put_text, put_varint},
    copy::incarnation_from,
    cursor::CursorName,
    level::FormatLevel,
    limits::MAX_LINK_PATTERNS,
    schedule, topic,
    types::{Incarnation, Offset},
};

/// A link's name has the rules of a cursor's.
pub type LinkName = CursorName;

/// The term of the promotion with which `quorate mirror delete` keeps the copies.
pub const ENDING_TERM: u64 = 1 << 52;

const FORM: u8 = 1;
/// The row about links, if one has a topic's pattern.
const FORM_TOPICS: u8 = 2;

/// What is the same at both sites, and changes only when the link is extended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkKey {
    pub name: LinkName,
    /// Random, so that a link is never taken for an earlier one of the same name.
    pub id: u64,
    /// Texts that [`Logs::parse`] accepts: at least one.
    pub patterns: Vec<Box<str>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The peer copies from this site.
    Source,
    /// The logs are read-only here.
    Copy,
}

/// Milliseconds; 0 for no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LinkLimits {
    /// How long an append may be unconfirmed before the source refuses others.
    pub max_loss_ms: u64,
    /// How old a copy may be without an alarm.
    pub max_age_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    pub key: LinkKey,
    /// The other cluster's id.
    pub peer: [u8; 16],
    pub role: Role,
    /// Rises with each change of the writing site.
    pub term: u64,
    /// This site was promoted by force, and the peer has not rejoined.
    pub forced: bool,
    pub limits: LinkLimits,
    /// The number of the command that gave the link its role, term or patterns. No other link of the group ever has it.
    pub generation: u64,
    /// The number of the command with which the current runner started; 0 if none has in this generation.
    pub run: u64,
    /// Records that the source trimmed before they were copied.
    pub skipped_records: u64,
}

/// A copy at the moment of its forced promotion, or when it followed that of its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fork {
    pub incarnation: Incarnation,
    pub next_offset: Offset,
    /// The incarnation that it got.
    pub promoted: Incarnation,
}

/// `text` is a name, or another pattern, which then shares names with `pattern`.
fn matches(pattern: &str, text: &str) -> bool {
    if let Some(name) = pattern.strip_suffix(topic::SUFFIX) {
        return topic::includes(name, text);
    }
    pattern.strip_suffix('*').map_or(pattern == text, |prefix| text.starts_with(prefix))
}

pub(super) fn name(input: &mut Input<'_>) -> Result<LinkName, Malformed> {
    LinkName::new(input.text()?).map_err(|_| Malformed("no valid name of a link"))
}

impl LinkKey {
    /// Whether a log of this name can belong to the link. Each cluster keeps its own audit log.
    #[must_use]
    pub fn covers(&self, log: &str) -> bool {
        log != AUDIT_LOG && self.patterns.iter().any(|pattern| matches(pattern, log))
    }

    /// Like [`Self::covers`], also for the names of those logs' schedules.
    #[must_use]
    pub fn may_include(&self, log: &str, level: FormatLevel) -> bool {
        let target = schedule::target_of(log).filter(|_| level >= FormatLevel::V0_10);
        self.covers(log) || target.is_some_and(|target| self.covers(target))
    }

    /// Whether every log of this name belongs to the link. Under the other names that it covers, only
    /// partitions do.
    pub(crate) fn reserves(&self, log: &str) -> bool {
        let is_certain = |pattern: &str| match pattern.strip_suffix(topic::SUFFIX) {
            Some(first) => first == log,
            None => matches(pattern, log),
        };
        log != AUDIT_LOG && self.patterns.iter().any(|pattern| is_certain(pattern))
    }

    /// The topics that have a pattern of their own. Earlier format levels have no such patterns.
    pub fn topics(&self) -> impl Iterator<Item = &str> {
        self.patterns.iter().filter_map(|pattern| pattern.strip_suffix(topic::SUFFIX))
    }

    /// Whether this is the link `earlier`, with at least its logs.
    pub(super) fn extends(&self, earlier: &Self) -> bool {
        let keeps_all = earlier
            .patterns
            .iter()
            .all(|old| self.patterns.contains(old) || self.topics().any(|topic| topic == &**old));
        self.id == earlier.id && keeps_all
    }

    /// Whether it adds only the rest of some topics that `earlier` covers in part.
    pub(super) fn only_completes(&self, earlier: &Self) -> bool {
        self.patterns.iter().all(|new| {
            earlier.patterns.contains(new) || new.ends_with(topic::SUFFIX) && earlier.overlaps(new)
        })
    }

    /// Whether a name can match both the link and `pattern`.
    #[must_use]
    pub fn overlaps(&self, pattern: &str) -> bool {
        self.patterns.iter().any(|own| matches(own, pattern) || matches(pattern, own))
    }

    pub(super) fn encode(&self, out: &mut impl Output) {
        put_text(out, self.name.as_str());
        put_varint(out, self.id);
        put_varint(out, self.patterns.len() as u64);
        self.patterns.iter().for_each(|pattern| put_text(out, pattern));
    }

    pub(super) fn read(input: &mut Input<'_>, with_topics: bool) -> Result<Self, Malformed> {
        let (name, id, count) = (name(input)?, input.varint()?, input.varint()?);
        if !(1..=MAX_LINK_PATTERNS as u64).contains(&count) {
            return Err(Malformed("a link with no patterns, or too many"));
        }
        let patterns = (0..count).map(|_| {
            let text = input.text()?;
            let is_valid =
                Logs::parse(text).is_ok_and(|logs| with_topics || !matches!(logs, Logs::Topic(_)));
            is_valid.then(|| text.into()).ok_or(Malformed("no valid pattern"))
        });
        Ok(Self { name, id, patterns: patterns.collect::<Result<_, _>>()? })
    }
}

impl Role {
    pub(super) fn encode(self, out: &mut impl Output) {
        out.push(u8::from(self == Self::Copy));
    }

    pub(super) fn read(input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(if input.flag()? { Self::Copy } else { Self::Source })
    }
}

impl LinkLimits {
    pub(super) fn encode(self, out: &mut impl Output) {
        put_varint(out, self.max_loss_ms);
        put_varint(out, self.max_age_ms);
    }

    pub(super) fn read(input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self { max_loss_ms: input.varint()?, max_age_ms: input.varint()? })
    }
}

impl Link {
    /// Whether this link can copy a log of this name to this site.
    #[must_use]
    pub fn copies(&self, log: &str) -> bool {
        self.role == Role::Copy && self.key.covers(log)
    }

    /// An incarnation that neither site has used. It is as random as the link's id, and the same on all replicas.
    pub(super) fn new_incarnation(&self, log: &str, local: Incarnation) -> Incarnation {
        let numbers = [self.key.id, self.term, local.0].map(u64::to_le_bytes).concat();
        incarnation_from(&[&numbers, &self.peer[..], log.as_bytes()].concat())
    }

    /// The row with all links of a group.
    pub(crate) fn encode_all(links: &[Self]) -> Vec<u8> {
        let has_topics = links.iter().any(|link| link.key.topics().next().is_some());
        let mut out = vec![if has_topics { FORM_TOPICS } else { FORM }];
        for link in links {
            link.key.encode(&mut out);
            out.extend_from_slice(&link.peer);
            link.role.encode(&mut out);
            out.push(u8::from(link.forced));
            link.limits.encode(&mut out);
            for number in [link.term, link.generation, link.run, link.skipped_records] {
                put_varint(&mut out, number);
            }
        }
        out
    }

    pub(crate) fn decode_all(row: &[u8]) -> Result<Vec<Self>, Malformed> {
        let (mut input, mut links) = (Input(row), Vec::new());
        let form = input.version_up_to(FORM_TOPICS)?;
        while !input.0.is_empty() {
            links.push(Self {
                key: LinkKey::read(&mut input, form == FORM_TOPICS)?,
                peer: input.array()?,
                role: Role::read(&mut input)?,
                forced: input.flag()?,
                limits: LinkLimits::read(&mut input)?,
                term: input.varint()?,
                generation: input.varint()?,
                run: input.varint()?,
                skipped_records: input.varint()?,
            });
        }
        Ok(links)
    }
}

/// A row of `N` numbers: a fork, a lane's sequence, or a source's unconfirmed appends.
pub(crate) fn encode_numbers<const N: usize>(numbers: [u64; N]) -> Vec<u8> {
    let mut out = vec![FORM];
    numbers.iter().for_each(|number| put_varint(&mut out, *number));
    out
}

pub(crate) fn decode_numbers<const N: usize>(row: &[u8]) -> Result<[u64; N], Malformed> {
    let (mut input, mut numbers) = (Input(row), [0; N]);
    input.version(FORM)?;
    for number in &mut numbers {
        *number = input.varint()?;
    }
    input.end().map(|()| numbers)
}

impl Fork {
    pub(super) fn encode(self) -> Vec<u8> {
        encode_numbers([self.incarnation.0, self.next_offset.0, self.promoted.0])
    }

    pub(crate) fn decode(row: &[u8]) -> Result<Self, Malformed> {
        let [incarnation, next, promoted] = decode_numbers(row)?;
        let (incarnation, promoted) = (Incarnation(incarnation), Incarnation(promoted));
        Ok(Self { incarnation, next_offset: Offset(next), promoted })
    }
}
