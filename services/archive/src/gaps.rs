//! Gaps: records that were trimmed before they were archived. `quorate archive accept-gap`.

use std::fmt;

use quorate_archive::{Archive, Chain, Error, Point, format};
use quorate_kit::{
    exit::{Exit, Failure},
    options::Global,
    output::Output,
};
use serde::Serialize;

use crate::{
    args::Location,
    store_args::{failure, printable},
};

/// How many gaps or logs a list for people names. JSON has all of them.
pub const SHOWN: usize = 20;

#[derive(Debug, Serialize)]
pub struct Gap {
    log: String,
    from_offset: u64,
    /// Exclusive.
    to_offset: u64,
    trimmed_on_request: bool,
    /// All consumers of a queue had acknowledged the records.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    acknowledged: bool,
    /// It needs no attention: an operator has accepted it, or it is intended.
    pub accepted: bool,
}

impl Gap {
    pub fn new(gap: &format::Gap, accepted_through: u64) -> Self {
        Self {
            log: gap.log.clone(),
            from_offset: gap.from_offset,
            to_offset: gap.to_offset,
            trimmed_on_request: gap.trimmed_on_request,
            acknowledged: gap.acknowledged,
            accepted: gap.is_intended() || gap.round <= accepted_through,
        }
    }

    /// The number of records, if users have dropped them on purpose.
    pub fn intended_records(&self) -> Option<u64> {
        (self.trimmed_on_request || self.acknowledged)
            .then(|| self.to_offset.saturating_sub(self.from_offset))
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, trimmed by retention", span(&self.log, self.from_offset, self.to_offset))
    }
}

/// Records of a log, for people. `to_offset` is exclusive.
pub fn span(log: &str, from_offset: u64, to_offset: u64) -> String {
    format!("{}: offsets {from_offset} to {}", printable(log), to_offset.saturating_sub(1))
}

/// Indented lines for the first items.
pub fn lines(items: impl ExactSizeIterator<Item = String>) -> String {
    let omitted = items.len().saturating_sub(SHOWN);
    let more = (omitted > 0).then(|| format!("and {omitted} more; --output json lists all"));
    items.take(SHOWN).chain(more).map(|line| format!("  {line}\n")).collect()
}

/// The last round of a chain, which has all of its gaps. `None` if there is no round, or if damage
/// makes it unreadable, which is then noted in `chain`.
pub async fn last_point(archive: &Archive, chain: &mut Chain) -> Result<Option<Point>, Error> {
    if chain.last_round == 0 {
        return Ok(None);
    }
    match archive.point(chain.number, chain.last_round).await {
        Ok(point) => Ok(Some(point)),
        Err(Error::Damaged(damage)) => {
            chain.damaged.get_or_insert_with(|| damage.to_string());
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

pub async fn accept(args: &Location, global: &Global, output: Output) -> Result<Exit, Failure> {
    #[derive(Serialize)]
    struct Document<'a> {
        accepted: &'a [Gap],
    }

    let archive = args.open(global).await?;
    let mut accepted = Vec::new();
    for mut chain in archive.chains().await.map_err(failure)? {
        let point = last_point(&archive, &mut chain).await.map_err(failure)?;
        let gaps = point.iter().flat_map(Point::gaps);
        let open = gaps.filter(|gap| !gap.is_intended() && gap.round > chain.accepted_through);
        let before = accepted.len();
        accepted.extend(open.map(|gap| Gap::new(gap, chain.last_round)));
        // An archiver may still count the gaps of a chain that has become unreadable.
        if accepted.len() > before || (point.is_none() && chain.last_round > 0) {
            archive.accept_gaps(chain.number, chain.last_round).await.map_err(failure)?;
        }
    }
    output.answer(&Document { accepted: &accepted }, || match accepted.as_slice() {
        [] => "There is no gap to accept.\n".to_owned(),
        gaps => format!("Accepted the loss of:\n{}", lines(gaps.iter().map(Gap::to_string))),
    })?;
    Ok(Exit::Ok)
}
