//! Tests of the whole crate, with a model of a cluster and a store that misbehaves on request.

mod ancestors;
mod buckets;
mod cluster;
mod damage;
mod faulty_store;
mod history;
mod input;
mod tables;
mod uploads;
mod writers;

use std::sync::Arc;

use futures::TryStreamExt;
use quorate_proto::v1::StoredBatch;

use self::{cluster::GROUPS, faulty_store::FaultyStore};
use crate::{Archive, Damage, Point, Result, Span, Store, Verifier, Writer};

async fn create(store: Store) -> Result<Archive> {
    Archive::open_or_create(store, b"cluster", GROUPS, &["*".to_owned()]).await
}

async fn new_chain(archive: &Archive, after: u64) -> Writer {
    Writer::open(archive, archive.begin_chain(after).await.unwrap()).await.unwrap()
}

/// An archive in memory, and a writer of its first chain.
async fn in_memory() -> (Arc<FaultyStore>, Archive, Writer) {
    let objects = Arc::new(FaultyStore::default());
    let archive = create(Store::from_object_store(objects.clone(), "memory")).await.unwrap();
    let writer = new_chain(&archive, 0).await;
    (objects, archive, writer)
}

/// All archived batches of the point's logs, by name.
async fn read_all(archive: &Archive, point: &Point) -> Result<Vec<(String, StoredBatch)>> {
    let spans = point.logs().map(|log| Span {
        log: log.info.name.clone(),
        incarnation: log.info.incarnation,
        from_offset: 0,
        to_offset: u64::MAX,
    });
    let blocks: Vec<_> = archive.batches(point, spans.collect()).try_collect().await?;
    let mut all = Vec::new();
    for block in blocks {
        all.extend(block.batches.into_iter().map(|batch| (block.log.to_string(), batch)));
    }
    all.sort_by(|a, b| a.0.cmp(&b.0));
    Ok(all)
}

async fn findings(mut verifier: Verifier) -> Vec<Damage> {
    let mut findings = Vec::new();
    while let Some(step) = verifier.step().await.unwrap() {
        findings.extend(step.findings);
    }
    assert_eq!(verifier.verified_round(), verifier.last_round());
    findings
}

async fn verify(archive: &Archive, chain: u64) -> Vec<Damage> {
    findings(Verifier::new(archive, chain, 0).await.unwrap()).await
}
