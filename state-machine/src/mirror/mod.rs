//! Mirrors: logs that another cluster writes, and that this one keeps read-only copies of.
//!
//! Each group of both clusters has a [`Link`]. Its role says which site writes, and its term which of two sites has the
//! later word. A copy shows its source's incarnation, and is stored under one of its own.
//!
//! - `link`: a link and its row; `change`, `commands`: the commands for links and for copies.
//! - `roles`: creating a link, and changing the writing site.
//! - `runner`: who may run a link with only some of its permissions.
//! - `update`: applying a source's changes to copies.
//! - `reshape`: cutting a copy at a fork, and refilling what it lacks.
//! - `recovery`: a source that went back in time, a new peer, and an old site that returns late.
//! - `site_local`: the logs that belong to no link.
//! - `loss`: the bound on what a source may have that its mirror lacks; `contact`: where it counts from.
//! - `suspension`: that bound, while the mirror catches up after a promotion or with a new peer.
//! - `handover`: the claims and producers that applications need after a switch.
//! - `holds`: how cursors of the mirror's site delay trims.
//! - `ended`: which site wrote the logs of a deleted link.
//! - `audit`, `notes`, `conflicts`: what is recorded for operators.

mod ages;
mod audit;
pub(crate) mod change;
pub(crate) mod commands;
pub(crate) mod conflicts;
pub(crate) mod contact;
pub(crate) mod ended;
mod handover;
pub(crate) mod holds;
pub(crate) mod link;
pub(crate) mod loss;
pub(crate) mod notes;
pub(crate) mod recovery;
mod reshape;
mod roles;
pub(crate) mod runner;
pub(crate) mod site_local;
pub(crate) mod suspension;
mod update;

pub(crate) use self::roles::restart_copies;
pub use self::{
    conflicts::ReplacedCursor,
    contact::Contact,
    handover::Handover,
    link::{ENDING_TERM, Fork, Link, LinkKey, LinkLimits, LinkName, Role},
    loss::Moment,
    notes::Notice,
    reshape::{Following, KeptRows, Reshape},
    site_local::PREFIX as SITE_LOCAL_PREFIX,
};
use crate::{
    apply::Session,
    attributes::Attributes,
    codec::{Input, Malformed, owned, put_option, put_text, put_varint},
    outcome::Refused,
    topic,
    types::{Incarnation, LogIndex, Offset},
    view::{View, ViewError},
};

/// What a log's row says about other sites.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mirroring {
    /// The incarnation that clients see, if it is not the one in the log's keys.
    pub shown: Option<Incarnation>,
    /// Set while another site writes the log.
    pub copy: Option<Box<CopyOf>>,
}

/// How a log is a copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyOf {
    pub link: LinkName,
    /// [`Link::generation`]: only proofs of this generation say how old the copy is.
    pub generation: u64,
    /// The entry at which the copy replaced another log, or 0. Earlier proofs are about that other log.
    pub replaced_at: LogIndex,
    /// Other changes of the same cut are still to come.
    pub partial: bool,
    /// Where the source begins, while this copy has earlier records.
    pub source_start: Option<Offset>,
}

/// The first byte of a stored [`CopyOf`] that ends with the source's start. Other copies have a 1.
const HELD_COPY: u8 = 2;

impl Mirroring {
    pub(crate) fn encode_to(&self, out: &mut Vec<u8>) {
        put_option(out, self.shown.map(|shown| shown.0));
        let is_held = self.copy.as_ref().is_some_and(|copy| copy.source_start.is_some());
        out.push(if is_held { HELD_COPY } else { u8::from(self.copy.is_some()) });
        if let Some(copy) = &self.copy {
            put_text(out, copy.link.as_str());
            put_varint(out, copy.generation);
            put_varint(out, copy.replaced_at.0);
            out.push(u8::from(copy.partial));
            copy.source_start.iter().for_each(|start| put_varint(out, start.0));
        }
    }

    pub(crate) fn read(input: &mut Input<'_>) -> Result<Self, Malformed> {
        let shown = input.option()?.map(Incarnation);
        let form = input.u8()?;
        if form > HELD_COPY {
            return Err(Malformed("a kind of copy that this build does not know"));
        }
        let copy = (form > 0).then(|| {
            let (link, generation) = (link::name(input)?, input.varint()?);
            let (replaced_at, partial) = (LogIndex(input.varint()?), input.flag()?);
            let source_start = if form == HELD_COPY { Some(Offset(input.varint()?)) } else { None };
            Ok(Box::new(CopyOf { link, generation, replaced_at, partial, source_start }))
        });
        Ok(Self { shown, copy: copy.transpose()? })
    }

    /// Why clients can't change the log with this name, if they can't.
    pub(crate) fn refusal(&self, name: &str) -> Option<Refused> {
        self.copy
            .as_ref()
            .map(|copy| Refused::Mirrored { log: owned(name), link: copy.link.clone() })
    }
}

/// Why no log with this name and these attributes can be created here, if that is so.
pub(crate) fn reserved<V: View>(
    session: &mut Session<'_, V>,
    name: &str,
    attributes: Option<&Attributes>,
) -> Result<Option<Refused>, ViewError> {
    if site_local::is_site_local(session.group.level, name) {
        return Ok(None);
    }
    let belongs = |link: &Link| link.key.reserves(name) || topic::is_marked(attributes);
    let link = session.links()?.iter().find(|link| link.copies(name) && belongs(link));
    Ok(link.map(|link| Refused::Mirrored { log: owned(name), link: link.key.name.clone() }))
}

/// The refusal of a change to a log that doesn't exist here.
pub(crate) fn absent<V: View>(
    session: &mut Session<'_, V>,
    name: &str,
) -> Result<Refused, ViewError> {
    Ok(reserved(session, name, None)?.unwrap_or_else(|| Refused::LogNotFound(owned(name))))
}

/// The state of a log that a client creates. Once the writing site has changed, this site's own numbers might repeat one
/// that the other site has given to the same name.
pub(crate) fn of_new_log<V: View>(
    session: &mut Session<'_, V>,
    name: &str,
    local: Incarnation,
) -> Result<Mirroring, ViewError> {
    let level = session.group.level;
    let has_moved = |link: &&Link| link.term > 1 && link.key.may_include(name, level);
    let link = session.links()?.iter().find(has_moved);
    // Below the range of restored and promoted logs, which archives and outboxes take for continuations of others.
    let shown = link.map(|link| Incarnation(link.new_incarnation(name, local).0 / 2));
    Ok(Mirroring { shown, copy: None })
}
