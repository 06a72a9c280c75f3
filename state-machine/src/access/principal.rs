//! Principals, and what they may do.

use std::sync::Arc;

use super::{
    Grant,
    rules::{Action, Logs, Rule},
};
use crate::{
    limits::check_principal_name,
    topic,
    types::{AccessRevision, TimestampMs, checked_name},
};

/// A checked name of a principal.
#[derive(
    Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize,
)]
#[serde(try_from = "String", into = "String")]
pub struct PrincipalName(Arc<str>);

checked_name!(PrincipalName, check_principal_name);

impl PrincipalName {
    /// The sender of the steps in a topic's change. They need no permission, and make nobody an owner.
    #[must_use]
    pub fn of_nodes() -> Self {
        Self::of_sender(super::NODE)
    }

    /// From a decoded command.
    pub(crate) fn of_sender(name: &str) -> Self {
        Self(name.into())
    }
}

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

/// The stored part of a token: the token itself is shown once, to the caller that requested it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Token {
    /// SHA-256 of the token.
    pub hash: [u8; 32],
    /// Not accepted from then on.
    pub expires: TimestampMs,
    /// When the cluster got it. Format levels below 14 don't record that.
    pub issued: Option<TimestampMs>,
    /// Makes it a login: it stands for the JWTs that this label describes, and can't be presented itself. Only the
    /// nodes interpret the label.
    pub login: Option<Box<str>>,
}

/// A client certificate that nodes refuse. Like tokens, certificates are not checked in apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RevokedCertificate {
    /// The start of the SHA-256 of its signed part.
    pub digest: [u8; 8],
    /// The end of its validity.
    pub expires: TimestampMs,
    /// It is refused whichever principal it names. Only an administrator may revoke one in that way.
    pub any_name: bool,
}

/// A principal's limits. `None`: unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Quotas {
    /// Appends a second, at each node.
    pub appends_per_s: Option<u64>,
    /// Bytes appended a second, at each node.
    pub bytes_per_s: Option<u64>,
    /// Bytes of the batches in the logs that it and its dependants created.
    pub stored_bytes: Option<u64>,
}

impl Quotas {
    /// The lower one of each limit.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        let lower = |one: Option<u64>, other: Option<u64>| one.into_iter().chain(other).min();
        Self {
            appends_per_s: lower(self.appends_per_s, other.appends_per_s),
            bytes_per_s: lower(self.bytes_per_s, other.bytes_per_s),
            stored_bytes: lower(self.stored_bytes, other.stored_bytes),
        }
    }
}

/// An identity with its permissions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Principal {
    /// What it may do.
    pub rules: Vec<Rule>,
    /// What it may present instead of a certificate.
    pub tokens: Vec<Token>,
    /// How much it may do.
    pub quotas: Quotas,
    /// Certificates that name it, and are refused.
    pub revoked_certificates: Vec<RevokedCertificate>,
    /// The principal that is charged for it too ([`super::Accounts`]).
    pub sponsor: Option<PrincipalName>,
}

/// The row about the table as a whole.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AccessMeta {
    /// Which table this is.
    pub revision: AccessRevision,
    /// Commands without a principal are refused.
    pub enforced: bool,
    /// Number of principals.
    pub principals: u64,
    /// Number of administrators.
    pub administrators: u64,
    /// The secret that nodes present when they call each other's client API. All zeros: none.
    pub node_secret: [u8; 32],
}

impl Principal {
    /// Whether a rule allows it, by the log's name alone. `log`: `None` for what concerns no single log.
    #[must_use]
    pub fn may(&self, action: Action, log: Option<&str>) -> bool {
        let allows = |log| self.rules.iter().any(|rule| rule.allows(action, log));
        // A rule about `T/*` contains the text `T/#`, but not the topic's first log.
        let first = log.and_then(|log| log.strip_suffix(topic::SUFFIX));
        allows(log) && (first.is_none() || allows(first))
    }

    /// Like [`Self::may`], but also shows whether the answer depends on what the log is.
    #[must_use]
    pub fn grant(&self, action: Action, log: Option<&str>) -> Grant {
        if !self.may(action, log) {
            return Grant::No;
        }
        let Some(topic) = log.and_then(topic::of_partition) else { return Grant::Yes };
        let is_about_topic = |rule: &Rule| matches!(&rule.logs, Logs::Topic(of) if **of == *topic);
        match self.rules.iter().any(|rule| !is_about_topic(rule) && rule.allows(action, log)) {
            true => Grant::Yes,
            false => Grant::IfPartition,
        }
    }

