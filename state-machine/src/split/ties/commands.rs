//! The command with which a mirror learns the ties at its source.

use super::{Tie, put_ties, record::Row};
use crate::{
    access::{Action, Permission},
    apply::{Applied, Context, Done, Session},
    codec::{Input, Malformed, Output, list, put_text},
    command::{Kinds, Replicated, answer},
    level::FormatLevel,
    outcome::Refused,
    types::LogName,
    view::View,
};

const MIRROR_TIES: u8 = 50;

/// Adds ties to a log. A mirror can't see them in what it copies, because one of its requests
/// carries many unrelated appends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirrorTies {
    pub log: LogName,
    pub ties: Vec<Tie>,
}

answer!(MirrorTies => Noted(count: usize));

impl Replicated for MirrorTies {
    const KINDS: Kinds = &[(MIRROR_TIES, FormatLevel::V0_9)];

    fn encode(&self, out: &mut impl Output) {
        out.push(MIRROR_TIES);
        put_text(out, self.log.as_str());
        put_ties(out, &self.ties);
    }

    fn decode(_: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self { log: input.log_name()?, ties: list(input, Tie::read)? })
    }

    fn permission(&self) -> Permission<'_> {
        Permission::on_log(Action::Replicate, &self.log).selected_by_a_link()
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, _: Context<'_>) -> Applied<Self> {
        let Some(mut row) = Row::load(session, self.log.as_str())? else {
            return Ok(Done::refused(None, Refused::LogNotFound(self.log.clone())));
        };
        self.ties.iter().for_each(|tie| row.add(session, tie.clone()));
        Ok(Done::accepted(None, self.ties.len()))
    }
}
