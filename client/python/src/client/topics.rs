//! Managing and reading whole topics.

use pyo3::{prelude::*, types::PyString};
use quorate_client::{
    Consistency, Level, OnTrimmed,
    topic::{Rewind, Settings, Topic, TopicError},
};

use super::Client;
use crate::{
    arguments::{Number, ReadLevel, Seconds, count, invalid, plain, positive},
    failure::Failure,
    pending::Pending,
    stream::Stream,
    table::Key,
    topic_producer::TopicProducer,
    work::add,
};

/// `"oldest"`, `"end"`, or milliseconds since the Unix epoch.
struct Target(Rewind);

impl<'a, 'py> FromPyObject<'a, 'py> for Target {
    type Error = PyErr;

    fn extract(object: Borrowed<'a, 'py, PyAny>) -> PyResult<Self> {
        let Ok(name) = object.cast::<PyString>() else {
            return object.extract().map(|Number(ms)| Self(Rewind::TimestampMs(ms)));
        };
        match name.to_str()? {
            "oldest" => Ok(Self(Rewind::Oldest)),
            "end" => Ok(Self(Rewind::End)),
            _ => Err(invalid(format!(
                "a cursor moves to 'oldest', 'end' or a datetime, not {name:?}"
            ))),
        }
    }
}

fn required(level: Option<ReadLevel>) -> Consistency {
    Consistency::new(level.map_or(Level::OfLog, |level| level.0))
}

/// A client's calls about whole topics.
#[pyclass(frozen, module = "quorate._native")]
pub struct Topics(Py<Client>);

impl Topics {
    fn sdk(&self) -> Result<quorate_client::topic::Topics, Failure> {
        Ok(self.0.get().sdk()?.topics())
    }
}

#[pymethods]
impl Topics {
    #[new]
    fn new(client: Py<Client>) -> Self {
        Self(client)
    }

    fn create_topic(
        &self,
        py: Python<'_>,
        name: String,
        partitions: Number,
        if_absent: bool,
        settings: Vec<(String, String)>,
    ) -> PyResult<Pending> {
        let mut checked = Settings::default();
        for (setting, value) in &settings {
            checked.set(setting, value).map_err(Failure::from)?;
        }
        let topic = Topic::new(&name, count("partitions", partitions)?, checked);
        let topics = self.sdk()?;
        Ok(Pending::spawn(py, async move {
            match topics.create(&topic).await {
                Ok(()) => Ok(true),
                Err(TopicError::Exists(_)) if if_absent => Ok(false),
                Err(error) => Err(error),
            }
        }))
    }

    fn list_topics(&self, py: Python<'_>, prefix: String) -> PyResult<Pending> {
        let topics = self.sdk()?;
        Ok(Pending::spawn(py, async move {
            let listing = topics.list(&prefix).await?;
            let down = match &listing.missing_groups[..] {
                [] if !listing.lacks_first_site => return Ok(listing),
                [] => "the first site is down".to_owned(),
                groups => format!("the Raft groups {groups:?} are down"),
            };
            let message = format!(
                "the list would be incomplete, because {down}; list_available_logs shows the rest"
            );
            Err(Failure::Incomplete(message))
        }))
    }

    fn defaults(&self, py: Python<'_>) -> PyResult<Pending> {
        let topics = self.sdk()?;
        Ok(Pending::spawn(py, async move { topics.defaults().await }))
    }

    fn grow(&self, py: Python<'_>, name: String, partitions: Number) -> PyResult<Pending> {
        let partitions = count("partitions", partitions)?;
        let topics = self.sdk()?;
        Ok(Pending::spawn(py, async move { topics.grow(&name, partitions).await.map(drop) }))
    }

    fn delete(&self, py: Python<'_>, name: String) -> PyResult<Pending> {
        let topics = self.sdk()?;
        Ok(Pending::spawn(py, async move { topics.delete(&name).await }))
    }

