//! No batch overtakes its predecessor, also where the staging log has no earlier batch of the partition.

use kafka_protocol::{
    ResponseError::{self, *},
    messages::ProduceRequest,
};

use super::{
    BOTH,
    client::{LONG_MS, Producer},
    staging_logs, start, values,
};
use crate::{
    cluster::Cluster,
    kafka::{groups::client::result, harness::Connection},
};

/// Sends a request once, and returns the result for each of its topics.
fn attempt(
    connection: &mut Connection,
    request: &ProduceRequest,
) -> Vec<Result<(), ResponseError>> {
    let topics = connection.call(9, request).responses;
    topics.iter().map(|topic| result(topic.partition_responses[0].error_code)).collect()
}

/// The sweep does the same when the producer has been idle for a while.
fn delete_staging_log(cluster: &Cluster) {
    cluster.ok(&["log", "delete", &staging_logs(cluster)[0], "--yes"]);
}

#[test]
fn a_batch_is_retried_if_its_predecessor_was_refused_during_a_stall() {
    let cluster = Cluster::of(1);
    let gateway = start(&cluster);
    let mut producer = Producer::start(gateway.connect(), "copier");
    producer.add(&BOTH).unwrap();
    producer.produce("out/1", &["earlier"]).unwrap();
    let [first, second] = ["a", "b"].map(|value| {
        let mut request = producer.produce_request("out", &[value]);
        request.topic_data.extend(producer.produce_request("out/1", &[value]).topic_data);
        request
    });

    let node = cluster.leader();
    cluster.pause_node(node);
    assert_eq!(attempt(&mut producer.connection, &first), [Err(RequestTimedOut); 2]);
    cluster.resume_node(node);
    assert_eq!(producer.state(), "Ongoing");
    assert_eq!(attempt(&mut producer.connection, &second), [Err(RequestTimedOut); 2]);

    producer.send(&first).unwrap();
    producer.send(&second).unwrap();
    producer.commit().unwrap();
    assert_eq!(BOTH.map(|log| values(&cluster, log)), ["a b", "earlier a b"]);
}

#[test]
fn a_new_staging_log_begins_only_with_the_producers_oldest_batch() {
    let cluster = Cluster::of(1);
    let gateway = start(&cluster);
    let mut producer = Producer::start(gateway.connect(), "copier");
    let commit_out_of_order = |producer: &mut Producer, values: [&str; 2], refusal| {
        producer.add(&["out"]).unwrap();
        let [first, second] = values.map(|value| producer.produce_request("out", &[value]));
        assert_eq!(attempt(&mut gateway.connect(), &second), [Err(refusal)], "{values:?}");
        producer.send(&first).unwrap();
        producer.send(&second).unwrap();
        producer.commit().unwrap();
    };
    commit_out_of_order(&mut producer, ["a", "b"], UnknownProducerId);

    delete_staging_log(&cluster);
    commit_out_of_order(&mut producer, ["c", "d"], UnknownProducerId);

    // After an abort, the row doesn't have the sequence, so the client has to repeat its oldest batch.
    producer.write(&["out"], "aborted");
    producer.abort().unwrap();
    delete_staging_log(&cluster);
    commit_out_of_order(&mut producer, ["e", "f"], RequestTimedOut);

    producer.init(LONG_MS).unwrap();
    commit_out_of_order(&mut producer, ["g", "h"], UnknownProducerId);
    assert_eq!(values(&cluster, "out"), "a b c d e f g h");
}
