//! Failures for programs: the JSON object that `--output json` prints on stderr.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use quorate_client::{Effect, Error, ErrorReason};
use serde::Serialize;

use crate::{
    exit::{Exit, Failure},
    output::units,
};

/// The details of a failure.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Detail {
    /// The node's error kind (`LOG_NOT_FOUND`), or the command's own: `USAGE`, `FAILED`, `DIFFERS`,
    /// `STAGED`, `KEY_NOT_FOUND`, `LOCK_BUSY`, `LOCK_LOST`, `INTERRUPTED`.
    kind: &'static str,
    /// What the request has done: `NONE`, `APPLIED` or `UNKNOWN`.
    effect: &'static str,
    /// Whether another try may succeed.
    retryable: bool,
    /// Boxed: each `Result` is as large as its error.
    #[serde(flatten)]
    added: Box<Added>,
}

/// What the node added; each field only if it did.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
struct Added {
    #[serde(skip)]
    reason: Option<ErrorReason>,
    #[serde(skip_serializing_if = "Option::is_none")]
    endpoint: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    leader: Option<Leader>,
    #[serde(skip_serializing_if = "Option::is_none")]
    retry_after_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    limit: Option<Limit>,
    #[serde(skip_serializing_if = "Option::is_none")]
    start_offset: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_offset: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    writer_epoch: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_sequence: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    age_ms: Option<u64>,
    /// The key whose condition failed.
    #[serde(flatten)]
    key: Option<Key>,
    /// The offset of that key's row; absent if it has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_offset: Option<u64>,
    /// The entry of the group's Raft log that decided it.
    #[serde(skip_serializing_if = "Option::is_none")]
    decided: Option<Decided>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
enum Key {
    #[serde(rename = "key")]
    Text(String),
    #[serde(rename = "key_hex")]
    Hex(String),
    #[serde(rename = "key_base64")]
    Base64(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct Leader {
    node_id: u64,
    address: String,
    term: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct Limit {
    name: String,
    value: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct Decided {
    group: u32,
    term: u64,
    log_index: u64,
}

impl Detail {
    /// The kind's name, such as `LOG_NOT_FOUND`.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        self.kind
    }

    /// Whether the request itself is wrong, so that repeating it can't help.
    #[must_use]
    pub fn is_invalid(&self) -> bool {
        self.kind == "INVALID"
    }

    /// Whether a record was refused because its key is missing or too long.
    #[must_use]
    pub fn is_about_key(&self) -> bool {
        let limit = self.added.limit.as_ref().map(|limit| limit.name.as_str());
        self.added.reason == Some(ErrorReason::MissingKey)
            || matches!(limit, Some("table_key_bytes" | "key_bytes" | "MAX_KEY_BYTES"))
    }

    /// Whether the request failed because no log has this name.
    #[must_use]
    pub fn is_missing_log(&self, name: &str) -> bool {
        matches!(&self.added.reason, Some(ErrorReason::MissingLog(log)) if log == name)
    }

    pub(crate) fn reason(&self) -> Option<&ErrorReason> {
        self.added.reason.as_ref()
    }

    /// For a failure that no node reported.
    #[must_use]
    pub fn of(exit: Exit) -> Self {
        let (kind, effect) = match exit {
            Exit::Ok | Exit::Refused => ("FAILED", "NONE"),
            Exit::Usage => ("USAGE", "NONE"),
            Exit::Unknown => ("FAILED", "UNKNOWN"),
            Exit::Differs => ("DIFFERS", "NONE"),
            Exit::Staged => ("STAGED", "UNKNOWN"),
            Exit::KeyNotFound => ("KEY_NOT_FOUND", "NONE"),
            Exit::LockBusy => ("LOCK_BUSY", "NONE"),
            Exit::LockLost => ("LOCK_LOST", "UNKNOWN"),
            Exit::Interrupted => ("INTERRUPTED", "UNKNOWN"),
        };
        Self { kind, effect, retryable: exit == Exit::LockBusy, added: Box::default() }
    }

    /// As `from`, but a key that is not UTF-8 is in `key_base64` instead of `key_hex`, as in the gateway's
    /// records.
    #[must_use]
    pub fn with_base64(error: &Error) -> Self {
        let mut detail = Self::from(error);
        if let (Some(Key::Hex(_)), Some(key)) = (&detail.added.key, error.key()) {
            detail.added.key = Some(Key::Base64(STANDARD.encode(key)));
        }
        detail
    }

    /// The same, with effect `NONE`.
    #[must_use]
    pub fn without_effect(self) -> Self {
        Self { effect: "NONE", ..self }
    }
}

impl From<&Error> for Detail {
    fn from(error: &Error) -> Self {
        let ms = |time: std::time::Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let added = Added {
            reason: error.reason().cloned(),
            endpoint: error.endpoint().map(str::to_owned),
            leader: error.leader().map(|leader| Leader {
                node_id: leader.node_id,
                address: leader.address.clone(),
                term: leader.term,
            }),
            retry_after_ms: Some(ms(error.retry_after())).filter(|ms| *ms > 0),
            limit: error.limit().map(|(name, value)| Limit { name: name.to_owned(), value }),
            start_offset: error.start_offset(),
            next_offset: error.next_offset(),
            writer_epoch: error.writer_epoch(),
            next_sequence: error.next_sequence(),
            age_ms: error.age().map(ms),
            key: error.key().map(|key| match std::str::from_utf8(key) {
                Ok(text) => Key::Text(text.to_owned()),
                Err(_) => Key::Hex(units::hex(key)),
            }),
            key_offset: error.key_offset(),
            decided: error.stamp().map(|stamp| Decided {
                group: stamp.group,
                term: stamp.term,
                log_index: stamp.log_index,
            }),
        };
        let effect = match error.effect() {
            Effect::None => "NONE",
            Effect::Applied => "APPLIED",
            Effect::Unknown => "UNKNOWN",
        };
        Self {
            kind: error.kind().name(),
            effect,
            retryable: error.is_retryable(),
            added: Box::new(added),
        }
    }
}

#[derive(Serialize)]
struct Document<'a> {
    error: ErrorView<'a>,
}

#[derive(Serialize)]
struct ErrorView<'a> {
    #[serde(flatten)]
    detail: &'a Detail,
    message: &'a str,
    advice: Option<&'a str>,
    exit_code: u8,
}

/// The whole object, for [`crate::output::json_text`].
#[must_use]
pub fn document(failure: &Failure) -> impl Serialize + '_ {
    Document {
        error: ErrorView {
            detail: &failure.detail,
            message: &failure.what,
            advice: failure.advice.as_deref(),
            exit_code: failure.exit as u8,
        },
    }
}

#[cfg(test)]
mod tests {
    use quorate_proto::v1 as wire;
    use serde_json::{Value, json};

