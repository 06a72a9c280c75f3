//! Tables: the keys and conditions of appends, and the rows that clients saw.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::ids::{Offset, OpId, RecordId};

/// What an append to a table has in addition to its records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keyed {
    /// One for each record.
    pub changes: Vec<Change>,
    /// Append only if the keys have these rows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Version>,
}

/// What a record does to its key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    pub key: String,
    /// It removes the row instead of becoming it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deleted: bool,
}

/// Which row a key has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    pub key: String,
    /// The offset of its row; `None` if it has none.
    pub offset: Option<Offset>,
}

/// What a refusal with `KEY_MISMATCH` reported.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mismatch {
    /// The append.
    pub op: OpId,
    pub found: Version,
}

/// Which rows a client asked for, and how.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Query {
    /// The rows of these keys, in this order.
    Get(Vec<String>),
    /// The rows with this prefix, sorted by key.
    Scan(String),
    /// The map that a follower of this prefix has after its next event. Each follower is a process of its own.
    Follow(String),
}

/// A row as a client saw it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Row {
    pub key: String,
    pub offset: Offset,
    /// The id in its value; `None` for bytes that are not an intact payload of this test.
    pub record: Option<RecordId>,
}

impl fmt::Display for Keyed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, Change { key, deleted }) in self.changes.iter().enumerate() {
            let (comma, verb) =
                (if at > 0 { ", " } else { "" }, if *deleted { "delete" } else { "put" });
            write!(f, "{comma}{verb} {key:?}")?;
        }
        for (at, condition) in self.conditions.iter().enumerate() {
            write!(f, " {} {condition}", if at > 0 { "and" } else { "if" })?;
        }
        Ok(())
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.offset {
            Some(offset) => write!(f, "{:?} is at offset {offset}", self.key),
            None => write!(f, "{:?} has no row", self.key),
        }
    }
}

impl fmt::Display for Query {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Get(keys) => write!(f, "get {keys:?}"),
            Self::Scan(prefix) => write!(f, "scan {prefix:?}"),
            Self::Follow(prefix) => write!(f, "follow {prefix:?}"),
        }
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { key, offset, record } = self;
        match record {
            Some(record) => write!(f, "{key:?} with record {record} at offset {offset}"),
            None => write!(f, "{key:?} with damaged bytes at offset {offset}"),
        }
    }
}
