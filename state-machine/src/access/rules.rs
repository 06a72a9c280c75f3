//! Rules: which actions are allowed on which logs.

use std::fmt;

use crate::{limits::check_log_name, topic};

macro_rules! actions {
    ($($(#[$doc:meta])* $name:ident = $bit:literal, $text:literal, $of_logs:literal;)+) => {
        /// Something that may be allowed.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Action { $($(#[$doc])* $name,)+ }

        impl Action {
            pub const ALL: &[Self] = &[$(Self::$name,)+];

            const fn bit(self) -> u16 {
                match self { $(Self::$name => 1 << $bit,)+ }
            }

            /// As people write it.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$name => $text,)+ }
            }

            /// Whether it is allowed for single logs. The others concern the whole cluster.
            #[must_use]
            pub const fn concerns_logs(self) -> bool {
                match self { $(Self::$name => $of_logs,)+ }
            }
        }
    };
}

// The bits are stored: none is used twice or changes its meaning.
actions! {
    /// Read records, and describe logs and their cursors. No command needs it, so it changes nothing.
    View = 13, "view", true;
    /// What `view` allows, and consume: create, claim and advance cursors that no other principal owns.
    Read = 0, "read", true;
    /// Append records; end a producer.
    Append = 1, "append", true;
    /// Raise a log's writer epoch.
    Fence = 2, "fence", true;
    /// Make old records unreadable.
    Trim = 3, "trim", true;
    /// Create logs.
    Create = 4, "create", true;
    /// Delete logs.
    Delete = 5, "delete", true;
    /// Change a log's read level, retention and cursors.
    Configure = 6, "configure", true;
    /// Export logs, write their copies, and change which site writes them.
    Replicate = 11, "replicate", true;
    /// Use a log's cursors, whoever owns them. On a Kafka group or a transactional id: use that name, which is then
    /// closed to principals without this action on it.
    Own = 14, "own", true;
    /// See the cluster's status.
    Observe = 7, "observe", false;
    /// Change members, leaders and levels; take snapshots.
    Operate = 8, "operate", false;
    /// Grant permissions that the principal holds itself.
    Access = 9, "access", false;
    /// Use logs as any other principal.
    Delegate = 12, "delegate", false;
    /// Everything.
    Admin = 10, "admin", false;
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A set of actions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Actions(pub(super) u16);

impl Actions {
    /// Whether `action` is one of them, or one of them includes it: `admin` includes every action, and `read`
    /// includes `view`.
    #[must_use]
    pub fn allow(self, action: Action) -> bool {
        let has = |action: Action| self.0 & action.bit() != 0;
        has(action) || has(Action::Admin) || (action == Action::View && has(Action::Read))
    }

    /// The actions, in the order of [`Action::ALL`].
    pub fn iter(self) -> impl Iterator<Item = Action> {
        Action::ALL.iter().copied().filter(move |action| self.0 & action.bit() != 0)
    }
}

impl FromIterator<Action> for Actions {
    fn from_iter<I: IntoIterator<Item = Action>>(actions: I) -> Self {
        Self(actions.into_iter().fold(0, |all, action| all | action.bit()))
    }
}

/// The logs that a rule is about.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Logs {
    /// `*`
    All,
    /// The log of exactly this name.
    Named(Box<str>),
    /// `PREFIX*`: the prefix ends with a separator, so that rules for `orders/*` say nothing about
    /// `orders-archive`.
    Below(Box<str>),
    /// `TOPIC/#`: the log of this name, and the names of its further partitions. See [`super::Grant`] for
    /// other logs with such names.
    Topic(Box<str>),
}

/// Characters that a prefix may end with.
pub(super) const SEPARATORS: [char; 3] = ['/', ':', '.'];

/// Further ones, only for rules. Links and archives store their patterns in forms that lack them.
pub(super) const WORD_SEPARATORS: [char; 2] = ['-', '_'];

/// Why a text names no set of logs.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} names no logs: write an exact name, a prefix that ends with '/', ':' or '.' and a '*' \
     (orders/*), a topic with its partitions (orders/#), or '*' alone. In a principal's rule, a \
     prefix may also end with '-' or '_'"
)]
pub struct NoLogs(pub String);

impl Logs {
    /// Reads what [`fmt::Display`] writes for a principal's rule.
    pub fn parse_for_rule(text: &str) -> Result<Self, NoLogs> {
        match text.strip_suffix('*') {
            Some(prefix) if prefix.ends_with(WORD_SEPARATORS) && check_log_name(prefix).is_ok() => {
                Ok(Self::Below(prefix.into()))
            }
            _ => Self::parse(text),
        }
    }

    pub(super) fn is_word_prefix(&self) -> bool {
        matches!(self, Self::Below(prefix) if prefix.ends_with(WORD_SEPARATORS))
    }

    /// Reads the pattern of a link, an archive or an export.
    pub fn parse(text: &str) -> Result<Self, NoLogs> {
        let wrong = || NoLogs(text.to_owned());
        if let Some(name) = text.strip_suffix(topic::SUFFIX) {
            // A link stores the whole text, with the length of a name.
            let is_valid = !name.is_empty() && check_log_name(&format!("{name}/1")).is_ok();
            return is_valid.then(|| Self::Topic(name.into())).ok_or_else(wrong);
        }
        match text.strip_suffix('*') {
            Some("") => Ok(Self::All),
            Some(prefix) if prefix.ends_with(SEPARATORS) && check_log_name(prefix).is_ok() => {
                Ok(Self::Below(prefix.into()))
            }
            Some(_) => Err(wrong()),
            None => check_log_name(text).map(|()| Self::Named(text.into())).map_err(|_| wrong()),
        }
    }

    /// Whether `log` is one of them.
    #[must_use]
    pub fn contain(&self, log: &str) -> bool {
        match self {
            Self::All => true,
            Self::Named(name) => **name == *log,
            Self::Below(prefix) => log.starts_with(&**prefix),
            Self::Topic(name) => topic::includes(name, log),
        }
    }

    /// Whether all of `other` are among them.
    #[must_use]
    pub fn cover(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::All, _) => true,
            (Self::Below(prefix), Self::Below(inner) | Self::Named(inner) | Self::Topic(inner)) => {
                inner.starts_with(&**prefix)
            }
            (Self::Named(name), Self::Named(inner)) | (Self::Topic(name), Self::Topic(inner)) => {
                name == inner
            }
            (Self::Topic(_), Self::Named(inner)) => self.contain(inner),
            (Self::Named(_) | Self::Topic(_), _) | (Self::Below(_), Self::All) => false,
        }
    }
}

impl fmt::Display for Logs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::All => f.write_str("*"),
            Self::Named(name) => f.write_str(name),
            Self::Below(prefix) => write!(f, "{prefix}*"),
            Self::Topic(name) => write!(f, "{name}{}", topic::SUFFIX),
        }
    }
}

/// Allows these actions on these logs.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Rule {
    pub actions: Actions,
    /// Where. Actions that concern the cluster are allowed by rules about all logs only.
    pub logs: Logs,
}

impl Rule {
    pub(super) fn allows(&self, action: Action, log: Option<&str>) -> bool {
        let here = match log {
            Some(log) if action.concerns_logs() => self.logs.contain(log),
            _ => self.logs == Logs::All,
        };
        here && self.actions.allow(action)
    }
}
