//! The setting `auth.issuers`: the identity providers whose JWTs a node accepts.

use std::{net::IpAddr, path::PathBuf};

use serde::{Deserialize, Serialize};
use toml::Value;

use super::{
    schema::nearest_of,
    values::{is_zone, short},
};

/// Each one has a task, and a file in the data directory.
pub(super) const MAX_ISSUERS: usize = 16;

/// Each one is looked up for every call.
const MAX_CLAIMS: usize = 8;

/// Leaves half of a login's label for its claim and its value.
const MAX_URL_BYTES: usize = 255;

const MAX_CLOCK_SKEW_S: i64 = 300;

const REQUIRED: [&str; 3] = ["name", "url", "audience"];
const OPTIONAL: [&str; 5] = ["claims", "keys", "ca", "token_file", "clock_skew_s"];

/// An identity provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct IssuerSettings {
    /// What commands call it.
    pub name: String,
    /// The claim `iss` of its tokens.
    pub url: String,
    /// What their claim `aud` must contain.
    pub audience: String,
    /// The claims that logins are looked up for, in this order.
    #[serde(default = "subject")]
    pub claims: Vec<String>,
    /// The URL or the file of its keys. `None`: its discovery document names them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<String>,
    /// The authorities of its servers, instead of the system's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<PathBuf>,
    /// A bearer token for its servers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token_file: Option<PathBuf>,
    /// How far its clock may be from the cluster's, in seconds.
    #[serde(default = "a_minute")]
    pub clock_skew_s: u64,
}

fn subject() -> Vec<String> {
    vec!["sub".to_owned()]
}

const fn a_minute() -> u64 {
    60
}

/// Whether a value of `keys` is a URL, and not a file.
#[must_use]
pub fn is_key_url(keys: &str) -> bool {
    keys.contains("://")
}

/// Checks that keys from this URL can be trusted. The error leaves out the URL, which may hold a password.
///
/// # Errors
/// What the URL must be.
pub fn check_key_url(text: &str) -> Result<(), &'static str> {
    const EXPECTED: &str = "must be a URL such as \"https://id.example.com\"";
    let url = text.parse::<http::Uri>().map_err(|_| EXPECTED)?;
    let host = url.host().filter(|host| !host.is_empty()).ok_or(EXPECTED)?;
    if url.authority().is_some_and(|authority| authority.as_str().contains('@')) {
        return Err("must not contain credentials: put a token into token_file");
    }
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    let is_loopback = host == "localhost" || address.is_ok_and(|address| address.is_loopback());
    match url.scheme_str() {
        Some("https") => Ok(()),
        Some("http") if is_loopback => Ok(()),
        Some("http") => Err("must begin with https://, unless its host is on loopback"),
        _ => Err(EXPECTED),
    }
}

/// Checks the whole list, and returns its first problem.
pub(super) fn check(value: &Value) -> Result<(), String> {
    let Value::Array(entries) = value else {
        return Err(
            "auth.issuers must be a list: begin each entry with [[auth.issuers]]".to_owned()
        );
    };
    if entries.len() > MAX_ISSUERS {
        let count = entries.len();
        return Err(format!("auth.issuers has {count} entries; the limit is {MAX_ISSUERS}"));
    }
    for (index, entry) in entries.iter().enumerate() {
        let number = index + 1;
        let checked = check_entry(entry, &entries[..index]);
        checked.map_err(|why| format!("issuer {number} of auth.issuers: {why}"))?;
    }
    Ok(())
}

fn check_entry(entry: &Value, earlier: &[Value]) -> Result<(), String> {
    let table = entry.as_table().ok_or("must have name, url and audience")?;
    for (key, value) in table {
        check_key(key, value, table.contains_key("keys"))?;
    }
    if let Some(key) = REQUIRED.iter().find(|key| !table.contains_key(**key)) {
        return Err(format!("{key} is missing"));
    }
    for key in ["name", "url"] {
        if earlier.iter().any(|other| other.get(key) == table.get(key)) {
            return Err(format!("an earlier issuer has the same {key}"));
        }
    }
    Ok(())
}

fn check_key(key: &str, value: &Value, has_keys: bool) -> Result<(), String> {
    let text = value.as_str().unwrap_or_default();
    let require = |holds: bool, expected: &str| match holds {
        true => Ok(()),
        false => Err(format!("{key} = {}: must be {expected}", short(value))),
    };
    let check_url = || check_key_url(text).map_err(|why| format!("{key} {why}"));
    match key {
        "name" => require(is_zone(text), "up to 32 letters, digits, '-', '_' and '.' in quotes"),
        "url" => {
            // With `keys`, it is only compared with the claim `iss`, which need not be a URL.
            if !has_keys {
                check_url()?;
            }
            let expected = format!("the claim iss: up to {MAX_URL_BYTES} bytes without spaces");
            require(is_word(text) && text.len() <= MAX_URL_BYTES, &expected)
        }
        "audience" => require(!text.trim().is_empty(), "a text in quotes"),
        "claims" => {
            let claims = value.as_array().map(Vec::as_slice).unwrap_or_default();
            let is_claim = |claim: &Value| claim.as_str().is_some_and(is_word);
            let is_valid = (1..=MAX_CLAIMS).contains(&claims.len()) && claims.iter().all(is_claim);
            let expected =
                format!("a list of 1 to {MAX_CLAIMS} names, such as [\"sub\", \"groups\"]");
            require(is_valid, &expected)
        }
        "keys" if is_key_url(text) => check_url(),
        "keys" | "ca" | "token_file" => require(!text.trim().is_empty(), "a path in quotes"),
        "clock_skew_s" => {
            let is_valid = value.as_integer().is_some_and(|s| (0..=MAX_CLOCK_SKEW_S).contains(&s));
            require(is_valid, &format!("a whole number from 0 to {MAX_CLOCK_SKEW_S} (s)"))
        }
        _ => Err(match nearest_of(key, REQUIRED.into_iter().chain(OPTIONAL)) {
            Some(meant) => format!("unknown key {key}; did you mean {meant}?"),
            None => format!(
                "unknown key {key}; an issuer has {}, {}. Other keys of [auth] belong above \
                 [[auth.issuers]]",
                REQUIRED.join(", "),
                OPTIONAL.join(", ")
            ),
        }),
    }
}

/// Whether the text can be a part of `ISSUER:CLAIM=VALUE`, and of a login's label.
fn is_word(text: &str) -> bool {
    !text.is_empty() && !text.contains(|c: char| c.is_whitespace() || c.is_control() || c == '=')
}
