//! How fresh the answer to a read must be.

use std::time::Duration;

use quorate_proto::v1 as wire;

use crate::{bookmark::Bookmark, position::Position};

/// How fresh the answer to a read must be. Every replica can serve every level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Level {
    /// The answer includes everything that was acknowledged before the read was sent. Needs a
    /// quorum.
    #[default]
    Linearizable,
    /// The answer includes everything that was acknowledged more than this long before the read was
    /// sent. Rounded down to whole milliseconds.
    Bounded(Duration),
    /// The answer is whatever the replica has applied.
    Eventual,
    /// The log's own level ([`Client::set_read_level`](crate::Client::set_read_level)), as the
    /// replica knows it. [`Level::Linearizable`] if the log has none.
    OfLog,
}

/// What a replica does if it can't meet the requested consistency at once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum OnUnmet {
    /// It waits until it can, up to the call's deadline.
    #[default]
    Wait,
    /// It refuses and names the leader. The client then asks the leader.
    Redirect,
    /// It refuses with [`TooStale`](crate::ErrorKind::TooStale) and the age that it could have
    /// offered ([`Error::age`](crate::Error::age)).
    Fail,
    /// It asks the leader on the caller's behalf. Each node limits how many reads it forwards.
    Forward,
    /// It answers anyway. The header shows how old the answer may be.
    ServeAndMark,
}

/// What the answer to a read must include, and what happens if a replica can't meet that at once.
///
/// ```
/// # use quorate_client::{Consistency, OnUnmet};
/// # use std::time::Duration;
/// // At most two seconds old. If the replica can't prove that, it refuses instead of waiting.
/// let recent = Consistency::bounded(Duration::from_secs(2)).on_unmet(OnUnmet::Fail);
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Consistency {
    level: Level,
    at_least: Vec<Position>,
    bookmark: Option<Bookmark>,
    on_unmet: OnUnmet,
}

impl Level {
    fn to_wire(self) -> (wire::Level, Option<u64>) {
        match self {
            Self::Linearizable => (wire::Level::Linearizable, None),
            Self::Bounded(bound) => {
                let ms = u64::try_from(bound.as_millis()).unwrap_or(u64::MAX);
                (wire::Level::Bounded, Some(ms))
            }
            Self::Eventual => (wire::Level::Eventual, None),
            Self::OfLog => (wire::Level::Unspecified, None),
        }
    }

    /// From an answer. `None` for a level that a newer release has added.
    pub(crate) fn from_wire(level: &wire::ReadLevel) -> Option<Self> {
        match (level.level(), level.max_staleness_ms) {
            (wire::Level::Linearizable, _) => Some(Self::Linearizable),
            (wire::Level::Bounded, Some(ms)) => Some(Self::Bounded(Duration::from_millis(ms))),
            (wire::Level::Eventual, _) => Some(Self::Eventual),
            (wire::Level::Bounded | wire::Level::Unspecified, _) => None,
        }
    }

    /// As a log's own level. `None` if the log is to have none.
    pub(crate) fn to_log(self) -> Option<wire::ReadLevel> {
        let (level, max_staleness_ms) = self.to_wire();
        (self != Self::OfLog).then(|| wire::ReadLevel { level: level.into(), max_staleness_ms })
    }
}

impl Consistency {
    /// Requires `level`. A replica that can't meet it at once waits ([`OnUnmet::Wait`]).
    #[must_use]
    pub fn new(level: Level) -> Self {
        Self { level, ..Self::default() }
    }

    /// Requires [`Level::Linearizable`].
    #[must_use]
    pub fn linearizable() -> Self {
        Self::new(Level::Linearizable)
    }

    /// Requires [`Level::Bounded`].
    #[must_use]
    pub fn bounded(max_staleness: Duration) -> Self {
        Self::new(Level::Bounded(max_staleness))
    }

    /// Requires [`Level::Eventual`].
    #[must_use]
    pub fn eventual() -> Self {
        Self::new(Level::Eventual)
    }

    /// Requires the log's own level, [`Level::OfLog`].
    #[must_use]
    pub fn of_log() -> Self {
        Self::new(Level::OfLog)
    }

    /// Also requires that the answer includes `position`, which is part of the result of every
    /// append and read. Use it to read your own writes, or to never go back in time. A
    /// [`Session`](crate::Session) does it for you. You can add several positions; the newest one
    /// of each group is enough.
    #[must_use]
    pub fn at_least(mut self, position: Position) -> Self {
        self.at_least.push(position);
        self
    }

    /// Also requires that the answer includes the log up to `bookmark`, which may come from another
    /// site. It must be a bookmark of the log that is read, and replaces an earlier one.
    #[must_use]
    pub fn bookmark(mut self, bookmark: Bookmark) -> Self {
        self.bookmark = Some(bookmark);
        self
    }

    /// Sets what a replica does if it can't meet the requirements at once.
    #[must_use]
    pub fn on_unmet(mut self, on_unmet: OnUnmet) -> Self {
        self.on_unmet = on_unmet;
        self
    }

    /// The requirements that apply to any log.
    pub(crate) fn without_bookmark(mut self) -> Self {
        self.bookmark = None;
        self
    }

    pub(crate) fn with_level(mut self, level: Level) -> Self {
        self.level = level;
        self
    }

    /// Returns the level.
    #[must_use]
    pub fn level(&self) -> Level {
        self.level
    }

    /// Whether the answer must include certain positions or a bookmark.
    pub(crate) fn has_positions(&self) -> bool {
        !self.at_least.is_empty() || self.bookmark.is_some()
    }

    pub(crate) fn positions(&self) -> &[Position] {
        &self.at_least
    }

    pub(crate) fn required_bookmark(&self) -> Option<Bookmark> {
        self.bookmark
    }

    pub(crate) fn fails_when_unmet(&self) -> bool {
        self.on_unmet == OnUnmet::Fail
    }

    pub(crate) fn to_wire(&self) -> wire::Consistency {
        let (level, max_staleness_ms) = self.level.to_wire();
        let on_unmet = match self.on_unmet {
            OnUnmet::Wait => wire::OnUnmet::Wait,
            OnUnmet::Redirect => wire::OnUnmet::Redirect,
            OnUnmet::Fail => wire::OnUnmet::Fail,
            OnUnmet::Forward => wire::OnUnmet::Forward,
            OnUnmet::ServeAndMark => wire::OnUnmet::ServeAndMark,
        };
        wire::Consistency {
            level: level.into(),
            max_staleness_ms,
            at_least: self.at_least.iter().map(|p| p.as_bytes().clone()).collect(),
            on_unmet: on_unmet.into(),
            bookmark: self.bookmark.map(Bookmark::to_wire),
        }
    }
}