    /// Whether it holds every permission of `other`, and so may grant them. A rule about `T/7` allows more than
    /// one about `T/#`, because that log need not be a partition.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        let is_unconditional = |theirs: &Rule| {
            let Logs::Named(log) = &theirs.logs else { return true };
            theirs.actions.iter().all(|action| self.grant(action, Some(log)) != Grant::IfPartition)
        };
        self.covers_names(other) && other.rules.iter().all(is_unconditional)
    }

    /// Like [`Self::covers`], for the format levels at which rules go by names alone.
    #[must_use]
    pub fn covers_names(&self, other: &Self) -> bool {
        self.is_administrator()
            || other
                .rules
                .iter()
                .all(|theirs| theirs.actions.iter().all(|action| self.holds(action, &theirs.logs)))
    }

    fn holds(&self, action: Action, logs: &Logs) -> bool {
        let by_one_rule = |logs: &Logs| {
            self.rules.iter().any(|ours| ours.actions.allow(action) && ours.logs.cover(logs))
        };
        let Logs::Topic(name) = logs else { return by_one_rule(logs) };
        let parts = [Logs::Named(name.clone()), Logs::Below(format!("{name}/").into())];
        by_one_rule(logs) || parts.iter().all(by_one_rule)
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

    /// Whether a rule names this action. Earlier format levels don't know all actions.
    #[must_use]
    pub(super) fn names(&self, action: Action) -> bool {
        self.rules.iter().any(|rule| rule.actions.iter().any(|named| named == action))
    }

    /// Whether a rule is about a topic. Earlier format levels have no such rules.
    #[must_use]
    pub(super) fn names_a_topic(&self) -> bool {
        self.rules.iter().any(|rule| matches!(rule.logs, Logs::Topic(_)))
    }

    /// Whether a rule's prefix ends with '-' or '_'. Earlier format levels have no such rules.
    #[must_use]
    pub(super) fn names_a_word_prefix(&self) -> bool {
        self.rules.iter().any(|rule| rule.logs.is_word_prefix())
    }

    /// Those of its tokens that are logins.
    pub fn logins(&self) -> impl Iterator<Item = &Token> {
        self.tokens.iter().filter(|token| token.login.is_some())
    }

    /// Whether it has a login that `old` lacks, or that expires later than there. Only an administrator may make that
    /// change, because whoever claims a subject first gets the calls of that subject's programs.
    #[must_use]
    pub fn gains_a_login(&self, old: Option<&Self>) -> bool {
        self.logins().any(|login| {
            let is_same = |had: &Token| had.hash == login.hash && had.login == login.login;
            let mut before = old.iter().flat_map(|old| &old.tokens);
            !before.any(|had| is_same(had) && login.expires <= had.expires)
        })
    }

    /// Whether the principal was removed, and its row only remembers revoked certificates. Without the row,
    /// a new principal of that name would accept them.
    #[must_use]
    pub fn is_removed(&self) -> bool {
        !self.revoked_certificates.is_empty()
            && self.rules.is_empty()
            && self.tokens.is_empty()
            && self.quotas == Quotas::default()
    }

    /// Its row in the groups other than group 0. Apply needs neither times of issue, labels of logins nor revoked
    /// certificates, so the copy leaves those out.
    #[must_use]
    pub fn copy_for_other_groups(mut self) -> Self {
        for token in &mut self.tokens {
            token.issued = None;
            token.login = None;
        }
        self.revoked_certificates.clear();
        self
    }

    pub(super) fn has_credential_history(&self) -> bool {
        !self.revoked_certificates.is_empty()
            || self.tokens.iter().any(|token| token.issued.is_some())
    }

    /// Whether it needs format level 16.
    pub(super) fn revokes_any_name(&self) -> bool {
        self.revoked_certificates.iter().any(|certificate| certificate.any_name)
    }

    /// Whether it needs format level 14.
    pub(super) fn needs_safeguards(&self) -> bool {
        self.names_a_topic() || self.names(Action::View) || self.has_credential_history()
    }

    /// Whether it needs format level 15.
    pub(super) fn needs_service(&self) -> bool {
        self.sponsor.is_some()
            || self.names(Action::Own)
            || self.names_a_word_prefix()
            || self.logins().next().is_some()
    }
}
