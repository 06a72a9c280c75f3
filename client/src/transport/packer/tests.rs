use quorate_packing::kafka;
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

#[test]
fn the_batches_of_a_stream_are_packed() {
    for (batch, expected) in [(text(), Zstd), (from_kafka(), Kafka)] {
        let append = Some(request(batch));
        let mut sent = wire::AppendStreamRequest { append, ..Default::default() }.into();
        Packer::new(true).choose_forms_in(&mut sent);
        let AnyRequest::AppendStream(sent) = sent else { panic!("it is another request") };
        let part = sent.append.unwrap().part.unwrap();
        assert_eq!(part.sent_bytes.is_some(), expected == Kafka);
        assert_eq!(packing(&part), Some(expected));
    }
}