    fn topic_producer(
        &self,
        topic: String,
        writer_epoch: Option<Number>,
    ) -> PyResult<TopicProducer> {
        let client = self.0.get();
        let epoch = plain(writer_epoch);
        let (producer, opening) = TopicProducer::new(client.sdk()?.clone(), topic, epoch);
        add(&client.work.get()?.topic_producers, &opening);
        Ok(producer)
    }

    fn read(
        &self,
        py: Python<'_>,
        topic: &str,
        from_timestamp_ms: Option<Number>,
        last: Option<Number>,
        max_records: Option<Number>,
        level: Option<ReadLevel>,
    ) -> PyResult<Stream> {
        let read = self.sdk()?.read(topic).consistency(required(level));
        let mut read = match (from_timestamp_ms, last) {
            (None, None) => read,
            (Some(Number(ms)), None) => read.from_timestamp_ms(ms),
            (None, Some(Number(records))) => read.last(records),
            _ => return Err(invalid("give only one of from_timestamp_ms and last")),
        };
        if let Some(records) = max_records {
            read = read.max_records(positive("max_records", records)?);
        }
        Ok(Stream::read_topic(py, read))
    }

    fn tail(
        &self,
        py: Python<'_>,
        topic: &str,
        from_oldest: bool,
        from_timestamp_ms: Option<Number>,
        last: Option<Number>,
        level: Option<ReadLevel>,
        resume_timeout: Option<Seconds>,
        skip_trimmed: bool,
    ) -> PyResult<Stream> {
        let tail = self.sdk()?.tail(topic).consistency(required(level));
        let tail = tail.resume_timeout(resume_timeout.map(|timeout| timeout.0));
        let mut tail = match (from_oldest, from_timestamp_ms, last) {
            (false, None, None) => tail,
            (true, None, None) => tail.from_oldest(),
            (false, Some(Number(ms)), None) => tail.from_timestamp_ms(ms),
            (false, None, Some(Number(records))) => tail.last(records),
            _ => return Err(invalid("give only one of from_oldest, from_timestamp_ms and last")),
        };
        if skip_trimmed {
            tail = tail.on_trimmed(OnTrimmed::Skip);
        }
        Ok(Stream::tail_topic(py, tail))
    }

    fn scan(
        &self,
        py: Python<'_>,
        topic: &str,
        prefix: Key,
        from_key: Key,
        to_key: Option<Key>,
        max_rows: Option<Number>,
        reverse: bool,
        keys_only: bool,
        level: Option<ReadLevel>,
    ) -> PyResult<Stream> {
        let scan = self.sdk()?.scan(topic).consistency(required(level));
        let mut scan = scan.prefix(prefix.0).from_key(from_key.0);
        if let Some(Key(key)) = to_key {
            scan = scan.to_key(key);
        }
        if let Some(rows) = max_rows {
            scan = scan.max_rows(positive("max_rows", rows)?);
        }
        if reverse {
            scan = scan.reverse();
        }
        if keys_only {
            scan = scan.keys_only();
        }
        Ok(Stream::scan_topic(py, scan))
    }

    fn rewind(
        &self,
        py: Python<'_>,
        topic: String,
        cursor: String,
        to: Target,
    ) -> PyResult<Pending> {
        let topics = self.sdk()?;
        Ok(Pending::spawn(py, async move { topics.rewind(&topic, &cursor, to.0).await }))
    }

    fn lag(&self, py: Python<'_>, topic: String) -> PyResult<Pending> {
        let topics = self.sdk()?;
        Ok(Pending::spawn(py, async move {
            let partitions = topics.partitions(&topics.find(&topic).await?).await;
            let lag = topics.lag(&partitions).await;
            let Some(left_out) = lag.unknown.first() else { return Ok(lag) };
            Err(Failure::Partition(left_out.index, left_out.error.clone().into_error()))
        }))
    }
}
