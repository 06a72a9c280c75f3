//! The client: its settings, appends and reads. The modules below have its other calls.

// The arguments are those of the Python functions.
#![expect(clippy::too_many_arguments)]

mod cursors;
mod logs;
mod schedule;
mod topics;

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use pyo3::prelude::*;
use quorate_client::{AckLevel, AppendOptions, Error, Level, OnTrimmed, Read, Tail};

pub use self::{cursors::Cursors, logs::Logs, schedule::Schedule, topics::Topics};
use crate::{
    arguments::{
        Id, Number, ReadLevel, Seconds, ack, conditions, consistency, part, plain, positive, route,
    },
    claims,
    failure::Failure,
    feed::{Feed, Plan},
    lock::Lock,
    notices,
    packing::pack,
    pending::Pending,
    process::{Owned, Process},
    producer::Producer,
    session::Session,
    site::Site,
    table::{self, Table},
    work::{Append, Work, add},
};

/// A client of one cluster.
#[pyclass(frozen, module = "quorate._native")]
pub struct Client {
    client: Owned<quorate_client::Client>,
    ack: AckLevel,
    work: Owned<Arc<Work>>,
}

impl Client {
    pub fn sdk(&self) -> Result<&quorate_client::Client, Failure> {
        match self.work.get()?.closed.load(Ordering::Acquire) {
            true => Err(Failure::Closed("client")),
            false => self.client.get(),
        }
    }

    /// Makes `close` wait until the result is dropped.
    pub fn begin_append(&self) -> Result<Append, Failure> {
        Ok(Append::begin(self.work.get()?))
    }

    fn variant(&self, client: quorate_client::Client) -> PyResult<Self> {
        let work = Owned::new(self.work.get()?.clone());
        Ok(Self { client: Owned::new(client), ack: self.ack, work })
    }

    /// Starts a call. `call` gets a client of its own.
    fn call<T, F>(
        &self,
        py: Python<'_>,
        call: impl FnOnce(quorate_client::Client) -> F,
    ) -> PyResult<Pending>
    where
        T: crate::results::ToPython + 'static,
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        Ok(Pending::spawn(py, call(self.sdk()?.clone())))
    }
}

/// Where a read or a tail starts. At most one may be given.
macro_rules! start {
    ($plan:expr, $offset:expr, $timestamp_ms:expr, $last:expr) => {
        match ($offset, $timestamp_ms, $last) {
            (None, None, None) => $plan,
            (Some(Number(offset)), None, None) => $plan.from_offset(offset),
            (None, Some(Number(at)), None) => $plan.from_timestamp_ms(at),
            (None, None, Some(Number(n))) => $plan.last(n),
            _ => {
                let message = "give only one of from_offset, from_timestamp_ms and last";
                return Err(Failure::Invalid(message.to_owned()).into());
            }
        }
    };
}

#[pymethods]
impl Client {
    #[new]
    fn new(
        py: Python<'_>,
        site: Site,
        other_sites: Vec<Site>,
        wait_for_switch: bool,
        timeout: Seconds,
        connect_timeout: Seconds,
        route: Option<&str>,
        ack_level: &str,
        zone: &str,
        pack_batches: bool,
    ) -> PyResult<Self> {
        let process = Process::current(py);
        let work = Arc::<Work>::default();
        let notices = work.notices.clone();
        let mut builder = site
            .builder()?
            .wait_for_switch(wait_for_switch)
            .request_timeout(timeout.0)
            .connect_timeout(connect_timeout.0)
            .zone(zone)
            .pack_batches(pack_batches)
            .on_notice(move |notice| notices.add(notice))
            .on_waiting(process.log.waiting());
        if let Some(name) = route {
            builder = builder.route(crate::arguments::route(name)?);
        }
        for other in other_sites {
            builder = builder.other_site(other.builder()?);
        }
        let _runtime = process.runtime.enter();
        let ack = ack(ack_level)?;
        let client = builder.build().map_err(Failure::Sdk)?.with_acknowledgement(ack);
        Ok(Self { client: Owned::new(client), ack, work: Owned::new(work) })
    }

    #[getter]
    fn endpoints(&self) -> PyResult<Vec<String>> {
        let endpoints = self.client.get()?.endpoints();
        Ok(endpoints.iter().map(|endpoint| endpoint.as_str().to_owned()).collect())
    }

    fn take_notice(&self, log: &str) -> PyResult<Option<notices::Described>> {
        Ok(self.work.get()?.notices.take(log))
    }

    fn with_timeout(&self, timeout: Seconds) -> PyResult<Self> {
        self.variant(self.sdk()?.with_timeout(timeout.0))
    }

    fn with_route(&self, name: &str) -> PyResult<Self> {
        self.variant(self.sdk()?.with_route(route(name)?))
    }

