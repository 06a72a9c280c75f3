//! What the answers have in common.

use axum::{
    body::Body,
    http::{HeaderValue, StatusCode, header},
    response::Response,
};
use quorate_client::{Bookmark, Position, ReadHeader};
use quorate_kit::output::json_text;
use serde::Serialize;

use super::names::{
    AGE_MS, BOOKMARK, END_OFFSET, INCARNATION, NEXT_OFFSET, PARTITIONS, POSITION, SKIPS_COMPACTED,
    START_OFFSET,
};

pub fn json(document: &impl Serialize) -> Response {
    json_bytes((json_text(document, false) + "\n").into())
}

/// A document that is written already.
pub fn json_bytes(text: Vec<u8>) -> Response {
    let mut answer = Response::new(Body::from(text));
    let json = HeaderValue::from_static("application/json");
    answer.headers_mut().insert(header::CONTENT_TYPE, json);
    answer
}

/// The console may load nothing from elsewhere, and run no script but its own.
const CONTENT_SECURITY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
                                img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// A file that is built in.
pub fn file(kind: &'static str, text: &'static str) -> Response {
    let mut answer = Response::new(Body::from(text));
    let headers = answer.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
    headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(CONTENT_SECURITY));
    answer
}

/// An answer without a body.
pub fn no_content() -> Response {
    let mut answer = Response::new(Body::empty());
    *answer.status_mut() = StatusCode::NO_CONTENT;
    answer
}

/// Adds a point in the history of the log's group.
pub fn position(answer: &mut Response, position: &Position, incarnation: u64) {
    let text = HeaderValue::from_str(&position.to_string()).expect("it is hexadecimal");
    answer.headers_mut().insert(POSITION, text);
    answer.headers_mut().insert(INCARNATION, incarnation.into());
}

/// Adds a point in the log that is valid at every site.
pub fn bookmark(answer: &mut Response, bookmark: Bookmark) {
    let text = HeaderValue::from_str(&bookmark.to_string()).expect("it is digits and a colon");
    answer.headers_mut().insert(BOOKMARK, text);
}

/// Adds which state of a log the answer shows, and how old it may be.
pub fn state(answer: &mut Response, header: &ReadHeader, age_ms: Option<u64>) {
    position(answer, &Position::from_bytes(header.position.clone()), header.incarnation);
    bookmark(answer, header.into());
    let headers = answer.headers_mut();
    headers.insert(START_OFFSET, header.start_offset.into());
    headers.insert(END_OFFSET, header.next_offset.into());
    if let Some(age) = age_ms {
        headers.insert(AGE_MS, age.into());
    }
}

/// Adds what a claim on one log leaves out of its topic. `partitions` is 0 unless a worker misses others.
pub fn omissions(answer: &mut Response, partitions: u32, skips_compacted: bool) {
    if partitions > 0 {
        answer.headers_mut().insert(PARTITIONS, partitions.into());
    }
    if skips_compacted {
        answer.headers_mut().insert(SKIPS_COMPACTED, HeaderValue::from_static("true"));
    }
}

/// Adds where the next read continues.
pub fn next_offset(answer: &mut Response, offset: u64) {
    answer.headers_mut().insert(NEXT_OFFSET, offset.into());
}
