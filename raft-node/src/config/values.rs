//! Checks one value against its key's kind and bounds.

use std::net::{IpAddr, Ipv6Addr};

use quorate_state_machine::access::PrincipalName;
use toml::Value;
use uuid::Uuid;

use super::{
    issuers::{self, MAX_ISSUERS},
    schema::{Key, Kind, MAX_NODES, NODE_KEYS, nearest_of},
};
use crate::observe::logging;

/// The text of an environment variable or a flag, as the value that a file would have.
pub(super) fn from_text(key: &Key, text: &str) -> Result<Value, String> {
    match key.kind {
        // What is not a number stays text, and the check reports it.
        Kind::Number { .. } => {
            Ok(text.trim().parse().map_or_else(|_| Value::String(text.to_owned()), Value::Integer))
        }
        Kind::Flag => {
            Ok(text.trim().parse().map_or_else(|_| Value::String(text.to_owned()), Value::Boolean))
        }
        Kind::Nodes => from_toml(text)
            .ok_or_else(|| format!("nodes = {text:?}: must be {}, in TOML", expected(key.kind))),
        Kind::Issuers => from_toml(text).ok_or_else(|| {
            let example = r#"[{ name = "id", url = "https://id.example.com", audience = "prod" }]"#;
            format!("{} must be a list in TOML, such as {example}", key.path)
        }),
        Kind::Principals | Kind::Addresses => {
            let names = text.split(',').map(str::trim).filter(|name| !name.is_empty());
            Ok(Value::Array(names.map(|name| Value::String(name.to_owned())).collect()))
        }
        _ => Ok(Value::String(text.to_owned())),
    }
}

fn from_toml(text: &str) -> Option<Value> {
    let mut table: toml::Table = format!("value = {text}").parse().ok()?;
    // A line break in the text could have added another key.
    table.remove("value").filter(|_| table.is_empty())
}

/// Converts a duration or a size with a unit, such as `"2s"`, into a number in its key's unit. Any
/// other value stays as it is, and so does one that would need rounding or is out of bounds: the
/// check then reports what the user wrote.
pub(super) fn in_unit_of(kind: Kind, value: Value) -> Value {
    let (Kind::Number { min, max, unit }, Value::String(text)) = (kind, &value) else {
        return value;
    };
    let amount = |text: &str| match unit {
        "ms" | "s" => quorate_units::duration::parse(text).ok().map(|d| d.as_nanos()),
        "MiB" => quorate_units::size::parse(text).ok().map(u128::from),
        "MiB/s" => quorate_units::size::parse(text.trim_end_matches("/s")).ok().map(u128::from),
        _ => None,
    };
    amount(text)
        .zip(amount(&format!("1{unit}")))
        .filter(|(given, one)| given.is_multiple_of(*one))
        .and_then(|(given, one)| i64::try_from(given / one).ok())
        .filter(|number| (min..=max).contains(number))
        .map_or(value, Value::Integer)
}

