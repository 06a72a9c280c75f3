//! The regular expressions that select topics.

use std::ops::RangeInclusive;

use kafka_protocol::ResponseError::InvalidRegularExpression;
use proptest::{collection::vec, prelude::*, sample::select};

use crate::groups::consumers::compile;

/// A part of a class, and the characters that RE2 takes it for.
#[derive(Clone, Debug)]
struct Item {
    text: &'static str,
    ranges: &'static [RangeInclusive<u8>],
}

const fn item(text: &'static str, ranges: &'static [RangeInclusive<u8>]) -> Item {
    Item { text, ranges }
}

/// A `-` at the end of an item can't begin a range, unless another `-` follows.
const ITEMS: &[Item] = &[
    item("a", &[b'a'..=b'a']),
    item(".", &[b'.'..=b'.']),
    item("&", &[b'&'..=b'&']),
    item("~", &[b'~'..=b'~']),
    item("[", &[b'['..=b'[']),
    item(r"\]", &[b']'..=b']']),
    item(r"\-", &[b'-'..=b'-']),
    item(r"\<", &[b'<'..=b'<']),
    item("b-f", &[b'b'..=b'f']),
    item("+--", &[b'+'..=b'-']),
    item("X-[", &[b'X'..=b'[']),
    item(r"\x41-\x{43}", &[b'A'..=b'C']),
    item("g-k-", &[b'g'..=b'k', b'-'..=b'-']),
    item(r"\d", &[b'0'..=b'9']),
    item(r"\d-", &[b'0'..=b'9', b'-'..=b'-']),
    item(r"\w-", &[b'0'..=b'9', b'A'..=b'Z', b'_'..=b'_', b'a'..=b'z', b'-'..=b'-']),
    item("[:upper:]-", &[b'A'..=b'Z', b'-'..=b'-']),
];

proptest! {
    #[test]
    fn a_class_matches_the_characters_of_its_items(items in vec(select(ITEMS), 1..5), is_negated: bool) {
        let inside: String = items.iter().map(|item| item.text).collect();
        let pattern = format!("[{}{inside}]", if is_negated { "^" } else { "" });
        let regex = compile(&pattern).unwrap();
        for character in b' '..=b'~' {
            let mut ranges = items.iter().flat_map(|item| item.ranges);
            let expected = ranges.any(|range| range.contains(&character)) != is_negated;
            prop_assert_eq!(regex.is_match(&[character]), expected, "{} and {}", pattern, character as char);
        }
    }

    #[test]
    fn any_regular_expression_is_compiled_or_refused(pattern in r"[\\QEawxé.*|()\[\]{}19?:^-]{0,12}") {
        if let Err(refusal) = compile(&pattern) {
            prop_assert_eq!(refusal.error, InvalidRegularExpression);
        }
    }
}

#[test]
fn a_regular_expression_matches_whole_names() {
    for (pattern, name, matches) in [
        ("orders.*", "orders.eu", true),
        ("orders", "orders.eu", false),
        ("a|b", "ab", false),
        (r"(^eu-\d+)|(^us-\w+$)", "us-east_1", true),
        ("(?i)ORDERS[^.]?", "orders", true),
        (r"\Qa.b\E.", "a.bc", true),
        (r"\Qa.b\E.", "axbc", false),
        (r"orders[\w-.]+", "orders.eu-1", true),
        (r"[]a]\[[-b]", "][-", true),
        (r"[^]a]", "a", false),
        (r"[\d--/]", ".", true),
    ] {
        assert_eq!(compile(pattern).unwrap().is_match(name.as_bytes()), matches, "{pattern}");
    }
    for invalid in ["a)|(b", "(?=a)", "(a{999}){999}", "[a", "[]", "[z-a]", r"[a-\w]", "[a-"] {
        assert_eq!(compile(invalid).unwrap_err().error, InvalidRegularExpression, "{invalid}");
    }
}
