//! Principals, and their stored rows.

use std::sync::Arc;

use super::{
    Grant,
    rules::{Action, Actions, Logs, Rule, SEPARATORS},
};
use crate::{
    codec::{Input, Malformed, put_text},
    level::FormatLevel,
    limits::{
        MAX_REVOKED_CERTIFICATES, MAX_RULES, MAX_TOKENS, check_log_name, check_principal_name,
    },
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
}

/// A client certificate that nodes refuse. Like tokens, certificates are not checked in apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RevokedCertificate {
    /// The start of the SHA-256 of its signed part.
    pub digest: [u8; 8],
    /// The end of its validity.
    pub expires: TimestampMs,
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

/// Number of both rows' form ([`crate::level`]).
const FORM: u8 = 1;

/// A principal with a limit on what it stores.
const FORM_STORED: u8 = 2;

/// A principal with the action `replicate`, and an optional limit on what it stores.
const FORM_REPLICATE: u8 = 3;

/// Like [`FORM_REPLICATE`], with the action `delegate`.
const FORM_DELEGATE: u8 = 4;

/// Like [`FORM_DELEGATE`], with a rule about a topic or the action `view`.
const FORM_SAFEGUARDS: u8 = 5;

/// Like [`FORM_SAFEGUARDS`], with the tokens' times of issue and revoked certificates.
const FORM_CREDENTIALS: u8 = 6;

