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

/// Leaves about half of a login's label for its claim and its value.
const MAX_URL_BYTES: usize = 255;

const MAX_CLOCK_SKEW_S: i64 = 300;

const REQUIRED: [&str; 3] = ["name", "url", "audience"];
const OPTIONAL: [&str; 7] =
    ["claims", "audience_claim", "instance", "keys", "ca", "token_file", "clock_skew_s"];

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
    /// The claim that takes the place of `aud` in a token without it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub audience_claim: Option<String>,
    /// Sets its logins apart from those of other issuers with the same `url`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instance: Option<String>,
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

impl IssuerSettings {
    /// What its logins store as their issuer. It depends on no other entry, so adding, moving or
    /// removing one can't hand an issuer's logins to another.
    #[must_use]
    pub fn login_url(&self) -> String {
        match &self.instance {
            Some(instance) => format!("{}#{instance}", self.url),
            None => self.url.clone(),
        }
    }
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
    let mut earlier = Vec::new();
    for (index, entry) in entries.iter().enumerate() {
        let number = index + 1;
        let checked = check_entry(entry, &earlier);
        earlier.push(checked.map_err(|why| format!("issuer {number} of auth.issuers: {why}"))?);
    }
    Ok(())
}

fn check_entry(entry: &Value, earlier: &[IssuerSettings]) -> Result<IssuerSettings, String> {
    let table = entry.as_table().ok_or("must have name, url and audience")?;
    for (key, value) in table {
        check_key(key, value, table.contains_key("keys"))?;
    }
    if let Some(key) = REQUIRED.iter().find(|key| !table.contains_key(**key)) {
        return Err(format!("{key} is missing"));
    }
    let issuer = IssuerSettings::deserialize(entry.clone()).map_err(|why| why.to_string())?;
    earlier.iter().try_for_each(|other| check_distinct(&issuer, other))?;
    Ok(issuer)
}

/// Checks that commands, logins and tokens can each tell two issuers apart.
fn check_distinct(issuer: &IssuerSettings, earlier: &IssuerSettings) -> Result<(), String> {
    let name = &earlier.name;
    if issuer.name == *name {
        return Err("an earlier issuer has the same name".to_owned());
    }
    if issuer.login_url() == earlier.login_url() {
        return Err(format!(
            "issuer {name} has the same url, so they would share their logins. Give the new one \
             of the two its own instance, such as instance = \"eu\""
        ));
    }
    let has_same_keys = issuer.url == earlier.url && issuer.keys == earlier.keys;
    if has_same_keys && issuer.audience == earlier.audience {
        return Err(format!(
            "issuer {name} has the same url, keys and audience, so every token would fit both. \
             Name this issuer's own keys in the key keys"
        ));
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
        "name" | "instance" => {
            require(is_zone(text), "up to 32 letters, digits, '-', '_' and '.' in quotes")
        }
        "url" => {
            // With `keys`, it is only compared with the claim `iss`, which need not be a URL.
            if !has_keys {
                check_url()?;
            }
            let expected = format!("the claim iss: up to {MAX_URL_BYTES} bytes without spaces");
            require(is_word(text) && text.len() <= MAX_URL_BYTES, &expected)
        }
        "audience" => require(!text.trim().is_empty(), "a text in quotes"),
        "audience_claim" => require(is_claim(text), "a claim's name, such as \"client_id\""),
        "claims" => {
            let claims = value.as_array().map(Vec::as_slice).unwrap_or_default();
            let are_claims = claims.iter().all(|claim| claim.as_str().is_some_and(is_claim));
            let expected = format!(
                "a list of 1 to {MAX_CLAIMS} names, with dots for nested values, such as \
                 [\"sub\", \"realm_access.roles\"]"
            );
            require((1..=MAX_CLAIMS).contains(&claims.len()) && are_claims, &expected)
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

/// A JSON Pointer, a JSONPath and an index into a list would select nothing in any token.
fn is_claim(name: &str) -> bool {
    let is_other_notation = name.starts_with('/') || name.starts_with("$.") || name.contains('[');
    is_word(name) && !is_other_notation && !name.split('.').any(str::is_empty)
}

/// Whether the text can be a part of `ISSUER:CLAIM=VALUE`, and of a login's label.
fn is_word(text: &str) -> bool {
    !text.is_empty() && !text.contains(|c: char| c.is_whitespace() || c.is_control() || c == '=')
}
