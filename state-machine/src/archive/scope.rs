//! The logs of an archive. A principal that may configure all of them may speak for the archive.

use crate::{
    access::{Action, Logs, Permission},
    apply::Session,
    codec::{Input, Malformed, Output, put_text},
    level::FormatLevel,
    limits::{MAX_ARCHIVES, MAX_PATTERNS},
    outcome::Refused,
    view::{View, ViewError},
};

/// These places stay free for principals that may configure all logs.
const RESERVED_ARCHIVES: usize = 4;
const _: () = assert!(RESERVED_ARCHIVES < MAX_ARCHIVES && MAX_PATTERNS <= u8::MAX as usize);

/// A bounded list of valid patterns. As the scope of an archive, the empty list means all logs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Patterns(Vec<String>);

impl Patterns {
    /// `None` if there are too many, or one is invalid.
    #[must_use]
    pub fn new(patterns: Vec<String>) -> Option<Self> {
        let is_valid =
            |text: &String| u8::try_from(text.len()).is_ok() && Logs::parse(text).is_ok();
        (patterns.len() <= MAX_PATTERNS && patterns.iter().all(is_valid)).then_some(Self(patterns))
    }

    /// Whether this scope has a log in common with a pattern.
    #[must_use]
    pub fn overlaps(&self, other: &Logs) -> bool {
        self.is_empty() || self.parsed().any(|own| own.cover(other) || other.cover(&own))
    }

    /// Whether the `others` cover all logs of this scope. None at all stand for every log.
    #[must_use]
    pub fn is_within(&self, others: &[Logs]) -> bool {
        let is_covered =
            |own: Logs| others.is_empty() || others.iter().any(|other| other.cover(&own));
        if self.is_empty() { is_covered(Logs::All) } else { self.parsed().all(is_covered) }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn contain(&self, log: &str) -> bool {
        self.parsed().any(|logs| logs.contain(log))
    }

    /// Whether an export with these patterns has the log. A topic's pattern passes over a log that is
    /// merely named like one of its partitions.
    pub(super) fn select(&self, log: &str, is_partition: bool) -> bool {
        self.parsed().any(|logs| match &logs {
            Logs::Topic(first) if !is_partition => **first == *log,
            logs => logs.contain(log),
        })
    }

    fn parsed(&self) -> impl Iterator<Item = Logs> {
        self.0
            .iter()
            .map(|text| Logs::parse(text).expect("patterns are checked when they are made"))
    }

    /// The logs on which this scope needs `configure`. `None` stands for the cluster.
    fn needed(&self) -> impl Iterator<Item = Option<&str>> {
        self.0.iter().map(|text| Some(text.as_str())).chain(self.is_empty().then_some(None))
    }

    pub(super) fn permission(&self) -> Permission<'_> {
        Permission::all(self.needed().map(|log| (Action::Configure, log)))
            .on_audit_log_since(FormatLevel::V0_9)
    }

    pub(super) fn encode(&self, out: &mut impl Output) {
        out.push(self.0.len() as u8);
        self.0.iter().for_each(|text| put_text(out, text));
    }

    pub(super) fn read(input: &mut Input<'_>) -> Result<Self, Malformed> {
        let mut patterns = Vec::new();
        for _ in 0..input.u8()? {
            patterns.push(input.text()?.to_owned());
        }
        Self::new(patterns).ok_or(Malformed("invalid patterns of an archive"))
    }
}

/// Why a principal may not replace an archive's entry with the scope `stored`, or else add one so
/// that there are `count`.
pub(super) fn refusal<V: View>(
    session: &mut Session<'_, V>,
    principal: Option<&str>,
    stored: Option<&Patterns>,
    count: usize,
) -> Result<Option<Refused>, ViewError> {
    let mut limit = MAX_ARCHIVES;
    if let Some(name) = principal.filter(|_| session.has(FormatLevel::V0_9)) {
        let rules = session.principal(name)?;
        let may = |log: Option<&str>| rules.is_some_and(|rules| rules.may(Action::Configure, log));
        if let Some(stored) = stored {
            // The refusal doesn't reveal the other archive's patterns.
            return Ok((!stored.needed().all(may)).then(|| Refused::NotAllowed {
                principal: Some(name.to_owned()),
                action: Action::Configure,
                log: None,
            }));
        }
        if !may(None) {
            limit -= RESERVED_ARCHIVES;
        }
    }
    Ok((count > limit).then_some(Refused::TooManyArchives { limit: limit as u64 }))
}
