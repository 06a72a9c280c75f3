use std::{cell::RefCell, future::ready};

use futures::FutureExt;
use quorate_packing::kafka;
use tokio::sync::mpsc;
use wire::Packing::{self, Kafka, Zstd};

use super::*;
use crate::{Batch, Error};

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

/// Appends at a node, and returns the packing of each request that it got.
fn append(packer: &Packer, node: &str, accepts_packed: bool, batch: Batch) -> Vec<Option<Packing>> {
    let received = RefCell::new(Vec::new());
    let send = |request: wire::AppendRequest| {
        let packing = packing(&request.part.unwrap());
        received.borrow_mut().push(packing);
        ready(match packing {
            Some(_) if !accepts_packed => Err(Error::invalid("the append has no record")),
            _ => Ok(wire::AppendResponse { accepts_packed, ..Default::default() }),
        })
    };
    let to = Endpoint::new(node).unwrap();
    packer.call(&to, request(batch), send).now_or_never().unwrap().unwrap();
    received.into_inner()
}

#[test]
fn calls_are_packed_only_while_their_node_accepts_it() {
    let packer = Packer::new(true);
    let node = "127.0.0.1:1";
    assert_eq!(append(&packer, node, true, text()), [None]);
    assert_eq!(append(&packer, node, true, text()), [Some(Zstd)]);
    assert_eq!(append(&packer, node, true, from_kafka()), [Some(Kafka)]);
    assert_eq!(append(&packer, "127.0.0.1:2", false, from_kafka()), [None]);
    assert_eq!(append(&packer, node, false, text()), [Some(Zstd), None], "after a downgrade");
    assert_eq!(append(&packer, node, false, text()), [None]);

    let disabled = Packer::new(false);
    for _ in 0..2 {
        assert_eq!(append(&disabled, node, true, text()), [None]);
    }
}

#[test]
fn parts_for_tables_stay_plain() {
    let conditions = [
        wire::AppendConditions { table: true, ..Default::default() },
        wire::AppendConditions::default(),
        wire::AppendConditions { keys: vec![wire::KeyCondition::default()], ..Default::default() },
    ];
    let parts = conditions.map(|conditions| text().into_part("log", conditions)).to_vec();
    let mut request = wire::AppendMultiRequest { parts, ..Default::default() };
    let sent = packed_copy(&mut request, true).unwrap();
    assert_eq!(sent.parts.iter().map(packing).collect::<Vec<_>>(), [None, Some(Zstd), None]);
}

#[test]
fn a_stream_holds_a_kafka_batch_until_it_knows_its_node_and_keeps_the_order() {
    for (enabled, accepts) in [(true, true), (true, false), (false, true)] {
        let (requests, receiver) = mpsc::unbounded_channel();
        let (report, accepted) = watch::channel(None);
        let mut stream = Packer::new(enabled).stream(receiver, accepted).boxed();
        for (batch, tag) in [text(), from_kafka(), text()].into_iter().zip(0..) {
            requests.send(wire::AppendStreamRequest { tag, append: Some(request(batch)) }).unwrap();
        }
        let mut next = || {
            let sent = stream.next().now_or_never()?.unwrap();
            let part = sent.append.unwrap().part.unwrap();
            assert_eq!(part.sent_bytes.is_some(), sent.tag == 1);
            Some((sent.tag, packing(&part)))
        };
        assert_eq!(next(), Some((0, None)));
        assert_eq!(next(), None);
        report.send_replace(Some(accepts));
        drop(report);
        let packs = enabled && accepts;
        assert_eq!(next(), Some((1, packs.then_some(Kafka))));
        assert_eq!(next(), Some((2, packs.then_some(Zstd))));
    }
}
