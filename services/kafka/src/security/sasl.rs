//! The messages of SASL/PLAIN (RFC 4616) and SASL/OAUTHBEARER (RFC 7628). No error quotes a message, because any part of
//! it may be a secret.

use quorate_client::AccessToken;

/// Ends each part of an OAUTHBEARER message.
const SEPARATOR: char = '\x01';

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mechanism {
    Plain,
    OauthBearer,
}

/// What a client has sent in order to log in.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Presented {
    /// The principal that the client takes itself for.
    pub user: Option<String>,
    pub token: AccessToken,
}

impl Mechanism {
    pub const ALL: [Self; 2] = [Self::Plain, Self::OauthBearer];

    pub fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::OauthBearer => "OAUTHBEARER",
        }
    }

    /// Reads the client's first message.
    pub fn parse(self, message: &[u8]) -> Result<Presented, String> {
        let text = str::from_utf8(message).map_err(|_| self.malformed())?;
        match self {
            Self::Plain => plain(text),
            Self::OauthBearer => bearer(text),
        }
    }

    /// The message that the client has to acknowledge before it gets a refusal (RFC 7628, 3.2.2).
    pub fn challenge(self, why: &str) -> Option<String> {
        let error = serde_json::json!({ "status": "invalid_token", "error_description": why });
        (self == Self::OauthBearer).then(|| error.to_string())
    }

    fn malformed(self) -> String {
        format!("the SASL/{} message is malformed", self.name())
    }
}

fn plain(message: &str) -> Result<Presented, String> {
    let parts: Vec<&str> = message.split('\0').collect();
    let [acting_as, user, password] = parts[..] else { return Err(Mechanism::Plain.malformed()) };
    if !acting_as.is_empty() && acting_as != user {
        return Err("the authorization id must be empty or the user name".to_owned());
    }
    let no_token = |_| "the password must be a token from quorate access token, or a JWT";
    Ok(Presented { user: Some(user.to_owned()), token: password.parse().map_err(no_token)? })
}

/// RFC 7628, 3.1: a GS2 header, pairs of keys and values, and an empty part. Keys other than `auth` are ignored.
fn bearer(message: &str) -> Result<Presented, String> {
    let malformed = || Mechanism::OauthBearer.malformed();
    let parts: Vec<&str> = message.split(SEPARATOR).collect();
    let [header, ref pairs @ .., "", ""] = parts[..] else { return Err(malformed()) };
    // `y` says that the client could bind the login to the channel, and thinks that the server can't (RFC 5801, 4).
    let user = match header.split(',').collect::<Vec<_>>()[..] {
        ["n" | "y", "", ""] => None,
        // A principal's name has none of the characters that would be escaped.
        ["n" | "y", id, ""] => Some(id.strip_prefix("a=").ok_or_else(malformed)?.to_owned()),
        _ => return Err(malformed()),
    };
    let mut credentials = None;
    for pair in pairs {
        let (key, value) = pair.split_once('=').ok_or_else(malformed)?;
        if key.is_empty() || (key == "auth" && credentials.replace(value).is_some()) {
            return Err(malformed());
        }
    }
    let token = match credentials.ok_or_else(malformed)?.split_once(' ') {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => token,
        _ => return Err("the value of auth must be Bearer with a token after it".to_owned()),
    };
    let token = token.parse::<AccessToken>().map_err(|why| why.message().to_owned())?;
    Ok(Presented { user, token })
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, sample::select};

    use super::*;

    /// Its header is `{"alg":"ES256"}`.
    const JWT: &str = "eyJhbGciOiJFUzI1NiJ9.c2VjcmV0LWNsYWltcw.c2lnbmF0dXJl";

    fn presented(user: Option<&str>, token: &str) -> Presented {
        Presented { user: user.map(str::to_owned), token: token.parse().unwrap() }
    }

    #[test]
    fn a_bearer_message_needs_its_header_one_token_and_its_end() {
        let parse = |shape: &str| {
            let message = shape.replace('|', "\x01").replace("JWT", JWT);
            Mechanism::OauthBearer.parse(message.as_bytes())
        };
        assert_eq!(parse("n,,|auth=Bearer JWT||"), Ok(presented(None, JWT)));
        for (shape, why) in [
            ("", "malformed"),
            ("|", "malformed"),
            ("n,,||", "malformed"),
            ("n,,|auth=Bearer JWT|", "malformed"),
            ("n,,|auth=Bearer JWT|||", "malformed"),
            ("n,,|auth=Bearer JWT||x", "malformed"),
            ("n,|auth=Bearer JWT||", "malformed"),
            ("n,app,|auth=Bearer JWT||", "malformed"),
            ("p=tls-unique,,|auth=Bearer JWT||", "malformed"),
            ("n,,|auth=Bearer JWT|auth=Bearer JWT||", "malformed"),
            ("n,,|auth=Bearer JWT|=x||", "malformed"),
            ("n,,|auth=JWT||", "must be Bearer"),
            ("n,,|auth=Basic JWT||", "must be Bearer"),
            ("n,,|auth=Bearer ||", "it is empty"),
            ("n,,|auth=Bearer opaque||", "this is no token"),
        ] {
            let refusal = parse(shape).unwrap_err();
            assert!(refusal.contains(why), "{shape}: {refusal}");
        }
    }

    proptest! {
        #[test]
        fn only_a_user_with_a_token_is_accepted(acting_as in "[ab\0]{0,2}", user in "[ab\0]{0,2}", rest in "[x\0]?") {
            let token = AccessToken::generate();
            let message = format!("{acting_as}\0{user}\0{}{rest}", token.secret());
            let is_valid = !user.contains('\0') && rest.is_empty() && (acting_as.is_empty() || acting_as == user);
            let parsed = Mechanism::Plain.parse(message.as_bytes());
            prop_assert_eq!(parsed.ok(), is_valid.then(|| presented(Some(&user), token.secret())));
        }

        #[test]
        fn every_message_of_the_bearer_grammar_gives_its_token(
            binding in "[ny]",
            user in proptest::option::of("[a-z.-]{1,8}"),
            scheme in "[Bb]earer {1,2}",
            before in vec("[b-zA-Z]{1,8}=[ -~\t\r\n]{0,12}\x01", 0..3),
            after in vec("[b-zA-Z]{1,8}=[ -~\t\r\n]{0,12}\x01", 0..3),
        ) {
            let id = user.as_ref().map(|user| format!("a={user}")).unwrap_or_default();
            let before = before.concat();
            let after = after.concat();
            let message = format!("{binding},{id},\x01{before}auth={scheme}{JWT}\x01{after}\x01");
            let parsed = Mechanism::OauthBearer.parse(message.as_bytes());
            prop_assert_eq!(parsed, Ok(presented(user.as_deref(), JWT)));
        }

        #[test]
        fn no_message_causes_a_panic_or_an_error_with_its_token(
            pieces in vec(select(vec!["n,,", "n,a=", ",", "\x01", "\x01\x01", "\0", "auth=", "Bearer ", "=", "é", JWT]), 0..10),
            noise in vec(any::<u8>(), 0..2),
        ) {
            let message = [pieces.concat().as_bytes(), &noise[..]].concat();
            for mechanism in Mechanism::ALL {
                if let Err(why) = mechanism.parse(&message) {
                    prop_assert!(JWT.split('.').all(|part| !why.contains(part)), "{}", why);
                }
            }
        }
    }
}
