//! Finds keys in a table, which may be a topic with several partitions.

use axum::{body::Bytes, response::Response};
use quorate_client::{
    Client, Consistency, Error, ReadHeader,
    table::{Row, Table},
    topic::{KeyChange, KeyLogs, Lookup, Search, TopicError, log_name},
};
use quorate_proto::{refusals::Refusal, v1 as wire};

use crate::{
    answers,
    call::{Call, number},
    names::UNANSWERED,
    problem::Problem,
};

/// The rows of some keys, in the order of the keys. It is certain that the other keys have none.
pub struct Rows {
    pub rows: Vec<Row>,
    /// The state of the first row's partition, with the greatest age among all partitions.
    pub header: ReadHeader,
    unanswered: usize,
}

impl Rows {
    fn of(search: &Search, keys: &[Bytes]) -> Result<Self, Error> {
        let newest: Vec<_> =
            keys.iter().filter_map(|key| search.rows_of(key).first().copied()).collect();
        if newest.len() < keys.len() {
            search.check_complete()?;
        }
        let shown = newest.first().map_or(&search.answers[0], |held| held.partition);
        let mut ages = search.answers.iter().map(|answer| answer.header.age_ms);
        let age_ms = ages.try_fold(0, |oldest: u64, age| Some(oldest.max(age?)));
        Ok(Self {
            rows: newest.iter().map(|held| held.row.clone()).collect(),
            header: ReadHeader {
                age_ms: age_ms.filter(|_| search.unanswered.is_empty()),
                ..shown.header.clone()
            },
            unanswered: search.unanswered.len(),
        })
    }

    /// Adds the headers that describe the state of the rows.
    pub fn describe(&self, answer: &mut Response) {
        answers::state(answer, &self.header, self.header.age_ms);
        if self.unanswered > 0 {
            answer.headers_mut().insert(UNANSWERED, self.unanswered.into());
        }
    }
}

/// Reads the keys from the partition that the request names, or else from all.
pub async fn rows(client: &Client, call: &Call, keys: &[Bytes]) -> Result<Rows, Problem> {
    let partition: Option<u32> = call.query("partition", number)?;
    let incarnation = call.incarnation()?;
    let name = &log_name(&call.log, partition.unwrap_or(0));
    let table = &incarnation.into_iter().fold(client.table(name), Table::incarnation);
    let topics = &client.topics();
    let get = |consistency| async move {
        let plain = Box::pin(table.get_many(keys.to_vec(), &consistency));
        match partition {
            Some(_) => plain.await.map(|found| Lookup::Plain(Box::new(found))),
            None => topics
                .get_or_search(name, keys, &consistency, plain)
                .await
                .map_err(TopicError::into_error),
        }
    };
    let consistency = call.consistency(Consistency::of_log())?;
    match super::read(consistency, call.bookmark()?, get).await? {
        Lookup::Plain(found) => Ok(Rows { rows: found.rows, header: found.header, unanswered: 0 }),
        Lookup::Searched(search) => {
            if let Some(incarnation) = incarnation {
                search.check_incarnation(incarnation)?;
            }
            Ok(Rows::of(&search, keys)?)
        }
    }
}

/// The logs to which the change is written, in order. There is at least one.
pub async fn logs(client: &Client, call: &Call, change: &KeyChange) -> Result<KeyLogs, Problem> {
    if let Some(index) = call.query("partition", number)? {
        return Ok(KeyLogs::only(log_name(&call.log, index)));
    }
    client.topics().logs_for(&call.log, change).await.map_err(|error| {
        let is_lost = matches!(error, TopicError::Lost { .. });
        let problem = Problem::from(error.into_error());
        if is_lost { problem.advise("restore or recreate the partition") } else { problem }
    })
}

/// The error of a write to one log, after the change has reached those in `done`.
pub fn after(done: &[String], error: Error) -> Error {
    if done.is_empty() {
        return error;
    }
    let message = format!(
        "the key was changed only in {}; repeat the request: {}",
        done.join(", "),
        error.message()
    );
    let detail = Refusal::of(wire::ErrorKind::Unavailable).detail(message);
    Error::from_detail(wire::ErrorDetail { effect: wire::Effect::Unknown.into(), ..detail })
}
