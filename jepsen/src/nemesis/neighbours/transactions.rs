//! A neighbour that begins Kafka transactions, and never ends them.

use std::slice;

use anyhow::Result;
use bytes::Bytes;
use futures::future::{join_all, try_join_all};
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, InitProducerIdRequest, TransactionalId,
    add_partitions_to_txn_request::AddPartitionsToTxnTopic,
};

use super::{
    host, noise,
    tenant::{Gateway, Quota, Tenant, Terms, serving_gateways},
};
use crate::{
    finding::Finding,
    nemesis::strike::{Effect, Strike},
    wait::{TIMEOUT, until_slowly},
    world::kafka::{
        Connection, accepted,
        produce::{self, Transactional},
    },
};

const QUOTA_BYTES: usize = 4 << 20;

/// The batches with which one transaction at each gateway tries to grow to twice the quota.
const BATCH_BYTES: usize = 512 << 10;

const INIT_VERSION: i16 = 4;
const ADD_PARTITIONS_VERSION: i16 = 3;

/// Leaves the transactions of this many producers open at each gateway, and aborts them at the end.
pub async fn leave_open(strike: &mut Strike<'_>, producers: usize) -> Result<Effect> {
    if serving_gateways(strike).is_none() {
        // A site that is being restored has none yet, and with `--follow` a mirror has none.
        strike.site = strike.world.site(strike.world.source());
        strike.group %= strike.site.known_groups();
    }
    let quota = Some(Quota::StoredBytes(QUOTA_BYTES as u64));
    host(strike, Terms { partitions: 1, quota }, async |strike, tenant| {
        // The transactions expire if an operation keeps the neighbour from aborting them.
        let timeout_ms = (strike.length + TIMEOUT).as_millis().try_into()?;
        let mut all = Vec::new();
        for number in 0..producers {
            for gateway in &tenant.gateways {
                let id = format!("{}{}.{number}", tenant.prefix, gateway.name);
                all.push(Producer { tenant, gateway, id: TransactionalId(id.into()), timeout_ms });
            }
        }
        let value = noise(&mut strike.seed, BATCH_BYTES);
        strike.begin();
        let mut open = join_all(all.iter().map(Producer::open)).await;
        for transaction in open.iter_mut().take(tenant.gateways.len()).flatten() {
            tenant.tally.attempt(&transaction.producer.what(), transaction.grow(&value)).await;
        }
        let largest = open.iter().flatten().map(|transaction| transaction.staged_bytes).max();
        if tenant.site.is_secured()
            && let Some(finding) = largest.and_then(check_quota)
        {
            strike.world.recorder.found(&finding);
        }
        strike.last().await;
        try_join_all(all.iter().map(Producer::abort)).await.map(drop)
    })
    .await
}

/// One transaction is staged in one group, within which a quota is exact. Only the batch that
/// reaches the limit may exceed it.
fn check_quota(staged_bytes: usize) -> Option<Finding> {
    (staged_bytes > QUOTA_BYTES + BATCH_BYTES).then(|| Finding {
        name: "quota-ignored",
        what: format!(
            "a principal that may store {QUOTA_BYTES} bytes has {staged_bytes} acknowledged bytes \
             in one open transaction"
        ),
    })
}

struct Producer<'a> {
    tenant: &'a Tenant,
    gateway: &'a Gateway,
    id: TransactionalId,
    timeout_ms: i32,
}

impl Producer<'_> {
    fn what(&self) -> String {
        format!("transactions left open at {}", self.gateway.name)
    }

    /// Begins a transaction with one small record.
    async fn open(&self) -> Option<Transaction<'_>> {
        let begin = async || {
            let mut transaction = self.initialize().await?;
            transaction.add_partition().await?;
            transaction.stage(&Bytes::from_static(b"never committed")).await?;
            Ok(transaction)
        };
        // It gives up before the tally does, so that its last error is recorded.
        let begun = until_slowly("beginning a transaction", TIMEOUT * 3 / 4, begin);
        self.tenant.tally.count_success(&self.what(), begun).await
    }

    /// A new epoch aborts the transaction of the previous one, whatever became of its connection.
    async fn abort(&self) -> Result<()> {
        let restart = async || self.initialize().await.map(drop);
        until_slowly("aborting the neighbour's transaction", TIMEOUT, restart).await
    }

    async fn initialize(&self) -> Result<Transaction<'_>> {
        let mut connection = self.gateway.connect().await?;
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(self.id.clone()))
            .with_transaction_timeout_ms(self.timeout_ms);
        let answer = connection.call(INIT_VERSION, &request).await?;
        accepted(answer.error_code)?;
        let producer_id = answer.producer_id.0;
        let next = Transactional { producer_id, epoch: answer.producer_epoch, sequence: 0 };
        Ok(Transaction { producer: self, connection, next, staged_bytes: 0 })
    }
}

struct Transaction<'a> {
    producer: &'a Producer<'a>,
    connection: Connection,
    /// For its next batch.
    next: Transactional,
    /// The size of the values that were acknowledged.
    staged_bytes: usize,
}

impl Transaction<'_> {
    async fn add_partition(&mut self) -> Result<()> {
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(produce::topic_name(&self.producer.tenant.topic))
            .with_partitions(vec![0]);
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.producer.id.clone())
            .with_v3_and_below_producer_id(self.next.producer_id.into())
            .with_v3_and_below_producer_epoch(self.next.epoch)
            .with_v3_and_below_topics(vec![topic]);
        let answer = self.connection.call(ADD_PARTITIONS_VERSION, &request).await?;
        let topics = answer.results_by_topic_v3_and_below.iter();
        let mut partitions = topics.flat_map(|topic| &topic.results_by_partition);
        Ok(partitions.try_for_each(|partition| accepted(partition.partition_error_code))?)
    }

    async fn stage(&mut self, value: &Bytes) -> Result<()> {
        let batch = produce::batch(slice::from_ref(value), Some(self.next))?;
        let request = produce::request(&self.producer.tenant.topic, &[0], &batch)
            .with_transactional_id(Some(self.producer.id.clone()));
        produce::offset(&self.connection.call(produce::VERSION, &request).await?)?;
        self.next.sequence += 1;
        self.staged_bytes += value.len();
        Ok(())
    }

    async fn grow(&mut self, value: &Bytes) -> Result<()> {
        while self.staged_bytes < 2 * QUOTA_BYTES {
            self.stage(value).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_batch_that_reaches_a_quota_may_exceed_it() {
        assert_eq!(check_quota(QUOTA_BYTES + BATCH_BYTES), None);
        assert_eq!(check_quota(2 * QUOTA_BYTES).unwrap().name, "quota-ignored");
    }
}
