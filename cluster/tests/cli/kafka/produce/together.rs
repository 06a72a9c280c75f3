//! Requests for many partitions, and compressed batches.

use bytes::BufMut;
use quorate_client::topic::log_name;
use quorate_local::metrics::Metrics;

use super::*;

/// One request with the batches of all these.
fn together(requests: impl IntoIterator<Item = ProduceRequest>) -> ProduceRequest {
    let join = |mut all: ProduceRequest, next: ProduceRequest| {
        all.topic_data.extend(next.topic_data);
        all
    };
    requests.into_iter().reduce(join).unwrap()
}

fn outcomes(answer: ProduceResponse) -> Vec<Result<i64, ResponseError>> {
    let alone = |topic| outcome(ProduceResponse::default().with_responses(vec![topic]));
    answer.responses.into_iter().map(alone).collect()
}

fn metric(cluster: &Cluster, name: &str) -> f64 {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(Metrics::of(&cluster.http_address(1))).unwrap().sum(name)
}

/// Snappy's raw format. It shortens only runs of the same byte.
fn snappy(plain: &[u8], out: &mut BytesMut) {
    let mut length = plain.len();
    while length >= 0x80 {
        out.put_u8(length as u8 | 0x80);
        length >>= 7;
    }
    out.put_u8(length as u8);
    for run in plain.chunk_by(|a, b| a == b) {
        // A literal of one byte, and then copies from one byte back.
        out.put_slice(&[0, run[0]]);
        for copy in run[1..].chunks(64) {
            out.put_slice(&[((copy.len() as u8 - 1) << 2) | 2, 1, 0]);
        }
    }
}

fn compressed(log: &str, numbered: Numbered, values: &[&str]) -> ProduceRequest {
    let records = records(numbered, values);
    let options = RecordEncodeOptions { version: 2, compression: Compression::Snappy };
    let compress = |plain: &mut BytesMut, out: &mut BytesMut, _: Compression| {
        snappy(plain, out);
        Ok(())
    };
    let mut batch = BytesMut::new();
    RecordBatchEncoder::encode_with_custom_compression(
        &mut batch,
        &records,
        &options,
        Some(compress),
    )
    .unwrap();
    let mut request = request_of(log, &records);
    request.topic_data[0].partition_data[0].records = Some(batch.freeze());
    request
}

#[test]
fn a_request_takes_one_entry_and_may_exceed_the_budget() {
    const PARTITIONS: u32 = 40;
    let cluster = Cluster::of(1);
    let gateway = Gateway::start(&cluster, &[]);
    let mut client = gateway.connect();
    client.create_topic("t", PARTITIONS as i32, &[]);
    let mut append_to_all = |value: &str, offset: i64| {
        let parts = (0..PARTITIONS).map(|index| request(&log_name("t", index), NO_ID, &[value]));
        assert_eq!(outcomes(client.call(9, &together(parts))), [Ok(offset); PARTITIONS as usize]);
    };
    // The last batches have to wait for the shares of the first.
    append_to_all(&"x".repeat(1_000_000), 0);

    // The gateway's lease and the node's chores add entries at times.
    let entries = || metric(&cluster, "quorate_proposed_entry_bytes_count") as u64;
    let took_one_entry = (1..50).any(|offset| {
        let before = entries();
        append_to_all("small", offset);
        entries() == before + 1
    });
    assert!(took_one_entry);
}

#[test]
fn each_partition_of_a_request_has_its_own_outcome() {
    let cluster = Cluster::secured_as("3c9d5e71-6a2f-4b08-9d13-7e4f0a5b6c2d", 1);
    let gateway = Gateway::start(&cluster, &["--share-credentials"]);
    gateway.connect().create_topic("t", 4, &[]);
    gateway.connect().create_topic("closed", 1, &[]);
    cluster.ok(&["access", "add", "app", "--allow", "append:t/#", "--allow", "read:closed"]);
    let token = cluster.ok(&["access", "token", "app"]);
    let mut client = log_in(&gateway, "app", token.trim()).unwrap();
    let id = client.new_producer();
    assert_eq!(client.append("t/1", (id, 0, 0), &["before"]), Ok(0));
    cluster.ok(&["fence", "t/2"]);

    let cases = [
        ("t", 0, Ok(0)),
        ("t/1", 5, Err(OutOfOrderSequenceNumber)),
        ("t/2", 0, Err(PolicyViolation)),
        ("closed", 0, Err(TopicAuthorizationFailed)),
        ("t/9", 0, Err(UnknownTopicOrPartition)),
        ("t/3", 0, Ok(0)),
        ("t", 1, Ok(1)),
    ];
    let all = together(cases.map(|(log, first, _)| request(log, (id, 0, first), &["x"])));
    for attempt in ["first", "retry"] {
        assert_eq!(outcomes(client.call(9, &all)), cases.map(|case| case.2), "{attempt}");
    }
    let stored = ["t", "t/1", "t/2", "t/3", "closed"].map(|log| values(&cluster, log).len());
    assert_eq!(stored, [2, 1, 0, 1, 0]);
}

#[test]
fn a_compressed_batch_is_replicated_as_sent_and_stored_once_through_any_gateway() {
    let cluster = Cluster::of(1);
    let gateways = [Gateway::start(&cluster, &[]), Gateway::start(&cluster, &[])];
    let mut one = gateways[0].connect();
    let mut other = gateways[1].connect();
    one.create_topic("t", 1, &[]);
    let id = one.new_producer();
    // The answer tells the gateway that the node accepts packed batches.
    assert_eq!(one.append("t", (id, 0, 0), &["first"]), Ok(0));

    let value = "x".repeat(200_000);
    let sent = compressed("t", (id, 0, 1), &[&value]);
    let sent_bytes = sent.topic_data[0].partition_data[0].records.as_ref().unwrap().len();
    let proposed = || metric(&cluster, "quorate_proposed_entry_bytes_sum") as usize;
    let before = proposed();
    assert_eq!(outcome(one.call(9, &sent)), Ok(1));
    // With zstd it would be far smaller.
    let replicated = proposed() - before;
    assert!((sent_bytes..2 * sent_bytes).contains(&replicated), "{replicated} of {sent_bytes}");

    assert_eq!(outcome(other.call(9, &sent)), Ok(1));
    assert_eq!(other.append("t", (id, 0, 1), &[&value]), Ok(1), "also without compression");
    assert_eq!(values(&cluster, "t"), ["first", value.as_str()]);
}
