//! A neighbour with a backlog that its quota doesn't allow.

use std::{cell::Cell, time::Duration};

use anyhow::Result;
use bytes::Bytes;
use futures::future::join_all;
use kafka_protocol::{ResponseError, messages::ProduceRequest};
use quorate_client::{AppendOptions, Batch, Client, Error, ErrorKind, Record};
use tokio::time::sleep;

use super::{
    host, noise,
    tenant::{Gateway, Quota, Tenant, Terms},
};
use crate::{
    nemesis::strike::{Effect, Strike},
    world::kafka::produce,
};

/// About the default batch of librdkafka.
const BATCH_BYTES: usize = 1_000_000;

/// The default of Java's producer.
const REQUESTS_IN_FLIGHT: usize = 5;

/// The producers at each gateway whose batches a limited rate keeps waiting. Together they have
/// more in flight than a gateway has memory for.
const WAITING_PRODUCERS: usize = 12;

/// Between two attempts of a producer. Without it, refusals would only load the machine.
const PAUSE: Duration = Duration::from_millis(500);

/// How long the SDK repeats an append.
const APPEND_TIMEOUT: Duration = Duration::from_secs(3);

/// The errors with which a gateway reports that a quota holds a batch back.
const HELD_BACK: [ResponseError; 4] = [
    ResponseError::RequestTimedOut,
    ResponseError::PolicyViolation,
    ResponseError::KafkaStorageError,
    ResponseError::ThrottlingQuotaExceeded,
];

pub async fn exceed_rate(strike: &mut Strike<'_>, bytes_per_s: u64) -> Result<Effect> {
    exceed(strike, Quota::BytesPerSecond(bytes_per_s), WAITING_PRODUCERS).await
}

pub async fn exceed_storage(strike: &mut Strike<'_>, bytes: u64) -> Result<Effect> {
    exceed(strike, Quota::StoredBytes(bytes), 1).await
}

async fn exceed(strike: &mut Strike<'_>, quota: Quota, producers: usize) -> Result<Effect> {
    host(strike, Terms { partitions: 1, quota: Some(quota) }, async |strike, tenant| {
        let backlog = Backlog::new(tenant, noise(&mut strike.seed, BATCH_BYTES))?;
        let gateways = (0..producers).flat_map(|_| &tenant.gateways);
        let through_gateways = join_all(gateways.map(|gateway| backlog.produce(gateway)));
        let heal = async {
            strike.last().await;
            backlog.is_healing.set(true);
            // A gateway keeps a waiting batch even if its client goes away. Without its topic and
            // the limit, the batch fails at its next attempt.
            tenant.delete_logs().await?;
            tenant.set_quota(Quota::BytesPerSecond(0)).await
        };
        tokio::join!(heal, backlog.append(), through_gateways).0
    })
    .await
}

/// One batch, which all producers send repeatedly.
struct Backlog<'a> {
    tenant: &'a Tenant,
    client: Client,
    batch: Batch,
    request: ProduceRequest,
    is_healing: Cell<bool>,
}

impl<'a> Backlog<'a> {
    fn new(tenant: &'a Tenant, value: Bytes) -> Result<Self> {
        Ok(Self {
            tenant,
            client: tenant.client()?.with_timeout(APPEND_TIMEOUT),
            batch: Batch::of([Record::new(value.clone())])?,
            request: produce::request(&tenant.topic, &[0], &produce::batch(&[value], None)?),
            is_healing: Cell::new(false),
        })
    }

    async fn append(&self) {
        let Tenant { tally, topic, .. } = self.tenant;
        let what = "appends refused";
        let options = AppendOptions::default();
        let until_refused = async || {
            while !self.is_healing.get() {
                match self.client.append_with(topic, self.batch.clone(), &options).await {
                    Ok(_) => {}
                    Err(why) if is_over_quota(&why) => {
                        tally.count(what);
                        break;
                    }
                    Err(why) => return Err(why.into()),
                }
            }
            Ok(())
        };
        while !self.is_healing.get() {
            tally.attempt(what, until_refused()).await;
            sleep(PAUSE).await;
        }
    }

    async fn produce(&self, gateway: &Gateway) {
        let what = format!("batches held back by {}", gateway.name);
        while !self.is_healing.get() {
            self.tenant.tally.attempt(&what, self.produce_window(gateway, &what)).await;
            sleep(PAUSE).await;
        }
    }

    async fn produce_window(&self, gateway: &Gateway, what: &str) -> Result<()> {
        let mut connection = gateway.connect().await?;
        for _ in 0..REQUESTS_IN_FLIGHT {
            connection.send(produce::VERSION, &self.request).await?;
        }
        for _ in 0..REQUESTS_IN_FLIGHT {
            let answer = connection.receive::<ProduceRequest>(produce::VERSION).await?;
            match produce::offset(&answer) {
                Ok(_) if answer.throttle_time_ms == 0 => {}
                Err(why) if !self.was_held_back(&why) => return Err(why),
                _ => self.tenant.tally.count(what),
            }
        }
        Ok(())
    }

    fn was_held_back(&self, why: &anyhow::Error) -> bool {
        match why.downcast_ref() {
            // The batch has waited until its topic was deleted.
            Some(ResponseError::UnknownTopicOrPartition) => self.is_healing.get(),
            Some(error) => HELD_BACK.contains(error),
            None => false,
        }
    }
}

fn is_over_quota(error: &Error) -> bool {
    error.kind() == ErrorKind::QuotaExceeded
        || matches!(error.limit(), Some(("bytes_per_s", _)))
        || error.attempts().iter().any(is_over_quota)
}
