//! Who may do what. Rules only allow: what no rule allows is refused.
//!
//! Each group keeps the table of principals in its replicated state and judges every write against it
//! in apply, so no path around the check exists and a committed revocation holds for every later
//! entry. Reads are judged where they are served, against the same table.

use std::{borrow::Borrow, fmt, sync::Arc};

use crate::{
    codec::{Input, Malformed, put_text},
    limits::{MAX_RULES, MAX_TOKENS, check_log_name, check_principal_name},
    types::{AccessRevision, TimestampMs},
};

macro_rules! actions {
    ($($(#[$doc:meta])* $name:ident = $bit:literal, $text:literal, $of_logs:literal;)+) => {
        /// Something that may be allowed.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Action { $($(#[$doc])* $name,)+ }

        impl Action {
            /// All of them.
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
    /// Read records, and what a log is like.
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
    /// Change what a log promises its readers.
    Configure = 6, "configure", true;
    /// See how the cluster is doing.
    Observe = 7, "observe", false;
    /// Change members, leaders and levels; take snapshots.
    Operate = 8, "operate", false;
    /// Give others what one may do oneself.
    Access = 9, "access", false;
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
pub struct Actions(u16);

impl Actions {
    /// Whether `action` is one of them, or all are.
    #[must_use]
    pub fn allow(self, action: Action) -> bool {
        self.0 & (action.bit() | Action::Admin.bit()) != 0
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
}

/// Characters that a prefix may end with.
const SEPARATORS: [char; 3] = ['/', ':', '.'];

/// Why a text names no set of logs.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} names no logs: write an exact name, a prefix that ends with '/', ':' or '.' and a '*' \
     (orders/*), or '*' alone"
)]
pub struct NoLogs(pub String);

impl Logs {
    /// Reads what [`fmt::Display`] writes.
    ///
    /// # Errors
    /// [`NoLogs`]
    pub fn parse(text: &str) -> Result<Self, NoLogs> {
        let wrong = || NoLogs(text.to_owned());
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
        }
    }

    /// Whether all of `other` are among them.
    #[must_use]
    pub fn cover(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::All, _) => true,
            (Self::Below(prefix), Self::Below(inner) | Self::Named(inner)) => {
                inner.starts_with(&**prefix)
            }
            (Self::Named(name), Self::Named(inner)) => name == inner,
            (Self::Named(_), _) | (Self::Below(_), Self::All) => false,
        }
    }
}

impl fmt::Display for Logs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::All => f.write_str("*"),
            Self::Named(name) => f.write_str(name),
            Self::Below(prefix) => write!(f, "{prefix}*"),
        }
    }
}

/// Allows these actions on these logs.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Rule {
    /// What is allowed.
    pub actions: Actions,
    /// Where. Actions that concern the cluster are allowed by rules about all logs only.
    pub logs: Logs,
}

impl Rule {
    fn allows(&self, action: Action, log: Option<&str>) -> bool {
        let here = match log {
            Some(log) if action.concerns_logs() => self.logs.contain(log),
            _ => self.logs == Logs::All,
        };
        here && self.actions.allow(action)
    }
}

/// A checked name of a principal.
#[derive(
    Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize,
)]
#[serde(try_from = "String", into = "String")]
pub struct PrincipalName(Arc<str>);

impl TryFrom<String> for PrincipalName {
    type Error = crate::limits::LimitExceeded;

    fn try_from(name: String) -> Result<Self, Self::Error> {
        Self::new(&name)
    }
}

impl From<PrincipalName> for String {
    fn from(name: PrincipalName) -> Self {
        name.0.to_string()
    }
}

impl PrincipalName {
    /// Checks the name.
    ///
    /// # Errors
    /// [`crate::limits::LimitExceeded`] with the rule for such names.
    pub fn new(name: &str) -> Result<Self, crate::limits::LimitExceeded> {
        check_principal_name(name)?;
        Ok(Self(name.into()))
    }

    /// The name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Borrow<str> for PrincipalName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for PrincipalName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A token, as far as it is kept: the token itself is shown once, to whoever asked for it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Token {
    /// SHA-256 of the token.
    pub hash: [u8; 32],
    /// Not accepted from then on.
    pub expires: TimestampMs,
}

/// Most that a principal may do. `None`: as much as the cluster takes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Quotas {
    /// Appends a second, at each node.
    pub appends_per_s: Option<u64>,
    /// Bytes appended a second, at each node.
    pub bytes_per_s: Option<u64>,
    /// Bytes of the batches in the logs that it created, in each group.
    pub stored_bytes: Option<u64>,
}

/// Somebody who may do something.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Principal {
    /// What it may do.
    pub rules: Vec<Rule>,
    /// What it may show instead of a certificate.
    pub tokens: Vec<Token>,
    /// How much it may do.
    pub quotas: Quotas,
}

/// The log that each change of the table of principals is recorded in. Only such changes append to it,
/// and nobody can trim what is younger than [`AUDIT_KEPT_MS`].
pub const AUDIT_LOG: &str = "_quorate/audit";

/// 90 days.
pub const AUDIT_KEPT_MS: u64 = 90 * 24 * 3_600_000;

/// Number of both rows' form ([`crate::level`]).
const FORM: u8 = 1;

/// A principal with a limit on what it stores.
const FORM_STORED: u8 = 2;

/// The row about the table as a whole.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AccessMeta {
    /// Which table this is.
    pub revision: AccessRevision,
    /// Commands without a principal are refused.
    pub enforced: bool,
    /// Number of principals.
    pub principals: u64,
    /// Those that may do everything.
    pub administrators: u64,
    /// What the cluster's nodes show when they call each other as clients do. All zeros: nothing.
    pub node_secret: [u8; 32],
}

impl AccessMeta {
    pub(crate) fn encode(self) -> Vec<u8> {
        let mut out = vec![FORM, u8::from(self.enforced)];
        for number in [self.revision.0, self.principals, self.administrators] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        out.extend_from_slice(&self.node_secret);
        out
    }

    /// Reads the stored row.
    ///
    /// # Errors
    /// [`Malformed`] if it is damaged, or of a form that this build does not know.
    pub fn decode(row: &[u8]) -> Result<Self, Malformed> {
        let mut input = Input(row);
        input.version(FORM)?;
        let enforced = match input.u8()? {
            0 => false,
            1 => true,
            _ => return Err(Malformed("neither yes nor no")),
        };
        let revision = AccessRevision(input.u64()?);
        let this = Self {
            revision,
            enforced,
            principals: input.u64()?,
            administrators: input.u64()?,
            node_secret: input.array()?,
        };
        input.end()?;
        Ok(this)
    }
}

impl Principal {
    /// Whether a rule allows it. `log`: `None` for what concerns no single log.
    #[must_use]
    pub fn may(&self, action: Action, log: Option<&str>) -> bool {
        self.rules.iter().any(|rule| rule.allows(action, log))
    }

    /// Whether it may do everything that `other` may, and so may give it to others.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        self.is_administrator()
            || other.rules.iter().all(|theirs| {
                theirs.actions.iter().all(|action| {
                    self.rules
                        .iter()
                        .any(|ours| ours.actions.allow(action) && ours.logs.cover(&theirs.logs))
                })
            })
    }

    /// The limit of this principal that it would get around by changing `old` into `new`, by the name of its field.
    /// Limits on appends matter for those that may append. The limit on stored bytes matters for those that may create
    /// logs or change principals, and stays with logs whose owner has lost its rules.
    #[must_use]
    pub fn limit_exceeded_by(
        &self,
        old: Option<&Self>,
        new: Option<&Self>,
    ) -> Option<&'static str> {
        let may = |who: Option<&Self>, action| {
            who.is_some_and(|who| who.rules.iter().any(|rule| rule.actions.allow(action)))
        };
        let quotas = |who: Option<&Self>| who.map(|who| who.quotas).unwrap_or_default();
        let above = |limit: Option<u64>, other: Option<u64>| {
            limit.unwrap_or(u64::MAX) > other.unwrap_or(u64::MAX)
        };
        let (ours, theirs) = (self.quotas, quotas(new));
        let stores_more = above(theirs.stored_bytes, ours.stored_bytes);
        let is_lifted = above(theirs.stored_bytes, quotas(old).stored_bytes);
        let exceeded = [
            (
                "appends_per_s",
                may(new, Action::Append) && above(theirs.appends_per_s, ours.appends_per_s),
            ),
            (
                "bytes_per_s",
                may(new, Action::Append) && above(theirs.bytes_per_s, ours.bytes_per_s),
            ),
            ("stored_bytes", stores_more && (may(new, Action::Create) || may(new, Action::Access))),
            ("stored_bytes", is_lifted && (stores_more || !may(Some(self), Action::Create))),
        ];
        exceeded
            .into_iter()
            .find(|(_, exceeded)| *exceeded && !self.is_administrator())
            .map(|(name, _)| name)
    }

    /// Whether it may do everything, everywhere.
    #[must_use]
    pub fn is_administrator(&self) -> bool {
        self.may(Action::Admin, None)
    }

    pub(crate) fn encoded_len(&self) -> usize {
        let rule = |rule: &Rule| match &rule.logs {
            Logs::All => 4,
            Logs::Named(name) | Logs::Below(name) => 4 + name.len(),
        };
        let quotas = [self.quotas.appends_per_s, self.quotas.bytes_per_s];
        3 + self.rules.iter().map(rule).sum::<usize>()
            + 40 * self.tokens.len()
            + quotas.into_iter().map(crate::codec::option_len).sum::<usize>()
            + if self.quotas.stored_bytes.is_some() { 8 } else { 0 }
    }

    pub(crate) fn encode_to(&self, out: &mut Vec<u8>) {
        let count = |n: usize| u8::try_from(n).expect("limits keep such lists below 256");
        let form = if self.quotas.stored_bytes.is_some() { FORM_STORED } else { FORM };
        out.extend_from_slice(&[form, count(self.rules.len())]);
        for rule in &self.rules {
            out.extend_from_slice(&rule.actions.0.to_le_bytes());
            let (kind, name): (u8, &str) = match &rule.logs {
                Logs::All => (0, ""),
                Logs::Named(name) => (1, name),
                Logs::Below(prefix) => (2, prefix),
            };
            out.push(kind);
            put_text(out, name);
        }
        out.push(count(self.tokens.len()));
        for token in &self.tokens {
            out.extend_from_slice(&token.hash);
            out.extend_from_slice(&token.expires.0.to_le_bytes());
        }
        crate::codec::put_option(out, self.quotas.appends_per_s);
        crate::codec::put_option(out, self.quotas.bytes_per_s);
        if let Some(bytes) = self.quotas.stored_bytes {
            out.extend_from_slice(&bytes.to_le_bytes());
        }
    }

    /// Reads a principal and leaves `input` after it.
    pub(crate) fn read(input: &mut Input<'_>) -> Result<Self, Malformed> {
        let form = match input.u8()? {
            known @ (FORM | FORM_STORED) => known,
            _ => return Err(Malformed("a format version this build does not know")),
        };
        let mut this = Self::default();
        for _ in 0..input.u8()? {
            let actions = input.u16()?;
            let known = Actions::from_iter(Action::ALL.iter().copied()).0;
            if actions & !known != 0 {
                return Err(Malformed("an action this build does not know"));
            }
            let (kind, name) = (input.u8()?, input.text()?);
            let logs = match kind {
                0 if name.is_empty() => Logs::All,
                1 => Logs::Named(name.into()),
                2 if name.ends_with(SEPARATORS) => Logs::Below(name.into()),
                _ => return Err(Malformed("a rule about no logs")),
            };
            if logs != Logs::All && check_log_name(name).is_err() {
                return Err(Malformed("a rule about a name that no log can have"));
            }
            this.rules.push(Rule { actions: Actions(actions), logs });
        }
        for _ in 0..input.u8()? {
            let (hash, expires) = (input.array()?, TimestampMs(input.u64()?));
            this.tokens.push(Token { hash, expires });
        }
        this.quotas.appends_per_s = input.option()?;
        this.quotas.bytes_per_s = input.option()?;
        if form == FORM_STORED {
            this.quotas.stored_bytes = Some(input.u64()?);
        }
        if this.rules.len() > MAX_RULES || this.tokens.len() > MAX_TOKENS {
            return Err(Malformed("a principal beyond its limits"));
        }
        Ok(this)
    }

    /// Reads a stored row.
    ///
    /// # Errors
    /// [`Malformed`] if it is damaged, or of a form that this build does not know.
    pub fn decode(row: &[u8]) -> Result<Self, Malformed> {
        let mut input = Input(row);
        let this = Self::read(&mut input)?;
        input.end()?;
        Ok(this)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn principal(rules: &[(&[Action], &str)]) -> Principal {
        let rules = rules.iter().map(|(actions, logs)| Rule {
            actions: actions.iter().copied().collect(),
            logs: Logs::parse(logs).unwrap(),
        });
        Principal { rules: rules.collect(), ..Principal::default() }
    }

    #[test]
    fn rules_allow_what_they_name_and_nothing_else() {
        use Action::{Admin, Append, Observe, Read, Trim};
        let p = principal(&[(&[Read], "a"), (&[Read, Append], "orders/*"), (&[Observe], "*")]);
        let table: [(Action, Option<&str>, bool); 12] = [
            (Read, Some("a"), true),
            (Read, Some("ab"), false),
            (Read, Some("a/b"), false),
            (Append, Some("a"), false),
            (Append, Some("orders/eu"), true),
            (Append, Some("orders"), false),
            (Append, Some("orders-eu"), false),
            (Trim, Some("orders/eu"), false),
            (Observe, None, true),
            // Allowed on no logs, and so not on all.
            (Read, None, false),
            (Admin, None, false),
            (Read, Some("*"), false),
        ];
        for (action, log, allowed) in table {
            assert_eq!(p.may(action, log), allowed, "{action} {log:?}");
        }
        let admin = principal(&[(&[Admin], "*")]);
        assert!(Action::ALL.iter().all(|a| admin.may(*a, Some("x")) && admin.may(*a, None)));
        // Everything on some logs is not everything.
        let local = principal(&[(&[Admin], "orders/*")]);
        assert!(local.may(Trim, Some("orders/eu")) && !local.may(Observe, None));
    }

    #[test]
    fn a_prefix_ends_with_a_separator() {
        for good in ["*", "a", "a/*", "a:b.*", "a/b"] {
            assert_eq!(Logs::parse(good).unwrap().to_string(), good);
        }
        for bad in ["", "a*", "*a", "a/*/b", "**", "a/**", "a b", "/*x", "é"] {
            assert_eq!(Logs::parse(bad), Err(NoLogs(bad.to_owned())));
        }
    }

    #[test]
    fn nobody_gives_away_more_than_it_has() {
        use Action::{Access, Admin, Append, Read};
        let giver = principal(&[(&[Read, Access], "*"), (&[Append], "orders/*")]);
        for (rules, may) in [
            (&[(&[Read][..], "*")][..], true),
            (&[(&[Read, Append], "orders/eu")], true),
            (&[(&[Append], "orders/eu/*")], true),
            (&[(&[Append], "*")], false),
            (&[(&[Append], "orders")], false),
            (&[(&[Admin], "orders/eu")], false),
            (&[], true),
        ] {
            assert_eq!(giver.covers(&principal(rules)), may, "{rules:?}");
        }
    }

    fn logs() -> impl Strategy<Value = Logs> {
        prop_oneof![Just("*".to_owned()), "[ab/]{1,4}", "[ab/]{0,3}/\\*",]
            .prop_map(|text| Logs::parse(&text).expect("such texts name logs"))
    }

    proptest! {
        #[test]
        fn what_covers_a_rule_contains_its_logs(outer in logs(), inner in logs(), log in "[ab/]{1,5}") {
            prop_assert!(!(outer.cover(&inner) && inner.contain(&log)) || outer.contain(&log));
        }

        #[test]
        fn a_row_reads_back_and_damage_is_no_panic(
            rules in prop::collection::vec((0..1_u16 << 11, logs()), 0..9),
            expires in prop::collection::vec(any::<u64>(), 0..=MAX_TOKENS),
            quota in any::<Option<u64>>(),
            stored_bytes in any::<Option<u64>>(),
            at in any::<prop::sample::Index>(),
            bits in 1..=u8::MAX,
        ) {
            let rules = rules.into_iter().map(|(actions, logs)| Rule { actions: Actions(actions), logs });
            let token = |expires| Token { hash: [7; 32], expires: TimestampMs(expires) };
            let principal = Principal {
                rules: rules.collect(),
                tokens: expires.into_iter().map(token).collect(),
                quotas: Quotas { appends_per_s: quota, bytes_per_s: None, stored_bytes },
            };
            let mut row = Vec::new();
            principal.encode_to(&mut row);
            prop_assert_eq!(row.len(), principal.encoded_len());
            prop_assert_eq!(Principal::decode(&row), Ok(principal));
            let at = at.index(row.len());
            row[at] ^= bits;
            let _ = Principal::decode(&row);
            prop_assert!(Principal::decode(&row[..at]).is_err());
        }
    }
}