    fn single_logs(&self) -> PyResult<Self> {
        self.variant(self.sdk()?.single_logs())
    }

    fn with_ack(&self, name: &str) -> PyResult<Self> {
        let ack = ack(name)?;
        Ok(Self { ack, ..self.variant(self.sdk()?.with_acknowledgement(ack))? })
    }

    /// Delivers what was appended, and closes this client and its variants.
    fn close(&self, py: Python<'_>) -> PyResult<Pending> {
        let client = self.client.get()?.clone();
        let work = self.work.get()?.clone();
        work.closed.store(true, Ordering::Release);
        Ok(Pending::spawn(py, async move {
            let _ = tokio::time::timeout(client.timeout(), work.deliver()).await;
            // Consumers that the time was too short for would wait out the outage.
            work.consumers().iter().for_each(|consumer| consumer.stop());
            client.close().await;
            Ok::<_, Failure>(())
        }))
    }

    fn append(
        &self,
        log: String,
        records: &Bound<'_, PyAny>,
        session: Option<&Bound<'_, Session>>,
        expected_offset: Option<Number>,
        writer_epoch: Option<Number>,
        incarnation: Option<Number>,
        producer: Option<(Id, Number)>,
        receipt: bool,
    ) -> PyResult<Pending> {
        let options = conditions(expected_offset, writer_epoch, incarnation, producer);
        let session = session.map(|session| session.get().sdk().cloned()).transpose()?;
        let client = self.sdk()?.clone();
        let batch = pack(records)?;
        // Only the answer to a single append reports that the records are appended, but not on every node.
        let together = options == AppendOptions::default() && self.ack == AckLevel::Quorum;
        let append = self.begin_append()?;
        Ok(Pending::spawn(records.py(), async move {
            // Rare cases are on the heap, because a task is copied when it starts.
            let mut received = None;
            let appended = if receipt {
                let answer = Box::pin(client.append_with_receipt(&log, batch, &options)).await;
                answer.map(|(appended, receipt)| {
                    received = Some(receipt);
                    appended
                })
            } else if together {
                client.append(&log, batch).await
            } else if options.producer.is_none() {
                Box::pin(client.append_once(&log, batch, &options)).await
            } else {
                Box::pin(client.append_with(&log, batch, &options)).await
            };
            drop(append);
            if let (Some(session), Ok(appended)) = (session, &appended) {
                session.observe(&log, appended);
            }
            appended.map(|appended| (appended, received))
        }))
    }

    /// `parts` are instances of `quorate.Part`.
    fn append_multi(
        &self,
        py: Python<'_>,
        parts: Vec<Bound<'_, PyAny>>,
        acknowledgements: Vec<Bound<'_, PyAny>>,
        receipt: bool,
    ) -> PyResult<Pending> {
        let parts = parts.iter().map(part).collect::<PyResult<Vec<_>>>()?;
        let acknowledgements =
            acknowledgements.iter().map(claims::acknowledgement).collect::<PyResult<Vec<_>>>()?;
        let append = self.begin_append()?;
        self.call(py, |client| async move {
            let appended = if receipt {
                let answer =
                    client.append_and_acknowledge_with_receipt(parts, &acknowledgements).await;
                answer.map(|(appended, receipt)| (appended, Some(receipt)))
            } else {
                let answer = client.append_and_acknowledge(parts, &acknowledgements).await;
                answer.map(|appended| (appended, None))
            };
            drop(append);
            appended
        })
    }

    fn producer(
        &self,
        log: &str,
        resume: Option<(Id, Number)>,
        writer_epoch: Option<Number>,
        incarnation: Option<Number>,
        max_bytes_in_flight: Option<usize>,
        max_batches_in_flight: Option<usize>,
        delivery_timeout: Option<Seconds>,
    ) -> PyResult<Producer> {
        let mut settings = self.sdk()?.producer(log);
        if let Some((Id(id), Number(sequence))) = resume {
            settings = settings.resume(id, sequence);
        }
        if let Some(Number(epoch)) = writer_epoch {
            settings = settings.writer_epoch(epoch);
        }
        if let Some(Number(incarnation)) = incarnation {
            settings = settings.incarnation(incarnation);
        }
        if let Some(bytes) = max_bytes_in_flight {
            settings = settings.max_bytes_in_flight(bytes);
        }
        if let Some(batches) = max_batches_in_flight {
            settings = settings.max_batches_in_flight(batches);
        }
        if let Some(Seconds(timeout)) = delivery_timeout {
            settings = settings.delivery_timeout(Some(timeout));
        }
        let (producer, opening) = Producer::new(settings);
        add(&self.work.get()?.producers, &opening);
        Ok(producer)
    }