/// Like [`FORM_CREDENTIALS`], with a sponsor or the action `own`.
const FORM_SERVICE: u8 = 7;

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
        let enforced = input.flag()?;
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
    pub fn names(&self, action: Action) -> bool {
        self.rules.iter().any(|rule| rule.actions.iter().any(|named| named == action))
    }

    /// Whether a rule is about a topic. Earlier format levels have no such rules.
    #[must_use]
    pub fn names_a_topic(&self) -> bool {
        self.rules.iter().any(|rule| matches!(rule.logs, Logs::Topic(_)))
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

    /// Its row in another group than group 0, which has this level. Apply needs neither times of issue, revoked
    /// certificates nor the action `own`, so those keep no group that lags in its level from getting the row.
    #[must_use]
    pub fn copy_for(mut self, level: FormatLevel) -> Self {
        self.tokens.iter_mut().for_each(|token| token.issued = None);
        for rule in &mut self.rules {
            rule.actions = rule.actions.iter().filter(|action| *action != Action::Own).collect();
        }
        self.rules.retain(|rule| rule.actions != Actions::default());
        self.revoked_certificates.clear();
        self.sponsor = self.sponsor.filter(|_| level >= FormatLevel::SERVICE);
        self
    }

    fn has_credential_history(&self) -> bool {
        !self.revoked_certificates.is_empty()
            || self.tokens.iter().any(|token| token.issued.is_some())
    }

    /// Whether it needs [`FormatLevel::SAFEGUARDS`].
    pub(super) fn needs_safeguards(&self) -> bool {
        self.names_a_topic() || self.names(Action::View) || self.has_credential_history()
    }

    /// Whether it needs [`FormatLevel::SERVICE`].
    pub(super) fn needs_service(&self) -> bool {
        self.sponsor.is_some() || self.names(Action::Own)
    }

    fn sponsor_name(&self) -> &str {
        self.sponsor.as_ref().map_or("", PrincipalName::as_str)
    }

    /// The form that it requires, if the first two don't suffice.
    fn later_form(&self) -> Option<u8> {
        if self.needs_service() {
            return Some(FORM_SERVICE);
        }
        if self.has_credential_history() {
            return Some(FORM_CREDENTIALS);
        }
        if self.needs_safeguards() {
            return Some(FORM_SAFEGUARDS);
        }
        let forms = [(Action::Delegate, FORM_DELEGATE), (Action::Replicate, FORM_REPLICATE)];
        forms.into_iter().find(|(action, _)| self.names(*action)).map(|(_, form)| form)
    }

    pub(crate) fn encoded_len(&self) -> usize {
        let rule = |rule: &Rule| match &rule.logs {
            Logs::All => 4,
            Logs::Named(name) | Logs::Below(name) | Logs::Topic(name) => 4 + name.len(),
        };
        let quotas = [self.quotas.appends_per_s, self.quotas.bytes_per_s];
        let form = self.later_form();
        3 + self.rules.iter().map(rule).sum::<usize>()
            + 40 * self.tokens.len()
            + quotas.into_iter().map(crate::codec::option_len).sum::<usize>()
            + if self.quotas.stored_bytes.is_some() { 8 } else { 0 }
            + usize::from(form.is_some())
            + if form >= Some(FORM_CREDENTIALS) { self.credential_history_len() } else { 0 }
            + if form >= Some(FORM_SERVICE) { 1 + self.sponsor_name().len() } else { 0 }
    }

    fn credential_history_len(&self) -> usize {
        let issued = |token: &Token| crate::codec::option_len(token.issued.map(|at| at.0));
        self.tokens.iter().map(issued).sum::<usize>() + 1 + 16 * self.revoked_certificates.len()
    }

    pub(crate) fn encode_to(&self, out: &mut Vec<u8>) {
        let count = |n: usize| u8::try_from(n).expect("limits keep such lists below 256");
        let plain = if self.quotas.stored_bytes.is_some() { FORM_STORED } else { FORM };
        let form = self.later_form().unwrap_or(plain);
        out.extend_from_slice(&[form, count(self.rules.len())]);
        for rule in &self.rules {
            out.extend_from_slice(&rule.actions.0.to_le_bytes());
            let (kind, name): (u8, &str) = match &rule.logs {
                Logs::All => (0, ""),
                Logs::Named(name) => (1, name),
                Logs::Below(prefix) => (2, prefix),
                Logs::Topic(name) => (3, name),
            };
            out.push(kind);
            put_text(out, name);
        }
        out.push(count(self.tokens.len()));
        for token in &self.tokens {
            out.extend_from_slice(&token.hash);
            out.extend_from_slice(&token.expires.0.to_le_bytes());
        }
        if form >= FORM_CREDENTIALS {
            for token in &self.tokens {
                crate::codec::put_option(out, token.issued.map(|at| at.0));
            }
            out.push(count(self.revoked_certificates.len()));
            for certificate in &self.revoked_certificates {
                out.extend_from_slice(&certificate.digest);
                out.extend_from_slice(&certificate.expires.0.to_le_bytes());
            }
        }
        if form >= FORM_SERVICE {
            put_text(out, self.sponsor_name());
        }
        crate::codec::put_option(out, self.quotas.appends_per_s);
        crate::codec::put_option(out, self.quotas.bytes_per_s);
        if form >= FORM_REPLICATE {
            out.push(u8::from(self.quotas.stored_bytes.is_some()));
        }
        if let Some(bytes) = self.quotas.stored_bytes {
            out.extend_from_slice(&bytes.to_le_bytes());
        }
    }

    /// Reads a principal and leaves `input` after it.
    pub(crate) fn read(input: &mut Input<'_>) -> Result<Self, Malformed> {
        let form = match input.u8()? {
            known @ FORM..=FORM_SERVICE => known,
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
                3 if form >= FORM_SAFEGUARDS => Logs::Topic(name.into()),
                _ => return Err(Malformed("a rule about no logs")),
            };
            if logs != Logs::All && check_log_name(name).is_err() {
                return Err(Malformed("a rule about a name that no log can have"));
            }
            this.rules.push(Rule { actions: Actions(actions), logs });
        }
        for _ in 0..input.u8()? {
            let (hash, expires) = (input.array()?, TimestampMs(input.u64()?));
            this.tokens.push(Token { hash, expires, issued: None });
        }
        if form >= FORM_CREDENTIALS {
            for token in &mut this.tokens {
                token.issued = input.option()?.map(TimestampMs);
            }
            for _ in 0..input.u8()? {
                let digest = input.array()?;
                let expires = TimestampMs(input.u64()?);
                this.revoked_certificates.push(RevokedCertificate { digest, expires });
            }
        }
        if form >= FORM_SERVICE {
            let name = Some(input.text()?).filter(|name| !name.is_empty());
            let sponsor = name.map(PrincipalName::new).transpose();
            this.sponsor = sponsor.map_err(|_| Malformed("no valid name of a principal"))?;
        }
        this.quotas.appends_per_s = input.option()?;
        this.quotas.bytes_per_s = input.option()?;
        if this.later_form() != (form >= FORM_REPLICATE).then_some(form) {
            return Err(Malformed("an action this build does not know"));
        }
        if form == FORM_STORED || form >= FORM_REPLICATE && input.flag()? {
            this.quotas.stored_bytes = Some(input.u64()?);
        }
        if this.rules.len() > MAX_RULES
            || this.tokens.len() > MAX_TOKENS
            || this.revoked_certificates.len() > MAX_REVOKED_CERTIFICATES
        {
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

/// Reads the name of a principal from a command.
pub(crate) fn read_name<'a>(input: &mut Input<'a>) -> Result<&'a str, Malformed> {
    let name = input.text()?;
    check_principal_name(name).map_err(|_| Malformed("no valid name of a principal"))?;
    Ok(name)
}
