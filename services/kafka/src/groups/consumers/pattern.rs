//! Regular expressions in RE2's syntax, which differs in a few places from that of the crate `regex`.

use kafka_protocol::ResponseError::InvalidRegularExpression;
use regex::bytes::{Regex, RegexBuilder};

use crate::refusal::Refusal;

const MAX_COMPILED_BYTES: usize = 4 << 20;

/// The expression has to match a topic's whole name. Matching takes linear time.
pub fn compile(pattern: &str) -> Result<Regex, Refusal> {
    let build = |translated: &str| {
        // Topics' names are ASCII.
        let built =
            RegexBuilder::new(translated).unicode(false).size_limit(MAX_COMPILED_BYTES).build();
        built.map_err(|error| {
            let reason = error.to_string();
            let reason = reason.lines().last().unwrap_or_default().trim_start_matches("error: ");
            let message = format!("the regular expression is invalid ({reason}): {pattern:?}");
            Refusal::new(InvalidRegularExpression, message)
        })
    };
    let translated = translate(pattern);
    // On its own first, because the parentheses around it could make `a)|(b` valid.
    build(&translated)?;
    build(&format!("^(?:{translated})$"))
}

/// Rewrites `\Q…\E` and classes. Whatever is invalid stays invalid.
fn translate(pattern: &str) -> String {
    let mut translated = String::new();
    let mut rest = pattern;
    while !rest.is_empty() {
        if let Some(quoted) = rest.strip_prefix(r"\Q") {
            let (literal, after) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            translated.push_str(&regex::escape(literal));
            rest = after;
        } else if skip(&mut rest, "[") {
            translate_class(&mut rest, &mut translated);
        } else {
            translated.push_str(take_character(&mut rest));
        }
    }
    translated
}

/// In RE2, a `-` that is not within a range is literal, and so are `[`, `&&` and `~~`. The crate refuses the first,
/// and takes the others for nested classes and operators.
fn translate_class(rest: &mut &str, translated: &mut String) {
    translated.push('[');
    if skip(rest, "^") {
        translated.push('^');
    }
    // A `]` at the beginning is literal.
    while !rest.is_empty() {
        if let Some(named) = take_named_class(rest) {
            translated.push_str(named);
        } else {
            translated.push_str(&take_literal(rest));
            if !rest.starts_with("-]") && skip(rest, "-") {
                translated.push('-');
                translated.push_str(&take_literal(rest));
            }
        }
        if skip(rest, "]") {
            translated.push(']');
            return;
        }
    }
}

fn skip(rest: &mut &str, prefix: &str) -> bool {
    rest.strip_prefix(prefix).map(|after| *rest = after).is_some()
}

fn take<'a>(rest: &mut &'a str, characters: usize) -> &'a str {
    let end = rest.char_indices().nth(characters).map_or(rest.len(), |(end, _)| end);
    let (taken, after) = rest.split_at(end);
    *rest = after;
    taken
}

/// One character, or the escape sequence for one.
fn take_character<'a>(rest: &mut &'a str) -> &'a str {
    let characters = match rest.as_bytes() {
        [b'\\', b'x', b'{', digits @ ..] => {
            r"\x{}".len() + digits.iter().take_while(|digit| digit.is_ascii_hexdigit()).count()
        }
        [b'\\', b'x', ..] => r"\x00".len(),
        [b'\\', ..] => 2,
        _ => 1,
    };
    take(rest, characters)
}

/// A character of a class, in a form that has no other meaning for the crate.
fn take_literal(rest: &mut &str) -> String {
    let character = take_character(rest);
    match character.as_bytes() {
        [b'\\', escaped] if escaped.is_ascii_punctuation() => regex::escape(&character[1..]),
        [b'\\', ..] => character.to_owned(),
        _ => regex::escape(character),
    }
}

/// A class within a class, such as `\w` or `[:alpha:]`.
fn take_named_class<'a>(rest: &mut &'a str) -> Option<&'a str> {
    let characters = match rest.as_bytes() {
        [b'\\', b'd' | b'D' | b's' | b'S' | b'w' | b'W', ..] => 2,
        [b'[', b':', name @ ..] => {
            let length =
                name.iter().take_while(|it| it.is_ascii_lowercase() || **it == b'^').count();
            rest["[:".len() + length..].starts_with(":]").then_some(length + "[::]".len())?
        }
        _ => return None,
    };
    Some(take(rest, characters))
}
