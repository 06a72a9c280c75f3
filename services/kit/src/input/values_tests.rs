use proptest::{collection::vec, prelude::*};
use serde_json::Value;

use crate::input::split::{Framing, SplitError, Splitter, tests::Pieces};

/// Any JSON, with strings that look like structure.
pub(crate) fn any_json() -> impl Strategy<Value = Value> {
    let text = || "[a \\n\"\\\\{}\\[\\],:é]{0,6}";
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        text().prop_map(Value::from),
    ];
    leaf.prop_recursive(3, 12, 3, move |inner| {
        prop_oneof![
            vec(inner.clone(), 0..3).prop_map(Value::from),
            vec((text(), inner), 0..3).prop_map(Value::from_iter),
        ]
    })
}

/// The documents of an input that arrives in pieces of these lengths.
fn documents(input: &[u8], cuts: Vec<usize>) -> Result<Vec<String>, String> {
    let mut splitter = Splitter::new(Pieces(input, cuts, 0), Framing::Documents);
    let mut found = Vec::new();
    while let Some(piece) = splitter.peek().map_err(|error| error.to_string())? {
        found.push(String::from_utf8(piece.to_vec()).expect("the input is UTF-8"));
        splitter.advance();
    }
    Ok(found)
}

#[test]
fn values_are_found_in_every_shape() {
    let table: [(&str, &[&str]); 9] = [
        (" \r\n", &[]),
        ("[]", &[]),
        ("{}\r\n\r\n{ }\r\n", &["{}", "{ }"]),
        ("{}{}\"a\"1 null", &["{}", "{}", "\"a\"", "1", "null"]),
        ("[ {\"a\": \"]\\\\\"} ,2.50,\n[1]]\n", &["{\"a\": \"]\\\\\"}", "2.50", "[1]"]),
        ("[{}]\n[]\n[{ }]", &["{}", "{ }"]),
        ("{}\n[1,2]\n", &["{}", "[1,2]"]),
        ("{\"a\":-1.5e3} -20.5", &["{\"a\":-1.5e3}", "-20.5"]),
        ("\u{1e}{}\n\u{1e}1\n", &["{}", "1"]),
    ];
    for (input, want) in table {
        assert_eq!(documents(input.as_bytes(), vec![1]).unwrap(), want, "{input}");
    }
}

#[test]
fn errors_name_the_line_and_the_cause() {
    for (input, why) in [
        ("{}\n{\"id\":", "line 2: invalid JSON: it ends in the middle of a value"),
        ("{}\n{\"id\":1\n{}\n{}", "line 2: invalid JSON: expected `,` or `}` at line 3 column 1"),
        ("{\"id\":\"a\n{}", "line 1: invalid JSON: a string is not closed at the end of its line"),
        ("[{},\n {x}]", "line 2, record 2: invalid JSON: key must be a string at column 3"),
        ("[{},\n{}", "line 2: invalid JSON: the input ends before the array is closed"),
        ("[1, 2", "line 1: invalid JSON: the input ends before the array is closed"),
        ("[1,]", "line 1: invalid JSON: trailing comma at column 4"),
        ("[1 2]", "line 1: invalid JSON: expected `,` or `]` at column 4"),
        ("{},\n{}", "line 1: invalid JSON: a comma outside an array at column 3"),
        ("{}}", "line 1: invalid JSON: expected value at column 3"),
        ("{}\n\u{feff}{}", "line 2: invalid JSON: a byte order mark is allowed only at the start"),
        ("{\0}\0", "line 1: invalid JSON: it has a zero byte, so it may be UTF-16 without"),
        ("\"\0\"\0", "line 1: invalid JSON: it has a zero byte"),
        ("[1,2]\n[3,4]", "line 2: more follows an array"),
    ] {
        let error = documents(input.as_bytes(), vec![3]).unwrap_err();
        assert!(error.starts_with(why), "{input}: {error}");
    }
}

/// The input is endless, so waiting for more would end at the limit for a record.
#[test]
fn a_broken_line_does_not_take_the_rest_with_it() {
    use std::io::Read as _;
    for start in ["{\"a\":\n{}\n{}", "{\"a\":[1,\n{}\n{}", "{\"a\n"] {
        let input = start.as_bytes().chain(std::io::repeat(b' '));
        let mut splitter = Splitter::new(input, Framing::Json);
        assert!(matches!(splitter.peek(), Err(SplitError::Json(_))), "{start}");
    }
}

/// Parsing the value from its start after each of these reads would take minutes.
#[test]
fn a_long_value_is_parsed_once_however_it_arrives() {
    let input = format!("{{\"a\":[{}1]}}", "1,".repeat(1 << 20));
    assert_eq!(documents(input.as_bytes(), vec![256]).unwrap(), [input]);
}

#[test]
fn only_another_value_counts_as_following() {
    let mut splitter = Splitter::new(Pieces(b"[{},\n {}\n]\n", vec![1], 0), Framing::Json);
    for want in [Some(b'{'), None] {
        assert_eq!(splitter.peek().unwrap(), Some(&b"{}"[..]));
        assert_eq!(splitter.following().unwrap(), want);
        splitter.advance();
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn neither_the_shape_nor_the_reads_matter(
        values in vec(any_json(), 0..5),
        pretty: bool,
        (open, between, close) in prop::sample::select(vec![
            ("", "\n", "\n"), ("", "\r\n", ""), ("", "", ""), ("[", ",", "]"), ("[\r\n ", " ,\n", "\n]\n"),
        ]),
        cuts in vec(1usize..20, 1..8),
    ) {
        let written = |value: Value| {
            let object = serde_json::json!({"v": value});
            if pretty { format!("{object:#}") } else { object.to_string() }
        };
        let want: Vec<String> = values.into_iter().map(written).collect();
        let input = format!("{open}{}{close}", want.join(between));
        prop_assert_eq!(documents(input.as_bytes(), cuts), Ok(want));
    }

    /// With a byte removed or replaced, an array is accepted only if it is still JSON.
    #[test]
    fn damage_is_never_accepted(
        values in vec(any_json(), 1..4),
        at: prop::sample::Index,
        replacement in "[\"\\\\{}\\[\\],:1 ]?",
    ) {
        let mut input = Value::from(values).to_string().into_bytes();
        let at = 1 + at.index(input.len() - 1);
        input.splice(at..=at, replacement.bytes());
        prop_assume!(std::str::from_utf8(&input).is_ok());
        let reference = serde_json::Deserializer::from_slice(&input).into_iter::<serde::de::IgnoredAny>();
        let reference: Result<Vec<_>, _> = reference.collect();
        match documents(&input, vec![5]) {
            Ok(_) => prop_assert!(reference.is_ok()),
            Err(error) => prop_assert!(!reference.is_ok_and(|all| all.len() == 1), "{}", error),
        }
    }
}