    use super::*;
    use crate::output::json_text;

    fn object(failure: &Failure) -> Value {
        serde_json::from_str(&json_text(&document(failure), false)).expect("JSON")
    }

    #[test]
    fn everything_that_a_node_reported_is_there() {
        let error = Error::from_detail(wire::ErrorDetail {
            kind: wire::ErrorKind::OffsetMismatch.into(),
            effect: wire::Effect::None.into(),
            message: "so it is".into(),
            next_offset: Some(7),
            ..Default::default()
        });
        let want = json!({ "error": {
            "kind": "OFFSET_MISMATCH", "effect": "NONE", "retryable": false, "next_offset": 7,
            "message": "so it is", "advice": "start again", "exit_code": 1,
        }});
        assert_eq!(object(&Failure::from(error).advise("start again")), want);
    }

    #[test]
    fn a_key_has_the_form_that_it_has_in_records() {
        let mismatch = |key: &'static [u8], key_offset| {
            Error::from_detail(wire::ErrorDetail {
                kind: wire::ErrorKind::KeyMismatch.into(),
                effect: wire::Effect::None.into(),
                key: Some(key.into()),
                key_offset,
                ..Default::default()
            })
        };
        let (text, binary) = (mismatch(b"ada", Some(0)), mismatch(b"\xff", None));
        let table = [
            (Detail::from(&text), json!({ "key": "ada", "key_offset": 0 })),
            (Detail::with_base64(&text), json!({ "key": "ada", "key_offset": 0 })),
            (Detail::from(&binary), json!({ "key_hex": "ff" })),
            (Detail::with_base64(&binary), json!({ "key_base64": "/w==" })),
        ];
        for (detail, want) in table {
            assert_eq!(serde_json::to_value(&detail.added).expect("JSON"), want);
        }
    }

    #[test]
    fn failures_of_this_program_have_the_same_fields() {
        let table = [
            (Failure::refused("no"), "FAILED", "NONE", 1),
            (Failure::usage("no"), "USAGE", "NONE", 2),
            (Failure::unknown("no"), "FAILED", "UNKNOWN", 3),
        ];
        for (failure, kind, effect, code) in table {
            let want = json!({ "error": {
                "kind": kind, "effect": effect, "retryable": false,
                "message": "no", "advice": null, "exit_code": code,
            }});
            assert_eq!(object(&failure), want);
        }
    }
}
