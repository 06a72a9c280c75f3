//! Checks the counts and lengths in JSON before it is decoded. An entry of two bytes can take a hundred in memory, so a
//! limit on a body's size is not enough.
//!
//! The check allocates nothing, and leaves the syntax to the decoder. The two agree on every valid beginning of a text,
//! and the decoder stops at the first error.

use quorate_client::{MAX_RECORD_BYTES, MAX_RECORD_HEADERS};

use super::problem::Problem;

/// Elements of arrays and fields of objects that are decoded at once.
const MAX_JSON_ENTRIES: usize = 200_000;
const _: () = assert!(MAX_JSON_ENTRIES > MAX_RECORD_HEADERS, "each header of a record is an entry");

/// Far more than any name, key or cursor's state needs.
const MAX_STRING_BYTES: usize = 64 << 10;

/// What a decoder does with its JSON.
#[derive(Clone, Copy)]
pub struct Shape {
    /// Whether the decoder needs no memory for the entries of an array or object. It gets the number of arrays and
    /// objects around that one, and the name of its field.
    is_opaque: fn(usize, &[u8]) -> bool,
    /// Those arrays and objects get a check of their own, with another limit for strings.
    checks_opaque_later: bool,
    max_string_bytes: usize,
    /// The limit that a longer string exceeds, and its value.
    exceeded: (&'static str, usize),
}

/// A body that is decoded completely.
pub const PLAIN: Shape = Shape {
    is_opaque: |_, _| false,
    checks_opaque_later: false,
    max_string_bytes: MAX_STRING_BYTES,
    exceeded: ("MAX_STRING_BYTES", MAX_STRING_BYTES),
};

/// An atomic append. The records of its parts are checked and decoded one by one.
pub const PARTS: Shape = Shape {
    is_opaque: |depth, field| depth == 3 && field == b"records",
    checks_opaque_later: true,
    ..PLAIN
};

/// One record. Its key and values are stored as text, and each header has a fixed number of fields.
pub const RECORD: Shape = Shape {
    is_opaque: |depth, field| depth > 1 || matches!(field, b"key" | b"value"),
    checks_opaque_later: false,
    // Hexadecimal takes two characters for a byte.
    max_string_bytes: 2 * MAX_RECORD_BYTES,
    exceeded: ("MAX_RECORD_BYTES", MAX_RECORD_BYTES),
};

impl Shape {
    /// # Errors
    /// The JSON has too many entries, or a string that is too long.
    pub fn check(self, json: &[u8]) -> Result<(), Problem> {
        if json.len() <= MAX_JSON_ENTRIES.min(self.max_string_bytes) {
            return Ok(());
        }
        let mut rest = json;
        let mut entries = 0;
        let mut depth = 0_usize;
        let mut opaque_at = None;
        let mut field: &[u8] = &[];
        while let Some(byte) = rest.split_off_first() {
            match byte {
                b'"' => {
                    let (text, length) = take_string(&mut rest);
                    let is_checked_later = opaque_at.is_some() && self.checks_opaque_later;
                    if !is_checked_later && length > self.max_string_bytes {
                        return Err(over_limit("a string", self.exceeded));
                    }
                    let is_name = rest.trim_ascii_start().starts_with(b":");
                    field = if is_name { text } else { &[] };
                }
                b'[' | b'{' | b',' => {
                    if *byte != b',' {
                        opaque_at = opaque_at.or((self.is_opaque)(depth, field).then_some(depth));
                        depth += 1;
                    }
                    field = &[];
                    entries += usize::from(opaque_at.is_none());
                    if entries > MAX_JSON_ENTRIES {
                        let limit = ("MAX_JSON_ENTRIES", MAX_JSON_ENTRIES);
                        return Err(over_limit("the number of elements and fields", limit));
                    }
                }
                b']' | b'}' => {
                    depth = depth.saturating_sub(1);
                    opaque_at.take_if(|at| *at == depth);
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// Takes a string whose opening quote has been read. Returns it as written, and its length with each escape as one byte.
fn take_string<'a>(rest: &mut &'a [u8]) -> (&'a [u8], usize) {
    let whole = *rest;
    let mut length = 0;
    while let Some(at) = memchr::memchr2(b'"', b'\\', rest) {
        length += at;
        if rest[at] == b'"' {
            *rest = &rest[at + 1..];
            return (&whole[..whole.len() - rest.len() - 1], length);
        }
        let escape_bytes = if rest.get(at + 1) == Some(&b'u') { 6 } else { 2 };
        *rest = rest.get(at + escape_bytes..).unwrap_or_default();
        length += 1;
    }
    (whole, length + std::mem::take(rest).len())
}

fn over_limit(what: &str, (name, value): (&str, usize)) -> Problem {
    Problem::too_large(
        format!("{what} in the JSON is over the limit {name} = {value}"),
        name,
        value,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_decoded_counts() {
        let many = format!("[{}0]", "0,".repeat(MAX_JSON_ENTRIES));
        let escapes = r"\u0041".repeat(MAX_STRING_BYTES);
        for (shape, json, is_accepted) in [
            (RECORD, r#"{"value" : MANY}"#, true),
            (RECORD, r#"{"value": "\"MANY"}"#, true),
            (RECORD, r#"{"headers": {"h": MANY}}"#, true),
            (RECORD, r#"{"value": ["[\\"], "headers": MANY}"#, false),
            (PARTS, r#"{"parts": [{"records": MANY}]}"#, true),
            (PARTS, r#"{"parts": [{"records": [], "keys": MANY}]}"#, false),
            (PARTS, r#"{"parts": [{"incarnation": {"records": MANY}}]}"#, false),
            (PARTS, r#"{"parts": [["records", MANY]]}"#, false),
            (PLAIN, r#"{"keys": [{"records": MANY}]}"#, false),
            (PLAIN, r#"{"keys": ["ESCAPES"]}"#, true),
            (PLAIN, r#"{"keys": ["ESCAPES."]}"#, false),
            (PLAIN, r#"{"keys": ["ESCAPES\"#, false),
        ] {
            let text = json.replace("MANY", &many).replace("ESCAPES", &escapes);
            assert_eq!(shape.check(text.as_bytes()).is_ok(), is_accepted, "{json}");
        }
    }
}
