//! Produce within a transaction: where a batch goes in place of its partition, and which offset its answer has.

use kafka_protocol::ResponseError;

use super::{
    Connection, access,
    admission::Size,
    enlist::now_ms,
    names,
    row::{Producer, Row, Transaction},
    store::Entry,
    sweep::MAX_STAGED_BYTES_PER_PRINCIPAL,
    transitions::Sender,
};
use crate::{
    call::Call, codec::Header, produce::Destination, refusal::Refusal, security::Action,
    topics::Partition,
};

/// The part of a Kafka batch that no log stores.
const BATCH_HEADER_BYTES: usize = 61;

/// The row of a Produce request's transactional id, as it was after the request had arrived.
pub(crate) struct Open {
    entry: Entry,
    row: Box<Row>,
}

/// Where a batch is staged.
pub(crate) struct Route {
    pub destination: Destination,
    pub prediction: Prediction,
}

/// What is needed for the offset in a batch's answer.
pub(crate) struct Prediction {
    transaction: Transaction,
    tag: i64,
    /// The partition's end when it joined the transaction.
    next_offset: u64,
    records: u64,
}

/// Clients know other codes in the answers to Produce than in those of a coordinator.
fn for_produce(refusal: Refusal) -> Refusal {
    let error = match refusal.error {
        ResponseError::ProducerFenced => ResponseError::InvalidProducerEpoch,
        ResponseError::CoordinatorNotAvailable => ResponseError::RequestTimedOut,
        error => error,
    };
    Refusal { error, ..refusal }
}

impl Open {
    pub async fn read(call: &Call, id: &str) -> Result<Self, Refusal> {
        let entry = Entry::if_enabled(&call.gateway, id)?;
        let row = Box::new(entry.read().await.map_err(for_produce)?.row);
        Ok(Self { entry, row })
    }

    pub fn id(&self) -> &str {
        &self.entry.id
    }

    /// Checks a transactional batch. `open` is `None` if its request has no transactional id.
    pub fn route(
        open: Option<&Result<Self, Refusal>>,
        call: &Call,
        header: &Header,
        partition: &Partition,
        sent_bytes: usize,
    ) -> Result<Route, Refusal> {
        let Some(open) = open else {
            let message = "a transactional batch needs a transactional id in its request";
            return Err(Refusal::new(ResponseError::TransactionalIdAuthorizationFailed, message));
        };
        let Self { entry, row } = open.as_ref().map_err(Refusal::clone)?;
        let log = &*partition.log;
        let producer = Producer::new(header.producer_id, header.producer_epoch);
        let sender = Sender { principal: &call.caller.principal, producer };
        row.check_open(sender).map_err(for_produce)?;
        let Some((staging, target)) = row.staging.zip(row.targets.get(log)) else {
            let message = format!("{log} has not been added to the transaction");
            return Err(Refusal::new(ResponseError::InvalidTxnState, message));
        };
        if target.incarnation != partition.incarnation {
            // Either the cache is out of date, or the commit would skip this batch.
            call.gateway.topics.forget(names::partition_of(log).0);
            let message = format!("{log} was replaced after it joined the transaction");
            return Err(Refusal::new(ResponseError::UnknownTopicOrPartition, message));
        }
        access::check_log(call, log, Action::Append)?;
        let records = header.records.unsigned_abs().into();
        // A batch that can't fit is refused here, where every client knows that it has to abort.
        let bytes = sent_bytes.saturating_sub(BATCH_HEADER_BYTES) as u64;
        target.check(log, Size { bytes, records })?;
        if row.is_over_quota {
            let message = format!(
                "the principal's unfinished transactions in {} have more than {MAX_STAGED_BYTES_PER_PRINCIPAL} \
                 bytes; abort this one, and commit more often",
                entry.table.name()
            );
            return Err(Refusal::new(ResponseError::PolicyViolation, message));
        }
        let tag = names::tag(log);
        Ok(Route {
            destination: Destination {
                log: entry.table.staging_log(staging.nonce).into(),
                incarnation: staging.incarnation,
                tag: Some(tag),
                beginning: row.beginning(tag, now_ms()),
            },
            prediction: Prediction {
                transaction: row.transaction(),
                tag,
                next_offset: target.next_offset,
                records,
            },
        })
    }
}

impl Prediction {
    /// A lower bound on the batch's first offset in its partition. It is exact if the partition has no other writer,
    /// and no batch was repeated. Call it in the order of the connection's requests.
    pub fn first_offset(&self, connection: &Connection, is_repeated: bool) -> u64 {
        if is_repeated {
            return self.next_offset;
        }
        self.next_offset + connection.count_staged(self.transaction, self.tag, self.records)
    }
}