/// Checks a value of any kind except [`Kind::Nodes`].
pub(super) fn check(path: &str, kind: Kind, value: &Value) -> Result<(), String> {
    let why = match (kind, value) {
        (Kind::Number { min, max, .. }, Value::Integer(n)) if (min..=max).contains(n) => None,
        (Kind::Flag, Value::Boolean(_)) => None,
        (Kind::Choice(words), Value::String(s)) if words.contains(&s.as_str()) => None,
        (Kind::Uuid, Value::String(s)) if Uuid::parse_str(s).is_ok_and(|u| !u.is_nil()) => None,
        (Kind::Path, Value::String(s)) if !s.trim().is_empty() => None,
        (Kind::Listen, Value::String(s)) => address(s).err(),
        (Kind::Address, Value::String(s)) => match address(s) {
            Ok(host) if is_wildcard(host) => Some(format!("{host} can't be called")),
            other => other.err(),
        },
        (Kind::LogLevel, Value::String(s)) => logging::check(s).err(),
        (Kind::Principals, Value::Array(names)) => names.iter().find_map(|name| match name {
            Value::String(name) => PrincipalName::new(name).err().map(|why| why.to_string()),
            _ => Some(String::new()),
        }),
        (Kind::Issuers, _) => return issuers::check(value),
        (Kind::Name, Value::String(name)) if is_name(name) => None,
        (Kind::Zone, Value::String(zone)) if is_zone(zone) => None,
        // These two messages leave out the value, which may hold a password.
        (Kind::ArchiveUrl, Value::String(url)) => {
            return archive_url(url).map_err(|why| format!("{path}: {why}"));
        }
        (Kind::HttpUrl, Value::String(url)) if url.contains(['@', '?']) => {
            return Err(format!(
                "{path} must not contain credentials or parameters: put the access key into the \
                 file archive.s3_credentials"
            ));
        }
        (Kind::HttpUrl, Value::String(url)) if is_http_url(url) => None,
        (Kind::Region, Value::String(region)) if is_zone(region) => None,
        (Kind::Addresses, Value::Array(all)) if all.len() <= MAX_NODES => {
            return all.iter().try_for_each(|one| check(path, Kind::Address, one));
        }
        _ => Some(String::new()),
    };
    match why {
        None => Ok(()),
        Some(why) if why.is_empty() => {
            Err(format!("{path} = {}: must be {}", short(value), expected(kind)))
        }
        Some(why) => Err(format!("{path} = {}: {why}; must be {}", short(value), expected(kind))),
    }
}

/// Checks the list of nodes. Each problem comes with the index of its entry.
pub(super) fn check_nodes(value: &Value) -> Vec<(Option<usize>, String)> {
    let expected = expected(Kind::Nodes);
    let Value::Array(nodes) = value else {
        return vec![(None, format!("nodes = {}: must be {expected}", short(value)))];
    };
    if nodes.is_empty() || nodes.len() > MAX_NODES {
        return vec![(None, format!("nodes has {} entries: must be {expected}", nodes.len()))];
    }
    let mut wrong = Vec::new();
    for (i, node) in nodes.iter().enumerate() {
        let number = i + 1;
        let mut problem = |what: String| wrong.push((Some(i), what));
        let Value::Table(node) = node else {
            problem(format!(
                "node {number} of nodes = {}: must have id, peer and client",
                short(node)
            ));
            continue;
        };
        for name in node.keys() {
            if NODE_KEYS.iter().any(|(known, _)| known == name) {
                continue;
            }
            let hint = nearest_of(name, NODE_KEYS.iter().map(|(known, _)| *known))
                .map_or_else(String::new, |known| format!("; did you mean {known}?"));
            problem(format!("node {number} of nodes: unknown key {name}{hint}"));
        }
        for (name, kind) in NODE_KEYS {
            match node.get(*name) {
                None => problem(format!("node {number} of nodes: {name} is missing")),
                Some(value) => {
                    if let Err(why) = check(name, *kind, value) {
                        problem(format!("node {number} of nodes: {why}"));
                    }
                }
            }
        }
    }
    wrong
}

