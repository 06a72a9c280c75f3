//! Several rows in one answer: `POST /v1/logs/NAME/lookups`, and `GET /v1/logs/NAME/rows`.

use std::{fmt, str::FromStr};

use axum::{body::Bytes, response::Response};
use quorate_client::{Bookmark, Consistency, ReadHeader, table::Scan};
use serde::Deserialize;
use serde_json::Value;

use super::{partitions, range::Range};
use crate::{
    answers, body,
    call::{key_of_page, page_of_key},
    content::JSON_BODY,
    json,
    names::{INCARNATION, POSITION},
    operations::{Input, Operation},
    problem::Problem,
    read::MAX_BYTES,
    shape,
    upload::blocking,
};

pub const OPERATIONS: &[Operation] = &[
    Operation::new("POST", "/v1/logs/{name}/lookups", |i| Box::pin(look_up(i)))
        .query(&["partition", "max_staleness", "bookmark"])
        .headers(&[POSITION, INCARNATION]),
    Operation::new("GET", "/v1/logs/{name}/rows", |i| Box::pin(scan(i)))
        .per_partition(&[
            "partition",
            "prefix",
            "from_key",
            "to_key",
            "keys_only",
            "reverse",
            "limit",
            "page",
            "max_staleness",
            "bookmark",
        ])
        .headers(&[POSITION, INCARNATION]),
];

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Lookup {
    keys: Vec<Key>,
}

#[derive(Deserialize)]
#[serde(
    untagged,
    deny_unknown_fields,
    expecting = "expected a string, or an object with key or key_base64"
)]
enum Key {
    Text(String),
    Fields { key: Option<String>, key_base64: Option<String> },
}

fn keys(body: &Bytes) -> Result<Vec<Bytes>, Problem> {
    let Lookup { keys } = body::parse(&body::text(body)?, shape::PLAIN, "a lookup")?;
    let bytes = |(number, key): (usize, Key)| match key {
        Key::Text(text) => Ok(text.into()),
        Key::Fields { key, key_base64 } => {
            json::key(key, key_base64).map_err(|problem| problem.at(&format!("key {number}")))
        }
    };
    (1..).zip(keys).map(bytes).collect()
}

/// Sends the rows of the keys in the body, from one state of each partition.
///
/// # Errors
/// The request is malformed, or the cluster refuses it.
async fn look_up(Input { client, call, upload, .. }: Input<'_>) -> Result<Response, Problem> {
    let body = upload.read(JSON_BODY).await?;
    let keys = match body.len() <= crate::append::INLINE_BYTES {
        true => keys(&body)?,
        false => blocking(move || keys(&body)).await?,
    };
    let found = partitions::rows(client, call, &keys).await?;
    let rows: Vec<String> = found.rows.iter().map(json::row).collect();
    let only = found.rows.first().filter(|_| keys.len() == 1);
    let version = only.map(|row| format!(",\"version\":\"{}\"", found.version_of(row)));
    let mut answer = answer(&rows, &version.unwrap_or_default(), &found.header);
    partitions::describe(&mut answer, &found);
    Ok(answer)
}

/// `more` is further fields, each after a comma.
fn answer(rows: &[String], more: &str, header: &ReadHeader) -> Response {
    let text = format!("{{\"rows\":[{}]{more}}}\n", rows.join(",\n"));
    let mut answer = answers::json_bytes(text.into());
    answers::state(&mut answer, header, header.age_ms);
    answer
}

/// Where a scan continues. The bookmark keeps the next page from showing an older state, or another table.
#[derive(Debug, PartialEq, Eq)]
struct Page {
    bookmark: Bookmark,
    key: Bytes,
}

impl fmt::Display for Page {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.bookmark, page_of_key(&self.key))
    }
}

impl FromStr for Page {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let page = text.split_once('.').and_then(|(bookmark, key)| {
            let key = key_of_page(key).ok()?;
            Some(Self { bookmark: bookmark.parse().ok()?, key })
        });
        page.ok_or("it is not the next_page of a scan")
    }
}

/// Sends a page of rows, by key.
///
/// # Errors
/// The request is malformed, or the cluster refuses it.
async fn scan(Input { client, call, headers, .. }: Input<'_>) -> Result<Response, Problem> {
    let mut range = Range::of(call, headers)?;
    let mut bookmark = call.bookmark()?;
    if let Some(page) = call.query("page", Page::from_str)? {
        let own = bookmark.unwrap_or(page.bookmark);
        if own.incarnation != page.bookmark.incarnation {
            return Err(Problem::invalid("the page and the bookmark belong to different tables"));
        }
        let next_offset = own.next_offset.max(page.bookmark.next_offset);
        bookmark = Some(Bookmark { next_offset, ..own });
        range.continue_at(page.key);
    }
    let show = range.show();
    let Range { prefix, from_key, to_key, keys_only, reverse, limit, is_snapshot } = range;
    let consistency = call.consistency(Consistency::of_log())?;
    let consistency = bookmark.into_iter().fold(consistency, Consistency::bookmark);
    let table = super::named(client, call)?;
    let open = |consistency| {
        let scan = table.scan().prefix(prefix.clone()).from_key(from_key.clone());
        let scan = if keys_only { scan.keys_only() } else { scan };
        let scan = if reverse { scan.reverse() } else { scan };
        // One more row shows whether there is another page.
        let scan = scan.max_rows(limit.saturating_add(1)).consistency(consistency);
        to_key.clone().into_iter().fold(scan, Scan::to_key).open()
    };
    let mut scanner = super::read(consistency, bookmark, open).await?;
    if is_snapshot {
        return Ok(super::snapshot::answer(scanner, limit, show));
    }
    let (mut rows, mut bytes, mut next_page) = (Vec::new(), 0, None);
    while let Some(row) = scanner.next().await? {
        if rows.len() as u64 == limit || bytes >= MAX_BYTES {
            next_page = Some(Page { bookmark: scanner.bookmark(), key: row.key }.to_string());
            break;
        }
        let text = show(&row);
        bytes += text.len() as u64;
        rows.push(text);
    }
    Ok(answer(&rows, &format!(",\"next_page\":{}", Value::from(next_page)), scanner.header()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn pages_come_back(incarnation: u64, next_offset: u64, key: Vec<u8>) {
            let page = Page { bookmark: Bookmark { incarnation, next_offset }, key: key.into() };
            prop_assert_eq!(page.to_string().parse::<Page>(), Ok(page));
        }
    }

    #[test]
    fn a_key_has_one_form() {
        let body = r#"{"keys": ["a", "", {"key": "b"}, {"key_base64": "/w=="}]}"#;
        let all = keys(&body.into()).unwrap();
        assert_eq!(all, [&b"a"[..], b"", b"b", b"\xff"]);
        for wrong in ["7", "{}", r#"{"key": "a", "key_base64": "YQ=="}"#, r#"{"key": "a", "x": 1}"#]
        {
            assert!(keys(&format!(r#"{{"keys": [{wrong}]}}"#).into()).is_err(), "{wrong}");
        }
    }
}
