//! The client: settings, single calls, and opening everything else.

// The arguments are those of the Python functions.
#![expect(clippy::too_many_arguments)]

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use pyo3::prelude::*;
use quorate_client::{
    AckLevel, AppendOptions, Consistency, CursorHold, Error, Level, LogOptions, OnTrimmed, Read,
    Tail,
    table::TableOptions,
    topic::{Settings, Topic, TopicError},
};

use crate::{
    arguments::{
        Backoff, Id, Limits, Number, Place, ReadLevel, Seconds, ack, conditions, consistency,
        count, mode, part, plain, route,
    },
    claims::{self, Claimed},
    consumer::Consumer,
    failure::Failure,
    feed::{Feed, Plan},
    lock::Lock,
    packing::pack,
    pending::Pending,
    process::{Owned, Process},
    producer::Producer,
    session::Session,
    site::Site,
    table::{self, RowLimits, Table},
    topic_producer::TopicProducer,
    work::{Append, Work, add},
};

/// The SDK renews a lease whenever a third of it is over. A shorter one could end between two answers of
/// a busy cluster.
const MIN_LEASE: Duration = Duration::from_secs(1);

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
        let mut builder = site
            .builder()?
            .wait_for_switch(wait_for_switch)
            .request_timeout(timeout.0)
            .connect_timeout(connect_timeout.0)
            .zone(zone)
            .pack_batches(pack_batches)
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
        Ok(Self { client: Owned::new(client), ack, work: Owned::new(Arc::default()) })
    }

    #[getter]
    fn endpoints(&self) -> PyResult<Vec<String>> {
        let endpoints = self.client.get()?.endpoints();
        Ok(endpoints.iter().map(|endpoint| endpoint.as_str().to_owned()).collect())
    }

    fn with_timeout(&self, timeout: Seconds) -> PyResult<Self> {
        self.variant(self.sdk()?.with_timeout(timeout.0))
    }

    fn with_route(&self, name: &str) -> PyResult<Self> {
        self.variant(self.sdk()?.with_route(route(name)?))
    }

    fn with_ack(&self, name: &str) -> PyResult<Self> {
        let ack = ack(name)?;
        Ok(Self { ack, ..self.variant(self.sdk()?.with_acknowledgement(ack))? })
    }

    /// Delivers what was appended, and closes this client and its variants.
    fn close(&self, py: Python<'_>) -> PyResult<Pending> {
        let (client, work) = (self.client.get()?.clone(), self.work.get()?.clone());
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
        let append = Append::begin(self.work.get()?);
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
        let append = Append::begin(self.work.get()?);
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

    fn create_topic(
        &self,
        py: Python<'_>,
        name: String,
        partitions: Number,
        if_absent: bool,
    ) -> PyResult<Pending> {
        let topic = Topic::new(&name, count("partitions", partitions)?, Settings::default());
        self.call(py, |client| async move {
            match client.topics().create(&topic).await {
                Ok(_) => Ok(true),
                Err(TopicError::Exists(_)) if if_absent => Ok(false),
                Err(error) => Err(error.into()),
            }
        })
    }

    fn topic_producer(&self, topic: String) -> PyResult<TopicProducer> {
        let (producer, opening) = TopicProducer::new(self.sdk()?.clone(), topic);
        add(&self.work.get()?.topic_producers, &opening);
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
        if let Some(Number(records)) = max_records {
            if records == 0 {
                return Err(Failure::Invalid("max_records is at least 1".to_owned()).into());
            }
            read = read.max_records(records);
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
        patience: Option<Seconds>,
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
            .patience(patience.map(|patience| patience.0));
        if skip_trimmed {
            tail = tail.on_trimmed(OnTrimmed::Skip);
        }
        if let Some(Number(incarnation)) = incarnation {
            tail = tail.incarnation(incarnation);
        }
        Ok(Feed::new(Plan::Tail(tail)))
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
            true => self.sdk()?.consume_topic(log, cursor),
            false => self.sdk()?.consume(log, cursor),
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
        let (consumer, shared) = Consumer::new(consume, !shared, self.sdk()?.timeout());
        shared.state().job_timeout = job_timeout;
        shared.state().is_topic = is_topic;
        add(&self.work.get()?.consumers, &shared);
        Ok(consumer)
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
        self.call(py, |client| async move {
            let answer = client.claim_limited(&log, &cursor, &options, limit).await?;
            Ok(Claimed { log, cursor, attempt: options.attempt, answer })
        })
    }

    fn acknowledge(
        &self,
        acknowledgement: &Bound<'_, PyAny>,
        untried_from: Option<Number>,
    ) -> PyResult<Pending> {
        let (py, acknowledgement) =
            (acknowledgement.py(), claims::acknowledgement(acknowledgement)?);
        self.call(py, |client| async move {
            client.acknowledge_untried(&acknowledgement, plain(untried_from)).await
        })
    }

    fn cursors(&self, py: Python<'_>, log: String) -> PyResult<Pending> {
        self.call(py, |client| async move { client.cursors(&log).await })
    }

    fn cursor(&self, py: Python<'_>, log: String, name: String) -> PyResult<Pending> {
        self.call(py, |client| async move { client.cursor(&log, &name).await })
    }

    fn move_cursor(
        &self,
        py: Python<'_>,
        log: String,
        name: String,
        to: Place,
        shared: bool,
    ) -> PyResult<Pending> {
        self.call(py, |client| async move {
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
        shared: bool,
    ) -> PyResult<Pending> {
        let max_age = max_age.map(|age| age.0);
        let hold = CursorHold { max_bytes: plain(max_bytes), max_age };
        self.call(py, |client| async move {
            client.set_cursor(&log, &name, mode(shared), None, Some(hold)).await
        })
    }

    fn delete_cursor(&self, py: Python<'_>, log: String, name: String) -> PyResult<Pending> {
        self.call(py, |client| async move { client.delete_cursor(&log, &name).await })
    }

    fn session(&self) -> PyResult<Session> {
        Ok(Session::new(self.sdk()?.session()))
    }

    fn create_log(
        &self,
        py: Python<'_>,
        name: String,
        if_absent: bool,
        level: Option<ReadLevel>,
        retention: Option<Limits>,
    ) -> PyResult<Pending> {
        let options = LogOptions {
            if_absent,
            read_level: level.map_or(Level::OfLog, |level| level.0),
            retention: None,
        };
        let policy = retention.map(|limits| limits.0);
        self.call(py, |client| async move {
            client.create_log_with_policy(&name, &options, policy.as_ref()).await
        })
    }

    fn create_table(
        &self,
        py: Python<'_>,
        name: String,
        if_absent: bool,
        level: Option<ReadLevel>,
        retention: Option<Limits>,
        limits: Option<RowLimits>,
        default_ttl: Option<table::Ttl>,
    ) -> PyResult<Pending> {
        let options = TableOptions {
            if_absent,
            read_level: level.map_or(Level::OfLog, |level| level.0),
            retention: retention.map(|limits| limits.0),
            limits: limits.map(|limits| limits.0).unwrap_or_default(),
        };
        self.call(py, |client| async move {
            match default_ttl.and_then(table::Ttl::finite) {
                Some(ttl) => client.create_table_with_ttl(&name, &options, ttl).await,
                None => client.create_table(&name, &options).await,
            }
        })
    }

    fn set_default_ttl(
        &self,
        py: Python<'_>,
        name: String,
        ttl: Option<table::Ttl>,
        incarnation: Option<Number>,
    ) -> PyResult<Pending> {
        let ttl = ttl.and_then(table::Ttl::finite);
        self.call(py, |client| async move {
            client.set_default_ttl(&name, ttl, plain(incarnation)).await
        })
    }

    fn set_table_limits(
        &self,
        py: Python<'_>,
        name: String,
        limits: RowLimits,
        incarnation: Option<Number>,
    ) -> PyResult<Pending> {
        self.call(py, |client| async move {
            client.set_table_limits(&name, &limits.0, plain(incarnation)).await
        })
    }

    fn table(
        slf: &Bound<'_, Self>,
        name: &str,
        session: Option<&Bound<'_, Session>>,
        incarnation: Option<Number>,
    ) -> PyResult<Table> {
        let mut table = match session {
            Some(session) => session.get().sdk()?.table(name),
            None => slf.get().sdk()?.table(name),
        };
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
        let (mut logs, mut all) = (Vec::new(), Vec::new());
        for write in &writes {
            logs.push(write.getattr("log")?.extract::<String>()?);
            all.push(table::write(client, write)?);
        }
        let session = session.map(|session| session.get().sdk().cloned()).transpose()?;
        let append = Append::begin(self.work.get()?);
        self.call(py, |client| async move {
            let appended = client.write_tables(all).await;
            drop(append);
            if let (Some(session), Ok(appended)) = (session, &appended) {
                for (log, one) in logs.iter().zip(appended) {
                    // A write with only conditions has changed nothing.
                    if one.next_offset > one.first_offset {
                        session.observe(log, one);
                    }
                }
            }
            appended
        })
    }

    fn describe_log(
        &self,
        py: Python<'_>,
        name: String,
        session: Option<&Bound<'_, Session>>,
        level: Option<ReadLevel>,
        at_least: Option<&Bound<'_, PyAny>>,
        bookmark: Option<&str>,
        on_unmet: &str,
    ) -> PyResult<Pending> {
        let consistency = consistency(level, default_level(session), at_least, bookmark, on_unmet)?;
        let session = session.map(|session| session.get().sdk().cloned()).transpose()?;
        self.call(py, |client| async move {
            match session {
                Some(session) => session.describe_log(&name, &consistency).await,
                None => client.describe_log(&name, &consistency).await,
            }
        })
    }

    /// One page.
    fn list_logs(&self, py: Python<'_>, prefix: String, page: Option<String>) -> PyResult<Pending> {
        self.call(py, |client| async move {
            client.list_logs(&prefix, 0, page.as_deref(), &Consistency::linearizable()).await
        })
    }

    /// One page, and the groups that are missing so far.
    fn list_available_logs(
        &self,
        py: Python<'_>,
        prefix: String,
        page: Option<String>,
    ) -> PyResult<Pending> {
        self.call(py, |client| async move {
            let newest = Consistency::linearizable();
            client.list_available_logs(&prefix, 0, page.as_deref(), &newest).await
        })
    }

    fn trim_log(
        &self,
        py: Python<'_>,
        name: String,
        before_offset: Number,
        incarnation: Option<Number>,
    ) -> PyResult<Pending> {
        self.call(py, |client| async move {
            client.trim_log(&name, before_offset.0, plain(incarnation)).await
        })
    }

    fn delete_log(
        &self,
        py: Python<'_>,
        name: String,
        incarnation: Option<Number>,
    ) -> PyResult<Pending> {
        self.call(py, |client| async move { client.delete_log(&name, plain(incarnation)).await })
    }

    fn fence(
        &self,
        py: Python<'_>,
        log: String,
        min_epoch: Option<Number>,
        incarnation: Option<Number>,
    ) -> PyResult<Pending> {
        self.call(py, |client| async move {
            client.fence(&log, plain(min_epoch), plain(incarnation)).await
        })
    }

    fn set_read_level(
        &self,
        py: Python<'_>,
        name: String,
        level: Option<ReadLevel>,
        incarnation: Option<Number>,
    ) -> PyResult<Pending> {
        let level = level.map_or(Level::OfLog, |level| level.0);
        self.call(py, |client| async move {
            client.set_read_level(&name, level, plain(incarnation)).await
        })
    }

    /// `dry_run`: reports what would be trimmed, and changes nothing.
    fn set_retention(
        &self,
        py: Python<'_>,
        name: String,
        retention: Option<Limits>,
        incarnation: Option<Number>,
        dry_run: bool,
    ) -> PyResult<Pending> {
        let limits = retention.map(|limits| limits.0);
        if dry_run {
            let message = "without a retention, nothing goes: there is nothing to try";
            let limits = limits.ok_or_else(|| Failure::Invalid(message.to_owned()))?;
            return self.call(py, |client| async move {
                client.preview_retention_policy(&name, &limits).await
            });
        }
        self.call(py, |client| async move {
            client.set_retention_policy(&name, limits.as_ref(), plain(incarnation)).await
        })
    }
}

/// The level of reads that name none. Whatever a session needs to see, it asks for itself, so any
/// replica will do.
fn default_level(session: Option<&Bound<'_, Session>>) -> Level {
    if session.is_some() { Level::Eventual } else { Level::OfLog }
}
