//! Producing by key: one ordinary producer for each partition. Those of a group share a stream.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, Weak},
};

use futures::future::{BoxFuture, join_all};
use tokio::sync::OnceCell;

use super::{REFRESH_INTERVAL, Topic, TopicError, partition_for};
use crate::{
    AppendTicket, Batch, BatchBuilder, Client, Effect, Error, ErrorKind, IntoBatch, Producer,
    ProducerBuilder, Record, Result, batch::Records, runtime,
};

/// The bytes in flight are divided among the partitions, within these limits for each.
const BYTES_IN_FLIGHT: usize = 64 << 20;
const MIN_PARTITION_BYTES: usize = 64 << 10;
const MAX_PARTITION_BYTES: usize = 8 << 20;

/// Divides records among this many partitions, and keeps their order within each. Records without a
/// key go to each partition in turn, beginning with `turn` modulo the count.
///
/// # Errors
/// The batch is damaged.
pub fn split_by_key(batch: &Batch, partitions: u32, mut turn: u32) -> Result<BTreeMap<u32, Batch>> {
    let mut parts = BTreeMap::<u32, BatchBuilder>::new();
    let mut records = Records::of(batch.bytes().clone());
    while let Some(record) = records.next_wire().transpose()? {
        let partition = match &record.key {
            Some(key) => partition_for(key, partitions),
            None => turn % partitions,
        };
        turn = turn.wrapping_add(record.key.is_none().into());
        parts.entry(partition).or_default().push_wire(&record)?;
    }
    parts.into_iter().map(|(partition, part)| Ok((partition, part.build()?))).collect()
}

/// Records that were accepted for one partition.
#[derive(Debug)]
#[non_exhaustive]
pub struct Sent {
    /// The partition.
    pub partition: u32,
    /// How many records it gets.
    pub records: u32,
    /// Await it to get their offsets. Dropping it does not stop the append.
    pub ticket: AppendTicket,
}

#[derive(Debug)]
struct State {
    topic: Arc<Topic>,
    /// By partition. Each is opened with its first record.
    producers: BTreeMap<u32, Arc<OnceCell<Producer>>>,
    turn: u32,
    writer_epoch: Option<u64>,
    closed: bool,
}

/// Appends each record to its key's partition, exactly once and in order; from
/// [`Client::topic_producer`]. Keys map to partitions as in Kafka's Java client.
///
/// ```no_run
/// # use quorate_client::{Client, Record};
/// # async fn produce(client: Client) -> Result<(), quorate_client::Error> {
/// let orders = client.topic_producer("orders").await?;
/// orders.send(Record::new("placed").with_key("ada")).await?;
/// orders.send(Record::new("paid").with_key("ada")).await?;
/// orders.close().await
/// # }
/// ```
///
/// If an append fails, so do all later ones to that partition, as with a [`Producer`]. The other
/// partitions continue. Partitions that are added are used within seconds, which moves keys: see
/// [`TopicEvent::Grown`](crate::TopicEvent::Grown). Clones are the same producer.
#[derive(Clone, Debug)]
pub struct TopicProducer {
    client: Client,
    state: Arc<Mutex<State>>,
}

impl Client {
    /// Opens a producer for a topic. It needs only the permission to append.
    ///
    /// # Errors
    /// [`LogNotFound`](ErrorKind::LogNotFound) if there is no such topic.
    pub async fn topic_producer(&self, topic: &str) -> Result<TopicProducer> {
        let topic =
            Arc::new(self.topics().find_available(topic).await.map_err(TopicError::into_error)?);
        let turn = (runtime::random() * f64::from(topic.partitions)) as u32;
        let state =
            State { topic, producers: BTreeMap::new(), turn, writer_epoch: None, closed: false };
        let state = Arc::new(Mutex::new(state));
        runtime::spawn(follow_growth(self.detached(), Arc::downgrade(&state)));
        Ok(TopicProducer { client: self.single_logs(), state })
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().expect("nothing panics while holding it")
}

async fn follow_growth(client: Client, state: Weak<Mutex<State>>) {
    loop {
        runtime::sleep(REFRESH_INTERVAL).await;
        let Some(state) = state.upgrade().filter(|state| !lock(state).closed) else { return };
        let known = lock(&state).topic.clone();
        // If the topic is gone or unavailable, the appends report that.
        if let Ok(topic) = client.topics().find(known.name()).await
            && topic.log.incarnation == known.log.incarnation
        {
            lock(&state).topic = Arc::new(topic);
        }
    }
}

impl TopicProducer {
    /// Appends with this writer epoch, as returned by [`Client::fence`]. Required if the topic was fenced. Call it before
    /// the first record.
    #[must_use]
    pub fn writer_epoch(self, epoch: u64) -> Self {
        lock(&self.state).writer_epoch = Some(epoch);
        self
    }

