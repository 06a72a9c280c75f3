//! The stored rows of principals, and the row about their table.

use super::{
    AccessMeta, Principal, PrincipalName, RevokedCertificate, Token,
    rules::{Action, Actions, Logs, Rule, SEPARATORS, WORD_SEPARATORS},
};
use crate::{
    codec::{Input, Malformed, put_text},
    limits::{
        MAX_LOGIN_BYTES, MAX_REVOKED_CERTIFICATES, MAX_RULES, MAX_TOKENS, check_log_name,
        check_principal_name,
    },
    types::{AccessRevision, TimestampMs},
};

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

/// Like [`FORM_CREDENTIALS`], with a sponsor, the action `own`, or a prefix that ends with '-' or '_'.
const FORM_SERVICE: u8 = 7;

/// Like [`FORM_SERVICE`], with logins.
const FORM_LOGINS: u8 = 8;

/// Like [`FORM_LOGINS`], with a certificate that is revoked under any name.
const FORM_ANY_NAME: u8 = 9;

/// The label of a token, which is empty unless it is a login.
fn label(token: &Token) -> &str {
    token.login.as_deref().unwrap_or_default()
}

fn read_label(input: &mut Input<'_>) -> Result<Option<Box<str>>, Malformed> {
    let length = usize::from(input.u16()?);
    if length > MAX_LOGIN_BYTES {
        return Err(Malformed("a principal beyond its limits"));
    }
    let text = str::from_utf8(input.bytes(length)?);
    let text = text.map_err(|_| Malformed("text that is not UTF-8"))?;
    Ok((!text.is_empty()).then(|| text.into()))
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
    fn sponsor_name(&self) -> &str {
        self.sponsor.as_ref().map_or("", PrincipalName::as_str)
    }

    /// The form that it requires, if the first two don't suffice.
    fn later_form(&self) -> Option<u8> {
        if self.revokes_any_name() {
            return Some(FORM_ANY_NAME);
        }
        if self.logins().next().is_some() {
            return Some(FORM_LOGINS);
        }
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
            + if form >= Some(FORM_LOGINS) { self.labels_len() } else { 0 }
            + if form >= Some(FORM_ANY_NAME) { self.revoked_certificates.len() } else { 0 }
    }

    fn labels_len(&self) -> usize {
        self.tokens.iter().map(|token| 2 + label(token).len()).sum()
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
        if form >= FORM_LOGINS {
            for label in self.tokens.iter().map(label) {
                let length = u16::try_from(label.len()).expect("limits keep labels short");
                out.extend_from_slice(&length.to_le_bytes());
                out.extend_from_slice(label.as_bytes());
            }
        }
        if form >= FORM_ANY_NAME {
            out.extend(self.revoked_certificates.iter().map(|it| u8::from(it.any_name)));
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
            known @ FORM..=FORM_ANY_NAME => known,
            _ => return Err(Malformed("a format version this build does not know")),
        };
        let mut this = Self::default();
        for _ in 0..input.u8()? {
            let actions = input.u16()?;
            let known = Actions::from_iter(Action::ALL.iter().copied()).0;
            if actions & !known != 0 {
                return Err(Malformed("an action this build does not know"));
            }
            let kind = input.u8()?;
            let name = input.text()?;
            let logs = match kind {
                0 if name.is_empty() => Logs::All,
                1 => Logs::Named(name.into()),
                2 if name.ends_with(SEPARATORS) => Logs::Below(name.into()),
                2 if name.ends_with(WORD_SEPARATORS) && form >= FORM_SERVICE => {
                    Logs::Below(name.into())
                }
                3 if form >= FORM_SAFEGUARDS => Logs::Topic(name.into()),
                _ => return Err(Malformed("a rule about no logs")),
            };
            if logs != Logs::All && check_log_name(name).is_err() {
                return Err(Malformed("a rule about a name that no log can have"));
            }
            this.rules.push(Rule { actions: Actions(actions), logs });
        }
        for _ in 0..input.u8()? {
            let hash = input.array()?;
            let expires = TimestampMs(input.u64()?);
            this.tokens.push(Token { hash, expires, issued: None, login: None });
        }
        if form >= FORM_CREDENTIALS {
            for token in &mut this.tokens {
                token.issued = input.option()?.map(TimestampMs);
            }
            for _ in 0..input.u8()? {
                let digest = input.array()?;
                let expires = TimestampMs(input.u64()?);
                this.revoked_certificates.push(RevokedCertificate {
                    digest,
                    expires,
                    any_name: false,
                });
            }
        }
        if form >= FORM_SERVICE {
            let name = Some(input.text()?).filter(|name| !name.is_empty());
            let sponsor = name.map(PrincipalName::new).transpose();
            this.sponsor = sponsor.map_err(|_| Malformed("no valid name of a principal"))?;
        }
        if form >= FORM_LOGINS {
            for token in &mut this.tokens {
                token.login = read_label(input)?;
            }
        }
        if form >= FORM_ANY_NAME {
            for certificate in &mut this.revoked_certificates {
                certificate.any_name = input.flag()?;
            }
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

/// Stands for the nodes as the sender of a command. No principal can have this name.
pub(crate) const NODE: &str = "_node";

/// Like [`read_name`], for the sender of a command.
pub(crate) fn read_sender<'a>(input: &mut Input<'a>) -> Result<&'a str, Malformed> {
    if Input(input.0).text()? == NODE { input.text() } else { read_name(input) }
}

/// Reads the name of a principal from a command.
pub(crate) fn read_name<'a>(input: &mut Input<'a>) -> Result<&'a str, Malformed> {
    let name = input.text()?;
    check_principal_name(name).map_err(|_| Malformed("no valid name of a principal"))?;
    Ok(name)
}
