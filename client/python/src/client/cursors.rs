//! Opening consumers, plain claims, and managing cursors.

use std::time::Duration;

use pyo3::prelude::*;
use quorate_client::{CursorChange, CursorHold, CursorQuery};

use super::Client;
use crate::{
    arguments::{self, Backoff, Number, Place, Seconds, count, invalid, mode, plain},
    claims::{self, Claimed},
    consumer::Consumer,
    failure::Failure,
    pending::Pending,
    work::add,
};

/// The SDK renews a lease whenever a third of it is over. A shorter one could end between two answers of
/// a busy cluster.
const MIN_LEASE: Duration = Duration::from_secs(1);

/// A client's calls about cursors.
#[pyclass(frozen, module = "quorate._native")]
pub struct Cursors(Py<Client>);

impl Cursors {
    fn client(&self) -> &Client {
        self.0.get()
    }
}

#[pymethods]
impl Cursors {
    #[new]
    fn new(client: Py<Client>) -> Self {
        Self(client)
    }

    fn consume(
        &self,
        log: &str,
        cursor: &str,
        shared: bool,
        worker: &str,
        lease: Seconds,
        max_records: Option<Number>,
        dead_letter: Option<(Number, String)>,
        start: Place,
        is_topic: bool,
        retry_delay: Option<Backoff>,
        job_timeout: Option<Seconds>,
    ) -> PyResult<Consumer> {
        if lease.0 < MIN_LEASE {
            return Err(Failure::Invalid("a lease is at least a second".to_owned()).into());
        }
        let consume = match is_topic {
            true => self.client().sdk()?.consume_topic(log, cursor),
            false => self.client().sdk()?.consume(log, cursor),
        };
        let mut consume = consume.worker(worker).lease(lease.0);
        consume = consume.start_at(start.0);
        if let Some(records) = max_records {
            consume = consume.max_records(count("max_records", records)?);
        }
        if shared {
            consume = consume.shared();
        }
        if let Some((after, log)) = dead_letter {
            consume = consume.dead_letter(count("the number of deliveries", after)?, &log);
        }
        if let Some(Backoff(delay)) = retry_delay {
            consume = consume.retry_delay(delay);
        }
        let job_timeout = job_timeout.map(|limit| limit.0);
        if let Some(limit) = job_timeout {
            // The SDK would refuse it only when the consumer opens.
            if limit.is_zero() {
                return Err(Failure::Invalid("job_timeout must be above zero".to_owned()).into());
            }
            consume = consume.job_timeout(limit);
        }
        let (consumer, shared) = Consumer::new(consume, !shared, self.client().sdk()?.timeout());
        shared.state().job_timeout = job_timeout;
        shared.state().is_topic = is_topic;
        add(&self.client().work.get()?.consumers, &shared);
        Ok(consumer)
    }

    fn claim(
        &self,
        py: Python<'_>,
        log: String,
        cursor: String,
        attempt: Option<&Bound<'_, PyAny>>,
        worker: String,
        lease: Seconds,
        max_records: Number,
        max_deliveries: Option<Number>,
        create: Option<&str>,
        start: Place,
    ) -> PyResult<Pending> {
        let options = claims::options(attempt, worker, lease, max_records, create, start)?;
        let limit = max_deliveries.map_or(Ok(0), |limit| count("max_deliveries", limit))?;
        self.client().call(py, |client| async move {
            let answer = client.claim_limited(&log, &cursor, &options, limit).await?;
            Ok(Claimed { log, cursor, attempt: options.attempt, answer })
        })
    }

    fn acknowledge(
        &self,
        acknowledgement: &Bound<'_, PyAny>,
        untried_from: Option<Number>,
    ) -> PyResult<Pending> {
        let py = acknowledgement.py();
        let acknowledgement = claims::acknowledgement(acknowledgement)?;
        self.client().call(py, |client| async move {
            client.acknowledge_untried(&acknowledgement, plain(untried_from)).await
        })
    }

    fn cursors(&self, py: Python<'_>, log: String) -> PyResult<Pending> {
        self.client().call(py, |client| async move { client.cursors(&log).await })
    }

    /// One page.
    fn list_cursors(
        &self,
        py: Python<'_>,
        log_prefix: &str,
        topic: Option<&str>,
        cursor_prefix: &str,
        cursor: Option<&str>,
        page: Option<String>,
    ) -> PyResult<Pending> {
        let query = match topic {
            None => CursorQuery::default().log_prefix(log_prefix),
            Some(topic) if log_prefix.is_empty() => CursorQuery::default().topic(topic),
            Some(_) => return Err(invalid("give only one of log_prefix and topic")),
        };
        let query = match cursor {
            None => query.cursor_prefix(cursor_prefix),
            Some(cursor) if cursor_prefix.is_empty() => query.cursor(cursor),
            Some(_) => return Err(invalid("give only one of cursor_prefix and cursor")),
        };
        self.client()
            .call(py, |client| async move { client.list_cursors(&query, page.as_deref()).await })
    }

    fn cursor(&self, py: Python<'_>, log: String, name: String) -> PyResult<Pending> {
        self.client().call(py, |client| async move { client.cursor(&log, &name).await })
    }

    fn move_cursor(
        &self,
        py: Python<'_>,
        log: String,
        name: String,
        to: Place,
        shared: bool,
    ) -> PyResult<Pending> {
        self.client().call(py, |client| async move {
            client.set_cursor(&log, &name, mode(shared), Some(to.0), None).await
        })
    }

    fn hold(
        &self,
        py: Python<'_>,
        log: String,
        name: String,
        max_bytes: Option<Number>,
        max_age: Option<Seconds>,
        unset: Vec<String>,
        shared: bool,
    ) -> PyResult<Pending> {
        let max_age = max_age.map(|age| age.0);
        let change = CursorChange {
            mode: mode(shared),
            to: None,
            hold: Some(CursorHold { max_bytes: plain(max_bytes), max_age }),
            unset: arguments::unset(&unset)?,
        };
        self.client().call(py, |client| async move {
            client.change_cursor(&log, &name, &change, None).await
        })
    }

    fn delete_cursor(&self, py: Python<'_>, log: String, name: String) -> PyResult<Pending> {
        self.client().call(py, |client| async move { client.delete_cursor(&log, &name).await })
    }
}
