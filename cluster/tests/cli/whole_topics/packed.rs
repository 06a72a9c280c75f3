//! Copies of compressed batches keep their records, and the size that `retention.bytes` counts.

use quorate_client::{
    BatchBuilder, ReadBatch,
    copy::{Cut, Open},
};
use quorate_proto::v1::StoredBatch;

use super::{add_partitions, mirror::line, words};
use crate::sites::{Site, block_on};

/// Appends to `t` as the Kafka gateway does, and as the SDK does. Returns the size of Kafka's batch.
fn append_packed(site: &Site) -> u32 {
    let value = [b'a'; 6000];
    let sent = quorate_packing::kafka::sample(&[&value[..]], 1000).bytes;
    let mut builder = BatchBuilder::new();
    builder.push_nullable(None, Some(&value[..]), &[], Some(1000)).unwrap();
    let plain = builder.build().unwrap();
    block_on(async {
        let client = site.client();
        for batch in
            [plain.clone(), plain.clone(), plain.clone().sent_as(sent.len(), Some(sent.clone()))]
        {
            client.append_with("t", batch, &Default::default()).await.unwrap();
        }
    });
    sent.len() as u32
}

fn last_batch(site: &Site) -> ReadBatch {
    block_on(async {
        let mut reader = site.client().read("t").last(1).keep_kafka_batches().open().await.unwrap();
        reader.next_batch().await.unwrap().unwrap()
    })
}

fn exported(site: &Site, log: &str) -> Vec<StoredBatch> {
    block_on(async {
        let client = site.client();
        let open = Open { patterns: vec![log.to_owned()], ..Open::default() };
        let layout = client.export(open.clone(), Vec::new()).await.unwrap().opened().layout();
        let open = Open { group: layout.group_of(log), ..open };
        let mut export = client.export(open, Vec::new()).await.unwrap();
        export.request(Cut::default());
        let mut batches = Vec::new();
        loop {
            let response = export.next().await.unwrap();
            batches.extend(response.changes.into_iter().flat_map(|change| change.batches));
            if response.end.is_some() {
                return batches;
            }
        }
    })
}

#[test]
fn mirrors_and_restores_keep_the_records_and_their_sent_sizes() {
    let (eu, us) = Site::pair();
    add_partitions(&eu, "t", 0..1);
    append_packed(&eu);
    let _runner = us.mirror("dr", &eu, "t");
    let sent_bytes = append_packed(&eu);
    us.wait("all records", |us| us.next_offset("t") == 7);

    let original = exported(&eu, "t");
    assert_eq!(original[6].sent_bytes, Some(sent_bytes));
    assert_eq!(exported(&us, "t"), original);
    let mirrored = last_batch(&us);
    assert_eq!(mirrored.kafka_batches().map(|batch| batch.len() as u32), Some(sent_bytes));
    assert_eq!(*mirrored.unpacked().unwrap().bytes(), original[6].batch);
    // The runner's first request was plain, so the sites have packed the first Kafka batch differently.
    us.ok(&line("verify", &eu));

    let folder = eu.path("backup").display().to_string();
    eu.ok(&words(&format!("archive run --once --logs t --to {folder}")));
    eu.ok(&words(&format!("restore --yes --prefix r. --from {folder}")));
    assert_eq!(exported(&eu, "r.t"), original);
}
