//! Large records, records with many headers, and batches that are too large for one append.

use quorate_client::MAX_RECORD_BYTES;
use quorate_packing::kafka::{Header, sample};

use super::*;
use crate::kafka::fetch;

/// The most records of one append.
const PIECE: usize = 65_536;

/// One batch with zstd, for the topic `t`.
fn compressed(numbered: Numbered, values: &[&[u8]]) -> ProduceRequest {
    let mut batch = sample(values, 1000).bytes.to_vec();
    let (producer_id, producer_epoch, base_sequence) = numbered;
    let header = Header::of(&batch).unwrap();
    Header { producer_id, producer_epoch, base_sequence, ..header }.seal(&mut batch);
    let mut request = request("t", numbered, &["replaced"]);
    request.topic_data[0].partition_data[0].records = Some(batch.into());
    request
}

#[test]
fn a_record_can_have_thousands_of_headers() {
    let (cluster, mirror) = crate::sites::Site::pair();
    let gateway = Gateway::start(&cluster, &[]);
    let mut client = gateway.connect();
    let with_headers = |count: usize| {
        let mut records = records(NO_ID, &["v"]);
        records[0].key = Some("k".into());
        let value = |n: usize| n.is_multiple_of(2).then(|| Bytes::from_static(b"value"));
        records[0].headers.extend((0..count).map(|n| (text(&n.to_string()), value(n))));
        records
    };
    let sent = with_headers(20_000);
    for (name, settings) in [
        ("plain", [("compression.type", "producer")]),
        ("packed", [("compression.type", "lz4")]),
        ("table", [("cleanup.policy", "compact")]),
    ] {
        client.create_topic(name, 1, &settings);
        assert_eq!(outcome(client.call(9, &request_of(name, &sent))), Ok(0));
        let read = cluster.json(&["read", name]);
        assert_eq!(read["headers"].as_array().unwrap().len(), 20_000, "{name}");
    }
    let _runner = mirror.mirror("dr", &cluster, "packed");
    mirror.wait("the copy", |mirror| mirror.quorate(&["read", "packed"]).stdout == b"v\n");
    assert!(mirror.json(&["read", "packed"]) == cluster.json(&["read", "packed"]));

    cluster.ok(&["log", "trim", "table", "--before", "1"]);
    let archive = cluster.path("archive").display().to_string();
    cluster.ok(&["archive", "run", "--once", "--hold-bytes", "0", "--to", &archive]);
    for name in ["plain", "table"] {
        cluster.ok(&["topic", "delete", name, "--yes"]);
        cluster.ok(&["restore", "--yes", "--logs", name, "--from", &archive]);
    }
    // This gateway doesn't have the deleted topics in its cache.
    let gateway = Gateway::start(&cluster, &[]);
    let mut client = gateway.connect();
    for name in ["plain", "table"] {
        let fetched = fetch::fetch(&mut client, &fetch::request(name, &[0], 1 << 20));
        assert!(fetch::records(&fetched[0])[0].headers == sent[0].headers, "{name}");
    }
    let too_many = request_of("plain", &with_headers(120_000));
    assert_eq!(outcome(client.call(9, &too_many)), Err(MessageTooLarge), "by max.message.bytes");
}

/// The values from an offset on, for a consumer that asks for much less than one of them.
fn first_fetch(client: &mut Connection, name: &str, offset: i64) -> Vec<Bytes> {
    let request = fetch::request(name, &[offset], 1000).with_max_bytes(1000);
    let records = fetch::records(&fetch::fetch(client, &request)[0]);
    records.into_iter().map(|record| record.value.unwrap()).collect()
}

#[test]
fn max_message_bytes_judges_a_large_record_as_it_was_sent() {
    let cluster = Cluster::of(1);
    crate::large_records::await_level(&cluster);
    let gateway = Gateway::start(&cluster, &[]);
    let mut client = gateway.connect();
    client.create_topic("t", 1, &[]);
    let largest = "v".repeat(MAX_RECORD_BYTES);
    let two_mib = &largest[..2 << 20];
    assert_eq!(client.append("t", NO_ID, &[two_mib]), Err(MessageTooLarge));

    let id = client.new_producer();
    let batch = compressed((id, 0, 0), &[two_mib.as_bytes(), largest.as_bytes(), b"last"]);
    for _ in 0..2 {
        assert_eq!(outcome(client.call(9, &batch)), Ok(0));
    }
    assert_eq!(cluster.next_offset("t"), 3);
    assert!(first_fetch(&mut client, "t", 1) == [largest.as_bytes()]);
    assert!(cluster.ok(&["read", "t"]) == format!("{two_mib}\n{largest}\nlast\n"));
}

