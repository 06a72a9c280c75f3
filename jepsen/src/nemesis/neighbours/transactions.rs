//! A neighbour that begins Kafka transactions, and never ends them.

use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use futures::future::{join_all, try_join_all};

use super::{
    host, noise,
    tenant::{Gateway, Quota, Tenant, Terms, aim_at_gateways},
};
use crate::{
    finding::Finding,
    nemesis::strike::{Effect, Strike},
    wait::{TIMEOUT, until_slowly},
    world::kafka::TransactionalProducer,
};

const QUOTA_BYTES: usize = 4 << 20;

/// The batches with which one transaction for each gateway tries to grow to twice the quota.
const BATCH_BYTES: usize = 512 << 10;

/// Leaves the transactions of this many producers open for each gateway, and aborts them at the end.
pub async fn leave_open(strike: &mut Strike<'_>, producers: usize) -> Result<Effect> {
    aim_at_gateways(strike);
    let quota = Some(Quota::StoredBytes(QUOTA_BYTES as u64));
    host(strike, Terms { partitions: 1, quota }, async |strike, tenant| {
        // The transactions expire if an operation keeps the neighbour from aborting them.
        let timeout = strike.length + TIMEOUT;
        let mut all = Vec::new();
        for number in 0..producers {
            for gateway in &tenant.gateways {
                let id = format!("{}{}.{number}", tenant.prefix, gateway.name);
                all.push(Producer { tenant, gateway, id, timeout });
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
    id: String,
    timeout: Duration,
}

impl Producer<'_> {
    fn what(&self) -> String {
        format!("transactions left open at {}", self.gateway.name)
    }

    /// Begins a transaction with one small record.
    async fn open(&self) -> Option<Transaction<'_>> {
        let begin = async || {
            let mut epoch = self.initialize().await?;
            epoch.add_partitions(&[0]).await?;
            let mut transaction = Transaction { producer: self, epoch, staged_bytes: 0 };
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

    async fn initialize(&self) -> Result<TransactionalProducer> {
        self.tenant.start_producer(self.gateway, &self.id, self.timeout).await
    }
}

struct Transaction<'a> {
    producer: &'a Producer<'a>,
    epoch: TransactionalProducer,
    /// The size of the values that were acknowledged.
    staged_bytes: usize,
}

impl Transaction<'_> {
    async fn stage(&mut self, value: &Bytes) -> Result<()> {
        self.epoch.stage(0, value).await?;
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
