//! A whole scan in one answer, as server-sent events. Pages can't show one state, because the next
//! request may reach another gateway, and the table may have changed by then.

use std::convert::Infallible;

use axum::{
    body::Body,
    http::{HeaderMap, header},
    response::Response,
};
use futures::{StreamExt as _, stream};
use quorate_client::table::{Row, Scanner};

use super::changes::synced;
use crate::{
    answers,
    problem::Problem,
    tail::{event, events},
};

/// Whether the request asks for events instead of a page.
pub(super) fn is_wanted(headers: &HeaderMap) -> bool {
    let accepted = headers.get(header::ACCEPT).map(|value| value.as_bytes());
    accepted.is_some_and(|types| types.starts_with(b"text/event-stream"))
}

/// Sends at most `limit` rows, and then `synced`. A stream that ends without it is incomplete.
pub(super) fn answer(scanner: Scanner, limit: u64, show: fn(&Row) -> String) -> Response {
    let header = scanner.header().clone();
    let texts = stream::unfold(Some((scanner, limit)), move |going| async move {
        let (mut scanner, left) = going?;
        Some(match scanner.next_rows().await {
            Ok(Some(mut rows)) => {
                rows.truncate(usize::try_from(left).unwrap_or(usize::MAX));
                let text = rows.iter().map(|row| event("", None, &show(row))).collect();
                (text, Some((scanner, left - rows.len() as u64)))
            }
            Ok(None) => (synced(scanner.bookmark(), None), None),
            Err(error) => (event("problem", None, &Problem::from(error).text()), None),
        })
    });
    let mut answer = events(Body::from_stream(texts.map(Ok::<String, Infallible>)));
    answers::state(&mut answer, &header, header.age_ms);
    answer
}
