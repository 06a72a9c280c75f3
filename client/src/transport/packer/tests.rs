use quorate_packing::kafka;
use tokio::sync::mpsc;
use wire::Packing::{self, Kafka, Zstd};

use super::*;
use crate::Batch;

fn text() -> Batch {
    Batch::of(["paid ".repeat(2000)]).unwrap()
}

fn from_kafka() -> Batch {
    let packed = kafka::sample(&[&[b'a'; 1000][..]], 1);
    Batch::encoded(packed.unpack().unwrap(), 1).sent_as(packed.bytes.len(), Some(packed.bytes))
}

fn request(batch: Batch) -> wire::AppendRequest {
    let part = batch.into_part("log", wire::AppendConditions::default());
    wire::AppendRequest { part: Some(part), ..Default::default() }
}

fn packing(part: &AppendPart) -> Option<Packing> {
    assert_eq!(part.batch.is_empty(), part.packed.is_some(), "exactly one form is sent");
    part.packed.as_ref().map(wire::Packed::packing)
}

#[test]
fn a_batch_is_packed_if_that_is_enabled_and_saves_enough() {
    for (enabled, expected) in [(true, [None, Some(Zstd), Some(Kafka)]), (false, [None; 3])] {
        let batches = [Batch::of(["paid"]).unwrap(), text(), from_kafka()];
        let mut parts = batches.map(|batch| request(batch).part.unwrap());
        Packer::new(enabled).choose_forms(&mut parts);
        assert_eq!(parts.each_ref().map(packing), expected);
    }
}

#[test]
fn parts_for_tables_stay_plain() {
    let conditions = [
        wire::AppendConditions { table: true, ..Default::default() },
        wire::AppendConditions::default(),
        wire::AppendConditions { keys: vec![wire::KeyCondition::default()], ..Default::default() },
    ];
    let mut parts = conditions.map(|conditions| text().into_part("log", conditions));
    Packer::new(true).choose_forms(&mut parts);
    assert_eq!(parts.each_ref().map(packing), [None, Some(Zstd), None]);
}

#[tokio::test]
async fn a_stream_packs_its_batches_and_keeps_their_order() {
    let (requests, receiver) = mpsc::unbounded_channel();
    for (batch, tag) in [text(), from_kafka()].into_iter().zip(0..) {
        requests.send(wire::AppendStreamRequest { tag, append: Some(request(batch)) }).unwrap();
    }
    drop(requests);
    let sent = Packer::new(true).stream(receiver).map(|sent| {
        let part = sent.append.unwrap().part.unwrap();
        assert_eq!(part.sent_bytes.is_some(), sent.tag == 1);
        (sent.tag, packing(&part))
    });
    assert_eq!(sent.collect::<Vec<_>>().await, [(0, Some(Zstd)), (1, Some(Kafka))]);
}
