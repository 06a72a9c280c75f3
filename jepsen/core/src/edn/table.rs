//! Keys, conditions and rows as EDN.

use super::Edn;
use crate::table::{Change, Keyed, Query, Row, Version};

pub(super) fn keyed(keyed: &Keyed) -> Edn {
    let change = |change: &Change| {
        let verb = if change.deleted { "delete" } else { "put" };
        Edn::Vector(vec![Edn::Keyword(verb), change.key.as_str().into()])
    };
    let condition = |condition: &Version| {
        let offset = condition.offset.map_or(Edn::Nil, |offset| Edn::number(offset.0));
        (condition.key.as_str().into(), offset)
    };
    Edn::map([
        ("changes", Some(Edn::Vector(keyed.changes.iter().map(change).collect()))),
        ("conditions", Some(Edn::Map(keyed.conditions.iter().map(condition).collect()))),
    ])
}

pub(super) fn query(query: &Query) -> (&'static str, Option<Edn>) {
    match query {
        Query::Get(keys) => {
            ("get", Some(Edn::Vector(keys.iter().map(|key| key.as_str().into()).collect())))
        }
        Query::Scan(prefix) => ("scan", Some(prefix.as_str().into())),
        Query::Follow(prefix) => ("follow", Some(prefix.as_str().into())),
    }
}

/// `[key offset record]`, with nil for bytes that are not a record of the test.
pub(super) fn row(row: &Row) -> Edn {
    let record = row.record.map_or(Edn::Nil, |id| Edn::number(id.0));
    Edn::Vector(vec![row.key.as_str().into(), Edn::number(row.offset.0), record])
}
