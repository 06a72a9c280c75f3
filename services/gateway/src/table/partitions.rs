//! Addresses the keys of a table, which may be a topic with several partitions.

use axum::{body::Bytes, response::Response};
use quorate_client::{
    Client, Consistency,
    table::{FoundMany, Table},
};

use crate::{
    answers,
    call::{Call, number},
    names::UNANSWERED,
    problem::Problem,
};

/// The partition that the request names, or else the whole topic, also at nodes before 0.10.0.
pub fn table(client: &Client, call: &Call) -> Result<Table, Problem> {
    let table = client.table(&call.log);
    Ok(match call.query("partition", number)? {
        Some(index) => table.partition(index),
        None => table.look_up_partitions(),
    })
}

/// The rows of some keys, in the order of the keys. It is certain that the other keys have none.
pub async fn rows(client: &Client, call: &Call, keys: &[Bytes]) -> Result<FoundMany, Problem> {
    let table = &call.incarnation()?.into_iter().fold(table(client, call)?, Table::incarnation);
    let get = |consistency| async move { table.get_many(keys.to_vec(), &consistency).await };
    let consistency = call.consistency(Consistency::of_log())?;
    let mut found = super::read(consistency, call.bookmark()?, get).await?;
    if call.query("partition", number::<u32>)?.is_none() {
        // The answer covers all partitions, even if its header is that of the first.
        found.header.partitions = 0;
    }
    Ok(found)
}

/// Adds the headers that describe the state of the rows.
pub fn describe(answer: &mut Response, found: &FoundMany) {
    answers::state(answer, &found.header, found.header.age_ms);
    unanswered(answer, &found.unanswered);
}

/// Reports the partitions that could not be searched.
pub fn unanswered(answer: &mut Response, partitions: &[u32]) {
    if !partitions.is_empty() {
        answer.headers_mut().insert(UNANSWERED, partitions.len().into());
    }
}
