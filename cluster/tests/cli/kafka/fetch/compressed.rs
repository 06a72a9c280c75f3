//! Batches that their producer has compressed.

use kafka_protocol::messages::{
    ProduceRequest,
    produce_request::{PartitionProduceData, TopicProduceData},
};

use quorate_packing::kafka::{Form, GZIP, Header, LZ4, Records, UNCOMPRESSED};

use super::{LONG_WAIT_MS, MIB, Sdk, fetch, fetch_one, offsets, receive, records, waiting};
use crate::{
    cluster::Cluster,
    kafka::harness::{Connection, Gateway, topic},
};

/// Appends three records with zstd. Returns the batch with its offset and the leader epoch 0.
fn produce(connection: &mut Connection, name: &str) -> Vec<u8> {
    let value = [b'v'; 200];
    let batch = quorate_packing::kafka::sample(&[&value[..]; 3], 1000).bytes;
    let data = vec![PartitionProduceData::default().with_records(Some(batch.clone()))];
    let data = vec![TopicProduceData::default().with_name(topic(name)).with_partition_data(data)];
    let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(60_000);
    let answer = connection.call(9, &request.with_topic_data(data));
    let appended = &answer.responses[0].partition_responses[0];
    assert_eq!(appended.error_code, 0);
    let mut batch = batch.to_vec();
    batch[..8].copy_from_slice(&appended.base_offset.to_be_bytes());
    batch[12..16].fill(0);
    batch
}

/// [`records`] can't decompress, so it also shows that a batch was converted.
#[test]
fn a_compressed_batch_is_fetched_as_it_was_sent_unless_the_consumer_needs_it_converted() {
    let cluster = Cluster::of(1);
    let gateway = Gateway::start(&cluster, &[]);
    let connection = &mut gateway.connect();
    connection.create_topic("t", 1, &[]);
    let sent: Vec<_> = (0..20).map(|_| produce(connection, "t")).collect();
    assert_eq!(fetch_one(connection, "t", 0, MIB).records.unwrap(), sent.concat());

    // Limits count compressed bytes.
    let limit = 10 * sent[0].len();
    let fetched = fetch_one(connection, "t", 0, limit as i32).records.unwrap();
    assert!((limit * 8 / 10..=limit).contains(&fetched.len()), "{} of {limit}", fetched.len());

    // Both consumers are at the end, and only one of them knows zstd.
    let mut old = gateway.connect();
    old.call(9, &waiting("t", &[60], 1));
    let newest = produce(connection, "t");
    let data = fetch(connection, &waiting("t", &[60], LONG_WAIT_MS)).remove(0);
    assert_eq!(data.records.unwrap(), newest);
    for from in [60, 0] {
        old.send(9, &waiting("t", &[from], LONG_WAIT_MS));
        assert_eq!(offsets(&receive(&mut old)[0]), Vec::from_iter(from..63));
    }

    Sdk::of(&cluster).trim("t", 61);
    assert_eq!(offsets(&fetch_one(connection, "t", 61, MIB)), [61, 62]);

    connection.create_topic("stamped", 1, &[("message.timestamp.type", "LogAppendTime")]);
    produce(connection, "stamped");
    assert!(records(&fetch_one(connection, "stamped", 0, MIB))[0].timestamp > 1 << 40);
}

#[test]
fn a_compacted_topic_is_served_compressed_if_it_was_sent_so_or_names_a_codec() {
    let cluster = Cluster::of(1);
    let gateway = Gateway::start(&cluster, &[]);
    let connection = &mut gateway.connect();
    let sdk = Sdk::of(&cluster);
    let value = [b'v'; 2000];
    let table = [
        ("sent", "producer", true, GZIP),
        ("plain", "producer", false, UNCOMPRESSED),
        ("named", "lz4", false, LZ4),
        ("off", "uncompressed", true, UNCOMPRESSED),
    ];
    for (name, setting, was_compressed, codec) in table {
        let settings = [("cleanup.policy", "compact"), ("compression.type", setting)];
        connection.create_topic(name, 1, &settings);
        for key in ["a", "b"] {
            let mut batch = quorate_client::BatchBuilder::new();
            batch.push_nullable(Some(key.as_bytes()), Some(&value), &[], Some(9)).unwrap();
            let batch = batch.build().unwrap();
            let batch = if was_compressed { batch.sent_as(100, None) } else { batch };
            sdk.runtime.block_on(sdk.client.append_once(name, batch, &Default::default())).unwrap();
        }
        // A row, and a record of the log.
        sdk.trim(name, 1);
        for offset in [0, 1] {
            let fetched = fetch_one(connection, name, offset, MIB).records.unwrap();
            let header = Header::of(&fetched).unwrap();
            assert_eq!((header.codec(), header.base_offset), (codec, offset), "{name}");
            let mut scratch = vec![0; MIB as usize];
            let mut records = Records::of(&fetched, Form::Regular, &mut scratch).unwrap();
            assert_eq!(records.read().unwrap().unwrap().value, Some(&value[..]), "{name}");
        }
    }
}