    fn end_producer(
        &self,
        py: Python<'_>,
        log: String,
        id: Id,
        incarnation: Option<Number>,
    ) -> PyResult<Pending> {
        self.call(
            py,
            |client| async move { client.end_producer(&log, id.0, plain(incarnation)).await },
        )
    }

    fn read(
        &self,
        log: &str,
        session: Option<&Bound<'_, Session>>,
        from_offset: Option<Number>,
        from_timestamp_ms: Option<Number>,
        last: Option<Number>,
        to_offset: Option<Number>,
        max_records: Option<Number>,
        level: Option<ReadLevel>,
        at_least: Option<&Bound<'_, PyAny>>,
        bookmark: Option<&str>,
        on_unmet: &str,
        incarnation: Option<Number>,
    ) -> PyResult<Feed> {
        let client = self.sdk()?;
        let consistency = consistency(level, default_level(session), at_least, bookmark, on_unmet)?;
        let read: Read = match session {
            Some(session) => session.get().sdk()?.read(log),
            None => client.read(log),
        };
        let mut read = start!(read, from_offset, from_timestamp_ms, last).consistency(consistency);
        if let Some(Number(offset)) = to_offset {
            read = read.to_offset(offset);
        }
        if let Some(records) = max_records {
            read = read.max_records(positive("max_records", records)?);
        }
        if let Some(Number(incarnation)) = incarnation {
            read = read.incarnation(incarnation);
        }
        Ok(Feed::new(Plan::Read(read)))
    }

    fn tail(
        &self,
        log: &str,
        session: Option<&Bound<'_, Session>>,
        from_offset: Option<Number>,
        from_timestamp_ms: Option<Number>,
        last: Option<Number>,
        level: Option<ReadLevel>,
        at_least: Option<&Bound<'_, PyAny>>,
        bookmark: Option<&str>,
        on_unmet: &str,
        incarnation: Option<Number>,
        resume_timeout: Option<Seconds>,
        skip_trimmed: bool,
    ) -> PyResult<Feed> {
        let client = self.sdk()?;
        let consistency = consistency(level, default_level(session), at_least, bookmark, on_unmet)?;
        let tail: Tail = match session {
            Some(session) => session.get().sdk()?.tail(log),
            None => client.tail(log),
        };
        let mut tail = start!(tail, from_offset, from_timestamp_ms, last)
            .consistency(consistency)
            .resume_timeout(resume_timeout.map(|timeout| timeout.0));
        if skip_trimmed {
            tail = tail.on_trimmed(OnTrimmed::Skip);
        }
        if let Some(Number(incarnation)) = incarnation {
            tail = tail.incarnation(incarnation);
        }
        Ok(Feed::new(Plan::Tail(tail)))
    }

    fn lock(
        &self,
        name: &str,
        lease: Seconds,
        wait: Option<Seconds>,
        holder: &str,
    ) -> PyResult<Lock> {
        let request = self.sdk()?.lock(name).lease(lease.0).holder(holder);
        let (lock, shared) = Lock::new(request, wait.map_or(Duration::MAX, |wait| wait.0));
        add(&self.work.get()?.locks, &shared);
        Ok(lock)
    }

    fn session(&self) -> PyResult<Session> {
        Ok(Session::new(self.sdk()?.session()))
    }

    fn table(
        slf: &Bound<'_, Self>,
        name: &str,
        session: Option<&Bound<'_, Session>>,
        incarnation: Option<Number>,
        partition: Option<Number>,
    ) -> PyResult<Table> {
        let within = session.map(|session| session.get().sdk()).transpose()?;
        let mut table = table::handle(slf.get().sdk()?, within, name, partition)?;
        if let Some(Number(incarnation)) = incarnation {
            table = table.incarnation(incarnation);
        }
        Ok(Table::new(table, slf.clone().unbind(), default_level(session)))
    }

    /// `writes` are instances of `quorate.Write`.
    fn write_tables(
        &self,
        py: Python<'_>,
        writes: Vec<Bound<'_, PyAny>>,
        session: Option<&Bound<'_, Session>>,
    ) -> PyResult<Pending> {
        let client = self.sdk()?;
        let session = session.map(|session| session.get().sdk()).transpose()?;
        let all = writes.iter().map(|write| table::write(client, session, write));
        let all = all.collect::<PyResult<Vec<_>>>()?;
        let append = self.begin_append()?;
        self.call(py, |client| async move {
            let appended = client.write_tables(all).await;
            drop(append);
            appended
        })
    }
}

/// The level of reads that name none. Whatever a session needs to see, it asks for itself, so any
/// replica will do.
fn default_level(session: Option<&Bound<'_, Session>>) -> Level {
    if session.is_some() { Level::Eventual } else { Level::OfLog }
}
