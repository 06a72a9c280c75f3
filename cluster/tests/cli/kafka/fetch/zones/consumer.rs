//! A consumer with `client.rack`, which chooses its gateways as Java's consumer does.

use std::net::TcpStream;

use kafka_protocol::{
    ResponseError,
    messages::{BrokerId, MetadataResponse, fetch_response::PartitionData},
};

use super::metadata;
use crate::kafka::{
    fetch::{error, fetch, records, waiting},
    harness::{Connection, Gateway, text},
};

const MAX_WAIT_MS: i32 = 100;

#[derive(Clone, Default)]
struct Partition {
    next: i64,
    preferred_replica: Option<BrokerId>,
}

/// The sizes of the batches that a consumer has received.
#[derive(Default)]
pub struct Received {
    pub all_bytes: usize,
    /// From a gateway in its zone.
    pub local_bytes: usize,
}

/// It panics at a gap, a duplicate or an offset out of range. Each record's value must be its offset.
pub struct RackConsumer {
    topic: String,
    rack: String,
    bootstrap: Vec<String>,
    partitions: Vec<Partition>,
    pub received: Received,
}

/// `None` if the gateway is dead.
fn connect(address: &str) -> Option<Connection> {
    TcpStream::connect(address).ok().map(|_| Connection::to(address))
}

impl RackConsumer {
    pub fn new(topic: &str, partitions: usize, rack: &str, gateways: &[Gateway]) -> Self {
        Self {
            topic: topic.to_owned(),
            rack: rack.to_owned(),
            bootstrap: gateways.iter().map(|gateway| gateway.address.clone()).collect(),
            partitions: vec![Partition::default(); partitions],
            received: Received::default(),
        }
    }

    /// Sends one fetch for each partition that is below `end`. Returns whether all have reached it.
    pub fn poll(&mut self, end: i64) -> bool {
        let mut connection = self.bootstrap.iter().find_map(|address| connect(address)).unwrap();
        let metadata = metadata(&mut connection, &self.topic);
        for index in 0..self.partitions.len() {
            if self.partitions[index].next < end && metadata.topics[0].error_code == 0 {
                self.poll_partition(&metadata, index);
            }
        }
        self.partitions.iter().all(|partition| partition.next == end)
    }

    fn poll_partition(&mut self, metadata: &MetadataResponse, index: usize) {
        let described = &metadata.topics[0].partitions[index];
        let partition = &mut self.partitions[index];
        let listed =
            partition.preferred_replica.take().filter(|id| described.replica_nodes.contains(id));
        let id = listed.unwrap_or(described.leader_id);
        let broker = metadata.brokers.iter().find(|broker| broker.node_id == id).unwrap();
        let Some(mut connection) = connect(&format!("{}:{}", broker.host, broker.port)) else {
            return;
        };
        let mut request = waiting(&self.topic, &[partition.next], MAX_WAIT_MS);
        request.topics[0].partitions[0].partition = described.partition_index;
        let data = fetch(&mut connection, &request.with_rack_id(text(&self.rack))).remove(0);
        if error(&data) == Some(ResponseError::NotLeaderOrFollower) {
            return;
        }
        partition.preferred_replica = redirection(&data).or(listed);
        for record in records(&data) {
            assert_eq!(record.offset, partition.next);
            assert_eq!(record.value, Some(partition.next.to_string().into()));
            partition.next += 1;
        }
        let bytes = data.records.map_or(0, |batches| batches.len());
        self.received.all_bytes += bytes;
        if broker.rack.as_deref() == Some(self.rack.as_str()) {
            self.received.local_bytes += bytes;
        }
    }
}

/// The broker to which this answer sends its consumer.
pub fn redirection(data: &PartitionData) -> Option<BrokerId> {
    Some(data.preferred_read_replica).filter(|id| id.0 >= 0)
}
