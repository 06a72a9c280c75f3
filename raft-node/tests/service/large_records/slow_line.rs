//! The largest entries occupy a line for longer than an election timeout, and cause no election.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use quorate_local::forward::{self, Policy, Transit};
use quorate_raft_node::runtime::{self, Instant};
use tokio::net::{TcpListener, TcpStream};

use super::*;

/// 100 Mbit/s.
const EACH_BYTE: Duration = Duration::from_nanos(80);

/// One line for all connections between nodes. Heartbeats queue behind entries, as they do at a switch.
struct Line {
    free_at: Mutex<Instant>,
}

impl Policy for Line {
    /// Each connection can have about 30 ms of data in the queue.
    const CHUNKS_IN_FLIGHT: usize = 4;

    fn transit(&self, length: usize) -> Transit {
        let now = runtime::now();
        let mut free_at = self.free_at.lock();
        *free_at = now.max(*free_at) + EACH_BYTE * length as u32;
        Transit { latency: *free_at - now, transmission: Duration::ZERO }
    }
}

async fn connect(line: Arc<Line>, from: u16, to: u16) {
    let listener = TcpListener::bind(("127.0.0.1", from)).await.expect("a free port");
    runtime::spawn(forward::serve(listener, move |caller, _| {
        let line = line.clone();
        async move {
            let node = TcpStream::connect(("127.0.0.1", to)).await?;
            forward::carry(caller, node, &*line).await
        }
    }));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_largest_records_cause_no_election_at_100_mbit() {
    const RECORDS: u32 = 4;
    let line = Arc::new(Line { free_at: Mutex::new(runtime::now()) });
    let proxy = async |from, to| connect(line.clone(), from, to).await;
    // The empty section stands for the default timeouts.
    let (cluster, _) = Cluster::start_behind(3, "[raft]\n", proxy).await;
    let logs = prepare(&cluster).await;
    let leader = cluster.leader().await;
    cluster.wait_for(leader, "has its level", |now| now.level >= FormatLevel::FLOOR.0).await;
    let term = cluster.status(leader).await.expect("a status").term;

    let value = noise(0, MAX_RECORD_BYTES);
    let began = runtime::now();
    let append_one = async |_| append(&mut logs.clone(), LOG, &[&value]).await;
    futures::future::join_all((0..RECORDS).map(&append_one)).await;
    let applied = cluster.applied(leader).await;
    for n in 0..3 {
        cluster.wait_for(n, "has the records", |now| now.applied_index >= applied).await;
        assert_eq!(cluster.status(n).await.expect("a status").term, term, "node {n}");
    }
    let took = began.elapsed();
    println!("two followers got {RECORDS} records in {took:?}");
    assert!(took >= EACH_BYTE * MAX_RECORD_BYTES as u32 * RECORDS * 2, "the line was slow");
}
