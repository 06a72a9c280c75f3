use proptest::{collection::vec, option, prelude::*};
use quorate_client::ReadRecord;

use super::*;
use crate::{
    input::values::tests::any_json,
    output::records::{RecordWriter, Show},
};

fn parsed(text: &str) -> Result<InputRecord, JsonError> {
    record(text.as_bytes(), Location::of_line(1))
}

#[test]
fn what_is_stored() {
    let value = |text: &'static str| Record::new(text);
    for (text, want) in [
        (r#""a\n""#, value("a\n")),
        (r#"{"value": "a", "key": null, "headers": null}"#, value("a")),
        (r#"{"key": "k", "value": {"id": 1}}"#, value(r#"{"id":1}"#).with_key("k")),
        (
            r#"{"value": {"z": [1.50, 1e400, 12345678901234567890123], "a": " \" \u00e9"}}"#,
            value(r#"{"z":[1.50,1e400,12345678901234567890123],"a":" \" \u00e9"}"#),
        ),
        (r#"{"key": 7, "value": false}"#, value("false").with_key("7")),
        (r#"{"key_hex": "6b", "value_base64": "YQ==", "value": null}"#, value("a").with_key("k")),
        (r#"{"offset": 1, "timestamp_ms": 2, "deliveries": 3, "value": ""}"#, value("")),
        (
            r#"{"value": "", "headers": {"z": "x", "a": 1}}"#,
            value("").with_header("z", "x").with_header("a", "1"),
        ),
        (
            r#"{"value": "", "headers": [{"name": "h", "value_base64": "eA=="}]}"#,
            value("").with_header("h", "x"),
        ),
    ] {
        assert_eq!(parsed(text), Ok(want.into()), "{text}");
    }
}

#[test]
fn what_is_wrong_is_named() {
    for (text, why) in [
        ("x", "invalid JSON: expected value at column 1"),
        (r#"{"id": 1"#, "invalid JSON: it ends in the middle"),
        (r#"{"value": {"a": 01}}"#, "invalid JSON: invalid number"),
        ("{\n \"value\": 1,\n}", "invalid JSON: trailing comma"),
        (r#"{"value": [NaN]}"#, "NaN and Infinity are not allowed"),
        (r#"{"value": -Infinity}"#, "NaN and Infinity are not allowed"),
        ("{\"value\": 1 // one\n}", "comments are not allowed"),
        ("{'value': 1}", "straight double quotes"),
        (r#"{"value": None}"#, "true, false and null"),
        ("```json", "Markdown code fence"),
        ("1", "not a record: invalid type: integer `1`"),
        (r#"{"value": 1, "unit": "C"}"#, "not a record: unknown field `unit`"),
        (r#"{"value": null, "value": 2}"#, "duplicate field `value`"),
        (r#"{"value": 1, "headers": {"h": 1, "h": 2}}"#, "duplicate header \"h\""),
        (r#"{"value": 1, "headers": [{"name": "h", "vaule": 1}]}"#, "unknown field `vaule`"),
        (r#"{"value": 1, "headers": {"h": null}}"#, "the header \"h\" has no value"),
        (r#"{"key": "k", "value": null}"#, "no value; to delete its key"),
        (r#"{"value": "a", "value_hex": "00"}"#, "only one of value, "),
        (r#"{"value_hex": "0"}"#, "value_hex is not hexadecimal"),
        (r#"{"value_base64": "!"}"#, "value_base64 is not base64"),
        (r#"{"value": "\ud800"}"#, "half of a surrogate pair"),
        (r#"{"value": "a", "null_value": true}"#, "null_value excludes a value"),
        (r#"{"key": "k", "null_value": true}"#, "null_value excludes a key"),
        (r#"{"deleted": true}"#, "a deletion without a key"),
        (r#"{"key": "k", "value": "a", "deleted": true}"#, "deletes its key and has a value"),
    ] {
        let error = parsed(text).unwrap_err().to_string();
        assert!(error.contains(why), "{text}: {error}");
    }
    let latin1 = record(b"\"caf\xe9\"", Location::of_line(1)).unwrap_err().to_string();
    assert!(latin1.contains("0xe9 is not UTF-8"), "{latin1}");
}

#[test]
fn deep_nesting_does_not_overflow_the_stack() {
    let deep = "[".repeat(100_000) + &"]".repeat(100_000);
    assert_eq!(parsed(&format!("{{\"value\":{deep}}}")).unwrap().record.value, deep);
}

fn any_bytes() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![vec(any::<u8>(), 0..12), "\\PC{0,8}".prop_map(String::into_bytes)]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn compacting_removes_only_the_layout(value in any_json()) {
        prop_assert_eq!(compact(format!("{value:#}").as_bytes()), value.to_string().into_bytes());
    }

    /// `append --format json` reads back exactly what `read --format json` writes.
    #[test]
    fn json_is_lossless(
        value in any_bytes(),
        key in option::of(any_bytes()),
        headers in vec((any::<String>(), any_bytes()), 0..4),
        offset: u64,
        timestamp_ms: Option<i64>,
        nulls: bool,
    ) {
        let mut details = RecordDetails::default();
        (details.deleted, details.null_value) = (nulls && key.is_some(), nulls && key.is_none());
        details.timestamp_ms = timestamp_ms;
        details.null_headers = (0..headers.len()).filter(|at| nulls && headers[*at].1.is_empty()).collect();
        let value = if nulls { Vec::new() } else { value };
        let headers = headers.into_iter().map(|(name, value)| (name, value.into())).collect();
        let want = Record { value: value.into(), key: key.map(Bytes::from), headers };
        let read = ReadRecord { offset, timestamp_ms: 17, record: want.clone() };
        let mut written = Vec::new();
        let mut writer = RecordWriter::new(&mut written, Show::Json);
        writer.record(&read, &details).unwrap();
        writer.flush().unwrap();
        drop(writer);
        let line = written.strip_suffix(b"\n").expect("a line");
        prop_assert!(!line.contains(&b'\n'));
        prop_assert_eq!(record(line, Location::of_line(1)), Ok(InputRecord { record: want, details }));
    }
}
