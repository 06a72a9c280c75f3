//! The join token: where the cluster is, how to recognise it, and a secret that it accepts.

use std::{fmt, str::FromStr};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};

/// So that people and scanners for leaked secrets recognise it.
const PREFIX: &str = "quorate-join.v1.";

/// Lets a node join. Without a `Debug` that shows the secret.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    /// Where nodes that accept it serve clients, as `host:port`.
    pub addresses: Vec<String>,
    /// SHA-256 of the certificate of the cluster's authority.
    pub authority: [u8; 32],
    /// Known to the nodes at `addresses` by its hash.
    pub secret: [u8; 16],
}

/// The text is not a valid join token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoToken {
    #[error("a join token begins with {PREFIX}; `quorate-node init` prints it")]
    Other,
    /// A part is missing or differs.
    #[error("the join token is incomplete or mistyped: copy all of it")]
    Damaged,
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JoinToken").field("addresses", &self.addresses).finish_non_exhaustive()
    }
}

impl fmt::Display for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut bytes = [&self.authority[..], &self.secret].concat();
        bytes.extend(self.addresses.join(",").as_bytes());
        let sum = crc32c::crc32c(&bytes);
        bytes.extend(sum.to_be_bytes());
        write!(f, "{PREFIX}{}", URL_SAFE_NO_PAD.encode(bytes))
    }
}

impl FromStr for JoinToken {
    type Err = NoToken;

    fn from_str(text: &str) -> Result<Self, NoToken> {
        let text = text.trim().strip_prefix(PREFIX).ok_or(NoToken::Other)?;
        let bytes = URL_SAFE_NO_PAD.decode(text).map_err(|_| NoToken::Damaged)?;
        let (bytes, sum) = bytes.split_last_chunk().ok_or(NoToken::Damaged)?;
        if crc32c::crc32c(bytes) != u32::from_be_bytes(*sum) {
            return Err(NoToken::Damaged);
        }
        let (authority, rest) = bytes.split_first_chunk().ok_or(NoToken::Damaged)?;
        let (secret, addresses) = rest.split_first_chunk().ok_or(NoToken::Damaged)?;
        let addresses = std::str::from_utf8(addresses).map_err(|_| NoToken::Damaged)?;
        let addresses = addresses.split(',').map(str::to_owned).collect();
        Ok(Self { addresses, authority: *authority, secret: *secret })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_taken_as_a_whole_or_not_at_all() {
        let token = JoinToken {
            addresses: vec!["10.0.0.1:7101".to_owned(), "[::1]:7101".to_owned()],
            authority: [7; 32],
            secret: [9; 16],
        };
        let text = token.to_string();
        assert_eq!(format!(" {text}\n").parse(), Ok(token.clone()));
        assert!(!format!("{token:?}").contains('9'));
        assert_eq!("qt_abc".parse::<JoinToken>(), Err(NoToken::Other));
        for at in PREFIX.len()..text.len() {
            assert_eq!(text[..at].parse::<JoinToken>(), Err(NoToken::Damaged), "{at}");
            let other = if &text[at..=at] == "A" { "B" } else { "A" };
            let mistyped = format!("{}{other}{}", &text[..at], &text[at + 1..]);
            assert_eq!(mistyped.parse::<JoinToken>(), Err(NoToken::Damaged), "{at}");
        }
    }
}
