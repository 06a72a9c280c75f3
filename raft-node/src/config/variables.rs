//! Environment variables with our prefix that set no key: a mistyped one is an error, and those
//! that an orchestrator sets are ignored.
//!
//! Kubernetes describes every service of a namespace to every container in it: a service called
//! `quorate-log` results in `QUORATE_LOG_SERVICE_HOST`, `QUORATE_LOG_PORT` and others, which look
//! like keys of `[log]`.

use super::{
    ENVIRONMENT_PREFIX,
    schema::{self, KEYS, Key},
};

/// Options of `quorate archive run`, which may share its environment with a node.
const OF_THE_ARCHIVER: [&str; 10] = [
    "TO",
    "LOGS",
    "EVERY",
    "KEEP",
    "HOLD_BYTES",
    "SINGLE_WRITER",
    "ALARM_AFTER",
    "NO_VERIFY",
    "S3_SSE",
    "S3_SSE_KMS_KEY",
];

/// What a variable that sets no key was probably meant to be; `None` if it has another purpose.
pub(super) fn meant(name: &str, value: &str) -> Option<String> {
    let rest = name.strip_prefix(ENVIRONMENT_PREFIX)?;
    let of_archive = rest.strip_prefix("ARCHIVE_");
    if describes_a_service(name, value) || of_archive.is_some_and(|o| OF_THE_ARCHIVER.contains(&o))
    {
        return None;
    }
    // A template may turn a nested setting into this. Other values may be meant for another program.
    let mut keys = KEYS.iter();
    let of_section = keys.find(|key| key.section().is_some_and(|name| name.to_uppercase() == rest));
    if let Some(key) = of_section.filter(|_| value.starts_with("map[") || value.starts_with('{')) {
        return Some(format!("a variable for each key of the section, such as {}", key.variable()));
    }
    let in_a_section = KEYS.iter().filter_map(Key::section).any(|section| {
        let section = section.to_uppercase();
        rest.strip_prefix(&section).is_some_and(|key| key.starts_with('_'))
    });
    let all: Vec<(String, String)> =
        KEYS.iter().map(|key| (key.variable(), key.path.replace('.', "_"))).collect();
    let nearest = schema::nearest_of(rest, all.iter().map(|(_, plain)| plain.as_str()));
    let meant = nearest.and_then(|plain| all.iter().find(|(_, p)| p == plain)).map(|(v, _)| v);
    match (meant, in_a_section) {
        (Some(variable), true) => Some(variable.clone()),
        // Outside of sections, a variable that differs by more than two letters is probably not
        // ours.
        (Some(variable), false) if strsim::damerau_levenshtein(name, variable) <= 2 => {
            Some(variable.clone())
        }
        (None, true) => Some("one of the keys that --print-config shows".to_owned()),
        _ => None,
    }
}

/// Whether an orchestrator derived this variable from the name of a service.
fn describes_a_service(name: &str, value: &str) -> bool {
    let (front, last) = name.rsplit_once('_').unwrap_or(("", name));
    let is_url = value.contains("://");
    // NAME_SERVICE_HOST, NAME_SERVICE_PORT, NAME_SERVICE_PORT_HTTP
    name.ends_with("_SERVICE_HOST")
        || name.ends_with("_SERVICE_PORT")
        || name.contains("_SERVICE_PORT_")
        // NAME_PORT=tcp://10.0.0.1:7101; a plain number is meant for us.
        || (last == "PORT" && is_url)
        // NAME_PORT_7101_TCP=tcp://10.0.0.1:7101
        || is_port(name)
        // NAME_PORT_7101_TCP_ADDR
        || (["PROTO", "PORT", "ADDR"].contains(&last) && is_port(front))
}

/// Whether the name ends like `_PORT_7101_TCP`.
fn is_port(name: &str) -> bool {
    let mut parts = name.rsplit('_');
    let protocol = parts.next().is_some_and(|part| ["TCP", "UDP", "SCTP"].contains(&part));
    protocol
        && parts.next().is_some_and(|part| part.parse::<u16>().is_ok())
        && parts.next() == Some("PORT")
}

#[test]
fn a_whole_section_in_one_variable_is_refused() {
    assert!(meant("QUORATE_UPGRADE", "map[hold:true]").unwrap().contains("QUORATE_UPGRADE_HOLD"));
}
