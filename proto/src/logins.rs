//! How a login is stored: as a token of its principal, with a label.

use sha2::{Digest, Sha256};

use crate::admin::v1::{Login, Principal, Token};

impl Login {
    /// The longest label, in bytes.
    pub const MAX_LABEL_BYTES: usize = 512;

    /// The `expires_ms` of a login that does not expire.
    pub const NEVER_EXPIRES: u64 = u64::MAX;

    /// The text that the cluster stores. It is unambiguous if [`Self::check`] passes.
    #[must_use]
    pub fn label(&self) -> String {
        format!("{} {} {}", self.issuer, self.claim, self.value)
    }

    /// Reads what [`Self::label`] writes.
    #[must_use]
    pub fn from_label(label: &str) -> Option<Self> {
        let (issuer, rest) = label.split_once(' ')?;
        let (claim, value) = rest.split_once(' ')?;
        Some(Self { issuer: issuer.to_owned(), claim: claim.to_owned(), value: value.to_owned() })
    }

    /// The hash of its token. No header can hold a zero byte, so no caller can present a token with this hash.
    #[must_use]
    pub fn sha256(&self) -> [u8; 32] {
        Sha256::new().chain_update([0]).chain_update(self.label()).finalize().into()
    }

    /// Checks that a cluster can store it.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn check(&self) -> Result<(), String> {
        let parts = [("issuer", &self.issuer), ("claim", &self.claim), ("value", &self.value)];
        for (name, text) in parts {
            if text.is_empty() {
                return Err(format!("the {name} of a login is empty"));
            }
            if text.contains(char::is_control) {
                return Err(format!("the {name} of a login contains a control character"));
            }
            if name != "value" && text.contains(char::is_whitespace) {
                return Err(format!("the {name} of a login contains a space"));
            }
        }
        let bytes = self.label().len();
        if bytes > Self::MAX_LABEL_BYTES {
            let limit = Self::MAX_LABEL_BYTES;
            return Err(format!("a login has {bytes} bytes, and the limit is {limit}"));
        }
        Ok(())
    }
}

impl Principal {
    /// The login that one of its tokens stands for.
    #[must_use]
    pub fn login_of(&self, token: &Token) -> Option<&Login> {
        self.logins.iter().find(|login| token.sha256 == login.sha256()[..])
    }

    /// Adds a login, or changes when it expires.
    pub fn add_login(&mut self, login: Login, expires_ms: u64) {
        let sha256 = bytes::Bytes::copy_from_slice(&login.sha256());
        self.tokens.retain(|token| token.sha256 != sha256);
        self.tokens.push(Token { sha256, expires_ms });
        if !self.logins.contains(&login) {
            self.logins.push(login);
        }
    }

    /// Drops all tokens that are no logins. A login is no secret, so it can be shown wherever the rules are.
    pub fn keep_only_logins(&mut self) {
        let logins = &self.logins;
        self.tokens.retain(|token| logins.iter().any(|login| token.sha256 == login.sha256()[..]));
    }

    /// Drops the logins whose tokens it lacks.
    pub fn drop_revoked_logins(&mut self) {
        let tokens = &self.tokens;
        self.logins.retain(|login| tokens.iter().any(|token| token.sha256 == login.sha256()[..]));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_is_that_of_a_zero_byte_and_the_label() {
        let login = Login::from_label("https://id.example groups Team A").unwrap();
        assert_eq!((login.claim.as_str(), login.value.as_str()), ("groups", "Team A"));
        assert_eq!(login.sha256()[..], Sha256::digest("\0https://id.example groups Team A")[..]);
    }
}
