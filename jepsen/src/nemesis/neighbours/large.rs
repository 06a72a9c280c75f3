//! A neighbour whose requests are as large as docs/reference/limits.md and kafka.md allow.
//!
//! It sends a fixed number of them, one at a time. The fault is their size, and a steady stream of
//! them would only measure the machine.

use std::iter::repeat_n;

use anyhow::Result;
use bytes::Bytes;
use futures::future::try_join_all;
use quorate_client::{
    AppendOptions, AppendPart, Batch, Client, MAX_BATCH_BYTES, MAX_BATCH_RECORDS, MAX_RECORD_BYTES,
    MAX_SMALL_RECORD_BYTES, Record,
};
use tokio::time::sleep;

use super::{
    host, noise,
    tenant::{Gateway, Tenant, Terms},
};
use crate::{
    nemesis::strike::{Effect, Strike},
    wait::{TIMEOUT, until_slowly},
    world::kafka::produce,
};

const MAX_MULTI_PARTS: usize = 64;
const MAX_MULTI_BYTES: usize = 11_200 << 10;

/// A Produce request has one batch of nearly 1 MiB for each partition, and at most 100 MiB.
const PARTITIONS: u32 = 100;

/// What a Produce request needs for each partition, in addition to the value of its record.
const KAFKA_OVERHEAD_BYTES: usize = 128;

/// The requests through the SDK.
const SDK_REQUESTS: usize = 4;

pub async fn send(strike: &mut Strike<'_>) -> Result<Effect> {
    host(strike, Terms { partitions: PARTITIONS, quota: None }, async |strike, tenant| {
        let client = tenant.client()?.with_timeout(TIMEOUT);
        let value = noise(&mut strike.seed, MAX_SMALL_RECORD_BYTES);
        let parts = prepare_parts(tenant, &client, &value).await?;
        let batches = [
            ("batches of the most bytes", batch_of_size(&value, MAX_BATCH_BYTES)?),
            ("largest records", Batch::of([value.repeat(MAX_RECORD_BYTES / value.len())])?),
            ("batches of the most records", batch_of_most_records(&value)?),
        ];
        // The pauses take half of the fault's time.
        let pause = strike.length / 2 / u32::try_from(SDK_REQUESTS + tenant.gateways.len())?;
        strike.begin();
        for (what, batch) in batches {
            let append = async { Ok(client.append(&tenant.topic, batch).await?) };
            tenant.tally.count_success(what, append).await;
            sleep(pause).await;
        }
        let append = async { Ok(client.append_multi(parts).await?) };
        tenant.tally.count_success("largest multi-appends", append).await;
        for gateway in &tenant.gateways {
            sleep(pause).await;
            let what = format!("largest requests to {}", gateway.name);
            tenant.tally.count_success(&what, produce_to_all(tenant, gateway, &value)).await;
        }
        strike.last().await;
        Ok(())
    })
    .await
}

/// A batch of exactly this size. All records but the last have the whole `value`.
fn batch_of_size(value: &Bytes, bytes: usize) -> Result<Batch> {
    /// More than the encoding adds to the values of such a batch.
    const MARGIN: usize = 256;
    let whole = (bytes - MARGIN) / value.len();
    let rest = (bytes - MARGIN) % value.len();
    let with_last = |length: usize| {
        let values = repeat_n(value.clone(), whole).chain([value.slice(..length)]);
        Batch::of(values.map(Record::new))
    };
    let missing = bytes - with_last(rest)?.bytes().len();
    Ok(with_last(rest + missing)?)
}

fn batch_of_most_records(value: &Bytes) -> Result<Batch> {
    let values = value.chunks(value.len() / MAX_BATCH_RECORDS);
    Ok(Batch::of(values.map(|chunk| Record::new(value.slice_ref(chunk))))?)
}

/// Creates the logs of the largest multi-append, and returns its parts.
async fn prepare_parts(tenant: &Tenant, client: &Client, value: &Bytes) -> Result<Vec<AppendPart>> {
    let batch = batch_of_size(value, MAX_MULTI_BYTES / MAX_MULTI_PARTS)?;
    let part = |number| AppendPart {
        // The tag puts all of them into the group of the topic's first partition.
        log: format!("{}{{{}}}.{number}", tenant.prefix, tenant.topic),
        batch: batch.clone(),
        options: AppendOptions::default(),
    };
    let parts: Vec<_> = (0..MAX_MULTI_PARTS).map(part).collect();
    let create = async || {
        Ok(try_join_all(parts.iter().map(|part| client.create_log(&part.log, true))).await?)
    };
    until_slowly("creating the neighbour's logs", TIMEOUT, create).await?;
    Ok(parts)
}

async fn produce_to_all(tenant: &Tenant, gateway: &Gateway, value: &Bytes) -> Result<()> {
    let batch = produce::batch(&[value.slice(KAFKA_OVERHEAD_BYTES..)], None)?;
    let partitions: Vec<_> = (0..PARTITIONS.cast_signed()).collect();
    let request = produce::request(&tenant.topic, &partitions, &batch);
    let answer = gateway.connect().await?.call(produce::VERSION, &request).await?;
    produce::offset(&answer).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_batches_are_exactly_at_their_limits() {
        let value = Bytes::from(vec![1; MAX_SMALL_RECORD_BYTES]);
        for bytes in [MAX_BATCH_BYTES, MAX_MULTI_BYTES / MAX_MULTI_PARTS] {
            assert_eq!(batch_of_size(&value, bytes).unwrap().bytes().len(), bytes);
        }
        assert_eq!(batch_of_most_records(&value).unwrap().record_count(), 65_536);
    }
}
