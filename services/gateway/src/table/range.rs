//! The parameters of a scan, for one log or for a whole topic.

use std::str::FromStr as _;

use axum::{body::Bytes, http::HeaderMap};
use quorate_client::table::Row;

use crate::{
    call::{Call, positive},
    json,
    problem::Problem,
    read::DEFAULT_LIMIT,
};

/// Which rows a request asks for, and in which form.
pub struct Range {
    pub prefix: Bytes,
    pub from_key: Bytes,
    pub to_key: Option<Bytes>,
    pub keys_only: bool,
    pub reverse: bool,
    pub limit: u64,
    /// All rows as events, instead of a page.
    pub is_snapshot: bool,
}

impl Range {
    pub fn of(call: &Call, headers: &HeaderMap) -> Result<Self, Problem> {
        let is_snapshot = super::snapshot::is_wanted(headers);
        let default_limit = if is_snapshot { u64::MAX } else { DEFAULT_LIMIT };
        Ok(Self {
            prefix: call.bytes("prefix")?.unwrap_or_default(),
            from_key: call.bytes("from_key")?.unwrap_or_default(),
            to_key: call.bytes("to_key")?,
            keys_only: call.query("keys_only", bool::from_str)?.unwrap_or_default(),
            reverse: call.query("reverse", bool::from_str)?.unwrap_or_default(),
            limit: call.query("limit", positive)?.unwrap_or(default_limit),
            is_snapshot,
        })
    }

    /// Leaves out the rows that come before `key` in the scan's direction.
    pub fn continue_at(&mut self, key: Bytes) {
        if self.reverse {
            let successor = Bytes::from([&key[..], &[0]].concat());
            self.to_key = self.to_key.take().into_iter().chain([successor]).min();
        } else {
            self.from_key = key.max(self.from_key.clone());
        }
    }

    /// The function that writes a row as JSON.
    pub fn show(&self) -> fn(&Row) -> String {
        if self.keys_only { json::row_key } else { json::row }
    }
}
