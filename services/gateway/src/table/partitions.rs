//! Addresses the keys of a table, which may be a topic with several partitions.

use std::slice;

use axum::{body::Bytes, response::Response};
use quorate_client::{
    Client, Consistency, Error, ReadHeader,
    table::{Row, RowVersion, Table},
    topic::{Lookup, Search},
};
use quorate_proto::topics::split_name;

use crate::{
    answers,
    call::{Call, number},
    names::UNANSWERED,
    problem::Problem,
};

/// The partition that the request names, or else the whole topic.
fn table(client: &Client, call: &Call) -> Result<Table, Problem> {
    let table = client.table(&call.log);
    Ok(match call.query("partition", number)? {
        Some(index) => table.partition(index),
        None => table.look_up_partitions(),
    })
}

/// The table for a write whose `If-Match` names the partition `tagged`, and the partition that it is confined to.
pub async fn table_to_write(
    client: &Client,
    call: &Call,
    key: &Bytes,
    tagged: Option<u32>,
) -> Result<(Table, Option<u32>), Problem> {
    let table = table(client, call)?;
    let named = call.query("partition", number::<u32>)?;
    let Some(index) = tagged.filter(|index| named != Some(*index)) else {
        return Ok((table, named));
    };
    if named.is_some() {
        return Err(Problem::invalid("If-Match and the parameter name different partitions"));
    }
    let newest = Consistency::linearizable();
    let Lookup::Searched(search) = table.look_up(slice::from_ref(key), &newest).await? else {
        return Ok((table, None));
    };
    search.check_complete()?;
    // The whole topic refuses a condition on a key that is in several partitions.
    if search.rows_of(key).len() > 1 {
        return Ok((table, None));
    }
    Ok((client.table(&call.log).partition(index), Some(index)))
}

/// The partition whose log this is, unless it is the log of the request's name.
pub fn later_partition(call: &Call, log: &str) -> Option<u32> {
    split_name(log).filter(|(topic, _)| *topic == call.log).map(|(_, index)| index)
}

/// The rows of some keys, in the order of the keys. It is certain that the other keys have none.
pub struct Rows {
    pub rows: Vec<Row>,
    /// The state of the first row's partition, with the greatest age among all partitions.
    pub header: ReadHeader,
    /// In a topic, the partition of the first row.
    pub partition: Option<u32>,
    unanswered: Vec<u32>,
}

impl Rows {
    /// The version of the first row.
    pub fn version_of(&self, first: &Row) -> RowVersion {
        RowVersion {
            incarnation: self.header.incarnation,
            offset: first.offset,
            partition: self.partition,
        }
    }

    fn of(search: &Search, keys: &[Bytes]) -> Result<Self, Error> {
        let found = search.found(keys)?;
        let first = keys.iter().find_map(|key| search.rows_of(key).first().copied());
        let shown = first.map_or(&search.answers[0], |held| held.partition);
        Ok(Self {
            rows: found.rows,
            header: found.header,
            partition: Some(shown.index),
            unanswered: found.unanswered,
        })
    }
}

/// Reads the keys from the partition that the request names, or else from all.
pub async fn rows(client: &Client, call: &Call, keys: &[Bytes]) -> Result<Rows, Problem> {
    let table = &call.incarnation()?.into_iter().fold(table(client, call)?, Table::incarnation);
    let get = |consistency| async move { table.look_up(keys, &consistency).await };
    let consistency = call.consistency(Consistency::of_log())?;
    match super::read(consistency, call.bookmark()?, get).await? {
        Lookup::Plain(found) => Ok(Rows {
            rows: found.rows,
            header: found.header,
            partition: call.query("partition", number)?,
            unanswered: Vec::new(),
        }),
        Lookup::Searched(search) => Ok(Rows::of(&search, keys)?),
    }
}

/// Adds the headers that describe the state of the rows.
pub fn describe(answer: &mut Response, found: &Rows) {
    answers::state(answer, &found.header, found.header.age_ms);
    unanswered(answer, &found.unanswered);
}

/// Reports the partitions that could not be searched.
pub fn unanswered(answer: &mut Response, partitions: &[u32]) {
    if !partitions.is_empty() {
        answer.headers_mut().insert(UNANSWERED, partitions.len().into());
    }
}