/// The values of a kind, for messages: "must be ...".
pub(super) fn expected(kind: Kind) -> String {
    match kind {
        Kind::Number { min, max, unit: "" } => format!("a whole number from {min} to {max}"),
        Kind::Number { min, max, unit } => format!("a whole number from {min} to {max} ({unit})"),
        Kind::Flag => "true or false".to_owned(),
        Kind::Choice(words) => {
            let quoted: Vec<String> = words.iter().map(|word| format!("{word:?}")).collect();
            let (last, others) = quoted.split_last().expect("a choice has at least one value");
            format!("{} or {last}", others.join(", "))
        }
        Kind::Uuid => "a UUID in quotes, not all zeros".to_owned(),
        Kind::Path => "a path in quotes".to_owned(),
        Kind::Listen => "\"host:port\"".to_owned(),
        Kind::Address => "\"host:port\" that other machines can call".to_owned(),
        Kind::LogLevel => "a level in quotes, such as \"info\"".to_owned(),
        Kind::Principals => "a list of names in quotes, such as [\"ann\"]".to_owned(),
        Kind::Issuers => format!("up to {MAX_ISSUERS} entries with name, url and audience"),
        Kind::Addresses => {
            format!("a list of up to {MAX_NODES} \"host:port\" that other machines can call")
        }
        Kind::Name => {
            "a name in quotes, such as \"quorate-0\": letters a-z, digits, '-' and '.'".into()
        }
        Kind::Zone => format!(
            "up to {MAX_ZONE} letters, digits, '-', '_' and '.' in quotes, such as \"eu-1\""
        ),
        Kind::ArchiveUrl => "a folder or \"s3://BUCKET/PREFIX\", in quotes".to_owned(),
        Kind::HttpUrl => "\"https://host:port\" or \"http://host:port\"".to_owned(),
        Kind::Region => "a name in quotes, such as \"eu-west-1\"".to_owned(),
        Kind::Nodes => format!("1 to {MAX_NODES} entries with id, peer and client"),
    }
}

/// Longest name of a zone: it appears in tables.
const MAX_ZONE: usize = 32;

/// Whether this can be the name of a zone. Lists of zones are written with commas.
#[must_use]
pub fn is_zone(text: &str) -> bool {
    let is_plain = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_' | b'.');
    (1..=MAX_ZONE).contains(&text.len()) && text.bytes().all(is_plain)
}

/// Whether this can be a node's name: labels as in DNS (RFC 1123, 2.1), so that any host or pod
/// name is valid.
#[must_use]
pub fn is_name(text: &str) -> bool {
    let is_inner = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-';
    let is_label = |label: &str| {
        let ends_well = !label.starts_with('-') && !label.ends_with('-');
        (1..=63).contains(&label.len()) && ends_well && label.bytes().all(is_inner)
    };
    text.len() <= 253 && text.split('.').all(is_label)
}

fn archive_url(text: &str) -> Result<(), String> {
    quorate_archive::Store::check(text).map_err(|error| error.to_string())
}

fn is_http_url(text: &str) -> bool {
    text.parse::<http::Uri>().is_ok_and(|url| {
        matches!(url.scheme_str(), Some("http" | "https"))
            && url.host().is_some_and(|host| !host.is_empty())
    })
}

/// The host of `host:port`, or what is wrong with the address.
fn address(text: &str) -> Result<&str, String> {
    if let Some((scheme, _)) = text.split_once("://") {
        return Err(format!("write it without {scheme}://"));
    }
    let (host, port) = text.rsplit_once(':').ok_or("the port is missing")?;
    match port.parse::<u16>() {
        Ok(0) => return Err("others can't call port 0".to_owned()),
        Ok(_) => {}
        Err(_) => return Err(format!("{port:?} is not a port")),
    }
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    let fine = match bare {
        Some(v6) => v6.parse::<Ipv6Addr>().is_ok(),
        None if host.contains(':') => return Err("an IPv6 address needs brackets".to_owned()),
        None => {
            !host.is_empty()
                && host.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_'))
        }
    };
    if fine { Ok(host) } else { Err(format!("{host:?} is not a host")) }
}

/// True for a host that means "every address of this machine".
pub(super) fn is_wildcard(host: &str) -> bool {
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    bare.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified())
}

/// The host of an address that has been checked.
pub(super) fn host(checked: &str) -> &str {
    checked.rsplit_once(':').map_or(checked, |(host, _)| host)
}

/// A value as in a file, shortened if it is long.
pub(super) fn short(value: &Value) -> String {
    const LONGEST: usize = 60;
    let text = value.to_string();
    match text.char_indices().nth(LONGEST) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}