#[test]
fn a_compacted_topic_keeps_the_largest_record() {
    let cluster = Cluster::of(1);
    crate::large_records::await_level(&cluster);
    let gateway = Gateway::start(&cluster, &[]);
    let mut client = gateway.connect();
    let settings = [("cleanup.policy", "compact"), ("max.message.bytes", "20000000")];
    client.create_topic("t", 1, &settings);
    let with_key = |value: &str| {
        let mut records = records(NO_ID, &[value]);
        records[0].key = Some("k".into());
        request_of("t", &records)
    };
    let value = quorate_local::noise(1, MAX_RECORD_BYTES);
    let mut refused = client.call(9, &with_key(&value));
    let message = refused.responses[0].partition_responses[0].error_message.take().unwrap();
    assert!(message.contains("MAX_RECORD_BYTES = 10485760"), "{message:?}");
    assert_eq!(outcome(refused), Err(MessageTooLarge));

    assert_eq!(outcome(client.call(9, &with_key(&value[1..]))), Ok(0));
    cluster.ok(&["log", "trim", "t", "--before", "1"]);
    assert!(first_fetch(&mut client, "t", 0) == [&value.as_bytes()[1..]]);
}

#[test]
fn a_batch_is_accepted_up_to_32_mib_unpacked() {
    let cluster = Cluster::of(1);
    let gateway = Gateway::start(&cluster, &[]);
    let mut client = gateway.connect();
    client.create_topic("t", 1, &[]);
    let large = vec![b'v'; 1_000_000];
    assert_eq!(
        outcome(client.call(9, &compressed(NO_ID, &[&large[..]; 34]))),
        Err(MessageTooLarge)
    );
    // Nothing is appended unless the whole batch is valid.
    let too_large = vec![b'v'; MAX_RECORD_BYTES + 1];
    let mut invalid = vec![&large[..]; 9];
    invalid.push(&too_large);
    assert_eq!(outcome(client.call(9, &compressed(NO_ID, &invalid))), Err(MessageTooLarge));
    assert_eq!(outcome(client.call(9, &compressed(NO_ID, &[&large[..]; 33]))), Ok(0));
    assert_eq!(client.append("t", NO_ID, &["next"]), Ok(33));

    let fetched = fetch::fetch(&mut client, &fetch::request("t", &[0], 1 << 20)).remove(0);
    let first = Header::of(&fetched.records.unwrap()).unwrap();
    assert_eq!((first.records, first.codec()), (4, quorate_packing::kafka::ZSTD));
}

#[test]
fn a_large_batch_is_stored_once_if_its_gateway_dies_half_way() {
    let cluster = Cluster::of(1);
    let mut gateways = [Gateway::start(&cluster, &[]), Gateway::start(&cluster, &[])];
    let (mut one, mut other) = (gateways[0].connect(), gateways[1].connect());
    let id = one.new_producer();
    let numbers: Vec<_> = (0..2 * PIECE + 5).map(|n| n.to_string()).collect();
    let contents: Vec<_> = numbers.iter().map(String::as_bytes).collect();
    let batch = compressed((id, 0, 0), &contents);

    // A full log stops the batch after its first piece.
    let full = (PIECE + 1).to_string();
    cluster.ok(&["log", "create", "t", "--max-records", &full, "--refuse-when-full"]);
    assert_eq!(outcome(one.call(9, &batch)), Err(RequestTimedOut));
    assert_eq!(cluster.next_offset("t"), PIECE as u64);
    gateways[0].process.kill().unwrap();
    cluster.ok(&["log", "retention", "t", "--max-records", "10000000"]);
    for _ in 0..2 {
        assert_eq!(outcome(other.call(9, &batch)), Ok(0));
    }
    assert!(values(&cluster, "t") == numbers);

    // The log remembers the offsets of 16 appends, so it forgets that of the first piece.
    let end = numbers.len() as i32;
    for sequence in end..end + 14 {
        assert_eq!(other.append("t", (id, 0, sequence), &["later"]), Ok(sequence.into()));
    }
    assert_eq!(outcome(other.call(9, &batch)), Ok(-1));
    assert_eq!(cluster.next_offset("t"), numbers.len() as u64 + 14);
}