    /// The number of partitions among which it divides records.
    #[must_use]
    pub fn partitions(&self) -> u32 {
        lock(&self.state).topic.partitions
    }

    /// Accepts a record. It waits only for a partition's first record, and if too many bytes are in
    /// flight to that partition.
    ///
    /// # Errors
    /// Those of [`Producer::append`], or the partition is unavailable or lost.
    pub async fn send(&self, record: impl Into<Record>) -> Result<Sent> {
        let mut sent = self.send_batch(Batch::of([record])?).await?;
        Ok(sent.pop().expect("a record has a partition"))
    }

    /// Accepts several records, and returns a ticket for each of their partitions. This is not
    /// atomic: one partition may fail while the others succeed.
    ///
    /// # Errors
    /// The same as [`Self::send`]. With [`Effect::Unknown`], some of the records were accepted.
    pub async fn send_all(&self, records: impl IntoBatch) -> Result<Vec<Sent>> {
        self.send_batch(records.into_batch()?).await
    }

    fn send_batch(&self, batch: Batch) -> BoxFuture<'_, Result<Vec<Sent>>> {
        Box::pin(async move {
            let turn = {
                let mut state = lock(&self.state);
                let next = state.turn.wrapping_add(batch.record_count());
                std::mem::replace(&mut state.turn, next)
            };
            let parts = split_by_key(&batch, self.partitions(), turn)?;
            let producers = join_all(parts.keys().map(|partition| self.producer(*partition))).await;
            let producers = producers.into_iter().collect::<Result<Vec<_>>>()?;
            let mut sent = Vec::with_capacity(parts.len());
            for ((partition, part), producer) in parts.into_iter().zip(producers) {
                let records = part.record_count();
                match producer.append(part).await {
                    Ok(ticket) => sent.push(Sent { partition, records, ticket }),
                    Err(error) if sent.is_empty() => return Err(error),
                    Err(error) => return Err(error.with_effect(Effect::Unknown)),
                }
            }
            Ok(sent)
        })
    }

    async fn producer(&self, partition: u32) -> Result<Producer> {
        let cell = lock(&self.state).producers.entry(partition).or_default().clone();
        let open = || async {
            let topic = lock(&self.state).topic.clone();
            let log = self
                .client
                .topics()
                .partition(&topic, partition)
                .await
                .map_err(TopicError::into_error)?;
            let share = BYTES_IN_FLIGHT / topic.partitions as usize;
            let producer = self.client.producer(&log.name).incarnation(log.incarnation);
            let producer =
                producer.max_bytes_in_flight(share.clamp(MIN_PARTITION_BYTES, MAX_PARTITION_BYTES));
            let epoch = lock(&self.state).writer_epoch;
            let producer = epoch.into_iter().fold(producer, ProducerBuilder::writer_epoch);
            producer.on_trunk(log.group).open().await
        };
        let producer = cell.get_or_try_init(open).await?;
        if lock(&self.state).closed {
            return Err(Error::new(
                ErrorKind::ShuttingDown,
                false,
                Effect::None,
                "the producer was closed",
            ));
        }
        Ok(producer.clone())
    }

    fn opened(&self) -> Vec<Producer> {
        lock(&self.state).producers.values().filter_map(|cell| cell.get().cloned()).collect()
    }

    /// Waits until all earlier records are answered.
    ///
    /// # Errors
    /// A partition has failed. The tickets have the result of each append.
    pub async fn flush(&self) -> Result<()> {
        join_all(self.opened().iter().map(Producer::flush)).await.into_iter().collect()
    }

    /// Like [`Self::flush`], and closes the producer and its clones.
    ///
    /// # Errors
    /// The same as [`Self::flush`].
    pub async fn close(&self) -> Result<()> {
        lock(&self.state).closed = true;
        join_all(self.opened().iter().map(Producer::close)).await.into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_keeps_its_order_and_its_deletions() {
        let mut own = BatchBuilder::new();
        own.push(Record::new("1").with_key("abc").with_header("h", "v")).unwrap();
        own.push_deletion("abc").unwrap();
        let own = own.build().unwrap();
        let other = Batch::of([Record::new("2").with_key("21")]).unwrap();
        let mixed = Batch::concat(&[own.clone(), other.clone(), own.clone()]);
        let expected = BTreeMap::from([(0, other), (7, Batch::concat(&[own.clone(), own]))]);
        assert_eq!(split_by_key(&mixed, 10, 0).unwrap(), expected);
    }

    #[test]
    fn records_without_a_key_take_turns() {
        let parts = split_by_key(&Batch::of(["a", "b", "c", "d"]).unwrap(), 3, 5).unwrap();
        assert_eq!(parts.values().map(Batch::record_count).collect::<Vec<_>>(), [1, 1, 2]);
    }
}
